//! Entry point of the child processes.

use std::io;
use std::path::Path;

use crate::commands::{SEARCH_COMMAND, serve_if_search_child, serve_search};
use crate::sandbox;
use crate::verify::{VERIFY_COMMAND, serve_one_job};

/// Lets this program be its own compiler, worker and verifier. Call it first in `main`, instead of
/// [`sandbox::serve_if_child`], which documents the result.
pub fn serve_if_child() -> io::Result<&'static Path> {
    sandbox::serve_subcommand(VERIFY_COMMAND, serve_one_job);
    sandbox::serve_subcommand(SEARCH_COMMAND, serve_search);
    serve_if_search_child();
    sandbox::serve_if_child()
}
