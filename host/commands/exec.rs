//! `node exec`: runs a program as a process, on a private view of its directories.

mod options;
mod reads_cache;
mod program;
mod job;
mod changes;
mod diff;
mod streams;
mod host;
mod preview;
mod replay;
mod interrupts;
mod save;
mod again;
mod write;

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::Context as _;
use tempfile::TempDir;

use self::again::SecondRun;
use self::changes::{ChangesArchive, GuestChange, first_entries};
use self::host::ProcessHost;
use self::job::ProcessJob;
pub use self::options::{EXEC_EXAMPLES, ExecArgs};
use self::preview::{FinishedExec, PreviewSlot};
use self::program::ProcessProgram;
pub use self::reads_cache::ReadsCache;
use self::replay::EarlierRuns;
use self::save::SavedResult;
use self::streams::StreamPrinter;
use self::write::CheckedChanges;
use crate::{ExitStatus, print_error};
use compute_files::output_directory::make_output_directory;
use compute_files::project::ProjectReader;
use compute_files::temporary_directory;
use compute_interface::terminal::is_broken_pipe;
use compute_remote::{Session, run_process, with_silent_client};
use compute_runner::batch::Failure;
use compute_runner::{RunAnswer, RunResult, remarks_in};
use compute_sandbox::process::Question;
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
    args.validate()?;
    let records = PlanRecords::in_state(&session.state, |note| print_error("note", &note));
    records.recover()?;
    args.out.as_deref().map(make_output_directory).transpose()?;
    let directory = private_directory().context("cannot create a directory; set TMPDIR")?;
    interrupts::watch(directory.path().to_owned())?;
    let cache = ReadsCache::in_cache(&session.data_dir().join("cache"));
    let (mut job, program, reader) = ProcessJob::new(args, session, &cache, directory.path())?;
    let slot = PreviewSlot::of(args, &job, reader.project(), &session.state)?;
    let preview = match &slot {
        Some(slot) if args.write => slot.last()?,
        _ => None,
    };
    let input_bytes_max = session.node.config()?.slice_bytes_max;
    let printer = StreamPrinter::new(args.diff);
    let mut host = ProcessHost::new(reader, printer, input_bytes_max, directory.path());
    let earlier = EarlierRuns::of(&job, &host, &cache)?;
    if let Some(preview) = &preview {
        preview.pin(&mut job.request.job);
        host.reader.seed = preview.seed;
    }
    let Some((mut host, answer)) = run_guest(&job, program, host, earlier, args, session)? else {
        return Ok(ExitStatus::Interrupted as u8);
    };
    save::keep_read_set(&host, &answer, session)?;
    let result = ChangesArchive::of(&answer.result)?;
    host.printer.finish(&result.streams())?;
    host.reader.print_notes();
    if args.reads {
        list_reads(&host.reader);
    }

    let discarded = args.discarded_patterns()?;
    let last = result.last_entries(host.reader.project());
    let former = last.former_entries(&mut host.reader, &discarded)?;
    let first = first_entries(&former);
    let project = host.reader.project();
    let changes = last.compare(&first, project, &discarded)?;
    let has_failed_check = args.check && changes.iter().any(GuestChange::differs);
    let code = exit_code(args, &answer.result).max(has_failed_check.into());
    let run = FinishedExec {
        project,
        first: &first,
        seed: host.reader.read_seed(),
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
        let output = (!result.has_long_streams()).then(|| result.streams().output);
        diff::print_all(&changes, output.as_deref(), with_own_mode)?;
    }
    let outcome = answer.result.outcome;
    let again = SecondRun { args, session, cache: &cache, job: &job, host: &host, outcome };
    let transaction = || CheckedChanges::new(&run, args, &records, again);
    let transaction = args.write.then(transaction).transpose()?.flatten();
    if let Some(out) = &args.out {
        SavedResult { args, job: &job, host: &host, answer: &answer, session }.write(out)?;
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

/// Creates the directory of the command's temporary files.
fn private_directory() -> io::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("node-exec-").permissions(Permissions::from_mode(0o700));
    builder.tempdir_in(temporary_directory())
}

/// Returns whether a run without `--write` tells what that option would do.
fn shows_changes(args: &ExecArgs, run: &FinishedExec<'_>) -> bool {
    let has_exited = matches!(run.proof.outcome(), Outcome::Done | Outcome::Failed(_));
    has_exited && (args.diff || run.changes.iter().any(GuestChange::differs))
}

/// Replays the guest, or else runs it. Returns `None` after an interrupt.
fn run_guest(
    job: &ProcessJob,
    program: ProcessProgram,
    mut host: ProcessHost,
    earlier: EarlierRuns,
    args: &ExecArgs,
    session: &Session,
) -> anyhow::Result<Option<(ProcessHost, RunAnswer)>> {
    let known = if args.no_cache { None } else { earlier.find(job, &mut host)? };
    let mut _delay = None;
    with_silent_client(session, async |client| {
        // From here on, the client cancels the run.
        _delay = Some(interrupts::delay());
        // The node may have evicted the result. The run meets any other error again.
        if let Some(known) = known
            && let Ok(answer) = run_process(&client, known).await
            && replay::is_whole(&answer)
        {
            return Ok((host, answer));
        }
        let mut request = job.request.clone();
        request.job.guest = program.read()?;
        let (host, answer, history) = host.run(&client, request).await?;
        earlier.add(&host, &answer, history);
        Ok((host, answer))
    })
}

/// Lists what the guest has observed, apart from the names that it has found.
fn list_reads(reader: &ProjectReader) {
    for (question, answer) in &reader.observations().0 {
        let (verb, path) = match question {
            Question::Entry(path) if **answer == *b"null" => ("missing", path),
            Question::Listing(path) => ("listed", path),
            Question::Attributes(path) => ("examined", path),
            Question::Content(path) => ("read", path),
            Question::Entry(_) | Question::Seed => continue,
        };
        if reader.project().mount_of(path.as_ref()).is_some() {
            print_error(verb, &reader.project().shown(path.as_ref()).display());
        }
    }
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
