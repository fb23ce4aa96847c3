//! The world of one run: its files, open descriptors, clock and random bytes. docs/wasi.md has a
//! description.

mod errno;
mod file_time;
mod directory;
mod file_bytes;
mod tree;
mod changes;
mod builder;
mod demand;
mod scratch;
mod varied;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub(crate) use self::builder::{WorldBuilder, names};
pub use self::changes::{FileChange, FirstFiles, TooManyChanges};
use self::demand::Demand;
pub(crate) use self::demand::Need;
pub(crate) use self::directory::{ContentKind, Directory, Inode};
pub use self::errno::{Errno, errno_of, no_result};
pub(crate) use self::errno::{WasiFailure, WasiResult};
pub(crate) use self::file_bytes::FileBytes;
pub use self::file_time::FileTime;
pub use self::scratch::ScratchLoss;
pub use self::tree::{Content, FILE_BYTES_MAX, Files, NODES_MAX, ROOT};
pub use crate::archive::{ArchiveContent, ArchiveEntry, ArchiveError, ArchiveWriter, read_archive};
pub use compute_primitives::encoded_world::EncodedWorld;
pub(crate) use compute_primitives::settings::NAME_BYTES_MAX;
pub use compute_primitives::settings::{
    DEFAULT_INPUT_NAME, JobInput, NotAnOutput, OutputSource, ROOT_TREE, SCRIPT_ASSET, SeedAndTime,
    StdinAccess, WorldSettings, is_asset_name, is_file_name,
};
pub use compute_primitives::version::WorldVersion;

use crate::asset::{Asset, root_tree_of};
use crate::choice::{Choice, EventCounts, Variation};
use crate::digest::Digest;
use crate::streams::StandardStream;

/// Most open descriptors.
pub(crate) const DESCRIPTORS_MAX: usize = 1_024;

/// Descriptor of the top directory, which programs find as preopened.
pub(crate) const PREOPENED: u32 = 3;

/// The directory `/in`, which is created first.
const INPUT_DIRECTORY: Inode = ROOT + 1;

/// The directory with the assets of a process. Projects have their own `assets`.
pub const PROCESS_ASSETS: &str = ".assets";

/// The id of the real-time clock.
const REAL_TIME: u32 = 0;
/// Time that passes with each reading of a clock, in nanoseconds.
const TICK_NS: u64 = 1_000;
/// The monotonic clock at the start of a run.
const MONOTONIC_START_NS: u64 = 1_000_000_000;

/// Settings of a run, and the key of its random bytes.
#[derive(Clone, Debug, Default)]
pub struct WorldStart {
    /// The settings, which are part of the job.
    pub settings: Arc<WorldSettings>,
    /// The digest of the job, which [`WorldSettings::seed`] replaces.
    pub random_key: Option<Digest>,
    /// The settings that are new for each run, so that no snapshot may depend on them.
    pub unpinned: SeedAndTime,
    /// Only a comparison varies anything. Such a run has no proof, and uses no snapshot.
    pub variation: Variation,
}

impl WorldStart {
    /// Returns the random bytes of the run. `asked` is the key that a process has got on demand.
    fn random(&self, seed: Option<u64>, asked: Option<Digest>) -> blake3::OutputReader {
        let key = match (seed, asked.or(self.random_key)) {
            (Some(seed), _) => Digest::in_domain("compute-host world seed v1", &seed.to_le_bytes()),
            (None, key) => key.unwrap_or_else(|| Digest::of(b"")),
        };
        blake3::Hasher::new_keyed(key.as_bytes()).finalize_xof()
    }
}

/// Returns the absolute path of the file or directory that is the output.
pub fn output_path(output: &OutputSource) -> Option<String> {
    match output {
        OutputSource::Stdout | OutputSource::Changes => None,
        OutputSource::Tree => Some("/out".to_owned()),
        OutputSource::File(path) if path.starts_with('/') => Some(path.clone()),
        OutputSource::File(name) => Some(format!("/out/{name}")),
    }
}

