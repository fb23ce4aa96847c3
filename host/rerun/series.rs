//! A series of jobs and its results, as they travel between the verifier and its worker. Each
//! message begins with a frame of JSON, and a frame for each blob follows. Files of code and assets
//! precede the jobs.

use std::borrow::Cow;
use std::collections::HashMap;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::messages::{EngineJob, EngineResult};
use super::module::{CodePurpose, GuestModule};
use super::observation::Detail;
use super::{JobInputs, SliceSource};
use crate::digest::Digest;
use crate::job::{Asset, RunSettings};
use crate::limits::Limits;
use crate::proof::Blob;
use crate::sandbox::examine::Variation;
use crate::sandbox::mapped::{MappedFiles, is_mapped};
use crate::sandbox::worker::frame;
use crate::sandbox::{CODE_BYTES_MAX, Claimed, EncodedWorld, EngineKind, TraceWindow};

/// Tag of a frame of JSON.
const JSON: u8 = 0;
/// Tag of a frame with a blob.
const BLOB: u8 = 1;

/// Maximum bytes of a frame of JSON: a trace has up to some hundred thousand calls.
const JSON_BYTES_MAX: u64 = 64 << 20;
/// Maximum bytes of a blob: a guest's whole memory.
const BLOB_BYTES_MAX: u64 = Limits::MEMORY_BYTES_MAX;
/// Maximum bytes of an observed output, log and files together.
const CONTENTS_BYTES_MAX: u64 = 2 * BLOB_BYTES_MAX;

/// The work of one child process: jobs of one module on one engine, which share a prefix cache.
pub struct JobSeries<'a> {
    /// At least one. Either all vary code, or none does.
    pub jobs: Cow<'a, [EngineJob]>,
    pub source: CodeSource,
    /// The module in the form that `source` names; empty if the child gets code.
    pub wasm: Arc<[u8]>,
    /// Threads that compile, and that evaluate a language model.
    pub threads: usize,
}

/// The source of the child's code.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CodeSource {
    /// The child maps the file that precedes the jobs.
    File(CodePurpose),
    /// The child compiles the metered module, or the author's if the jobs vary code. Its results
    /// may begin with the code.
    Module { returns_code: bool },
    /// The child meters and compiles the author's module, and its results have backtraces.
    Unmetered,
}

/// The module follows, then each asset that is not mapped, and then the jobs.
#[derive(Serialize, Deserialize)]
struct SeriesHeader {
    engine: String,
    source: CodeSource,
    threads: usize,
    copied_assets: usize,
    jobs: usize,
}

/// The slice or its path follows, and then the arguments.
#[derive(Serialize, Deserialize)]
struct Header {
    limits: Limits,
    world: EncodedWorld,
    random_key: Option<Digest>,
    variation: Variation,
    timeout_ms: Option<u64>,
    runs: u32,
    window: Option<TraceWindow>,
    claimed: Option<(Blob, Claimed)>,
    tells_trace: bool,
    slice_is_file: bool,
    assets: Vec<Digest>,
    observes: Option<Detail>,
    symbols: Vec<Option<String>>,
}

impl EngineJob {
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
        let header = Header {
            limits: settings.limits,
            world: settings.encoded_world(),
            random_key: self.random_key,
            variation: self.variation,
            timeout_ms: *timeout_ms,
            runs: self.runs,
            window: self.window,
            claimed: self.claimed,
            tells_trace: self.tells_trace,
            slice_is_file: matches!(slice, SliceSource::File(_)),
            assets: settings.assets.iter().map(Asset::digest).collect(),
            observes: self.observes,
            symbols: self.symbols.clone(),
        };
        frame::write_json(to, JSON, &header)?;
        frame::write(to, BLOB, slice_bytes)?;
        frame::write(to, BLOB, &settings.args)
    }

    fn read(
        from: &mut impl Read,
        engine: EngineKind,
        module: &Arc<GuestModule>,
        assets: &HashMap<Digest, Asset>,
    ) -> io::Result<Self> {
        let header: Header = frame::read_json(from, JSON, BLOB_BYTES_MAX)?;
        let slice = read_blob(from)?;
        let args = read_blob(from)?;
        let find =
            |digest| assets.get(digest).cloned().ok_or_else(|| invalid("an asset is missing"));
        let mut assets = header.assets.iter().map(find).collect::<io::Result<Vec<_>>>()?;
        let world = header.world.decode(&mut assets).into();
        let inputs = JobInputs {
            slice: if header.slice_is_file {
                SliceSource::File(OsString::from_vec(slice).into())
            } else {
                SliceSource::Bytes(slice.into())
            },
            settings: RunSettings { args: args.into(), assets, limits: header.limits, world },
            timeout_ms: header.timeout_ms,
        };
        Ok(Self {
            engine,
            module: module.clone(),
            inputs,
            random_key: header.random_key,
            variation: header.variation,
            runs: header.runs,
            window: header.window,
            claimed: header.claimed,
            tells_trace: header.tells_trace,
            observes: header.observes,
            symbols: header.symbols,
        })
    }
}

