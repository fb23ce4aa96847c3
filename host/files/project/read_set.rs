//! `ReadSet`: all that is needed to make the root tree of a process again from its directories.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context as _;
use compute_base::digest::Digest;
use compute_base::private_file::read_shared;
use compute_jobs::job::COPIED_BYTES_MAX;
use compute_sandbox::SharedBytes;
use compute_sandbox::process::{Observations, ObservedEntry, Question};
use serde::{Deserialize, Serialize};

use super::mounts::GuestDirectory;
use super::places::Project;
use super::reader::ProjectReader;
use super::secrets::{SecretGrants, is_of_secret};
use crate::listing::{PackedDirectory, TreeOrigin};
use crate::tree_filter::TreeFilter;

#[derive(Serialize, Deserialize)]
pub struct ReadSet {
    /// Present if the guest has read a fresh seed.
    pub seed: Option<Digest>,
    /// The secrets of which the guest has got the constant attributes.
    withheld: BTreeSet<String>,
    questions: Vec<Question>,
}

impl ReadSet {
    pub fn of(Observations(answers): &Observations) -> Self {
        let seed = answers.get(&Question::Seed).and_then(|it| serde_json::from_slice(it).ok());
        let withheld = answers.iter().filter_map(|(question, answer)| match question {
            Question::Attributes(path) if is_of_secret(answer) => Some(path.clone()),
            _ => None,
        });
        Self { seed, withheld: withheld.collect(), questions: answers.keys().cloned().collect() }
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

    /// Asks the questions again. `source` is the file that has the seed.
    pub fn answer(
        &self,
        source: &Path,
        directories: &[GuestDirectory],
        filter: &TreeFilter,
    ) -> anyhow::Result<PackedDirectory> {
        let grants = SecretGrants::AllExcept(self.withheld.clone());
        let mut reader = ProjectReader::new(Project::open(directories, filter)?, grants);
        reader.seed = self.seed;
        let opens_file =
            |it: &&Question| matches!(it, Question::Attributes(_) | Question::Content(_));
        let (of_files, others): (Vec<_>, Vec<_>) = self.questions.iter().partition(opens_file);
        others.into_iter().try_for_each(|question| reader.answer(question).map(drop))?;
        // A file that has gone makes another tree, as an edit does.
        let entries = reader.observations().entries();
        for question in of_files {
            if question.path().and_then(|path| entries.get(path)) == Some(&ObservedEntry::File) {
                reader.answer(question)?;
            }
        }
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