/// Checks the id of a clock: the first has the real time, and three count from the start.
pub(crate) const fn check_clock(id: u32) -> Result<(), Errno> {
    if id <= 3 { Ok(()) } else { Err(Errno::Invalid) }
}

/// An open descriptor.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Descriptor {
    pub inode: Inode,
    pub position: u64,
    /// Flags as `fd_fdstat_set_flags` sets them.
    pub flags: u16,
    pub can_read: bool,
    pub can_write: bool,
}

/// A world is serialized without its job; see [`World::attach`].
#[derive(Clone, Serialize, Deserialize)]
pub struct World {
    #[serde(skip)]
    pub start: WorldStart,
    pub files: Files,
    descriptors: Vec<Option<Descriptor>>,
    /// No lower number is free.
    free_from: usize,
    /// Time since the start, in nanoseconds.
    elapsed_ns: u64,
    /// The number of random bytes that the program has read; `None` before its first request.
    random_bytes: Option<u64>,
    #[serde(skip)]
    random: Option<blake3::OutputReader>,
    /// Whether the program has learned a time that depends on that of the start.
    knows_time: bool,
    /// Whether the program has called a function for sockets.
    pub is_network_missed: bool,
    /// Whether the program has listed `/in`, or has looked up a name there.
    #[serde(skip)]
    pub knows_input_name: bool,
    #[serde(skip)]
    pub events: EventCounts,
    /// The last node that the program has not created itself.
    #[serde(skip)]
    last_job_inode: Inode,
    /// Present if the files come on demand. Such a world has no snapshot.
    #[serde(skip)]
    demand: Option<Box<Demand>>,
}

impl World {
    pub fn new(start: WorldStart, assets: &[Asset]) -> Self {
        let now = FileTime::START;
        let mut world = Self {
            files: Files::new(now),
            descriptors: Vec::new(),
            free_from: 0,
            elapsed_ns: 0,
            random_bytes: None,
            random: None,
            knows_time: false,
            is_network_missed: false,
            knows_input_name: false,
            events: EventCounts::default(),
            last_job_inode: 0,
            demand: None,
            start,
        };
        // A new tree has space for all of this. A name that cannot be an entry is left out.
        let _ = world.fill(assets, now);
        world
    }

    /// Returns whether the program has read random bytes that belong to this job alone.
    pub fn knows_job(&self) -> bool {
        self.random_bytes.is_some() && self.start.settings.seed.is_none()
    }

    /// Returns whether the program has read random bytes, and the real time.
    pub const fn has_read(&self) -> SeedAndTime {
        SeedAndTime { seed: self.random_bytes.is_some(), time: self.knows_time }
    }

    /// Returns the paths of at most `paths_max` written files that are not in the output.
    pub(crate) fn unkept_files(&self, assets: &[Asset], paths_max: usize) -> Vec<String> {
        let output = output_path(&self.start.settings.output);
        // A runtime has caches outside of `/out`, and names the script's files there itself.
        let is_runtime = assets.iter().any(Asset::is_script);
        self.files.written_except(paths_max, |path| {
            let is_scratch = path == "/tmp" || path.ends_with("/__pycache__");
            let is_runtimes = is_runtime && path.split('/').nth(1) != Some("out");
            is_scratch || is_runtimes || Some(path) == output.as_deref()
        })
    }

    /// Returns a copy for another job with the same settings. The program must not know this job.
    /// The names of the inputs may differ if neither is the default, and the program knows none.
    /// So may a seed and a time that it has not read.
    #[must_use]
    pub fn of_job(&self, start: WorldStart) -> Self {
        let mut world = Self { start, random: None, ..self.clone() };
        if let JobInput::File { name, .. } = &world.start.settings.input
            && let Content::Directory(directory) =
                &mut world.files.node_mut(INPUT_DIRECTORY).content
        {
            directory.rename_first(name.as_bytes());
        }
        world
    }

    /// Returns a directory whose entries the program learns.
    pub(crate) fn read_directory(&mut self, inode: Inode) -> Result<&Directory, Errno> {
        self.knows_input_name |= inode == INPUT_DIRECTORY;
        self.files.directory(inode)
    }

