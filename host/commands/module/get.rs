//! `node module get`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use clap::Args;
use clap::builder::PossibleValuesParser;

use super::add::add_read;
use crate::waiting::while_showing;
use crate::{ExitStatus, print_error, runtime};
use compute_agents::known::{FetchedProgram, KnownProgram};
use compute_agents::python_data::{self, BuiltRuntime, Version};
use compute_agents::{Runtimes, StoredRuntime, warm_up};
use compute_jobs::job::LimitsChoice;
use compute_jobs::modules::LaterCompiler;
use compute_remote::{Session, with_local_client};
use compute_sandbox::THIS_PROGRAM;

#[derive(Args)]
pub struct GetArgs {
    #[arg(value_name = "PROGRAM")]
    #[arg(value_parser = PossibleValuesParser::new(KnownProgram::all().map(|it| it.name)))]
    program: String,
    /// Wheels of the program that are here already, and need no download
    #[arg(long = "wheel", value_name = "FILE", num_args = 1..)]
    wheels: Vec<PathBuf>,
    /// Ask no package index: take the program from a remote, a complete pack, or a ZIP file or
    /// directory of wheels
    #[arg(long = "from", value_name = "REMOTE|PATH", conflicts_with = "wheels")]
    source: Option<PathBuf>,
}

pub fn get(args: &GetArgs, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    let GetArgs { program, wheels, source } = args;
    if Version::named(program).is_some() && session.remote.is_some() {
        bail!(
            "only a node's owner stores runtimes; omit --on, and runs upload what they need. \
            To take the runtime of a remote, use --from"
        );
    }
    let known = KnownProgram::named(program).context("clap admits only known programs")?;
    let fetch = || match source {
        Some(source) => super::source::read(known, source, session)
            .with_context(|| format!("cannot get `{program}` from `{}`", source.display())),
        None => known.fetch(wheels),
    };
    match while_showing("fetching", fetch)? {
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
    let tree = super::image::complete(version, tree, session)?;
    session.node.create()?.check(tree.len() as u64)?;
    let runtime = StoredRuntime::of(version);
    if let Some(note) = Runtimes::in_state(&session.state).add(&name.parse()?, &runtime, &tree)? {
        print_error("note", &note);
    }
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
    let runtimes = Arc::new(Runtimes::in_state(&session.state));
    let limits = runtime::step_limits(LimitsChoice::default(), session)?;
    let run = async |client| warm_up(&client, &runtimes, runtime, limits).await;
    while_showing("taking a snapshot", || with_local_client(session, None, run))?
        .context("it was interrupted")?;
    let compiler =
        LaterCompiler { program: THIS_PROGRAM.into(), data_dir: session.data_dir().into() };
    Ok(compiler.start(&wasm).map(drop)?)
}
