//! The files in the directory of `node run --out`.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::ensure;

use super::output::is_tree;
use super::{RunArgs, new_files};
use crate::print_error;
use crate::step::JobStep;
use compute_batch::{NewContent, NewFiles, Session, files};
use compute_media::format_of;
use compute_sandbox::WorldSettings;
use compute_slices::job::built_in_named;
use compute_slices::runner::RunAnswer;

/// Writes the results of slices to a directory.
pub struct ResultFiles<'a> {
    out: &'a Path,
    new_files: NewFiles,
    /// Extension of the output files, if the guest is one of the converters.
    format: Option<String>,
}

impl<'a> ResultFiles<'a> {
    pub fn new(
        args: &RunArgs,
        step: &JobStep,
        out: &'a Path,
        slices: &[PathBuf],
        session: &Session,
    ) -> Self {
        let new_files = new_files(slices, [step], session);
        let world = args.inputs.world.or(WorldSettings::default());
        let new_files = new_files.with_time(world.time_unix_ms / 1_000);
        let is_converter = args
            .workload
            .as_deref()
            .and_then(built_in_named)
            .is_some_and(|module| module.conventions.file_per_argument);
        let format =
            is_converter.then(|| format_of(&String::from_utf8_lossy(&args.inputs.joined())));
        let format = format.filter(|format| !format.is_empty());
        Self { out, new_files, format }
    }

    /// Writes the proof and the output, each atomically, so that no reader sees half a file. The
    /// store already has the proof durably.
    pub fn write(
        &self,
        file: &Path,
        answer: &RunAnswer,
        certificate: Option<&[u8]>,
    ) -> anyhow::Result<()> {
        let result = &answer.result;
        let proof = result.proof.to_bytes();
        let output = result.output.as_deref().filter(|output| !output.is_empty());
        let is_tree = is_tree(result);
        let content = output.map(|output| match is_tree {
            true => NewContent::Tree(output),
            false => NewContent::File(output),
        });
        // The output is first, because it fails most often. The former proof then stays.
        for (suffix, content) in [
            (".output", content),
            (".certificate", certificate.map(NewContent::File)),
            (".proof", Some(NewContent::File(&proof))),
        ] {
            let path = files::path_beside(self.out, file, suffix);
            match content {
                Some(content) => self.new_files.put(&path, content)?,
                None => self.new_files.remove(&path)?,
            }
        }
        // Viewers recognize an image by its extension, and other programs read `.output`.
        if let (Some(format), Some(output), false) = (&self.format, output, is_tree) {
            let [first, named] = [".output", &format!(".{format}")]
                .map(|suffix| files::path_beside(self.out, file, suffix));
            self.new_files.link(&first, &named, output)?;
        }
        Ok(())
    }
}

/// Removes the results of earlier runs from the `slices` of a `named` directory that contains
/// `out`. Other files in `out` remain slices.
pub fn skip_results(
    slices: &mut Vec<PathBuf>,
    named: &[PathBuf],
    out: &Path,
) -> anyhow::Result<()> {
    let Ok(real_out) = out.canonicalize() else { return Ok(()) };
    let found = slices.len();
    for directory in named.iter().filter(|path| path.is_dir()) {
        let Ok(below) = real_out.strip_prefix(directory.canonicalize()?) else { continue };
        let out = directory.join(below);
        // In the named directory itself, a result without its slice comes from another command.
        let names: Option<HashSet<_>> = (out == *directory)
            .then(|| slices.iter().filter_map(|it| Some(it.file_name()?.to_owned())).collect());
        let is_result = |slice: &Path| {
            let entry = out.join(slice.strip_prefix(&out).ok()?.iter().next()?);
            let stem = entry.file_stem()?;
            Some(names.as_ref().is_none_or(|names| names.contains(stem)) && is_result(&entry))
        };
        slices.retain(|slice| is_result(slice) != Some(true));
    }
    let out = out.display();
    ensure!(!slices.is_empty(), "all files are earlier results in `{out}`; choose another --out");
    if let skipped @ 1.. = found - slices.len() {
        print_error(
            "note",
            &format_args!("skipping {skipped} files of earlier results in `{out}`"),
        );
    }
    Ok(())
}

/// Returns whether `path` is a proof, or was written with the proof beside it.
fn is_result(path: &Path) -> bool {
    let Some(extension) = path.extension() else { return false };
    let bytes = |path: &Path| path.metadata().ok().map(|metadata| metadata.len());
    // A converter's output has a second name, with the extension of its format.
    let is_second_name = || {
        let output = path.with_extension("output");
        bytes(path) == bytes(&output) && std::fs::read(path).ok() == std::fs::read(output).ok()
    };
    path.with_extension("proof").is_file()
        && (["proof", "output", "certificate"].iter().any(|it| extension == *it)
            || is_second_name())
}
