//! `ReadSet`: all that is needed to make the root tree of a process again from its directories.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use compute_base::digest::Digest;
use compute_base::private_file::read_shared;
use compute_jobs::job::COPIED_BYTES_MAX;
use compute_sandbox::SharedBytes;
use compute_sandbox::process::{Observations, Question};
use serde::{Deserialize, Serialize};

use super::mounts::GuestDirectory;
use super::places::Project;
use super::reader::ProjectReader;
use super::secrets::{SecretGrants, is_of_secret};
use crate::listing::{PackedDirectory, TreeOrigin};
use crate::tree_filter::TreeFilter;

#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadSet {
    /// Present if the guest has read a fresh seed.
    pub seed: Option<Digest>,
    /// The secrets of which the guest has got the constant attributes.
    withheld: BTreeSet<String>,
    /// Each question, with the hash of its answer.
    answers: Vec<(Question, u64)>,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "`{}` differs from what the run has observed; give the same --dir and --exclude, with the \
    files as they were then, and exclude newer ones, such as the results of --out",
    path.display()
)]
pub struct ChangedTree {
    path: PathBuf,
    /// The number of answers before it.
    equal_answers: usize,
}

impl ReadSet {
    pub fn of(Observations(answers): &Observations) -> Self {
        let seed = answers.get(&Question::Seed).and_then(|it| serde_json::from_slice(it).ok());
        let withheld = answers.iter().filter_map(|(question, answer)| match question {
            Question::Attributes(path) if is_of_secret(answer) => Some(path.clone()),
            _ => None,
        });
        let hashes = answers.iter().map(|(question, it)| (question.clone(), short_hash(it)));
        Self { seed, withheld: withheld.collect(), answers: hashes.collect() }
    }

    /// Reads the read set of a root tree.
    pub fn of_tree(path: &Path) -> anyhow::Result<Self> {
        let archive = SharedBytes::of(read_shared(path, COPIED_BYTES_MAX)?);
        Ok(Self::of(&Observations::of_archive(&archive)?))
    }

    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let read = || anyhow::Ok(serde_json::from_slice(&read_shared(path, COPIED_BYTES_MAX)?)?);
        read().with_context(|| {
            format!("cannot read `{}`, which `exec --out` saves beside its proof", path.display())
        })
    }

    /// Asks the questions again. Fails with a [`ChangedTree`] at the first other answer.
    pub fn repeat(&self, reader: &mut ProjectReader) -> anyhow::Result<()> {
        for (equal_answers, (question, hash)) in self.answers.iter().enumerate() {
            if short_hash(&reader.answer(question)?) != *hash {
                let path = reader.project().shown(question.path().unwrap_or_default().as_ref());
                return Err(ChangedTree { path, equal_answers }.into());
            }
        }
        Ok(())
    }

    /// Makes the root tree again. `source` is the file that has the seed.
    pub fn answer(
        &self,
        source: &Path,
        directories: &[GuestDirectory],
        filter: &TreeFilter,
    ) -> anyhow::Result<PackedDirectory> {
        let grants = SecretGrants::AllExcept(self.withheld.clone());
        let mut reader = ProjectReader::new(Project::open(directories, filter)?, grants);
        reader.seed = self.seed;
        self.repeat(&mut reader)?;
        let mut origins = reader.origins();
        origins.extend(self.seed.map(|_| TreeOrigin::Archive(source.to_owned())));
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
    let progress = |tree: &anyhow::Result<_>| match tree {
        Ok(_) => usize::MAX,
        Err(error) => error.downcast_ref::<ChangedTree>().map_or(0, |it| it.equal_answers),
    };
    let mut nearest = None;
    for filter in filter.for_proof(proof, &tops) {
        let tree = read(&filter);
        if tree.as_ref().is_ok_and(|tree| named == Some(Digest::of(&tree.archive))) {
            return tree;
        }
        if nearest.as_ref().is_none_or(|nearest| progress(&tree) > progress(nearest)) {
            nearest = Some(tree);
        }
    }
    nearest.context("there is always a filter")?
}

/// 64 bits keep the record of a large project small. A whole digest confirms each match.
pub fn short_hash(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(Digest::of(bytes).as_bytes().as_chunks().0[0])
}
