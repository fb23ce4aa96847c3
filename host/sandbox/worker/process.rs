//! Process of a worker: start, deadline and exit. Only this module starts such processes.

use std::fmt;
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::Builder;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};

use super::confine;
use super::watchdog::{CHECK_EVERY, Watchdog};
use crate::priority;

/// Maximum bytes of standard error that an error message shows of a process.
const STDERR_BYTES_MAX: u64 = 2048;

/// The reason why a worker cannot start.
#[derive(Debug)]
pub struct StartError {
    program: PathBuf,
    cause: io::Error,
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { program, cause } = self;
        write!(f, "`{}`: {cause}", program.display())?;
        f.write_str(match cause.raw_os_error() {
            Some(libc::EMFILE | libc::ENFILE) => "; raise `ulimit -n`",
            Some(libc::EAGAIN | libc::ENOMEM) => {
                "; raise `ulimit -u` or `ulimit -v`, or lower --jobs"
            }
            Some(libc::ENOENT) if program.starts_with("/proc") => "; mount /proc",
            _ => "",
        })
    }
}

impl std::error::Error for StartError {}

/// The exit of a worker.
#[derive(Debug)]
pub struct ProcessExit {
    /// Exit code or signal.
    pub status: ExitStatus,
    /// The beginning of standard error, on one line. Empty, or with a colon before it.
    pub stderr: String,
    /// Whether the process was killed because it did nothing for too long.
    pub has_hung: bool,
}

/// Starts `program` with three pipes, in the root directory, and without this process's
/// environment. In a server, it has a lower priority than this process.
///
/// # Errors
///
/// [`StartError`] names the program, the cause, and a remedy if there is one.
pub fn start(program: &Path, arguments: &[&str]) -> Result<Child, StartError> {
    let child = start_connected(program, arguments, Stdio::piped(), Stdio::piped())?;
    priority::lower_child(Pid::from_child(&child));
    Ok(child)
}

/// Starts `program` like [`start`], but its standard input is a socket, which can pass files.
///
/// # Errors
///
/// The same as for [`start`].
pub fn start_with_socket(program: &Path, arguments: &[&str]) -> Result<Child, StartError> {
    let (socket, remote) =
        UnixStream::pair().map_err(|cause| StartError { program: program.to_owned(), cause })?;
    let mut child = start_connected(program, arguments, OwnedFd::from(remote), Stdio::piped())?;
    child.stdin = Some(OwnedFd::from(socket).into());
    priority::lower_child(Pid::from_child(&child));
    Ok(child)
}

/// Starts `program` like [`start`], with these files as its standard input and output. The process
/// has a group of its own, so an interrupt from the terminal does not reach it.
pub fn start_connected(
    program: &Path,
    arguments: &[&str],
    input: impl Into<Stdio>,
    output: impl Into<Stdio>,
) -> Result<Child, StartError> {
    Command::new(program)
        .args(arguments)
        .env_clear()
        .current_dir("/")
        .process_group(0)
        .stdin(input)
        .stdout(output)
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|cause| StartError { program: program.to_owned(), cause })
}

/// Calls `exchange` with the pipes of `child`. Kills the child when it has done nothing for
/// `idle_max`, usually [`IDLE_MAX`](super::IDLE_MAX), or when `exchange` fails. Returns the result
/// of `exchange` when the child has exited. Its own [`Bounds`](super::Bounds) limit its work.
///
/// # Errors
///
/// The system cannot start a thread that watches, or cannot wait for the child.
pub fn supervise<T, E>(
    mut child: Child,
    idle_max: Duration,
    exchange: impl FnOnce(ChildStdin, ChildStdout) -> Result<T, E>,
) -> io::Result<(Result<T, E>, ProcessExit)> {
    let pid = Pid::from_child(&child);
    // No owner: the channel belongs to one child.
    let (finished, wait) = mpsc::channel::<()>();
    let result = std::thread::scope(|scope| {
        let watchdog = Builder::new().spawn_scoped(scope, move || {
            let mut watchdog = Watchdog::new(pid, None).with_idle_max(idle_max);
            while wait.recv_timeout(CHECK_EVERY.min(idle_max)) == Err(RecvTimeoutError::Timeout) {
                if watchdog.check().is_some() {
                    // The child is reaped only after this thread has ended, so the process id is
                    // still its own.
                    return kill_process(pid, Signal::KILL).is_ok();
                }
            }
            false
        })?;
        let (Some(input), Some(output)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        let result = exchange(input, output);
        if result.is_err() {
            // The child's further work is useless, and the child might wait for this process.
            let _ = kill_process(pid, Signal::KILL);
        }
        let stderr = child.stderr.take().map_or_else(String::new, excerpt);
        drop(finished);
        Ok((result, stderr, watchdog.join().unwrap_or(true)))
    });
    if result.is_err() {
        let _ = child.kill();
    }
    let status = child.wait()?;
    result.map(|(result, stderr, has_hung)| (result, ProcessExit { status, stderr, has_hung }))
}

/// Returns the beginning of the standard error of a process that has ended: on one line, with a
/// colon before it.
pub fn excerpt(stderr: impl io::Read) -> String {
    let mut bytes = Vec::new();
    let _ = stderr.take(STDERR_BYTES_MAX).read_to_end(&mut bytes);
    let text = String::from_utf8_lossy(&bytes);
    let words: Vec<&str> = text.split_whitespace().collect();
    if words.is_empty() { String::new() } else { format!(": {}", words.join(" ")) }
}

/// Prepares this process, a worker that has one thread. Closes all files that the parent had open,
/// and makes the process die with its parent.
pub fn enter() -> io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // If the system runs out of memory, it ends this process and not the node. A failure is
    // ignored.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    // The parent may have left files open.
    confine::close_files_from(3);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_does_nothing_is_killed() {
        let child = start(Path::new("/bin/sleep"), &["1000000"]).unwrap();
        let listen = |_input, mut output: ChildStdout| output.read_exact(&mut [0]);
        let (result, end) = supervise(child, Duration::ZERO, listen).unwrap();
        assert!(result.is_err() && end.has_hung && !end.status.success());
    }

    #[test]
    fn a_child_of_a_command_has_its_priority() {
        let nice = |of| rustix::process::getpriority_process(of).unwrap();
        let mut child = start(Path::new("/bin/sleep"), &["1000000"]).unwrap();
        assert_eq!(nice(Some(Pid::from_child(&child))), nice(None));
        child.kill().unwrap();
        child.wait().unwrap();
    }

    #[test]
    fn a_start_error_names_the_program_and_the_remedy() {
        let message = start(Path::new("/nowhere/node"), &[]).unwrap_err().to_string();
        assert!(message.starts_with("`/nowhere/node`: "), "{message}");
        let error = StartError {
            program: "/proc/self/exe".into(),
            cause: io::Error::from_raw_os_error(libc::ENOENT),
        };
        assert!(error.to_string().ends_with("; mount /proc"), "{error}");
    }
}
