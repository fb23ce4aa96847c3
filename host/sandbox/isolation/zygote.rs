//! Zygote: a process that has created its engines before a worker is needed. Each worker is a copy
//! of it. To copy a process takes the system a fraction of the time that a new program takes
//! (`benches/isolation.rs`).
//!
//! A copy is a child of the host, and not of the zygote. So the host learns how each worker ended.
//! No guest ever runs in the zygote itself.

use std::ffi::{c_int, c_long};
use std::fs::{self, File};
use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{
    Pid, Signal, WaitOptions, kill_process, set_parent_process_death_signal, setpgid, waitpid,
};
use sendfd::{RecvWithFd as _, SendWithFd as _};

use super::channel::invalid;
use crate::error::WorkerError;
use crate::worker::{self, Watchdog};

/// Hidden subcommand that runs a zygote, and its workers.
pub const COMMAND: &str = "run-guests";

/// Time for the zygote to start, and to copy itself.
const START_TIME: Duration = Duration::from_secs(30);

/// Interval between two checks of a zygote that has not responded yet.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The files of a new worker become its standard input, output and error: its connection to the
/// host, the memory that both share, and a pipe for its standard error.
const FILES: usize = 3;

/// The host's side of a zygote. Dropping it ends the zygote and all of its copies.
pub struct Zygote {
    process: Child,
    connection: UnixStream,
    /// Whether the copies have namespaces of their own.
    pub has_namespaces: bool,
}

impl Zygote {
    /// Starts a zygote. It dies with the calling thread, and so do its copies.
    pub fn start(program: &Path) -> Result<Self, WorkerError> {
        let (connection, remote) = UnixStream::pair().map_err(WorkerError::Resources)?;
        connection.set_read_timeout(Some(CHECK_EVERY)).map_err(WorkerError::Resources)?;
        let remote = OwnedFd::from(remote);
        let process = worker::start_connected(program, &[COMMAND], remote, Stdio::null())?;
        let mut zygote = Self { process, connection, has_namespaces: false };
        let mut namespaces = [0];
        let result = zygote.receive(&mut namespaces);
        result.map_err(|cause| zygote.death(cause))?;
        zygote.has_namespaces = namespaces == [1];
        Ok(zygote)
    }

    /// Makes a copy, which has these files and none of the host's.
    pub fn copy(&mut self, files: [OwnedFd; FILES - 1]) -> Result<ZygoteCopy, WorkerError> {
        let (stderr, pipe) = io::pipe().map_err(WorkerError::Resources)?;
        let [connection, shared] = files.each_ref().map(|file| file.as_raw_fd());
        let mut reply = [0; 4];
        let sent = self.connection.send_with_fd(&[0], &[connection, shared, pipe.as_raw_fd()]);
        sent.and_then(|_| self.receive(&mut reply)).map_err(|cause| self.death(cause))?;
        match i32::from_le_bytes(reply) {
            id if id > 0 => {
                let id = Pid::from_raw(id);
                let id = id.ok_or(WorkerError::Resources(io::ErrorKind::InvalidData.into()))?;
                Ok(ZygoteCopy { id, stderr, end: None })
            }
            code => Err(WorkerError::Resources(io::Error::from_raw_os_error(-code))),
        }
    }

    /// Waits for a response, which arrives whole.
    fn receive(&mut self, response: &mut [u8]) -> io::Result<()> {
        let mut watchdog = Watchdog::new(Pid::from_child(&self.process), Some(START_TIME));
        loop {
            match self.connection.read_exact(response) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if watchdog.check().is_some() {
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                }
                result => return result,
            }
        }
    }

    /// Kills the zygote, and returns how it ended.
    fn death(&mut self, cause: io::Error) -> WorkerError {
        let _ = self.process.kill();
        match self.process.wait() {
            Ok(status) => {
                let stderr = self.process.stderr.take().map_or_else(String::new, worker::excerpt);
                WorkerError::Zygote { cause, status, stderr }
            }
            Err(error) => WorkerError::Resources(error),
        }
    }
}

impl Drop for Zygote {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A copy of the zygote. Dropping it kills the process and waits for its end.
pub struct ZygoteCopy {
    pub id: Pid,
    stderr: PipeReader,
    /// How the process ended, once that is known. Its id is free then.
    end: Option<ExitStatus>,
}

impl ZygoteCopy {
    pub fn kill(&mut self) {
        if self.end.is_none() {
            let _ = kill_process(self.id, Signal::KILL);
        }
    }

    /// Sends the process a signal. Returns whether that was possible.
    pub fn signal(&self, signal: Signal) -> bool {
        self.end.is_none() && kill_process(self.id, signal).is_ok()
    }

    pub fn is_alive(&mut self) -> bool {
        self.end.is_none() && matches!(self.wait_with(WaitOptions::NOHANG), Ok(None))
    }

    /// Kills the process, and returns how it ended and what it last wrote.
    pub fn death(&mut self, cause: io::Error) -> WorkerError {
        self.kill();
        match self.wait_with(WaitOptions::empty()) {
            Ok(Some(status)) => {
                WorkerError::Died { cause, status, stderr: worker::excerpt(&mut self.stderr) }
            }
            Ok(None) => WorkerError::Resources(io::ErrorKind::NotFound.into()),
            Err(error) => WorkerError::Resources(error),
        }
    }

