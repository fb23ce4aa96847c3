//! `node mcp`.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use parking_lot::Mutex;

use super::{ExitStatus, guest, runtime};
use compute_agents::{ComponentTool, PythonSession, Runtimes, ToolServer, python_data};
use compute_batch::{BatchClient, Session, with_step_client};
use compute_interface::client::{BlockingClient, NodeClient};
use compute_sandbox::THIS_PROGRAM;
use compute_slices::job::LimitsChoice;
use compute_slices::modules::{ModuleKey, ModuleName};

const POLL_EVERY: Duration = Duration::from_millis(20);

#[derive(Args)]
pub struct McpArgs {
    /// The directory of the session, whose visible files `run_python` reads and changes
    #[arg(long, value_name = "DIR", required_unless_present = "tools")]
    dir: Option<PathBuf>,
    /// The runtime of `run_python`
    #[arg(long, value_name = "NAME", default_value = python_data::NAME, requires = "dir")]
    runtime: ModuleName,
    /// A stored component whose functions are tools too; may be repeated
    #[arg(long = "tool", value_name = "NAME|DIGEST")]
    tools: Vec<ModuleKey>,
    #[command(flatten)]
    limits: LimitsChoice,
}

pub const MCP_EXAMPLES: &str = "\
Examples:
  node mcp --dir work
  node mcp --dir work --tool geo --timeout 2m
  node mcp --dir work --on studio --cost-max 2
  node verify work

An MCP client starts this command. Each call of `run_python` is a step of the session in
DIR/.session, which also has a copy of each file that a step has replaced. Limits apply to each
call, and --cost-max to all.";

pub fn serve(args: McpArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let stored = session.node.modules()?;
    let mut components = Vec::new();
    for key in &args.tools {
        let digest = stored.find(key).map_err(|error| guest::not_found(error, &stored))?;
        components.extend(ComponentTool::all_of(&key.to_string(), digest, &stored.read(&digest)?)?);
    }
    let runtimes = Runtimes::in_state(&session.state);
    let open =
        |directory| anyhow::Ok((runtimes.find(&args.runtime)?, PythonSession::open(directory)?));
    let python = args.dir.as_deref().map(open).transpose()?;
    let limits = runtime::limits(args.limits, session)?;
    let keeper = NodeKeeper { state: session.state.clone(), child: Mutex::default() };
    let work = async |client: BatchClient| {
        let is_local = matches!(client, NodeClient::Socket(_));
        let mut server = ToolServer::new(client, limits, components);
        if let Some((runtime, python)) = python {
            server = server.with_python(python, &runtimes, &runtime);
        }
        if is_local {
            server = server.preparing(move || keeper.ensure_node());
        }
        server.serve_stdio().await
    };
    Ok(with_step_client(session, work)?.map_or(ExitStatus::Interrupted, |()| ExitStatus::Done))
}

/// Starts a node without a network if none runs. So several agents and commands share one data
/// directory, and one snapshot.
struct NodeKeeper {
    state: PathBuf,
    /// The node ends with the pipe to it.
    child: Mutex<Option<Child>>,
}

impl NodeKeeper {
    fn ensure_node(&self) -> anyhow::Result<()> {
        let mut child = self.child.lock();
        let mut is_started = false;
        while BlockingClient::running(&self.state)?.is_none() {
            match child.as_mut().map(Child::try_wait).transpose()? {
                Some(None) => std::thread::sleep(POLL_EVERY),
                Some(Some(status)) if is_started => {
                    bail!("the node has ended with {status}; `node serve` shows why")
                }
                _ => {
                    *child = Some(self.start().context("cannot start the node")?);
                    is_started = true;
                }
            }
        }
        Ok(())
    }

    fn start(&self) -> std::io::Result<Child> {
        let mut node = Command::new(THIS_PROGRAM);
        node.arg("--data-dir").arg(self.state.parent().unwrap_or(Path::new(".")));
        node.args(["serve", "--for-command"]).stdin(Stdio::piped());
        node.stdout(Stdio::null()).stderr(Stdio::null()).spawn()
    }
}
