//! `BatchRequest`: one job on many files, as a command asks for it.

use std::path::PathBuf;

use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_jobs::job::{BuiltInModule, LimitsChoice, PolicyChoice, SlicePart};
use compute_sandbox::{SeedAndTime, WorldSettings};
use serde::{Deserialize, Serialize};

use crate::outputs::WantedParts;

/// Paths must be absolute if another process reads them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchRequest {
    pub job: BatchJob,
    pub files: Vec<BatchFile>,
    pub wanted: WantedParts,
    pub options: BatchOptions,
}

/// All that decides the results of a batch, except for its files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchJob {
    pub guest: GuestSource,
    /// The name of the guest in messages, and in the list of runs.
    pub guest_name: String,
    pub args: Binary,
    pub assets: Vec<BatchAsset>,
    pub limits: LimitsChoice,
    /// Replaces the output limit of the config.
    pub output_bytes: Option<u64>,
    pub world: WorldSettings,
    /// The settings of `world` that were drawn for this request.
    pub unpinned: SeedAndTime,
}

/// Options of a batch, which do not decide its results.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchOptions {
    pub id: Option<String>,
    pub no_cache: bool,
    /// `None` keeps a run on the node that is a part of no job, such as an estimate for a remote.
    pub policy: Option<PolicyChoice>,
    /// Whether the output of a single slice is streamed while its guest writes it.
    pub is_streamed: bool,
    /// The directory of the [`CommandLink`](crate::command_link::CommandLink) of a process.
    pub link: Option<Binary>,
}

/// A slice file, under its name in messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchFile {
    pub path: Binary,
    /// File with its bytes, if the slice came through a pipe.
    pub copy: Option<Binary>,
    /// Digest of an output that the command has already. If this is the result, it is not sent.
    pub known_output: Option<Digest>,
    /// Files whose concatenation replaces `copy`. Not for a remote.
    pub parts: Vec<SlicePart>,
    /// The name under which the guest sees the file, with `slice` as an alias.
    pub input_name: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchAsset {
    pub name: String,
    pub source: AssetSource,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssetSource {
    File(Binary),
    /// The bytes themselves, for example from a pipe.
    Inline(Binary),
    /// A file of a model that a remote has stored.
    OnRemote(Digest),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GuestSource {
    /// The name of each file begins with its workload.
    FromFileName,
    Named(String),
    Stored(Digest),
    Module(Binary),
}

impl BatchRequest {
    /// Creates the request for the outputs of a job. It stays on the node until
    /// [`Self::with_policy`] gives it a policy.
    pub fn new(job: BatchJob, files: Vec<BatchFile>) -> Self {
        Self { job, files, wanted: WantedParts::OUTPUT, options: BatchOptions::default() }
    }

    #[must_use]
    pub fn with_policy(mut self, policy: &PolicyChoice) -> Self {
        self.options.policy = Some(policy.clone());
        self
    }

    #[must_use]
    pub fn kept_here(mut self) -> Self {
        self.options.policy = None;
        self
    }

    pub fn policy(&self) -> PolicyChoice {
        self.options.policy.clone().unwrap_or(PolicyChoice::HERE)
    }

    pub fn is_streamed(&self) -> bool {
        self.options.is_streamed && self.files.len() == 1
    }
}

impl BatchJob {
    /// Creates a job with all defaults.
    pub fn new(guest: GuestSource, guest_name: &str) -> Self {
        Self {
            guest,
            guest_name: guest_name.to_owned(),
            args: Binary(Vec::new()),
            assets: Vec::new(),
            limits: LimitsChoice::default(),
            output_bytes: None,
            world: WorldSettings::default(),
            unpinned: SeedAndTime::default(),
        }
    }

    /// Creates the job of a workload of this program.
    pub fn of_workload(workload: &BuiltInModule, args: &[String]) -> Self {
        let job = Self::new(GuestSource::Named(workload.name.to_owned()), workload.name);
        Self { args: Binary(args.join("\0").into_bytes()), ..job }
    }
}

impl BatchFile {
    pub fn new(path: PathBuf, copy: Option<PathBuf>) -> Self {
        Self {
            path: Binary::of_path(path),
            copy: copy.map(Binary::of_path),
            known_output: None,
            parts: Vec::new(),
            input_name: None,
        }
    }
}

impl BatchAsset {
    pub fn of_file(name: &str, path: PathBuf) -> Self {
        Self { name: name.to_owned(), source: AssetSource::File(Binary::of_path(path)) }
    }

    pub fn inline(name: &str, bytes: Vec<u8>) -> Self {
        Self { name: name.to_owned(), source: AssetSource::Inline(Binary(bytes)) }
    }
}
