//! Messages between the verifier and its worker: the jobs to run, and the results. Each begins with
//! a frame of JSON, and a frame for each blob follows. Files of code and assets precede the jobs.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::PathBuf;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::module::{CodePurpose, GuestModule};
use crate::digest::Digest;
use crate::job::{Asset, RunSettings};
use crate::limits::Limits;
use crate::proof::Blob;
use crate::sandbox::mapped::{MappedFiles, is_mapped};
use crate::sandbox::meter::QUANTUM;
use crate::sandbox::worker::frame;
use crate::sandbox::{
    CODE_BYTES_MAX, Checkpoint, Claimed, ClaimedAmount, EngineKind, Execution, Outcome, Trace,
    TraceWindow, TracedCall, WorldSettings,
};

/// Tag of a frame of JSON.
const JSON: u8 = 0;
/// Tag of a frame with a blob.
const BLOB: u8 = 1;

/// Maximum bytes of a frame of JSON: a trace has up to some hundred thousand calls.
const JSON_BYTES_MAX: u64 = 64 << 20;
/// Maximum bytes of a blob: a guest's whole memory.
const BLOB_BYTES_MAX: u64 = Limits::MEMORY_BYTES_MAX;

/// The work of one child process: jobs of one module on one engine, which share a prefix cache.
pub struct JobSeries<'a> {
    /// At least one.
    pub jobs: Cow<'a, [EngineJob]>,
    pub source: CodeSource,
    /// The metered module; empty if the child gets code.
    pub metered: Arc<[u8]>,
    /// Threads that compile, and that evaluate a language model.
    pub threads: usize,
}

/// The source of the child's code.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CodeSource {
    /// The child maps the file that precedes the jobs.
    File(CodePurpose),
    /// The child compiles the metered module. Its results may begin with the code.
    Module { returns_code: bool },
}

/// A job on one engine.
#[derive(Clone)]
pub struct EngineJob {
    pub engine: EngineKind,
    /// Empty in the child, which gets its code with the series.
    pub module: Arc<GuestModule>,
    pub inputs: JobInputs,
    /// Key of the random bytes of a WASI program: the digest of the job that a proof names.
    pub random_key: Option<Digest>,
    /// Number of runs, one after the other.
    pub runs: u32,
    /// The window in which checkpoints are taken; `None` takes none.
    pub window: Option<TraceWindow>,
    /// The claim that each run is checked against. No run starts on another slice, and no run
    /// continues beyond the claim.
    pub claimed: Option<(Blob, Claimed)>,
    /// Whether the result contains the whole trace, or only its digest.
    pub tells_trace: bool,
}

/// A job without its guest: what each engine and each guest of a comparison gets.
#[derive(Clone)]
pub struct JobInputs {
    pub slice: SliceSource,
    pub settings: RunSettings,
    pub timeout_ms: Option<u64>,
}

/// The source of the child's slice.
#[derive(Clone)]
pub enum SliceSource {
    File(PathBuf),
    Bytes(Arc<[u8]>),
}

/// The metered module follows, and then the jobs.
#[derive(Serialize, Deserialize)]
struct SeriesHeader {
    engine: String,
    source: CodeSource,
    threads: usize,
    jobs: usize,
}

/// The slice or its path follows, then the arguments, and then the assets that are not mapped.
#[derive(Serialize, Deserialize)]
struct Header {
    limits: Limits,
    world: WorldSettings,
    random_key: Option<Digest>,
    timeout_ms: Option<u64>,
    runs: u32,
    window: Option<TraceWindow>,
    claimed: Option<(Blob, Claimed)>,
    tells_trace: bool,
    slice_is_file: bool,
    /// For each asset, its digest if it is mapped.
    mapped: Vec<Option<Digest>>,
}