    /// Gives a deserialized world the root tree among the assets of its job.
    pub fn attach(&mut self, assets: &[Asset]) {
        if let Some(root) = root_tree_of(assets) {
            self.files.attach(root.bytes());
        }
    }

    /// Creates the first files and descriptors.
    fn fill(&mut self, assets: &[Asset], now: FileTime) -> Result<(), Errno> {
        let input = match &self.start.settings.clone().input {
            JobInput::Stdin(_) if self.start.settings.is_on_demand() => {
                self.files.create_stream(Content::Stdin, now)
            }
            JobInput::Stdin(_) => self.files.create_stream(Content::Input, now),
            JobInput::File { name, has_alias } => {
                let [input, out] = self.add_directories(name, assets, now)?;
                if *has_alias {
                    self.add_aliases(name, input, out, now)?;
                }
                self.files.make_read_only(INPUT_DIRECTORY);
                input
            }
        };
        let streams = match &self.start.settings.output {
            OutputSource::Changes => {
                [StandardStream::Output, StandardStream::Error].map(Content::Pipe)
            }
            OutputSource::Stdout => [Content::Output, Content::Log],
            OutputSource::File(_) | OutputSource::Tree => [Content::Log, Content::Log],
        };
        let [stdout, stderr] = streams.map(|content| self.files.create_stream(content, now));
        for (inode, can_read, can_write) in [
            (input, true, false),
            (stdout, false, true),
            (stderr, false, true),
            (ROOT, true, false),
        ] {
            self.open(Descriptor { inode, position: 0, flags: 0, can_read, can_write })?;
        }
        Ok(())
    }

    /// Adds `/in`, `/assets`, `/out` and `/tmp`. Returns the input, and `/out`.
    fn add_directories(
        &mut self,
        input_name: &str,
        assets: &[Asset],
        now: FileTime,
    ) -> Result<[Inode; 2], Errno> {
        let directory = self.files.create_directory(ROOT, b"in", now)?;
        let input = self.files.create(directory, input_name.as_bytes(), Content::Input, now)?;
        self.add_assets("assets", assets, now)?;
        let out = self.files.create_directory(ROOT, b"out", now)?;
        self.files.create_directory(ROOT, b"tmp", now)?;
        Ok([input, out])
    }

    fn add_assets(&mut self, name: &str, assets: &[Asset], now: FileTime) -> Result<(), Errno> {
        let directory = self.files.create_directory(ROOT, name.as_bytes(), now)?;
        for (index, asset) in assets.iter().enumerate().filter(|(_, it)| !it.is_root_tree()) {
            let name = asset.file_name(index);
            let _ = self.files.create(directory, name.as_bytes(), Content::Asset(index), now);
        }
        self.files.make_read_only(directory);
        Ok(())
    }

    /// Adds `/in/slice`, and the link to it that a runtime creates in `/out` for a listed input.
    fn add_aliases(
        &mut self,
        input_name: &str,
        input: Inode,
        out: Inode,
        now: FileTime,
    ) -> Result<(), Errno> {
        let name = DEFAULT_INPUT_NAME.as_bytes();
        if input_name != DEFAULT_INPUT_NAME {
            self.files.link(INPUT_DIRECTORY, name, input, now)?;
            self.files.unlist(INPUT_DIRECTORY, name);
        }
        self.files.create(out, name, Content::Link([b"../in/", name].concat().into()), now)?;
        self.files.unlist(out, name);
        Ok(())
    }

    /// Returns the time that a file gets if it changes now.
    pub const fn now(&self) -> FileTime {
        FileTime::SinceStart(self.elapsed_ns)
    }

    /// Returns a time that the program learns, in nanoseconds since 1970.
    pub(crate) fn read_time(&mut self, time: FileTime) -> u64 {
        match time {
            FileTime::Absolute(ns) => ns,
            FileTime::SinceStart(ns) => {
                self.knows_time = true;
                let mut start_ms = self.start.settings.time_unix_ms;
                if self.is_varied(Choice::Time) {
                    start_ms = self.start.variation.time_unix_ms(start_ms);
                }
                start_ms.saturating_mul(1_000_000).saturating_add(ns)
            }
        }
    }

