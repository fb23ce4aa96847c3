//! All that a guest has produced, and the open choices that it has met.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::job::{Asset, RunSettings};
use crate::sandbox::examine::{
    Choices, EventCounts, FileChange, FirstFiles, GuestEnd, LastState, TooManyChanges,
};
use crate::sandbox::{Input, InputError, Outcome, WorldVersion, root_tree_of};

/// How much of a run is observed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Detail {
    Digests,
    Contents,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunObservation {
    /// Only with [`Detail::Contents`].
    #[serde(skip)]
    pub output: Vec<u8>,
    /// Only with [`Detail::Contents`].
    #[serde(skip)]
    pub log: Vec<u8>,
    /// The digest that the guest itself committed, whatever the outcome.
    pub committed: Option<Digest>,
    /// The files that differ from those at the start, by absolute path. An output tree is among
    /// them as a whole, and an output file is not.
    pub files: BTreeMap<String, ChangedFile>,
    /// Whether the guest has read a byte or the hash of its input, or that is empty.
    pub has_read_input: bool,
    /// Only a run that varies code counts the events of code.
    pub events: EventCounts,
    /// The choices that the code of such a run can vary.
    pub code_choices: Choices,
    /// Whether the guest was refused memory, table elements, files or descriptors.
    pub has_met_limit: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangedFile {
    pub change: FileChange,
    /// Digest of a file's bytes, of a link's target, or else of no bytes.
    pub digest: Digest,
    /// These bytes; only with [`Detail::Contents`].
    #[serde(skip)]
    pub bytes: Vec<u8>,
}

impl RunObservation {
    /// Returns the bytes that travel outside of the JSON, in their order.
    pub(super) fn contents(&mut self) -> impl Iterator<Item = &mut Vec<u8>> {
        let files = self.files.values_mut().map(|file| &mut file.bytes);
        [&mut self.output, &mut self.log].into_iter().chain(files)
    }
}

/// An input that records whether a guest has used its content.
pub struct WatchedInput {
    pub input: Box<dyn Input>,
    pub is_read: Arc<AtomicBool>,
}

impl Input for WatchedInput {
    fn len(&self) -> u64 {
        self.input.len()
    }

    fn digest(&self) -> Digest {
        self.is_read.store(true, Ordering::Relaxed);
        self.input.digest()
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), InputError> {
        self.is_read.fetch_or(!buffer.is_empty(), Ordering::Relaxed);
        self.input.read(offset, buffer)
    }
}

/// Observes the runs of a series, and unpacks their common root tree once.
#[derive(Default)]
pub struct SeriesObserver {
    start: Option<SeriesStart>,
}

struct SeriesStart {
    root: Option<Digest>,
    version: WorldVersion,
    files: FirstFiles,
}

impl SeriesObserver {
    pub fn observe(
        &mut self,
        end: &GuestEnd,
        settings: &RunSettings,
        detail: Detail,
    ) -> Result<RunObservation, TooManyChanges> {
        let content = |bytes: &[u8]| match detail {
            Detail::Digests => Vec::new(),
            Detail::Contents => bytes.to_vec(),
        };
        let LastState { world, met, code_events, .. } = &end.last_state;
        let mut observation = RunObservation {
            output: content(&end.output),
            log: content(&end.log),
            committed: end.committed,
            events: world.as_ref().map(|world| world.events).unwrap_or_default(),
            code_choices: code_events.iter().map(|(choice, _)| *choice).collect(),
            has_met_limit: met.memory || met.table || met.files || met.open_files,
            ..RunObservation::default()
        };
        for (choice, events) in code_events {
            observation.events.add(*choice, *events);
        }
        let Some(world) = world else { return Ok(observation) };

        let tree = root_tree_of(&settings.assets);
        let root = tree.map(Asset::digest);
        let version = settings.world.version;
        let start = match &mut self.start {
            // The first files of a process grow with its run.
            Some(start)
                if (start.root, start.version) == (root, version)
                    && !settings.world.is_on_demand() =>
            {
                start
            }
            start => start.insert(SeriesStart { root, version, files: world.first_files(tree) }),
        };
        let has_exited = matches!(end.outcome, Outcome::Done | Outcome::Failed(_));
        world.changes(&start.files, has_exited.then_some(&end.output), |path, change, bytes| {
            let file = ChangedFile { change, digest: Digest::of(bytes), bytes: content(bytes) };
            observation.files.insert(path.to_owned(), file);
        })?;
        Ok(observation)
    }
}
