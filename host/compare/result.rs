//! `GuestResult`: all that a guest has produced, in a form that does not depend on its language.

use std::collections::{BTreeMap, BTreeSet};

use compute_jobs::job::RunSettings;
use compute_rerun::{ChangedFile, EngineResult, EngineRun, FileChange};
use compute_sandbox::digest::Digest;
use compute_sandbox::examine::{Choice, Choices};
use compute_sandbox::{Asset, Outcome, OutputSource, remark_on};
use serde::{Deserialize, Serialize};

use crate::numbers::NumberPair;
use crate::rules::{Aspect, ComparisonRules, numbers_of};

/// The file of a tree in which a runtime saves standard output.
pub const PRINTED: &str = "/out/stdout.txt";

/// The directory of files that are no result.
const SCRATCH: &str = "/tmp/";

/// The way in which a run has ended. An input has the greatest class among its runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RunClass {
    Rejected,
    /// The guest has succeeded without reading its input.
    Unread,
    Answered,
    Trapped,
    /// A limit or a failure of the host has left no result.
    Stopped,
}

impl RunClass {
    pub fn of(result: &SideResult, rules: &ComparisonRules) -> Self {
        let Ok(result) = result else { return Self::Stopped };
        match result.outcome {
            outcome if rules.is_answer(outcome) && result.has_read_input => Self::Answered,
            outcome if rules.is_answer(outcome) => Self::Unread,
            outcome if rules.is_rejection(outcome) => Self::Rejected,
            _ => Self::Trapped,
        }
    }

    pub const fn is_success(self) -> bool {
        matches!(self, Self::Answered | Self::Unread)
    }
}

/// The hash that a proof of the result would have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultHash {
    Committed(Digest),
    OfOutput(Digest),
    /// The guest has failed.
    Absent,
    /// An expected result has no proof.
    Unknown,
}

impl ResultHash {
    /// Takes the hash that a proof claims, and the digest of its output.
    pub fn of_claim(hash: Option<Digest>, output: Digest) -> Self {
        match hash {
            Some(digest) if digest == output => Self::OfOutput(digest),
            Some(digest) => Self::Committed(digest),
            None => Self::Absent,
        }
    }

    pub const fn digest(self) -> Option<Digest> {
        match self {
            Self::Committed(digest) | Self::OfOutput(digest) => Some(digest),
            Self::Absent | Self::Unknown => None,
        }
    }

    pub const fn is_committed(self) -> bool {
        matches!(self, Self::Committed(_))
    }
}

/// The written files of which a result knows, from the fewest to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KnownFiles {
    None,
    OutputTree,
    All,
}

impl KnownFiles {
    pub fn includes(self, path: &str) -> bool {
        self == Self::All || self == Self::OutputTree && path.starts_with("/out/")
    }
}

/// The use that a run has made of its world.
#[derive(Clone, Copy, Default)]
pub struct WorldUse {
    pub met: Choices,
    /// The most events that one choice has had.
    pub events: u64,
    /// The choices that its code could vary.
    pub code_choices: Choices,
    pub has_scratch_files: bool,
}

/// Outputs, files and the log have their bytes only if the run was asked for its contents.
pub struct GuestResult {
    /// Digest of the input. Like the gas, it is unknown for an expected result without a proof.
    pub input: Option<Digest>,
    pub gas: Option<u64>,
    pub outcome: Outcome,
    pub has_read_input: bool,
    /// `None` for an expected tree, which does not record standard output.
    pub output: Option<ChangedFile>,
    pub files: BTreeMap<String, ChangedFile>,
    pub known_files: KnownFiles,
    pub hash: ResultHash,
    pub log: Vec<u8>,
    /// Whether an expected output is not that of its proof.
    pub is_edited: bool,
    pub world: WorldUse,
}

/// The reason why a side decides nothing.
#[derive(Debug, thiserror::Error)]
pub enum NoResult {
    /// A limit of the job has stopped the guest, as it would on each engine.
    #[error("{0}")]
    AtLimit(String),
    /// The host has failed, the time has run out, or an expected result is missing.
    #[error("{0}")]
    Failed(String),
}

