//! Commands in a terminal: results on standard output, messages on standard error, signals, and the
//! exit status.

use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context as _;
use futures_util::future::{maybe_done, poll_immediate};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

use crate::base::program;
use crate::base::text::printable;
use crate::color::{style_of, styled};
use crate::storage::if_exists;

/// Exit status of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExitStatus {
    Done = 0,
    /// A guest failed, something is not valid, or something remains to be done.
    No = 1,
    Error = 2,
    /// 128 plus the number of the signal, as in shells.
    Interrupted = 130,
    /// The reader of the output has left, so the command has stopped, as by `SIGPIPE`.
    ClosedPipe = 141,
}

impl From<ExitStatus> for ExitCode {
    fn from(end: ExitStatus) -> Self {
        Self::from(end as u8)
    }
}

/// Prints a line to standard error; a failure to write it is ignored. Control characters are
/// escaped, because a file's name could contain them.
pub fn print_error(kind: &str, message: &dyn std::fmt::Display) {
    let kind = styled(&io::stderr(), style_of(kind), kind);
    let line = format!("{kind}: {}\n", printable(&program::named(&message.to_string())));
    // One write keeps the line whole beside those of other commands.
    let _ = io::stderr().write_all(line.as_bytes());
}

/// Returns whether there is no node with this state directory, and then says so. The user has most
/// likely mistaken the directory.
pub fn note_missing_node(state: &Path) -> bool {
    let is_missing = matches!(if_exists(state.symlink_metadata()), Ok(None));
    if is_missing {
        let path = state.parent().unwrap_or(state).display();
        let note = format!("there is no node in `{path}`; name its data directory with --data-dir");
        print_error("note", &note);
    }
    is_missing
}

/// Prints bytes as they are.
pub fn print(bytes: &[u8]) -> anyhow::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(bytes).and_then(|()| stdout.flush()).context("cannot write to standard output")
}

/// Prints an object for programs, or else a line for people.
pub fn print_one(json: bool, object: &Value, line: &str) -> anyhow::Result<ExitStatus> {
    let shown = if json { object.to_string() } else { printable(line) };
    print(format!("{shown}\n").as_bytes())?;
    Ok(ExitStatus::Done)
}

/// Returns a progress bar on standard error, which is hidden unless that is a terminal.
pub fn progress_bar(length: u64, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template);
    ProgressBar::new(length).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// Waits for a signal that interrupts this process: SIGINT or SIGTERM.
pub async fn interrupted() {
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
}

/// Calls `action` on another thread at the next such signal or SIGHUP, instead of ending the
/// process.
pub fn on_interrupt(action: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    // The first poll installs the handlers.
    let mut signal = Box::pin(maybe_done(interrupted()));
    runtime.block_on(poll_immediate(&mut signal));
    forward_hangup();
    let wait = move || {
        runtime.block_on(signal);
        action();
    };
    std::thread::Builder::new().spawn(wait).map(drop)
}

/// Turns SIGHUP into SIGTERM, unless it is ignored, as under `nohup`.
fn forward_hangup() {
    extern "C" fn terminate(_: libc::c_int) {
        // SAFETY: the function is async-signal-safe.
        unsafe { libc::raise(libc::SIGTERM) };
    }
    // SAFETY: the handler is async-signal-safe.
    unsafe {
        if libc::signal(libc::SIGHUP, libc::SIG_IGN) != libc::SIG_IGN {
            libc::signal(libc::SIGHUP, terminate as *const () as libc::sighandler_t);
        }
    }
}

/// Returns true if the reader of our output has closed the pipe.
pub fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}
