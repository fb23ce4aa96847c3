//! The files in the directory of `compare --corpus`.

use std::path::Path;

use anyhow::{Context as _, ensure};

use super::corpus_file::temporary_beside;
use super::create_parent;
use super::paths::{files_below, real_path};
use super::reviewed::copy_kept_builds;
use compute_base::node_files::{NodeFiles, read_up_to};
use compute_base::private_file;
use compute_compare::ComparedInput;
use compute_search::{INPUT_BYTES_MAX, SearchReport};

pub const FINDINGS: &str = "findings";

pub fn create_corpus(directory: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(directory)
        .and_then(|()| NodeFiles::default().check_path(directory))
        .and_then(|()| private_file::temporary_in(directory, ".tmp").map(drop))
        .with_context(|| format!("cannot write to the corpus `{}`", directory.display()))
}

/// The corpus may be among the inputs. Its files must not become seeds, which set the limits.
pub fn skip_own_files(corpus: &Path, inputs: &mut Vec<ComparedInput>) {
    let is_own = |input: &mut ComparedInput| {
        real_path(input).is_some_and(|it| it.starts_with(corpus)) && SearchReport::has_saved(input)
    };
    let own: Vec<_> = inputs.extract_if(.., is_own).collect();
    if inputs.is_empty() {
        inputs.extend(own.into_iter().take(1));
    }
}

/// Never replaces a file. Its name follows from its content, so one that exists is usually equal.
pub fn save_input(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    if path.exists() {
        let is_equal = read_up_to(path, bytes.len() as u64).is_ok_and(|it| it == bytes);
        ensure!(is_equal, "`{}` has been changed; rename it, and search again", path.display());
        return Ok(());
    }
    create_parent(path)?;
    let create = || private_file::persist_new(temporary_beside(path, bytes)?, path);
    create().with_context(|| format!("cannot write `{}`", path.display()))
}

/// Copies the findings, which stay tests, and the kept builds.
pub fn copy_records(from: &Path, to: &Path) -> anyhow::Result<()> {
    let findings = from.join(FINDINGS);
    for finding in if findings.exists() { files_below(&findings)? } else { Vec::new() } {
        save_input(&to.join(FINDINGS).join(&finding.file.below), &finding.read(INPUT_BYTES_MAX)?)?;
    }
    copy_kept_builds(from, to)
}
