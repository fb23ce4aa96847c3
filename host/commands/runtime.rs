//! `node runtime`.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::json;

use super::{ExitStatus, guest, print_error, print_one};
use compute_agents::packages::PackageTree;
use compute_agents::{Runtimes, StepLimits, StoredRuntime};
use compute_base::digest::Digest;
use compute_base::node_files::read_up_to;
use compute_files::tree;
use compute_interface::table::Heading::Text;
use compute_interface::table::ListWriter;
use compute_interface::terminal::note_missing_node;
use compute_jobs::job::{COPIED_BYTES_MAX, LimitsChoice};
use compute_jobs::modules::{ModuleKey, ModuleName};
use compute_remote::Session;

#[derive(Subcommand)]
pub enum RuntimeCommand {
    /// Store a runtime: another one with more packages, or a module with a root tree
    Add(RuntimeArgs),
    /// Print a line for each runtime: the digests of its module and its tree, and its name
    List,
    /// Remove a runtime and its tree; its module stays
    Remove {
        /// The name of the runtime
        name: ModuleName,
    },
}

#[derive(Args)]
pub struct RuntimeArgs {
    /// Name of the runtime; one with this name is replaced
    name: ModuleName,
    /// The stored runtime to begin with
    #[arg(long, value_name = "RUNTIME", required_unless_present = "module")]
    #[arg(conflicts_with_all = ["module", "root", "args"])]
    from: Option<ModuleName>,
    /// The stored module of the interpreter
    #[arg(long, value_name = "NAME|DIGEST", requires = "root")]
    module: Option<ModuleKey>,
    /// The files of the interpreter: a directory or a tar archive
    #[arg(long, value_name = "DIR|TAR")]
    root: Option<PathBuf>,
    /// An argument with which each job begins; may be repeated
    #[arg(long = "arg", value_name = "TEXT", allow_hyphen_values = true)]
    args: Vec<String>,
    /// Wheels of pure Python to install in /site
    #[arg(long = "wheel", value_name = "FILE", num_args = 1..)]
    wheels: Vec<PathBuf>,
}

pub const RUNTIME_EXAMPLES: &str = "\
Examples:
  node module get python-data
  node runtime add mine --from python-data --wheel wheels/*.whl
  node runtime add plain --module python --root driver/ --arg /runtime/main.py
  node run --python report.py --runtime mine sales.csv --out report";

/// Least memory limit of a runtime on this machine: pandas needs a multiple of a table's size.
const MEMORY_BYTES_MIN: u64 = 2 << 30;

/// Completes the limits of a runtime's job. A remote allows no more than its own limit.
pub fn limits(mut given: LimitsChoice, session: &Session) -> anyhow::Result<LimitsChoice> {
    if session.remote.is_none() {
        let memory = session.node.config()?.limits.memory_bytes.max(MEMORY_BYTES_MIN);
        given.memory_bytes.get_or_insert(memory);
    }
    Ok(given)
}

/// Least output limit of a step on this machine: all that a world can hold.
const OUTPUT_BYTES_MIN: u64 = 256 << 20;

/// Does the same for a step, whose output also has its variables.
pub fn step_limits(given: LimitsChoice, session: &Session) -> anyhow::Result<StepLimits> {
    let own = session.node.config()?.limits.output_bytes.max(OUTPUT_BYTES_MIN);
    let output_bytes = session.remote.is_none().then_some(own);
    Ok(StepLimits { choice: limits(given, session)?, output_bytes })
}

pub fn main(command: RuntimeCommand, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    let runtimes = Runtimes::in_state(&session.state);
    let entry = |name: &ModuleName, runtime: &StoredRuntime| {
        let StoredRuntime { module, root, args, packages, .. } = runtime;
        let object = json!({ "name": name, "module": module, "root": root, "args": args, "packages": packages });
        (object, format!("{module}  {root}  {name}"))
    };
    let print = |name: &ModuleName, runtime: &StoredRuntime| {
        let (object, line) = entry(name, runtime);
        print_one(json, &object, &line)
    };
    match command {
        RuntimeCommand::Add(args) => print(&args.name, &add(&args, &runtimes, session)?),
        RuntimeCommand::Remove { name } => {
            let runtime = runtimes.remove(&name)?;
            let module = runtime.module;
            let is_stored = session.node.modules().is_ok_and(|stored| stored.contains(&module));
            if is_stored && runtimes.list()?.iter().all(|(_, other)| other.module != module) {
                let remedy = format!("`node module remove {module}` frees both");
                print_error("note", &format!("the module and its compiled code stay; {remedy}"));
            }
            print(&name, &runtime)
        }
        RuntimeCommand::List => {
            note_missing_node(&session.state);
            let mut table = ListWriter::new(json, &[Text("name"), Text("module"), Text("root")]);
            for (name, runtime) in runtimes.list()? {
                let (object, line) = entry(&name, &runtime);
                let cells =
                    vec![name.to_string(), runtime.module.to_string(), runtime.root.to_string()];
                table.add(&object, &line, cells)?;
            }
            table.finish()
        }
    }
}

fn add(
    args: &RuntimeArgs,
    runtimes: &Runtimes,
    session: &Session,
) -> anyhow::Result<StoredRuntime> {
    let (mut runtime, mut root) = base(args, runtimes, session)?;
    let mut tree = PackageTree::of(&root).context("cannot read the root tree")?;
    for path in &args.wheels {
        let wheel = read_up_to(path, COPIED_BYTES_MAX).map_err(anyhow::Error::from);
        let package = wheel.and_then(|wheel| tree.add(&wheel));
        match package.with_context(|| format!("cannot add `{}`", path.display()))? {
            Some(names) => runtime.packages.extend(names),
            None => {
                let why = "the runtime has its own build of that package";
                print_error("note", &format_args!("`{}` is skipped: {why}", path.display()));
            }
        }
    }
    if !args.wheels.is_empty() {
        root = tree.finish()?;
    }
    runtime.root = Digest::of(&root);
    session.node.create()?.check(root.len() as u64)?;
    let added = runtimes.add(&args.name, &runtime, &root);
    if let Some(note) = added.context("cannot store the runtime")? {
        print_error("note", &note);
    }
    Ok(runtime)
}

/// Returns the runtime without the wheels, and its root tree.
fn base(
    args: &RuntimeArgs,
    runtimes: &Runtimes,
    session: &Session,
) -> anyhow::Result<(StoredRuntime, Vec<u8>)> {
    if let Some(from) = &args.from {
        let runtime = runtimes.find(from)?;
        let root = runtimes.root_of(&runtime)?.bytes().to_vec();
        return Ok((runtime, root));
    }
    let (module, root) =
        args.module.as_ref().zip(args.root.as_ref()).context("clap requires both")?;
    let stored = session.node.modules()?;
    let module = stored.find(module).map_err(|error| guest::not_found(error, &stored))?;
    let root = tree::read(root, None)?.into_bytes();
    let runtime = StoredRuntime {
        module,
        root: Digest::of(&root),
        args: args.args.clone(),
        packages: Vec::new(),
        step_version: None,
    };
    Ok((runtime, root))
}