    /// Reads a clock. Some time passes with each reading, so that a program that waits for a time
    /// ends.
    pub(crate) fn read_clock(&mut self, id: u32) -> Result<u64, Errno> {
        let time = self.clock(id)?;
        self.elapsed_ns = self.elapsed_ns.saturating_add(TICK_NS);
        Ok(time)
    }

    /// Returns the time of a clock, which the program learns, without letting time pass.
    pub(crate) fn clock(&mut self, id: u32) -> Result<u64, Errno> {
        check_clock(id)?;
        let elapsed_ns = self.read_elapsed_ns();
        if id != REAL_TIME {
            return Ok(MONOTONIC_START_NS.saturating_add(elapsed_ns));
        }
        self.meet(Choice::Time);
        Ok(self.read_time(FileTime::SinceStart(elapsed_ns)))
    }

    pub(crate) const fn elapse(&mut self, ns: u64) {
        self.elapsed_ns = self.elapsed_ns.saturating_add(ns);
    }

    pub(crate) fn fill_random(&mut self, bytes: &mut [u8]) {
        let mut seed = self.start.settings.seed;
        if self.meet(Choice::Seed) {
            seed = seed.map(|seed| self.start.variation.seed(seed));
            self.random = None;
        }
        let asked = self.demand.as_ref().and_then(|demand| demand.seed);
        let random = self.random.get_or_insert_with(|| {
            let mut random = self.start.random(seed, asked);
            random.set_position(self.random_bytes.unwrap_or(0));
            random
        });
        random.fill(bytes);
        self.random_bytes = Some(random.position());
    }

    pub fn descriptor(&mut self, number: u32) -> Result<&mut Descriptor, Errno> {
        let slot = self.descriptors.get_mut(number as usize);
        slot.and_then(Option::as_mut).ok_or(Errno::BadFile)
    }

    /// Returns the lowest free number of a descriptor.
    pub(crate) fn free_descriptor(&mut self) -> Result<usize, Errno> {
        let later = self.descriptors.get(self.free_from..).unwrap_or_default();
        self.free_from += later.iter().position(Option::is_none).unwrap_or(later.len());
        if self.free_from < DESCRIPTORS_MAX { Ok(self.free_from) } else { Err(Errno::TooManyFiles) }
    }

    /// Opens a descriptor with the lowest free number.
    pub fn open(&mut self, descriptor: Descriptor) -> Result<u32, Errno> {
        let number = self.free_descriptor()?;
        if number == self.descriptors.len() {
            self.descriptors.push(None);
        }
        self.files.open(descriptor.inode);
        self.descriptors[number] = Some(descriptor);
        Ok(number as u32)
    }

    pub fn close(&mut self, number: u32) -> Result<(), Errno> {
        let inode = self.descriptor(number)?.inode;
        self.descriptors[number as usize] = None;
        self.free_from = self.free_from.min(number as usize);
        self.files.close(inode);
        Ok(())
    }

    /// Moves a descriptor to the number of another one, which is closed.
    pub(crate) fn renumber(&mut self, from: u32, to: u32) -> Result<(), Errno> {
        let moved = *self.descriptor(from)?;
        let replaced = self.descriptor(to)?.inode;
        if from != to {
            self.descriptors[to as usize] = Some(moved);
            self.descriptors[from as usize] = None;
            self.free_from = self.free_from.min(from as usize);
            self.files.close(replaced);
        }
        Ok(())
    }

    /// Returns the top directory's name if the descriptor is the preopened one.
    pub(crate) fn preopened(&mut self, number: u32) -> Result<&'static [u8], Errno> {
        let is_preopened = number == PREOPENED && self.descriptor(number)?.inode == ROOT;
        if is_preopened { Ok(b"/") } else { Err(Errno::BadFile) }
    }
}
