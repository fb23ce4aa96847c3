//! The runs of a series, in the verifier's child process.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use super::messages::{EngineJob, EngineResult, EngineRun, SliceSource};
use super::observation::SeriesObserver;
use super::symbols::ModuleSymbols;
use crate::digest::{Digest, HashThreads};
use crate::job::{OpenSlice, Slice, SliceError};
use crate::proof::Blob;
use crate::sandbox::examine::{ReferenceRuns, demangle};
use crate::sandbox::{
    ArchiveContent, ArchiveError, Input as _, Invocation, OutputSource, RunControl, WorldStart,
    read_archive,
};

/// One run of a job.
pub struct OpenRun<'a> {
    job: &'a EngineJob,
    slice: Result<OpenSlice, SliceError>,
}

/// Opens the slice once for each run, because nothing can be opened after confinement.
pub fn open_runs(jobs: &[EngineJob]) -> Vec<OpenRun<'_>> {
    let open = |source: &SliceSource| {
        let slice = match source {
            SliceSource::File(path) => Slice::from_file(path, u64::MAX)?,
            SliceSource::Bytes(bytes) => Slice::from_bytes(bytes.clone()),
        };
        slice.open(&HashThreads::new(1), &AtomicU64::new(0))
    };
    let mut runs = Vec::new();
    for job in jobs {
        for _ in 0..job.runs {
            runs.push(OpenRun { job, slice: open(&job.inputs.slice) });
        }
    }
    runs
}

/// The state that the runs of a series share.
pub struct SeriesRunner<'a> {
    /// The guest's code, or the reason why there is none.
    pub guest: Result<ReferenceRuns<'a>, &'a EngineResult>,
    pub control: RunControl,
    /// Present if the results have backtraces.
    pub symbols: Option<ModuleSymbols<'a>>,
    pub observer: SeriesObserver,
}

impl SeriesRunner<'_> {
    /// Writes the result of each run. A run that fails does not affect the others.
    pub fn run_all(mut self, runs: Vec<OpenRun<'_>>, mut to: impl Write) -> io::Result<()> {
        for run in runs {
            match self.run(run) {
                Ok((found, memory)) => {
                    EngineResult::Found(Box::new(found)).write(memory.as_deref(), &mut to)?
                }
                Err(answer) => answer.write(None, &mut to)?,
            }
        }
        Ok(())
    }

    fn run(&mut self, run: OpenRun<'_>) -> Result<(EngineRun, Option<Vec<u8>>), EngineResult> {
        let OpenRun { job, slice } = run;
        let slice = slice.map_err(|error| EngineResult::engine_failed(error.to_string()))?;
        let input = Blob { blake3: slice.digest(), bytes: slice.len() };
        if job.claimed.is_some_and(|(claimed, _)| claimed != input) {
            return Err(EngineResult::OtherSlice(input));
        }
        let guest = self.guest.as_mut().map_err(|failure| failure.clone())?;
        let clock = Instant::now();
        let end = guest.run(invocation(job, slice, &self.control));
        let end = end.map_err(|error| EngineResult::of_error(&error))?;
        let duration_us = u64::try_from(clock.elapsed().as_micros()).unwrap_or(u64::MAX);

        let settings = &job.inputs.settings;
        let observation = job.observes.map(|detail| self.observer.observe(&end, settings, detail));
        let observation = observation.transpose();
        let observation = observation.map_err(|it| EngineResult::engine_failed(it.to_string()))?;
        let backtrace = self.symbols.as_ref().map(|symbols| symbols.lines(&end.last_state.stack));
        let is_tree = settings.world.output == OutputSource::Tree;
        // The output of a guest without WASI need not be an archive.
        let files = is_tree.then(|| files_in(&end.output).ok()).flatten();
        let (mut run, memory) =
            EngineRun::new(input, end.into_execution(), duration_us, job.tells_trace);
        run.files = files.unwrap_or_default();
        run.observation = observation.unwrap_or_default();
        run.backtrace = backtrace.unwrap_or_default();
        for (symbol, gas) in job.symbols.iter().zip(&run.counters) {
            run.names.push(if *gas > 0 { symbol.as_deref().map(demangle) } else { None });
        }
        Ok((run, memory))
    }
}

fn invocation(job: &EngineJob, slice: OpenSlice, control: &RunControl) -> Invocation {
    let settings = &job.inputs.settings;
    let timeout = job.inputs.timeout_ms.map(Duration::from_millis);
    Invocation {
        args: settings.args.clone(),
        assets: settings.assets.as_slice().into(),
        control: RunControl {
            deadline: timeout.map(|timeout| Instant::now() + timeout),
            claimed: job.claimed.map(|(_, claimed)| claimed),
            ..control.clone()
        },
        trace: job.window,
        world: WorldStart { settings: settings.world.clone(), random_key: job.random_key },
        ..Invocation::new(Box::new(slice), settings.limits)
    }
}

/// Returns the path and digest of each regular file in an archive, including hard links.
fn files_in(archive: &[u8]) -> Result<Vec<(Vec<u8>, Digest)>, ArchiveError> {
    let mut files = BTreeMap::new();
    read_archive::<ArchiveError>(archive, |entry| {
        let digest = match entry.content {
            ArchiveContent::File(part) => Some(Digest::of(&archive[part])),
            ArchiveContent::SameFile(first) => files.get(&first).copied(),
            ArchiveContent::Directory | ArchiveContent::Link(_) => None,
        };
        files.extend(digest.map(|digest| (entry.path, digest)));
        Ok(())
    })?;
    Ok(files.into_iter().collect())
}