/// The result of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum EngineResult {
    Found(Box<EngineRun>),
    /// The run went beyond its claim, and was stopped there.
    Beyond(ClaimedAmount),
    /// The slice is not the claimed one, and nothing was run.
    OtherSlice(Blob),
    /// The engine or the host failed.
    Failed {
        code: String,
        message: String,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EngineRun {
    pub input: Blob,
    outcome: String,
    failure: Option<i32>,
    pub proof: Option<Digest>,
    pub output: Blob,
    /// Path and digest of each regular file of an output that is a tree, sorted by path. The list
    /// is never truncated, so it has a frame of its own, with the limit of a blob.
    #[serde(skip)]
    pub files: Vec<(Vec<u8>, Digest)>,
    pub gas: u64,
    pub memory_bytes: u64,
    pub duration_us: u64,
    /// Digest of all checkpoints and of the final memory, if the run was traced.
    pub trace: Option<Digest>,
    pub checkpoints: Vec<Checkpoint>,
    /// See [`crate::sandbox::Trace`].
    pub kept_every: u64,
    pub calls: Vec<TracedCall>,
    /// Counters for a profile; see [`crate::sandbox::Trace`].
    pub host: BTreeMap<String, (u64, u64)>,
    pub counters: Vec<u64>,
    /// Whether a blob with the memory follows.
    has_memory: bool,
}

impl EngineRun {
    /// Creates the result for a run of `input`, with the whole trace or only its digest. The second
    /// value is the memory, if it was traced.
    pub fn new(
        input: Blob,
        execution: Execution,
        duration_us: u64,
        tells_trace: bool,
    ) -> (Self, Option<Vec<u8>>) {
        let Execution { outcome, proof, output, usage, trace, .. } = execution;
        let trace = trace.unwrap_or_default();
        let (code, failure) = outcome.code();
        let digest = trace.digest;
        let told = if tells_trace { trace } else { Trace::default() };
        let Trace {
            checkpoints,
            recorded_every: kept_every,
            calls,
            memory,
            host,
            counters,
            digest: _,
            end: _,
        } = told;
        let found = Self {
            input,
            outcome: code.to_owned(),
            failure,
            proof,
            output: Blob { blake3: Digest::of(&output), bytes: output.len() as u64 },
            files: Vec::new(),
            gas: usage.gas,
            memory_bytes: usage.memory_bytes,
            duration_us,
            trace: digest,
            checkpoints,
            kept_every,
            calls,
            host,
            counters,
            has_memory: false,
        };
        (found, memory)
    }

    /// Returns the outcome; `None` if the child sent an invalid one.
    pub fn outcome(&self) -> Option<Outcome> {
        Outcome::from_code(&self.outcome, self.failure)
    }

    /// Returns the first property in which two runs of one job differ.
    #[doc(hidden)]
    pub fn difference(&self, other: &Self) -> Option<&'static str> {
        match () {
            () if self.input != other.input => Some("the slice that they read"),
            () if self.outcome() != other.outcome() => Some("the outcome"),
            () if self.proof != other.proof => Some("the proof"),
            () if self.output != other.output => Some("the output"),
            () if self.gas != other.gas => Some("the gas"),
            () if self.memory_bytes != other.memory_bytes => Some("the memory's size"),
            () if self.trace != other.trace => Some("the checkpoints"),
            () => None,
        }
    }
}

impl EngineJob {
    /// Creates a job whose runs are compared by the digest of all their checkpoints.
    pub fn new(
        engine: EngineKind,
        module: &Arc<GuestModule>,
        inputs: &JobInputs,
        runs: u32,
    ) -> Self {
        Self {
            engine,
            module: module.clone(),
            inputs: inputs.clone(),
            random_key: None,
            runs,
            window: Some(TraceWindow::WHOLE),
            claimed: None,
            tells_trace: false,
        }
    }

    /// Returns the maximum gas that a run can use.
    pub fn gas_max(&self) -> u64 {
        let claimed = self.claimed.map(|(_, claimed)| claimed.gas.saturating_add(QUANTUM));
        let limit = self.inputs.settings.limits.gas;
        claimed.map_or(limit, |claimed| claimed.min(limit))
    }

    /// Returns the maximum output bytes that a run holds in memory.
    pub fn output_bytes_max(&self) -> u64 {
        let claimed = self.claimed.map(|(_, claimed)| claimed.output_bytes);
        let limit = self.inputs.settings.limits.output_bytes;
        claimed.map_or(limit, |claimed| claimed.min(limit))
    }

    fn write(&self, to: &mut impl Write) -> io::Result<()> {
        let JobInputs { slice, settings, timeout_ms } = &self.inputs;
        let absolute;
        let slice_bytes = match slice {
            SliceSource::File(path) => {
                // The child starts in the root directory.
                absolute = std::path::absolute(path)?;
                absolute.as_os_str().as_bytes()
            }
            SliceSource::Bytes(bytes) => bytes,
        };
        let mut blobs: Vec<&[u8]> = vec![slice_bytes, &settings.args];
        let copied = settings.assets.iter().filter(|asset| !is_mapped(asset));
        blobs.extend(copied.map(|asset| &asset.bytes()[..]));
        let header = Header {
            limits: settings.limits,
            world: (*settings.world).clone(),
            random_key: self.random_key,
            timeout_ms: *timeout_ms,
            runs: self.runs,
            window: self.window,
            claimed: self.claimed,
            tells_trace: self.tells_trace,
            slice_is_file: matches!(slice, SliceSource::File(_)),
            mapped: settings.assets.iter().map(|it| is_mapped(it).then(|| it.digest())).collect(),
        };
        frame::write_json(to, JSON, &header)?;
        blobs.iter().try_for_each(|blob| frame::write(to, BLOB, blob))
    }