pub type SideResult = Result<GuestResult, NoResult>;

impl GuestResult {
    /// Returns what the caller of a run learns: its outcome, its output and its hash.
    pub fn of_claim(outcome: Outcome, output: Digest, hash: Option<Digest>) -> Self {
        Self {
            input: None,
            gas: None,
            outcome,
            has_read_input: false,
            output: Some(ChangedFile { digest: output, ..written(Vec::new()) }),
            files: BTreeMap::new(),
            known_files: KnownFiles::None,
            hash: ResultHash::of_claim(hash, output),
            log: Vec::new(),
            is_edited: false,
            world: WorldUse::default(),
        }
    }

    pub fn of_answer(answer: EngineResult, settings: &RunSettings) -> SideResult {
        match answer {
            EngineResult::Found(run) => Self::of(*run, settings),
            EngineResult::Failed { message, .. } => Err(NoResult::Failed(message)),
            EngineResult::Beyond(_) | EngineResult::OtherSlice(_) => {
                Err(NoResult::Failed("the engine sent a result of another job".to_owned()))
            }
        }
    }

    pub fn of(run: EngineRun, settings: &RunSettings) -> SideResult {
        let Some(outcome) = run.outcome() else {
            return Err(NoResult::Failed("the engine sent an invalid outcome".to_owned()));
        };
        let seen = run.observation;
        if let Some(remark) = remark_on(outcome, &settings.limits) {
            let why = remark.trim_start_matches("the node: ").trim_end();
            return Err(NoResult::AtLimit(why.to_owned()));
        }
        if seen.has_met_limit && !outcome.is_done() {
            let why = "it failed at the limit of `--memory`, or at one on its tables or files";
            return Err(NoResult::AtLimit(why.to_owned()));
        }
        let mut files = seen.files;
        if settings.assets.iter().any(Asset::is_script) {
            // A runtime links the input and its working directory, and has caches in /usr.
            files
                .retain(|path, file| file.change != FileChange::Link && !path.starts_with("/usr/"));
        }
        let scratch_files = files.extract_if(.., |path, _| path.starts_with(SCRATCH)).count();
        let output = match settings.world.output {
            // The archive has the time of the job, so its files stand for it.
            OutputSource::Tree => files.remove(PRINTED).unwrap_or_else(|| written(Vec::new())),
            _ => ChangedFile {
                change: FileChange::Written,
                digest: run.output.blake3,
                bytes: seen.output,
            },
        };
        let hash = match run.proof {
            Some(digest) if seen.committed.is_some() => ResultHash::Committed(digest),
            Some(digest) => ResultHash::OfOutput(digest),
            None => ResultHash::Absent,
        };
        Ok(Self {
            input: Some(run.input.blake3),
            gas: Some(run.gas),
            outcome,
            has_read_input: seen.has_read_input,
            output: Some(output),
            files,
            known_files: KnownFiles::All,
            hash,
            log: seen.log,
            is_edited: false,
            world: WorldUse {
                met: seen.events.met(),
                events: Choice::ALL.into_iter().map(|it| seen.events.of(it)).max().unwrap_or(0),
                code_choices: seen.code_choices,
                has_scratch_files: scratch_files > 0,
            },
        })
    }

    /// Returns the aspects in which two results differ.
    pub fn differences(&self, other: &Self, rules: &ComparisonRules) -> Vec<Aspect> {
        if self.is_any_rejection(rules) && other.is_any_rejection(rules) {
            return Vec::new();
        }
        let compared = &rules.aspects;
        let differs = |aspect: &Aspect| match aspect {
            Aspect::Outcome => self.outcome.code().0 != other.outcome.code().0,
            Aspect::ExitCode => self.exit_code() != other.exit_code(),
            Aspect::Output => !rules.are_equal(self.output.as_ref(), other.output.as_ref()),
            Aspect::Files => !self.differing_files(other, rules).is_empty(),
            Aspect::Hash => {
                (self.hash_counts(compared) || other.hash_counts(compared))
                    && self.hash.digest() != other.hash.digest()
            }
        };
        let is_known = |aspect: &Aspect| self.records(*aspect) && other.records(*aspect);
        compared.iter().copied().filter(is_known).filter(differs).collect()
    }

