//! Entry point of the child processes.

use std::io;
use std::path::Path;

use compute_commands::{SEARCH_COMMAND, serve_if_search_child, serve_search};

use compute_rerun::{VERIFY_COMMAND, serve_one_job};

/// Lets this program be its own compiler, worker and verifier. Call it first in `main`, instead of
/// [`compute_sandbox::serve_if_child`], which documents the result.
pub fn serve_if_child() -> io::Result<&'static Path> {
    compute_sandbox::serve_subcommand(VERIFY_COMMAND, serve_one_job);
    compute_sandbox::serve_subcommand(SEARCH_COMMAND, serve_search);
    serve_if_search_child();
    compute_sandbox::serve_if_child()
}
