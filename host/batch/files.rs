//! Slice files of a command line.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

use super::left_out::LeftOut;
use compute_base::node_files::NodeFiles;
pub use compute_base::node_files::{read_input, read_up_to};
use compute_interface::terminal::print_error;
use compute_layout::ResultLayout;
pub use compute_layout::paths::is_of_system;
use compute_slices::job::{Asset, COPIED_BYTES_MAX};

/// Extensions of the audio files in a directory, for `convert` and for speech recognition.
pub const AUDIO_EXTENSIONS: &[&str] = &[
    "wav", "wave", "flac", "mp3", "ogg", "oga", "opus", "m4a", "m4b", "aac", "aif", "aiff", "aifc",
    "caf", "au", "mp2", "mka", "weba", "wma", "ac3", "eac3", "dts", "amr", "ape", "wv", "w64",
    "spx",
];

/// Limit on files in one command. More is a mistake, such as the path of the whole disk.
const FILES_MAX: usize = 1_000_000;

/// Extension of slices in a directory.
pub const SLICES: &[&str] = &["slice"];

/// Matches the extension of every visible file.
pub const ANY: &[&str] = &["*"];

/// Returns the named files, and all files below the named directories that have one of these
/// extensions, each directory's in the order of their names. Leaves out the data of nodes, which
/// has slices of others.
pub fn expand(paths: &[PathBuf], extensions: &[&str]) -> anyhow::Result<Vec<PathBuf>> {
    Ok(expand_first(paths, &[extensions])?.0)
}

/// Like [`expand`], and also returns the other visible files of the directories.
pub fn expand_with_others(
    paths: &[PathBuf],
    extensions: &[&str],
) -> anyhow::Result<(Vec<PathBuf>, Vec<String>)> {
    expand_first(paths, &[extensions])
}

/// Like [`expand`], but takes all files of a directory where none has such an extension.
pub fn expand_or_all(paths: &[PathBuf], extensions: &[&str]) -> anyhow::Result<Vec<PathBuf>> {
    Ok(expand_first(paths, &[extensions, ANY])?.0)
}

/// Takes the first of these lists of extensions by which there are files in a directory. Also
/// returns the others if there is one list; otherwise prints them.
fn expand_first(
    paths: &[PathBuf],
    choices: &[&[&str]],
) -> anyhow::Result<(Vec<PathBuf>, Vec<String>)> {
    let (mut files, mut others, nodes) = (Vec::new(), Vec::new(), NodeFiles::default());
    for path in paths {
        if path.is_dir() {
            let before = files.len();
            nodes
                .check_path(path)
                .with_context(|| format!("cannot take slices from `{}`", path.display()))?;
            let mut left_out = LeftOut::default();
            for extensions in choices {
                if files.len() == before {
                    left_out = LeftOut::default();
                    walk(path, extensions, &nodes, &mut files, &mut left_out)?;
                }
            }
            if choices.len() == 1 {
                others.append(&mut left_out.others);
            }
            left_out.print(path);
            if files.len() == before {
                let (path, extensions) = (path.display(), choices[0].join("`, `."));
                if choices[0] == ANY {
                    bail!("no file below `{path}` is an input; name another directory, or files");
                }
                bail!("no file below `{path}` has a name that ends in `.{extensions}`");
            }
        } else {
            files.push(path.clone());
        }
        if files.len() > FILES_MAX {
            bail!("more than {FILES_MAX} slices; run them in several commands");
        }
    }
    Ok((files, others))
}

/// Enters directories but not links to directories, because a link can make a cycle.
fn walk(
    directory: &Path,
    extensions: &[&str],
    nodes: &NodeFiles,
    files: &mut Vec<PathBuf>,
    left_out: &mut LeftOut,
) -> anyhow::Result<()> {
    let context = || format!("cannot list the directory `{}`", directory.display());
    let mut entries =
        std::fs::read_dir(directory).with_context(context)?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        if is_of_system(&entry.file_name()) {
            continue;
        }
        if entry.file_type().with_context(context)?.is_dir() {
            if nodes.is_data(&path) {
                left_out.data.push(path.display().to_string());
            } else {
                walk(&path, extensions, nodes, files, left_out)?;
            }
        } else if has_extension(&path, extensions) {
            files.push(path);
        } else if has_extension(&path, ANY) {
            left_out.others.push(path.display().to_string());
        }
        if files.len() > FILES_MAX {
            bail!(
                "more than {FILES_MAX} slices below `{}`; run them in several commands",
                directory.display()
            );
        }
    }
    Ok(())
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    if extensions == ANY {
        let name = path.file_name().unwrap_or_default();
        return !name.as_bytes().starts_with(b".");
    }
    let own = path.extension().unwrap_or_default();
    extensions.iter().any(|extension| own.eq_ignore_ascii_case(extension))
}

