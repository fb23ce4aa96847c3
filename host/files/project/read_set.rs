//! `ReadSet`: all that is needed to make the root tree of a process again from its directories.

use std::path::Path;

use anyhow::Context as _;
use compute_base::digest::Digest;
use compute_base::private_file::read_shared;
use compute_jobs::job::COPIED_BYTES_MAX;
use compute_sandbox::process::Question;
use serde::{Deserialize, Serialize};

use super::mounts::GuestDirectory;
use super::places::Project;
use super::reader::ProjectReader;
use crate::listing::{PackedDirectory, TreeOrigin};
use crate::tree_filter::TreeFilter;

#[derive(Serialize, Deserialize)]
pub struct ReadSet {
    /// Present if the guest has read a fresh seed.
    pub seed: Option<Digest>,
    /// The values of `--allow-secret`, which decide the attributes of a secret.
    secrets: Vec<String>,
    questions: Vec<Question>,
}

impl ReadSet {
    pub fn of(reader: &ProjectReader) -> Self {
        let questions = reader.observations().0.keys().cloned().collect();
        Self { seed: reader.read_seed(), secrets: reader.granted.clone(), questions }
    }

    /// Asks the questions of the read set in the file at `path`.
    pub fn answer(
        path: &Path,
        directories: &[GuestDirectory],
        filter: &TreeFilter,
    ) -> anyhow::Result<PackedDirectory> {
        let read = || anyhow::Ok(serde_json::from_slice(&read_shared(path, COPIED_BYTES_MAX)?)?);
        let Self { seed, secrets, questions } = read().with_context(|| {
            format!("cannot read `{}`, which `exec --out` saves beside its proof", path.display())
        })?;
        let mut reader = ProjectReader::new(Project::open(directories, filter)?, &secrets)?;
        reader.seed = seed;
        questions.iter().try_for_each(|question| reader.answer(question).map(drop))?;
        let mut origins = reader.origins();
        origins.extend(seed.map(|_| TreeOrigin::Archive(path.to_owned())));
        Ok(PackedDirectory { archive: reader.observations().to_archive()?, origins })
    }
}

/// Makes the root tree as the run of `proof` has, which gave it the digest `named`.
pub fn read_for_proof(
    directories: &[GuestDirectory],
    filter: &TreeFilter,
    proof: &Path,
    named: Option<Digest>,
    read: impl Fn(&TreeFilter) -> anyhow::Result<PackedDirectory>,
) -> anyhow::Result<PackedDirectory> {
    let tops = Vec::from_iter(directories.iter().map(|it| it.host.as_path()));
    let mut usual = None;
    for filter in filter.for_proof(proof, &tops) {
        match read(&filter) {
            Ok(tree) if named == Some(Digest::of(&tree.archive)) => return Ok(tree),
            Ok(tree) if !matches!(usual, Some(Ok(_))) => usual = Some(Ok(tree)),
            other => usual = usual.or(Some(other)),
        }
    }
    usual.context("there is always a filter")?
}
