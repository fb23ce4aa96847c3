//! Entry point of the child processes, which are copies of the program that uses this crate.

use std::io::{self, Write as _};
use std::path::Path;
use std::{env, fs, process};

use crate::{compiler, isolation};

/// Path of the running program. It stays valid if the program's file is replaced.
pub const THIS_PROGRAM: &str = "/proc/self/exe";

/// Exit code of a child process that has failed.
const FAILED: i32 = 2;

/// Lets this program be its own compiler and worker. Call it first in `main`.
///
/// In a child process, the call does that child's work and exits. Otherwise it returns the path
/// for [`Sandbox::compile_confined`](crate::Sandbox::compile_confined).
///
/// # Errors
///
/// The process already has several threads, so its children could not confine themselves.
pub fn serve_if_child() -> io::Result<&'static Path> {
    serve_subcommand(compiler::COMMAND, compiler::serve_arguments);
    serve_subcommand(isolation::COMMAND, isolation::serve_runs);
    if fs::read_dir("/proc/self/task")?.count() > 1 {
        return Err(io::Error::other(
            "`serve_if_child` must run before any thread starts; call it first in a plain `main`, \
            and start the async runtime afterwards",
        ));
    }
    Ok(Path::new(THIS_PROGRAM))
}

/// Calls `serve` and exits, if the first argument of this process is `name`.
pub fn serve_subcommand(name: &str, serve: fn() -> io::Result<()>) {
    if env::args_os().nth(1).is_none_or(|first| first != name) {
        return;
    }
    match serve() {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            // The parent may have ended.
            let _ = writeln!(io::stderr(), "error: {error}");
            process::exit(FAILED)
        }
        _ => process::exit(0),
    }
}