    fn read(
        from: &mut impl Read,
        engine: EngineKind,
        module: &Arc<GuestModule>,
        mapped: &[Asset],
    ) -> io::Result<Self> {
        let header: Header = frame::read_json(from, JSON, JSON_BYTES_MAX)?;
        let slice = read_blob(from)?;
        let args = read_blob(from)?;
        let find = |digest| mapped.iter().find(|asset| asset.digest() == digest).cloned();
        let assets = header.mapped.into_iter().map(|digest| match digest {
            Some(digest) => find(digest).ok_or_else(|| invalid("the job has too few files")),
            None => read_blob(from).map(Asset::new),
        });
        let inputs = JobInputs {
            slice: if header.slice_is_file {
                SliceSource::File(OsString::from_vec(slice).into())
            } else {
                SliceSource::Bytes(slice.into())
            },
            settings: RunSettings {
                args: args.into(),
                assets: assets.collect::<io::Result<_>>()?,
                limits: header.limits,
                world: header.world.into(),
            },
            timeout_ms: header.timeout_ms,
        };
        Ok(Self {
            engine,
            module: module.clone(),
            inputs,
            random_key: header.random_key,
            runs: header.runs,
            window: header.window,
            claimed: header.claimed,
            tells_trace: header.tells_trace,
        })
    }
}

impl JobSeries<'_> {
    pub const fn returns_code(&self) -> bool {
        matches!(self.source, CodeSource::Module { returns_code: true })
    }

    /// Returns the files that the child maps, each once.
    pub fn mapped_files(&self) -> MappedFiles {
        let assets = self.jobs.iter().flat_map(|job| &job.inputs.settings.assets);
        let mut mapped: Vec<Asset> = assets.filter(|asset| is_mapped(asset)).cloned().collect();
        mapped.sort_by_key(Asset::digest);
        mapped.dedup_by_key(|asset| asset.digest());
        MappedFiles::of(&mapped)
    }

    pub fn write(&self, to: &mut impl Write) -> io::Result<()> {
        let header = SeriesHeader {
            engine: self.jobs[0].engine.name().to_owned(),
            source: self.source,
            threads: self.threads,
            jobs: self.jobs.len(),
        };
        frame::write_json(to, JSON, &header)?;
        frame::write(to, BLOB, &self.metered)?;
        self.jobs.iter().try_for_each(|job| job.write(to))
    }

    /// Reads a series, whose mapped assets are `mapped`.
    pub fn read(from: &mut impl Read, mapped: &[Asset]) -> io::Result<Self> {
        let SeriesHeader { engine, source, threads, jobs } =
            frame::read_json(from, JSON, JSON_BYTES_MAX)?;
        let engine = engine.parse().map_err(|_| invalid("the job names an unknown engine"))?;
        let metered = read_blob(from)?.into();
        let module = GuestModule::from_metered(&[]);
        let jobs = (0..jobs.max(1)).map(|_| EngineJob::read(from, engine, &module, mapped));
        Ok(Self { jobs: jobs.collect::<io::Result<_>>()?, source, metered, threads })
    }
}

impl EngineResult {
    pub(super) fn engine_failed(message: String) -> Self {
        Self::Failed { code: "engine_failed".to_owned(), message }
    }

    pub fn write(mut self, memory: Option<&[u8]>, to: &mut impl Write) -> io::Result<()> {
        if let Self::Found(found) = &mut self {
            found.has_memory = memory.is_some();
        }
        frame::write_json(to, JSON, &self)?;
        if let Self::Found(found) = &self {
            frame::write_json(to, BLOB, &found.files)?;
        }
        memory.map_or(Ok(()), |memory| frame::write(to, BLOB, memory))
    }

    /// Reads a result, and the memory if it was requested.
    pub fn read(from: &mut impl Read) -> io::Result<(Self, Option<Vec<u8>>)> {
        let mut answer: Self = frame::read_json(from, JSON, JSON_BYTES_MAX)?;
        if let Self::Found(found) = &mut answer {
            found.files = frame::read_json(from, BLOB, BLOB_BYTES_MAX)?;
        }
        let has_memory = matches!(&answer, Self::Found(found) if found.has_memory);
        let memory = has_memory.then(|| read_blob(from)).transpose()?;
        Ok((answer, memory))
    }
}

/// Writes the code of a module, if there is any.
pub fn write_code(code: Option<&[u8]>, to: &mut impl Write) -> io::Result<()> {
    frame::write(to, BLOB, code.unwrap_or_default())
}

/// Reads what [`write_code`] wrote.
pub fn read_code(from: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let (_, code) = frame::read(from, |tag| (tag == BLOB).then_some(CODE_BYTES_MAX))?;
    Ok((!code.is_empty()).then_some(code))
}

fn read_blob(from: &mut impl Read) -> io::Result<Vec<u8>> {
    Ok(frame::read(from, |tag| (tag == BLOB).then_some(BLOB_BYTES_MAX))?.1)
}

fn invalid(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
