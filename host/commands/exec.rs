//! `node exec`: runs a program as a process, on a private copy of its directories.

mod options;
mod job;
mod changes;
mod diff;
mod streams;
mod preview;
mod interrupts;
mod write;
mod save;

use std::path::Path;

use anyhow::Context as _;

use self::changes::{ChangesArchive, GuestChange};
use self::job::ProcessJob;
pub use self::options::{EXEC_EXAMPLES, ExecArgs};
use self::preview::{FinishedExec, PreviewSlot};
use self::save::SavedResult;
use self::streams::StreamPrinter;
use self::write::CheckedChanges;
use crate::{ExitStatus, print_error};
use compute_files::Spool;
use compute_files::output_directory::make_output_directory;
use compute_interface::terminal::is_broken_pipe;
use compute_remote::{BatchClient, Session, with_silent_client};
use compute_runner::batch::Failure;
use compute_runner::{CacheSource, RunAnswer, RunResult, remarks_in};
use compute_sandbox::{Outcome, SandboxError};
use compute_write_back::PlanRecords;

/// The exit codes of `timeout`, and those that a shell shows for `SIGABRT` and `SIGPIPE`.
const LIMIT: u8 = 124;
pub const EXEC_ERROR: u8 = 125;
const TRAP: u8 = 134;
const CLOSED_PIPE: u8 = 141;

/// Executes the command, and returns its exit code.
pub fn exec(args: &ExecArgs, session: &Session) -> u8 {
    run(args, session).unwrap_or_else(|error| {
        if is_broken_pipe(&error) {
            return CLOSED_PIPE;
        }
        print_error("error", &format_args!("{error:#}"));
        let failure = error.downcast_ref::<Failure>();
        let is_timeout = failure.is_some_and(|it| it.code == SandboxError::DEADLINE.code());
        if is_timeout { LIMIT } else { EXEC_ERROR }
    })
}

fn run(args: &ExecArgs, session: &Session) -> anyhow::Result<u8> {
    args.check()?;
    let records = PlanRecords::in_state(&session.state, |note| print_error("note", &note));
    records.recover()?;
    let new_out = args.out.as_deref().filter(|out| !out.exists());
    args.out.as_deref().map(make_output_directory).transpose()?;
    let mut job = ProcessJob::new(args, session)?;
    if let Err(refusal) = save::check_pack(args, &job.project) {
        // An empty directory that stays does no harm.
        let _ = new_out.map(std::fs::remove_dir);
        return Err(refusal);
    }
    let slot = PreviewSlot::of(args, &job, &session.state)?;
    let preview = match &slot {
        Some(slot) if args.write => slot.last()?,
        _ => None,
    };
    if let Some(preview) = &preview {
        preview.check_files(&job.project)?;
        preview.pin(&mut job.request.job);
    }
    interrupts::watch()?;
    let mut delay = None;
    let run_guest = async |client| {
        // From here on, the client cancels the run.
        delay = Some(interrupts::delay());
        run_guest(&mut job, args, &client, session).await
    };
    let Some(answer) = with_silent_client(session, run_guest)? else {
        return Ok(ExitStatus::Interrupted as u8);
    };
    drop(delay);

    let result = ChangesArchive::of(&answer.result)?;
    let changes = result.changes(&job.project)?;
    let code = exit_code(args, &answer.result);
    let run = FinishedExec {
        project: &job.project,
        proof: &answer.result.proof,
        log: &answer.result.log,
        archive: &result,
        changes: &changes,
    };
    match (&slot, &preview) {
        (_, Some(preview)) => preview.check_run(&run)?,
        (Some(slot), _) if !args.write && shows_changes(args, &run) => slot.record(&run)?,
        (Some(slot), _) if !args.write => drop(slot.clear()?),
        _ => {}
    }
    if args.diff {
        let with_own_mode = || write::path_with_own_mode(&run, &records);
        diff::print_all(&changes, &result.streams().output, with_own_mode)?;
    }
    let transaction = || CheckedChanges::new(&run, args, &records);
    let transaction = args.write.then(transaction).transpose()?.flatten();
    if let Some(out) = &args.out {
        SavedResult { args, job: &job, answer: &answer, session }.write(out)?;
    }
    if let (Some(slot), Some(_)) = (&slot, &preview) {
        slot.take()?;
    }
    if let Some(transaction) = transaction
        && transaction.apply(&records)? == ExitStatus::Interrupted
    {
        return Ok(ExitStatus::Interrupted as u8);
    }
    changes::list(&changes, args);
    if !args.write {
        write::note_unwritten(&run, args);
    }
    result.note_scratch(args);
    Ok(code)
}

/// Returns whether a run without `--write` tells what that option would do.
fn shows_changes(args: &ExecArgs, run: &FinishedExec<'_>) -> bool {
    let has_exited = matches!(run.proof.outcome(), Outcome::Done | Outcome::Failed(_));
    has_exited && (args.diff || run.changes.iter().any(GuestChange::differs))
}

/// Runs the guest without standard input. Only if it asks for that, reads it and starts again.
async fn run_guest(
    job: &mut ProcessJob,
    args: &ExecArgs,
    client: &BatchClient,
    session: &Session,
) -> anyhow::Result<RunAnswer> {
    let mut printer = StreamPrinter::new(args.diff);
    let mut answer = printer.follow(client, job.request.clone()).await?;
    if answer.result.proof.asks_for_input() {
        read_input(job, session).await?;
        answer = printer.follow(client, job.request.clone()).await?;
    }
    // Only a pinned job can have a result of 0.7.0, whose log has no remark on lost contents.
    let may_be_old = job.is_pinned && answer.source != CacheSource::Run;
    if args.write && may_be_old && displaces_content(&answer.result, job)? {
        job.request.options.no_cache = true;
        answer = printer.follow(client, job.request.clone()).await?;
    }
    Ok(answer)
}

fn displaces_content(result: &RunResult, job: &ProcessJob) -> anyhow::Result<bool> {
    let archive = ChangesArchive::of(result)?;
    Ok(archive.changes(&job.project)?.iter().any(|it| it.before.is_some() && it.differs()))
}

async fn read_input(job: &mut ProcessJob, session: &Session) -> anyhow::Result<()> {
    let bytes_max = session.node.config()?.slice_bytes_max;
    let mut spool: Spool = std::mem::take(&mut job.spool);
    let read = move || (spool.copy_of(Path::new("-"), bytes_max), spool);
    let copy;
    (copy, job.spool) = tokio::task::spawn_blocking(read).await?;
    job.set_input(copy?.context("standard input has no copy")?);
    Ok(())
}

/// Returns the exit code for a result, and tells what the node knows about a failure.
fn exit_code(args: &ExecArgs, result: &RunResult) -> u8 {
    let code = match result.outcome {
        Outcome::Done => return 0,
        // A process has only eight bits, and a failure must not look like a success.
        Outcome::Failed(code) => code.to_le_bytes()[0].max(1),
        Outcome::OutOfGas | Outcome::MemoryLimit | Outcome::OutputLimit => LIMIT,
        Outcome::BadRootTree => EXEC_ERROR,
        _ => TRAP,
    };
    if !matches!(result.outcome, Outcome::Failed(_)) {
        print_error("error", &format_args!("`{}`: {}", args.program().display(), result.outcome));
    }
    remarks_in(&result.log).iter().for_each(|remark| print_error("note", remark));
    code
}