/// Returns true if `directory` distinguishes names that differ only in case.
pub fn is_case_sensitive(directory: &Path) -> anyhow::Result<bool> {
    let context = || format!("cannot write to the directory `{}`", directory.display());
    let probe = tempfile::Builder::new().prefix("node-case-").rand_bytes(8).tempfile_in(directory);
    let probe = probe.with_context(context)?;
    let name = probe
        .path()
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .replace("node-case-", "NODE-CASE-");
    Ok(!directory.join(name).exists())
}

/// Folds the case of a name. Some file systems treat letters as equal when they agree in upper case
/// or in lower case.
pub fn fold_case(name: &str) -> String {
    name.to_uppercase().to_lowercase()
}

/// Creates the directory for the outputs of a command, so that no job runs or is paid in vain.
/// Returns whether it distinguishes names that differ only in case.
pub fn make_output_directory(out: &Path) -> anyhow::Result<bool> {
    std::fs::create_dir_all(out)
        .with_context(|| format!("cannot make the directory `{}`", out.display()))?;
    is_case_sensitive(out)
}

/// Refuses two slices of the same name: each would overwrite the other's proof.
pub fn check_distinct(files: &[PathBuf], is_case_sensitive: bool) -> anyhow::Result<()> {
    let mut seen = HashMap::new();
    for file in files {
        let name = file.file_name().unwrap_or_default();
        let key = match name.to_str() {
            Some(name) if !is_case_sensitive => OsString::from(fold_case(name)),
            _ => name.to_owned(),
        };
        if let Some(other) = seen.insert(key, file) {
            bail!(
                "`{}` and `{}` would both write their proof to `{}`; run them with different --out",
                other.display(),
                file.display(),
                ResultLayout::of_input(Path::new(""), file).proof().display()
            );
        }
    }
    Ok(())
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

/// Opens an asset that is not a tree: a regular file, or a pipe.
pub fn open_asset(name: &str, path: &Path) -> anyhow::Result<Asset> {
    if !path.is_file() {
        return read_asset(name, path).map(Asset::new);
    }
    let asset = compute_slices::job::open_asset(path, &NodeFiles::default());
    asset.with_context(|| unreadable_asset(name, path))
}

/// Reads an asset into memory.
pub fn read_asset(name: &str, path: &Path) -> anyhow::Result<Vec<u8>> {
    read_up_to(path, COPIED_BYTES_MAX).with_context(|| unreadable_asset(name, path))
}

fn unreadable_asset(name: &str, path: &Path) -> String {
    format!("cannot read asset `{name}`, `{}`", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_differ_in_case_collide_on_some_disks() {
        let pair = |one: &str, other: &str| {
            [PathBuf::from("in").join(one), PathBuf::from("also").join(other)]
        };
        for (one, other) in [
            ("a.slice", "A.slice"),
            ("\u{e9}.raw", "\u{c9}.raw"),
            ("ma\u{df}", "MASS"),
            ("\u{3c3}", "\u{3c2}"),
        ] {
            assert!(check_distinct(&pair(one, other), true).is_ok(), "{one}, {other}");
            let error = check_distinct(&pair(one, other), false).unwrap_err().to_string();
            assert!(error.contains("would both write their proof to"), "{error}");
        }
        for is_case_sensitive in [true, false] {
            assert!(check_distinct(&pair("a", "b"), is_case_sensitive).is_ok());
            assert!(check_distinct(&pair("a", "a"), is_case_sensitive).is_err());
        }
        let directory = tempfile::tempdir().unwrap();
        assert!(is_case_sensitive(directory.path()).unwrap());
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0, "nothing is left");
    }
}
