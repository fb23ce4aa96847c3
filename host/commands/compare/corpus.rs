//! The files in the directory of `compare --corpus`.

use std::fs::Permissions;
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use tempfile::NamedTempFile;

use super::create_parent;
use super::paths::{files_below, real_path};
use compute_base::node_files::{NodeFiles, read_up_to};
use compute_base::private_file;
use compute_compare::ComparedInput;
use compute_search::{AgreementHistory, INPUT_BYTES_MAX, SearchReport};

pub const FINDINGS: &str = "findings";

/// The name is hidden, so that the file is no input.
const HISTORY: &str = ".history.json";

/// Enough for ten million files.
const HISTORY_BYTES_MAX: u64 = 256 << 20;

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

/// Copies the findings, which stay tests, and the history.
pub fn copy_records(from: &Path, to: &Path) -> anyhow::Result<()> {
    let findings = from.join(FINDINGS);
    for finding in if findings.exists() { files_below(&findings)? } else { Vec::new() } {
        save_input(&to.join(FINDINGS).join(&finding.file.below), &finding.read(INPUT_BYTES_MAX)?)?;
    }
    add_history(to, &read_history(from)?)
}

pub fn read_history(corpus: &Path) -> anyhow::Result<AgreementHistory> {
    let path = corpus.join(HISTORY);
    let history = match read_up_to(&path, HISTORY_BYTES_MAX) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Default::default()),
        read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
    };
    history.with_context(|| {
        format!(
            "cannot read `{}`, which records the files that have agreed; restore it, or remove it",
            path.display()
        )
    })
}

/// Reads the file again, because another search may have added to it.
pub fn add_history(corpus: &Path, more: &AgreementHistory) -> anyhow::Result<()> {
    let mut history = read_history(corpus)?;
    if !history.add(more) {
        return Ok(());
    }
    let path = corpus.join(HISTORY);
    let replace = || -> io::Result<()> {
        let file = temporary_beside(&path, &serde_json::to_vec_pretty(&history)?)?;
        file.as_file().sync_all()?;
        Ok(file.persist(&path).map(drop)?)
    };
    replace().with_context(|| format!("cannot write `{}`", path.display()))
}

/// The file has the usual mode, because the users of a project may share its corpus.
fn temporary_beside(path: &Path, bytes: &[u8]) -> io::Result<NamedTempFile> {
    let mut file = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o666))
        .tempfile_in(path.with_file_name(""))?;
    file.write_all(bytes)?;
    Ok(file)
}
