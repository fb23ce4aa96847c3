//! `node module get`.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use clap::builder::PossibleValuesParser;

use super::add_read;
use crate::waiting::while_showing;
use crate::{ExitStatus, print_error, runtime};
use compute_agents::known::{FetchedProgram, KnownProgram};
use compute_agents::python_data::{self, BuiltRuntime, Version};
use compute_agents::{Runtimes, StoredRuntime, warm_up};
use compute_batch::{Session, with_local_client};
use compute_sandbox::THIS_PROGRAM;
use compute_slices::job::LimitsChoice;
use compute_slices::modules::LaterCompiler;

#[derive(Args)]
pub struct GetArgs {
    #[arg(value_name = "PROGRAM")]
    #[arg(value_parser = PossibleValuesParser::new(KnownProgram::all().map(|it| it.name)))]
    program: String,
    /// Wheels of the program that are here already, and need no download
    #[arg(long = "wheel", value_name = "FILE", num_args = 1..)]
    wheels: Vec<PathBuf>,
}

pub fn get(args: &GetArgs, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    let GetArgs { program, wheels } = args;
    if Version::named(program).is_some() && session.remote.is_some() {
        bail!("only a node's owner stores runtimes; omit --on, and runs upload what they need");
    }
    let known = KnownProgram::named(program).context("clap admits only known programs")?;
    match while_showing("fetching", || known.fetch(wheels))? {
        FetchedProgram::Module(wasm) => {
            add_read(Path::new(program), wasm, Some(&program.parse()?), json, session)
        }
        FetchedProgram::Runtime(version, built) => add_runtime(version, built, json, session),
    }
}

fn add_runtime(
    version: &Version,
    BuiltRuntime { module, tree }: BuiltRuntime,
    json: bool,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let name = if version.is_newest() { python_data::NAME } else { version.name };
    // In the name of a module, a token follows the `@`.
    let module_name = name.replace('@', "-").parse()?;
    session.node.create()?.check(tree.len() as u64)?;
    let end = add_read(Path::new(name), module, Some(&module_name), json, session)?;
    if end != ExitStatus::Done {
        return Ok(end);
    }
    let runtime = StoredRuntime::of(version);
    Runtimes::in_state(&session.state).add(&name.parse()?, &runtime, &tree)?;
    drop(tree);
    if version.is_newest()
        && LaterCompiler::is_eager()
        && let Err(error) = prepare(runtime, session)
    {
        print_error("warning", &format_args!("the first calls will be slower: {error:#}"));
    }
    Ok(end)
}

/// Stores the snapshot of steps, and lets the optimising compiler work in the background.
fn prepare(runtime: StoredRuntime, session: &Session) -> anyhow::Result<()> {
    let wasm = session.node.modules()?.read(&runtime.module)?;
    let runtimes = Runtimes::in_state(&session.state);
    let limits = runtime::step_limits(LimitsChoice::default(), session)?;
    let run = async |client| warm_up(&client, &runtimes, runtime, limits).await;
    while_showing("importing the packages", || with_local_client(session, None, run))?
        .context("it was interrupted")?;
    let compiler =
        LaterCompiler { program: THIS_PROGRAM.into(), data_dir: session.data_dir().into() };
    Ok(compiler.start(&wasm).map(drop)?)
}
