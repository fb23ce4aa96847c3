//! Child side of the compiler: reads one module from standard input and writes the result to
//! standard output.

use std::io;

use super::pipe;
use super::work::respond;
use crate::engine::{CodeTier, CompileEngine};
use crate::worker::{self, Bounds, Hello, ProcessPurpose};

/// Hidden subcommand that runs the compiler. The arguments are the CPU seconds and the memory bytes
/// that it may use. Options are `--baseline` and `--threads`.
pub const COMMAND: &str = "compile-one-module";

/// Option that selects [`CodeTier::Baseline`].
pub const BASELINE: &str = "--baseline";
/// Option with the number of threads that compile, by default one.
pub const THREADS: &str = "--threads";

/// Calls [`serve_one_module`] with the arguments of this process, which follow [`COMMAND`].
pub fn serve_arguments() -> io::Result<()> {
    let arguments: Vec<_> = std::env::args_os().skip(2).collect();
    let position = |option: &str| arguments.iter().position(|argument| argument == option);
    let number = |index: usize| {
        let number = arguments.get(index).and_then(|text| text.to_str()?.parse::<u64>().ok());
        number.ok_or_else(|| io::Error::other(format!("`{COMMAND}` is only for child processes")))
    };
    let bounds = Bounds { cpu_seconds: number(0)?, memory_bytes: number(1)? };
    let threads = position(THREADS).map_or(Ok(1), |index| number(index + 1))?;
    let tier = position(BASELINE).map_or(CodeTier::Optimised, |_| CodeTier::Baseline);
    serve_one_module(bounds, threads as usize, tier)
}

/// Confines this process, then compiles or reports on the module from standard input. The process
/// is unusable afterwards. Call it while the process has one thread.
pub fn serve_one_module(bounds: Bounds, threads: usize, tier: CodeTier) -> io::Result<()> {
    worker::enter()?;
    // Creating the engine queries the CPU and installs signal handlers. Neither is possible
    // after confinement.
    let engine =
        if threads > 1 { CompileEngine::on_threads(tier) } else { CompileEngine::new(tier) };
    let engine = engine.map_err(io::Error::other)?;
    let rules = engine.settings_digest();
    let (mut input, mut output) = (io::stdin().lock(), io::stdout().lock());
    let mut process = worker::deny_access(bounds, ProcessPurpose::Compile)?;
    if threads > 1 {
        let pool = rayon::ThreadPoolBuilder::new().num_threads(threads);
        pool.build_global().map_err(io::Error::other)?;
        process.allow_threads(threads);
    }
    let confinement = process.confine()?;
    Hello { rules, confinement }.write(&mut output)?;
    let request = pipe::read_request(&mut input)?;
    respond(&engine, &request, |frame| pipe::write_frame(&mut output, &frame))
}
