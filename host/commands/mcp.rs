//! `node mcp`.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use parking_lot::Mutex;

use super::{ExitStatus, guest, print, print_error, runtime};
use compute_agents::{
    ComponentTool, FileRules, LeakWatch, PythonSession, PythonTool, Runtimes, SensitiveAccess,
    SessionDirectories, ToolServer, python_data,
};
use compute_base::{file_lock, program};
use compute_interface::client::{BlockingClient, NodeClient};
use compute_jobs::job::{LimitsChoice, PolicyChoice};
use compute_jobs::modules::{ModuleKey, ModuleName};
use compute_remote::{BatchClient, Session, with_step_client};
use compute_sandbox::THIS_PROGRAM;

const POLL_EVERY: Duration = Duration::from_millis(20);

#[derive(Args)]
pub struct McpArgs {
    /// The directory of the session, whose visible files `run_python` reads and changes
    #[arg(long, value_name = "DIR", required_unless_present = "tools")]
    dir: Option<PathBuf>,
    /// Files that code can neither see nor create, in gitignore syntax; may be repeated
    #[arg(long, value_name = "PATTERN", requires = "dir")]
    exclude: Vec<String>,
    /// Files that code cannot create, change or remove; all without a pattern; may be repeated
    #[arg(long, value_name = "PATTERN", requires = "dir")]
    #[arg(num_args = 0..=1, default_missing_value = FileRules::ALL)]
    read_only: Vec<String>,
    /// Let --on send the files that are private, or that git ignores
    #[arg(long, requires = "dir", requires = "on")]
    with_sensitive: bool,
    /// The runtime of `run_python`
    #[arg(long, value_name = "NAME", default_value = python_data::NAME, requires = "dir")]
    runtime: ModuleName,
    /// A stored component whose functions are tools too; may be repeated
    #[arg(long = "tool", value_name = "NAME|DIGEST")]
    tools: Vec<ModuleKey>,
    #[command(flatten)]
    limits: LimitsChoice,
    #[command(flatten)]
    policy: PolicyChoice,
}

pub const MCP_EXAMPLES: &str = "\
Examples:
  node mcp --dir work
  node mcp --dir work --exclude '*.pem' --read-only data/
  node mcp --dir work --tool geo --timeout 2m
  node mcp --dir work --on studio --cost-max 2
  node verify work

An MCP client starts this command. Each call of `run_python` is a step of the session in
DIR/.session, which also has a copy of each file that a step has replaced. Limits apply to each
call, and --cost-max to all.";

pub fn serve(args: McpArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    args.policy.check()?;
    let stored = session.node.modules()?;
    let mut components = Vec::new();
    for key in &args.tools {
        let digest = stored.find(key).map_err(|error| guest::not_found(error, &stored))?;
        components.extend(ComponentTool::all_of(&key.to_string(), digest, &stored.read(&digest)?)?);
    }
    let python = args.dir.as_deref().map(|it| python_tool(it, &args, session)).transpose()?;
    let limits = runtime::step_limits(args.limits, session)?;
    let work = async |client: BatchClient| {
        let is_local = matches!(client, NodeClient::Socket(_));
        let mut server = ToolServer::new(client, args.policy, limits, python, components);
        if is_local {
            let keeper = NodeKeeper::new(session)?;
            server = server.preparing(move || keeper.ensure_node());
        }
        server.serve_stdio().await
    };
    Ok(with_step_client(session, work)?.map_or(ExitStatus::Interrupted, |()| ExitStatus::Done))
}

fn python_tool(directory: &Path, args: &McpArgs, session: &Session) -> anyhow::Result<PythonTool> {
    let data_dir = std::path::absolute(session.data_dir())?;
    let rules = FileRules::new(directory, &args.exclude, &args.read_only)?;
    let opened = PythonSession::open(directory)?;
    let access = match session.remote.is_none() || args.with_sensitive {
        true => SensitiveAccess::Allowed,
        false => SensitiveAccess::Refused,
    };
    let warn = |warning: &str| print_error("warning", &warning);
    let watch = Arc::new(LeakWatch::start(directory, &rules, access, warn)?);
    opened.watch(&watch)?;
    if session.remote.is_none() {
        session.node.create()?;
    }
    if let Err(error) = SessionDirectories::in_state(&session.state).remember(directory) {
        warn(&format!("the web UI will not list this session: `state/sessions`: {error}"));
    }
    Ok(PythonTool {
        session: opened,
        watch: Some(watch),
        runtimes: Arc::new(Runtimes::in_state(&session.state)),
        runtime: args.runtime.clone(),
        time_zone: None,
        program: format!("{} --data-dir {:?}", program::name(), data_dir.to_string_lossy()),
    })
}

/// Keeps a node running until standard input ends, and prints the directory of its socket.
pub fn keep_node(session: &Session) -> anyhow::Result<ExitStatus> {
    let keeper = NodeKeeper::new(session)?;
    keeper.ensure_node()?;
    print(&[session.state.as_os_str().as_encoded_bytes(), b"\n"].concat())?;
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(ExitStatus::Done)
}

/// Starts a node without a network if none runs. So several agents and commands share one data
/// directory, and one snapshot.
struct NodeKeeper {
    state: PathBuf,
    data_dir: PathBuf,
    users: File,
    child: Mutex<Option<Child>>,
}

/// Opens the file on which each user of such a node holds a shared lock. The node ends when it gets
/// the exclusive one.
pub fn users_lock(state: &Path) -> io::Result<File> {
    file_lock::open(&state.join("users.lock"))
}

impl NodeKeeper {
    fn new(session: &Session) -> anyhow::Result<Self> {
        session.node.create()?;
        Ok(Self {
            state: session.state.clone(),
            data_dir: session.data_dir().to_owned(),
            users: users_lock(&session.state).context("cannot open `state/users.lock`")?,
            child: Mutex::default(),
        })
    }

    fn ensure_node(&self) -> anyhow::Result<()> {
        let mut child = self.child.lock();
        // This waits for a node that has begun to end.
        self.users.lock_shared()?;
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

    fn start(&self) -> io::Result<Child> {
        let mut node = Command::new(THIS_PROGRAM);
        node.arg("--data-dir").arg(&self.data_dir).args(["serve", "--for-command"]);
        // A client may kill the whole process group of its server.
        node.process_group(0).stdin(Stdio::null());
        node.stdout(Stdio::null()).stderr(Stdio::null()).spawn()
    }
}
