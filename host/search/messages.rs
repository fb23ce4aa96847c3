//! Messages between the search and its child processes: frames of postcard on one socket.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use compute_compare::ComparisonRules;
use compute_sandbox::THIS_PROGRAM;
use compute_sandbox::worker::{self, ProcessExit, frame};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cause::{FindingCause, SuspectRank, UsualPaths};
use crate::code_map::CodeMap;
use crate::features::{CoverageFeature, InputStatus};
use crate::review::ReviewSetup;

/// Longest input of a search.
pub const INPUT_BYTES_MAX: u64 = 64 << 20;

const MESSAGE_BYTES_MAX: u64 = 2 << 30;

#[derive(Serialize, Deserialize)]
pub struct WorkerSetup {
    pub map: CodeMap,
    pub rules: ComparisonRules,
    /// `None` without `--accept`, and beside a script.
    pub review: Option<ReviewSetup>,
    /// The functions that the first guest exports as a component.
    pub signatures: Vec<String>,
}

/// All that decides a worker's result is in its task.
#[derive(Serialize, Deserialize)]
pub struct SearchTask {
    pub usual: UsualPaths,
    /// For each guest; `None` leaves the limits of its job.
    pub gas_max: Option<Vec<u64>>,
    pub work: SearchWork,
}

#[derive(Serialize, Deserialize)]
pub enum SearchWork {
    Run(Vec<u8>),
    Mutate(MutationBatch),
    Triage(Vec<SuspectGroup>),
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct MutationCount {
    pub all: u64,
    /// Those among them that a limit has stopped.
    pub stopped: u64,
}

impl MutationCount {
    pub const fn add(&mut self, more: Self) {
        self.all = self.all.saturating_add(more.all);
        self.stopped = self.stopped.saturating_add(more.stopped);
    }
}

/// The inputs that have one cause.
#[derive(Clone, Serialize, Deserialize)]
pub struct SuspectGroup {
    pub cause: FindingCause,
    /// The best input, with the number of the first.
    pub example: NumberedInput,
    pub mutations: MutationCount,
    /// Whether the example is an accepted finding that excuses the others.
    pub is_accepted: bool,
}

#[derive(Serialize, Deserialize)]
pub struct MutationBatch {
    pub parent: Vec<u8>,
    /// Whether the parent was never mutated. The batch then begins with its likely hints.
    pub is_fresh: bool,
    pub donors: Vec<Vec<u8>>,
    pub seed: u64,
    pub numbers: std::ops::Range<u64>,
    pub bytes_max: usize,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct NumberedInput {
    /// Its place in the sequence of the search; 0 for a seed.
    pub number: u64,
    pub bytes: Vec<u8>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct SearchReply {
    pub tally: InputTally,
    pub gas: u64,
    pub proposals: Vec<InputProposal>,
    /// The number of mutations with each cause.
    pub causes: BTreeMap<FindingCause, u64>,
    /// The result of triage.
    pub groups: Vec<SuspectGroup>,
    pub failure: Option<String>,
}

/// The empty input counts as neither answered nor unread.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct InputTally {
    pub answered: u64,
    pub unread: u64,
    pub ignored: u64,
    pub stopped: u64,
}

impl InputTally {
    pub const fn add(&mut self, more: Self) {
        self.answered = self.answered.saturating_add(more.answered);
        self.unread = self.unread.saturating_add(more.unread);
        self.ignored = self.ignored.saturating_add(more.ignored);
        self.stopped = self.stopped.saturating_add(more.stopped);
    }
}

/// An input that is better, in some way, than all earlier ones of its worker.
#[derive(Serialize, Deserialize)]
pub struct InputProposal {
    pub input: NumberedInput,
    pub status: InputStatus,
    pub is_reviewed: bool,
    /// For each guest; `None` if it was stopped.
    pub gas: Vec<Option<u64>>,
    pub features: Vec<CoverageFeature>,
    pub cause: Option<(FindingCause, SuspectRank)>,
}

impl InputProposal {
    /// Returns `None` if a guest was stopped.
    pub fn total_gas(&self) -> Option<u64> {
        self.gas.iter().try_fold(0_u64, |sum, gas| sum.checked_add((*gas)?))
    }
}

pub fn send(to: impl io::Write, message: &impl Serialize) -> io::Result<()> {
    frame::write(&mut BufWriter::new(to), 0, &postcard::to_vec(message).map_err(io::Error::other)?)
}

pub fn receive<T: DeserializeOwned>(mut from: impl io::Read) -> io::Result<T> {
    let (_, bytes) = frame::read(&mut from, |_| Some(MESSAGE_BYTES_MAX))?;
    postcard::from_bytes(&bytes).map_err(io::Error::other)
}

/// Returns a child's socket as a file, because it may only `read` and `write`.
pub fn own_socket() -> io::Result<File> {
    io::stdin().as_fd().try_clone_to_owned().map(File::from)
}

pub struct SearchChild {
    process: Child,
    /// Shutting it down ends the exchange, and so the process.
    pub socket: UnixStream,
}

impl SearchChild {
    pub fn start(command: &str) -> anyhow::Result<Self> {
        let process = worker::start_with_socket(THIS_PROGRAM.as_ref(), &[command])
            .context("cannot start a process")?;
        let socket = process.stdin.as_ref().context("a process has no socket")?;
        Ok(Self { socket: socket.as_fd().try_clone_to_owned()?.into(), process })
    }

    /// A worker may wait long for its next task, so there is no limit on idleness.
    pub fn exchange<T>(self, talk: impl FnOnce(UnixStream) -> io::Result<T>) -> anyhow::Result<T> {
        let (result, ProcessExit { status, stderr, .. }) =
            worker::supervise(self.process, Duration::MAX, |_, _| talk(self.socket))?;
        result.map_err(|_| anyhow!("its process has ended ({status}){stderr}"))
    }
}
