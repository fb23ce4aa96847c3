//! The files in the directory of `node run --out`.

use std::path::{Path, PathBuf};

use super::output::is_tree;
use super::{RunArgs, new_files};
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
