//! The runs of a series, in the verifier's child process.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::SliceSource;
use super::messages::{EngineJob, EngineResult, EngineRun};
use super::observation::{SeriesObserver, WatchedInput};
use super::place::place_of;
use super::symbols::ModuleSymbols;
use crate::digest::{Digest, HashThreads};
use crate::job::{OpenSlice, Slice, SliceError};
use crate::proof::Blob;
use crate::sandbox::examine::{GuestEnd, ReferenceRuns, demangle};
use crate::sandbox::{
    ArchiveContent, ArchiveError, Input, Invocation, RunControl, WorldStart, read_archive,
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
#[derive(Default)]
pub struct SeriesRunner<'a> {
    pub(super) control: RunControl,
    /// Present if the results have backtraces.
    pub(super) symbols: Option<ModuleSymbols<'a>>,
    pub(super) observer: SeriesObserver,
}

impl SeriesRunner<'_> {
    /// Writes the result of each run. A run that fails does not affect the others. `guest` is the
    /// code, or the reason why there is none.
    pub(super) fn run_all(
        mut self,
        mut guest: Result<ReferenceRuns<'_>, &EngineResult>,
        runs: Vec<OpenRun<'_>>,
        mut to: impl Write,
    ) -> io::Result<()> {
        for OpenRun { job, slice } in runs {
            let execute = |invocation| {
                let guest = guest.as_mut().map_err(|failure| failure.clone())?;
                guest.run(invocation).map_err(|error| EngineResult::of_error(&error))
            };
            let slice = slice.map_err(|error| EngineResult::engine_failed(error.to_string()));
            match slice.and_then(|slice| self.run(job, Box::new(slice), execute)) {
                Ok((found, memory)) => {
                    EngineResult::Found(Box::new(found)).write(memory.as_deref(), &mut to)?
                }
                Err(answer) => answer.write(None, &mut to)?,
            }
        }
        Ok(())
    }

    /// Runs a job on `slice`. The second value is the memory, if it was traced.
    pub fn run(
        &mut self,
        job: &EngineJob,
        slice: Box<dyn Input>,
        execute: impl FnOnce(Invocation) -> Result<GuestEnd, EngineResult>,
    ) -> Result<(EngineRun, Option<Vec<u8>>), EngineResult> {
        let input = Blob { blake3: slice.digest(), bytes: slice.len() };
        if job.claimed.is_some_and(|(claimed, _)| claimed != input) {
            return Err(EngineResult::OtherSlice(input));
        }
        let is_read = Arc::new(AtomicBool::new(slice.is_empty()));
        let slice = WatchedInput { input: slice, is_read: is_read.clone() };
        let clock = Instant::now();
        let end = execute(invocation(job, slice, &self.control))?;
        let duration_us = u64::try_from(clock.elapsed().as_micros()).unwrap_or(u64::MAX);

        let settings = &job.inputs.settings;
        let observation = job.observes.map(|detail| self.observer.observe(&end, settings, detail));
        let observation = observation.transpose();
        let observation = observation.map_err(|it| EngineResult::engine_failed(it.to_string()))?;
        let backtrace = self.symbols.as_ref().map(|symbols| match job.variation.focus {
            Some(_) => Vec::from_iter(place_of(symbols, &end.last_state.stack)),
            None => symbols.lines(&end.last_state.stack),
        });
        let is_tree = settings.world.output.is_tree();
        // The output of a guest without WASI need not be an archive.
        let files = is_tree.then(|| files_in(&end.output).ok()).flatten();
        let (mut run, memory) =
            EngineRun::new(input, end.into_execution(), duration_us, job.tells_trace);
        run.files = files.unwrap_or_default();
        run.observation = observation.unwrap_or_default();
        run.observation.has_read_input = is_read.load(Ordering::Relaxed);
        run.backtrace = backtrace.unwrap_or_default();
        for (symbol, gas) in job.symbols.iter().zip(&run.counters) {
            run.names.push(if *gas > 0 { symbol.as_deref().map(demangle) } else { None });
        }
        Ok((run, memory))
    }
}

fn invocation(job: &EngineJob, slice: WatchedInput, control: &RunControl) -> Invocation {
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
        world: WorldStart {
            settings: settings.world.clone(),
            random_key: job.random_key,
            variation: job.variation,
            ..WorldStart::default()
        },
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
