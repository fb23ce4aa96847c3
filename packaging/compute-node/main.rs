//! The program under the name that it has where it is installed: Node.js has a `node` too.

use std::process::ExitCode;

fn main() -> ExitCode {
    compute_app::cli::main()
}