    /// Returns whether it is a rejection that equals all others.
    fn is_any_rejection(&self, rules: &ComparisonRules) -> bool {
        rules.are_rejections_equal && rules.is_rejection(self.outcome)
    }

    /// Returns the compared numbers of two results that differ most.
    pub(crate) fn worst_numbers(
        &self,
        other: &Self,
        rules: &ComparisonRules,
    ) -> Option<NumberPair> {
        let compares = |aspect| rules.aspects.contains(&aspect) && !self.is_any_rejection(rules);
        let outputs = self.output.iter().zip(&other.output).filter(|_| compares(Aspect::Output));
        let files = self.files.iter().filter(|_| compares(Aspect::Files));
        let files = files.filter_map(|(path, file)| Some((file, other.files.get(path)?)));
        let pairs = outputs.chain(files).filter_map(|(one, other)| numbers_of(one, other));
        NumberPair::worst(pairs.flatten())
    }

    /// Returns whether this result knows of an aspect. That of a run knows of all.
    pub fn records(&self, aspect: Aspect) -> bool {
        match aspect {
            Aspect::Outcome | Aspect::ExitCode => true,
            Aspect::Output => self.output.is_some(),
            Aspect::Files => self.known_files != KnownFiles::None,
            Aspect::Hash => self.hash != ResultHash::Unknown,
        }
    }

    /// Returns whether it has changed a file that is neither `known` nor its output.
    pub(crate) fn has_files_beyond(&self, known: KnownFiles) -> bool {
        self.files.iter().any(|(path, file)| {
            let is_output = Some(file.digest) == self.output_digest();
            !known.includes(path) && file.change != FileChange::Directory && !is_output
        })
    }

    pub fn differing_files<'a>(
        &'a self,
        other: &'a Self,
        rules: &ComparisonRules,
    ) -> BTreeSet<&'a String> {
        let known = self.known_files.min(other.known_files);
        let differs = |path: &str| !rules.are_equal(self.files.get(path), other.files.get(path));
        let paths = self.files.keys().chain(other.files.keys());
        paths.filter(|it| known.includes(it) && differs(it)).collect()
    }

    /// Returns a digest of the compared aspects, by which runs of one guest are compared. The names
    /// of findings record it, so it must not change.
    pub fn fingerprint(&self, rules: &ComparisonRules) -> Digest {
        let compared = if self.is_any_rejection(rules) { &[] } else { &rules.aspects[..] };
        let file =
            |(path, file): (_, &ChangedFile)| format!("{:?}", (path, file.change, file.digest));
        let text = |aspect: &Aspect| match aspect {
            Aspect::Outcome => self.outcome.code().0.to_owned(),
            Aspect::ExitCode => format!("{:?}", self.exit_code()),
            Aspect::Output => format!("{:?}", self.output_digest()),
            Aspect::Files => self.files.iter().map(file).collect(),
            Aspect::Hash if self.hash_counts(compared) => format!("{:?}", self.hash.digest()),
            Aspect::Hash => String::new(),
        };
        Digest::of(compared.iter().map(text).collect::<Vec<_>>().join("\n").as_bytes())
    }

    pub fn output_digest(&self) -> Option<Digest> {
        self.output.as_ref().map(|output| output.digest)
    }

    fn exit_code(&self) -> Option<i32> {
        if self.outcome.is_done() { Some(0) } else { self.outcome.code().1 }
    }

    /// The hash of an output adds nothing to a comparison of that output.
    fn hash_counts(&self, compared: &[Aspect]) -> bool {
        self.hash.is_committed() || !compared.contains(&Aspect::Output)
    }
}

pub fn written(bytes: Vec<u8>) -> ChangedFile {
    ChangedFile { change: FileChange::Written, digest: Digest::of(&bytes), bytes }
}