impl<'a> JobSeries<'a> {
    /// Returns a series for a child that gets its code in another way.
    pub fn without_code(jobs: &'a [EngineJob]) -> Self {
        let source = CodeSource::File(CodePurpose::Runs);
        Self { jobs: jobs.into(), source, wasm: [].into(), threads: 1 }
    }

    pub const fn returns_code(&self) -> bool {
        matches!(self.source, CodeSource::Module { returns_code: true })
    }

    /// Returns the files that the child maps, each once.
    pub fn mapped_files(&self) -> MappedFiles {
        MappedFiles::of(&self.assets(is_mapped))
    }

    /// Returns some assets of the jobs, each once.
    fn assets(&self, is_wanted: impl Fn(&Asset) -> bool) -> Vec<Asset> {
        let assets = self.jobs.iter().flat_map(|job| &job.inputs.settings.assets);
        let mut wanted: Vec<Asset> = assets.filter(|asset| is_wanted(asset)).cloned().collect();
        wanted.sort_by_key(Asset::digest);
        wanted.dedup_by_key(|asset| asset.digest());
        wanted
    }

    pub fn write(&self, to: &mut impl Write) -> io::Result<()> {
        let to = &mut FlushedOnce(to);
        let copied = self.assets(|asset| !is_mapped(asset));
        let header = SeriesHeader {
            engine: self.jobs[0].engine.name().to_owned(),
            source: self.source,
            threads: self.threads,
            copied_assets: copied.len(),
            jobs: self.jobs.len(),
        };
        frame::write_json(to, JSON, &header)?;
        frame::write(to, BLOB, &self.wasm)?;
        for asset in &copied {
            frame::write(to, BLOB, asset.bytes())?;
        }
        self.jobs.iter().try_for_each(|job| job.write(to))?;
        to.finish()
    }

    /// Reads a series, whose mapped assets are `mapped`.
    pub fn read(from: &mut impl Read, mapped: &[Asset]) -> io::Result<Self> {
        let SeriesHeader { engine, source, threads, copied_assets, jobs } =
            frame::read_json(from, JSON, JSON_BYTES_MAX)?;
        let engine = engine.parse().map_err(|_| invalid("the job names an unknown engine"))?;
        let wasm = read_blob(from)?.into();
        let mut assets: HashMap<_, _> = mapped.iter().map(|it| (it.digest(), it.clone())).collect();
        for _ in 0..copied_assets {
            let asset = Asset::new(read_blob(from)?);
            assets.insert(asset.digest(), asset);
        }
        let module = GuestModule::from_metered(&[]);
        let jobs = (0..jobs.max(1)).map(|_| EngineJob::read(from, engine, &module, &assets));
        Ok(Self { jobs: jobs.collect::<io::Result<_>>()?, source, wasm, threads })
    }
}

impl EngineResult {
    pub fn write(mut self, memory: Option<&[u8]>, to: &mut impl Write) -> io::Result<()> {
        let to = &mut FlushedOnce(to);
        if let Self::Found(found) = &mut self {
            found.has_memory = memory.is_some();
        }
        frame::write_json(to, JSON, &self)?;
        if let Self::Found(found) = &mut self {
            let lists = (&found.files, &found.observation, &found.names, &found.backtrace);
            frame::write_json(to, BLOB, &lists)?;
            for bytes in found.observation.contents() {
                frame::write(to, BLOB, bytes)?;
            }
        }
        memory.map_or(Ok(()), |memory| frame::write(to, BLOB, memory))?;
        to.finish()
    }

    /// Reads a result, and the memory if it was requested.
    pub fn read(from: &mut impl Read) -> io::Result<(Self, Option<Vec<u8>>)> {
        let mut answer: Self = frame::read_json(from, JSON, JSON_BYTES_MAX)?;
        if let Self::Found(found) = &mut answer {
            (found.files, found.observation, found.names, found.backtrace) =
                frame::read_json(from, BLOB, BLOB_BYTES_MAX)?;
            let mut contents = from.take(CONTENTS_BYTES_MAX);
            for bytes in found.observation.contents() {
                *bytes = read_blob(&mut contents)?;
            }
        }
        let has_memory = matches!(&answer, Self::Found(found) if found.has_memory);
        let memory = has_memory.then(|| read_blob(from)).transpose()?;
        Ok((answer, memory))
    }
}

/// Ignores the flush after each frame, so that a message of small frames takes one system call.
struct FlushedOnce<W>(W);

impl<W: Write> FlushedOnce<W> {
    fn finish(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl<W: Write> Write for FlushedOnce<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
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
