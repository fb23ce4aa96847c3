//! The slice of a program for which no input is named: a redirected standard input, if the guest
//! uses its slice. Any other guest neither waits for that nor takes it from the next command.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

use anyhow::bail;

use crate::guest;
use crate::step::{JobStep, read_job};
use crate::waiting::while_showing;
use compute_base::digest::Digest;
use compute_jobs::job::{JobSpec, Workload};
use compute_proof::Blob;
use compute_remote::Session;
use compute_rerun::{Detail, EngineJob, EngineResult, JobInputs, SliceSource};
use compute_runner::batch::{BatchJob, GuestSource};

/// Length of the slice of a trial. A guest may read nothing of one that is shorter than its header.
const TRIAL_BYTES: usize = 64 << 10;

/// Returns whether standard input is the slice of `job`.
pub fn is_slice(step: &JobStep, job: &BatchJob, session: &Session) -> bool {
    let input = io::stdin().as_fd().try_clone_to_owned().and_then(|it| File::from(it).metadata());
    // Without a trial, as of a module that only a remote has, the guest may need its input.
    input.is_ok_and(|input| is_redirected(&input) && !is_part_of(step, &input))
        && while_showing("starting", || uses_slice(job, session)).unwrap_or(true)
}

/// Returns false for a terminal, for `/dev/null`, and for a file or a pipe that gives no bytes.
fn is_redirected(input: &Metadata) -> bool {
    let kind = input.file_type();
    kind.is_fifo() && !has_ended() || kind.is_socket() || kind.is_file() && input.len() > 0
}

/// Returns whether the pipe of standard input has neither bytes nor a writer.
fn has_ended() -> bool {
    let mut pipe = libc::pollfd { fd: io::stdin().as_raw_fd(), events: libc::POLLIN, revents: 0 };
    // SAFETY: the call writes to this one structure, and returns at once.
    let count = unsafe { libc::poll(&raw mut pipe, 1, 0) };
    count == 1 && pipe.revents == libc::POLLHUP
}

/// Returns whether standard input has the module or an asset, as with `/dev/stdin`.
fn is_part_of(step: &JobStep, input: &Metadata) -> bool {
    let is_input = |path: &Path| {
        path.is_symlink()
            && path.metadata().is_ok_and(|it| (it.dev(), it.ino()) == (input.dev(), input.ino()))
    };
    step.files().any(|path| path == "-" || is_input(path))
}

/// Tries the guest on this machine. It uses its slice if it reads that, or if its result depends on
/// the length. To ask for the length is not enough, because interpreters do that at their start.
fn uses_slice(job: &BatchJob, session: &Session) -> anyhow::Result<bool> {
    let reader = guest::caching_reader(session)?;
    let guest = match &job.guest {
        GuestSource::Module(wasm) => reader.guest(&job.guest_name, wasm.0.clone())?,
        GuestSource::Stored(digest) => reader.guest_of_workload(&Workload::Stored(*digest))?,
        GuestSource::Named(_) | GuestSource::FromFileName => return Ok(true),
    };
    let (settings, timeout_ms) = read_job(job, guest.digest, session)?;
    let spec = JobSpec { workload: Workload::Stored(guest.digest), settings };
    // A repeat comes from the cache, and must not pay for the trials.
    let job = spec.on(Blob { blake3: Digest::of(b""), bytes: 0 }).digest();
    let mark = |is_used: bool| {
        Digest::of(&[&b"uses slice"[..], &[is_used.into()], job.as_bytes()].concat())
    };
    let marks = session.made_files();
    if let Some(is_used) = [false, true].into_iter().find(|it| marks.contains(&mark(*it))) {
        return Ok(is_used);
    }

    let verifier = guest::verifier(session).on_all_cores();
    let run_on = |bytes: usize| {
        let inputs = JobInputs {
            slice: SliceSource::Bytes(vec![b'\n'; bytes].into()),
            settings: spec.settings.clone(),
            timeout_ms: Some(timeout_ms),
        };
        let job = EngineJob {
            window: None,
            observes: Some(Detail::Digests),
            // Both trials get the same random bytes.
            random_key: Some(Digest::of(b"")),
            ..EngineJob::new(verifier.engine_for(&guest), &guest.module, &inputs, 1)
        };
        match verifier.run(&job).pop() {
            Some((EngineResult::Found(run), _)) => Ok(run),
            _ => bail!("the trial has no result"),
        }
    };
    let filled = run_on(TRIAL_BYTES)?;
    let is_used = filled.observation.has_read_input || {
        let empty = run_on(0)?;
        (filled.outcome(), filled.proof, filled.output)
            != (empty.outcome(), empty.proof, empty.output)
    };
    // If this fails, the next command tries again.
    let _ = marks.add(&mark(is_used));
    Ok(is_used)
}
