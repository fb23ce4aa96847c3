//! The results of earlier commands in an output directory.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use anyhow::ensure;
use compute_interface::terminal::print_error;

use crate::inputs::{InputFile, absolute, path_ends};
use crate::left_out::first_of;

/// Removes the results of earlier runs from the `files` of a `named` directory that contains
/// `out`. Other files in `out` remain inputs.
pub fn skip_results(
    files: &mut Vec<InputFile>,
    named: &[PathBuf],
    out: &Path,
) -> anyhow::Result<()> {
    let Ok(real_out) = out.canonicalize() else { return Ok(()) };
    let found = files.len();
    for directory in named.iter().filter(|path| path.is_dir()) {
        let Ok(below) = real_out.strip_prefix(directory.canonicalize()?) else { continue };
        let out = directory.join(below);
        // In the named directory itself, a result without its slice comes from another command.
        let names: Option<HashSet<_>> = (out == *directory).then(|| {
            files.iter().filter_map(|it| Some(it.below.file_name()?.to_owned())).collect()
        });
        let is_own = |entry: &Path| {
            let stem = entry.file_stem().unwrap_or_default();
            names.as_ref().is_none_or(|names| names.contains(stem)) && is_result(entry)
        };
        files.retain(|file| {
            let mut entries = file.source.ancestors().take_while(|entry| *entry != out);
            !(file.source.starts_with(&out) && entries.any(is_own))
        });
    }
    let out = out.display();
    ensure!(!files.is_empty(), "all files are earlier results in `{out}`; choose another --out");
    if let skipped @ 1.. = found - files.len() {
        print_error(
            "note",
            &format_args!("skipping {skipped} files of earlier results in `{out}`"),
        );
    }
    Ok(())
}

/// Warns of the results that a command with other inputs has written for the same `sources`, and
/// that none of the `current` files replaces. They may be all that a user has, so they stay.
///
/// `files_of` returns the files of a result, given the source's name in the result's directory.
/// Without `out`, results are beside their sources.
pub fn warn_of_earlier<'a>(
    out: Option<&Path>,
    sources: impl Iterator<Item = &'a Path> + Clone,
    current: &HashSet<PathBuf>,
    files_of: impl Fn(&Path) -> Vec<PathBuf>,
) {
    let mut mirrors = HashMap::new();
    let mut earlier = Vec::new();
    for source in sources.clone() {
        let Some((parent, name)) = source.parent().zip(source.file_name()) else { continue };
        for directory in mirrors.entry(parent).or_insert_with(|| mirrors_of(parent, out)) {
            let files = files_of(&directory.join(name)).into_iter();
            earlier.extend(files.filter(|file| !current.contains(file) && file.is_file()));
        }
    }
    if !earlier.is_empty() {
        // The output of a conversion can have the name of an input.
        let read: HashSet<_> = sources.filter_map(|source| source.canonicalize().ok()).collect();
        earlier.retain(|file| file.canonicalize().is_ok_and(|file| !read.contains(&file)));
    }
    let mut earlier: Vec<_> = earlier.iter().map(|file| file.display().to_string()).collect();
    earlier.sort();
    earlier.dedup();
    if !earlier.is_empty() {
        let warning = format!(
            "earlier results stay under other names, and may be stale: {}; remove them with their \
            files, or choose another --out",
            first_of(&earlier)
        );
        print_error("warning", &warning);
    }
}

/// Returns those of `out/in/jan`, `out/jan` and `out` that exist, for the directory `/in/jan`.
fn mirrors_of(directory: &Path, out: Option<&Path>) -> Vec<PathBuf> {
    let Some(out) = out else { return vec![directory.to_owned()] };
    let directory = absolute(directory).unwrap_or_default();
    let mirrors = path_ends(&directory).map(|end| out.join(end)).chain([out.to_owned()]);
    mirrors.filter(|mirror| mirror.is_dir()).collect()
}

pub(crate) fn has_result_extension(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    ["proof", "output", "certificate", "observed"].iter().any(|it| extension == *it)
}

/// Returns whether `path` is a proof, or was written with the proof beside it.
pub(crate) fn is_result(path: &Path) -> bool {
    let bytes = |path: &Path| path.metadata().ok().map(|metadata| metadata.len());
    // A converter's output has a second name, with the extension of its format.
    let is_second_name = || {
        let output = path.with_extension("output");
        bytes(path) == bytes(&output) && std::fs::read(path).ok() == std::fs::read(output).ok()
    };
    path.extension().is_some()
        && path.with_extension("proof").is_file()
        && (has_result_extension(path) || is_second_name())
}