    fn wait_with(&mut self, options: WaitOptions) -> io::Result<Option<ExitStatus>> {
        if self.end.is_none() {
            let found = rustix::io::retry_on_intr(|| waitpid(Some(self.id), options))?;
            self.end = found.map(|(_, status)| ExitStatus::from_raw(status.as_raw()));
        }
        Ok(self.end)
    }
}

impl Drop for ZygoteCopy {
    fn drop(&mut self) {
        self.kill();
        let _ = self.wait_with(WaitOptions::empty());
    }
}

/// Serves the host's requests for copies of this process, which must have one thread. Standard
/// input is the connection. Returns `true` in each copy, whose standard input, output and error are
/// its own files; returns `false` when the host has closed the connection.
pub fn serve_copies() -> io::Result<bool> {
    let mut host = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let pagemap = pagemap_number();
    let namespaces = enter_namespaces()?;
    host.write_all(&[u8::from(namespaces.is_some())])?;
    loop {
        let (mut request, mut files) = ([0], [-1; FILES]);
        match host.recv_with_fd(&mut request, &mut files)? {
            (0, _) => return Ok(false),
            (_, FILES) => {}
            _ => return Err(invalid("a request for a worker has too few files")),
        }
        // SAFETY: the kernel has just created these file numbers for this process.
        let files = files.map(|file| unsafe { OwnedFd::from_raw_fd(file) });
        match copy_process(libc::CLONE_PARENT) {
            Ok(Some(copy)) => host.write_all(&copy.as_raw_nonzero().get().to_le_bytes())?,
            Ok(None) => {
                become_worker(&files, pagemap)?;
                return Ok(true);
            }
            // Nothing can be copied into namespaces that have ended. The host starts a new zygote.
            Err(error) if namespaces.as_ref().is_some_and(Namespaces::have_ended) => {
                return Err(error);
            }
            Err(error) => {
                let code = error.raw_os_error().unwrap_or(libc::EAGAIN);
                host.write_all(&(-code).to_le_bytes())?;
            }
        }
    }
}

/// Prepares a new copy.
fn become_worker(files: &[OwnedFd; FILES], pagemap: Option<RawFd>) -> io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // The host sets the priority of the process by its group.
    setpgid(None, None)?;
    for (number, file) in (0..).zip(files) {
        replace_file(number, file.as_raw_fd())?;
    }
    // wasmtime finds the pages that a guest has changed by this file, which belongs to one process.
    // wasmtime opens it again after a `fork`, but not after `clone`.
    let Some(pagemap) = pagemap else { return Ok(()) };
    let own = File::open("/proc/self/pagemap").or_else(|_| File::open("/dev/null"))?;
    replace_file(pagemap, own.as_raw_fd())
}

/// Returns the number of the open file `/proc/self/pagemap`.
fn pagemap_number() -> Option<RawFd> {
    let is_pagemap = |number: &RawFd| {
        let path = fs::read_link(format!("/proc/self/fd/{number}"));
        path.is_ok_and(|path| path.ends_with("pagemap"))
    };
    (3..64).find(is_pagemap)
}

fn replace_file(number: RawFd, by: RawFd) -> io::Result<()> {
    // SAFETY: whoever uses the file of this number uses the new file from now on. That is the
    // purpose.
    match unsafe { libc::dup2(by, number) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// Copies this process, which must have one thread. Returns the id of the copy, and `None` in the
/// copy itself.
fn copy_process(flags: c_int) -> io::Result<Option<Pid>> {
    let flags = c_long::from(flags | libc::SIGCHLD);
    // SAFETY: this process has one thread, so the copy is complete. Without an address for a stack,
    // the copy continues here, on its own copy of the memory.
    match unsafe { libc::syscall(libc::SYS_clone, flags, 0_usize, 0_usize, 0_usize, 0_usize) } {
        -1 => Err(io::Error::last_os_error()),
        id => Ok(Pid::from_raw(id as i32)),
    }
}

/// The namespaces of the copies: a pipe to their init process. They end when it is dropped.
struct Namespaces(PipeWriter);

impl Namespaces {
    /// Returns whether the init process has been killed. All copies are killed with it.
    fn have_ended(&self) -> bool {
        let mut pipe = libc::pollfd { fd: self.0.as_raw_fd(), events: 0, revents: 0 };
        // SAFETY: the call writes to this one structure, and returns at once.
        let count = unsafe { libc::poll(&raw mut pipe, 1, 0) };
        count == 1 && pipe.revents & libc::POLLERR != 0
    }
}

/// Gives the copies of this process namespaces of their own, for users, processes, network and
/// IPC, in which there is nothing. Returns `None` if the system does not allow that.
fn enter_namespaces() -> io::Result<Option<Namespaces>> {
    let namespaces =
        libc::CLONE_NEWUSER | libc::CLONE_NEWPID | libc::CLONE_NEWNET | libc::CLONE_NEWIPC;
    // SAFETY: the call changes nothing but what this process and its copies can see.
    if unsafe { libc::unshare(namespaces) } != 0 {
        return Ok(None);
    }
    let (end, pipe) = io::pipe()?;
    // The first copy becomes the init process.
    if copy_process(0)?.is_none() {
        replace_file(0, end.as_raw_fd())?;
        // This also closes the pipe, and the connection, whose end the host would not notice.
        worker::close_files_from(1);
        let _ = io::stdin().read(&mut [0]);
        std::process::exit(0);
    }
    Ok(Some(Namespaces(pipe)))
}
