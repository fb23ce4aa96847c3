//! `node cluster`: commands that make a cluster, and show or change that of the running node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::Subcommand;
use compute_interface::client::BlockingClient;
use compute_interface::terminal::{ExitStatus, print};

use super::access::ClusterAccess;
use super::connection::ClusterAddress;
use super::fleet::WaitingSlices;
use super::routes::{ExpelOwner, ExplainTask, ReadmitOwner, ShowCluster};
use super::setup::{CERTIFICATE_FILE, KEY_FILE, NewCluster, invite};
use super::status::ClusterStatus;
use super::withdrawn;
use crate::base::private_file;
use crate::base::program;
use crate::base::quantity::duration;
use crate::base::text::printable;
use crate::base::time::system_clock;
use crate::job::OwnerName;
use crate::runner::Earnings;

/// Access for the nodes that accept slices, which can also invite others.
const ACCESS_FILE: &str = "node.access";

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Maximum lifetime of an access: ten years.
const ACCESS_DAYS_MAX: u32 = 3650;

#[derive(Subcommand)]
#[command(after_help = CLUSTER_EXAMPLES)]
pub enum ClusterCommand {
    /// Write the files of a new cluster: the configuration of its NATS server, and the access for
    /// the nodes that accept slices
    Init {
        /// Directory of the files; it is created
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Address by which nodes reach the server; several are separated by commas
        #[arg(long, value_name = "ADDRESS")]
        server: ClusterAddress,
    },
    /// Write the access for the machines of an owner: a secret, as `OWNER.access`
    Invite {
        /// Directory that `init` wrote
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Name of the owner: 1 to 32 of a-z, 0-9 and `-`
        owner: OwnerName,
        /// Time after which the access expires, such as 12h or 30d
        #[arg(long, value_name = "TIME", default_value = "90d", value_parser = lifetime)]
        expires: Duration,
    },
    /// Give no more slices to the machines of an owner; withdraw and list their unchecked results
    Expel(ExpelOwner),
    /// List the withdrawn results: owner, the buyer's token, slice id, and the member's proof
    Withdrawn {
        /// Only those of this owner
        owner: Option<OwnerName>,
        /// Print one JSON object a line instead
        #[arg(long)]
        json: bool,
    },
    /// Give slices to the machines of an expelled owner again
    Readmit(ReadmitOwner),
    /// Say why a task has not ended
    Why(ExplainTask),
    /// Show the cluster's server, its members, and the slices that wait for one
    Status {
        /// Print JSON instead
        #[arg(long)]
        json: bool,
    },
}

const CLUSTER_EXAMPLES: &str = "\
Examples:
  node cluster init lab --server nats://10.0.0.5:4222
  nats-server -c lab/server.conf  # on the server
  node serve --cluster lab/node.access                      # on a node that accepts slices
  node cluster invite lab anna                              # writes lab/anna.access
  node work --join anna.access                              # on each of anna's machines
  node cluster status --json | jq '.members | length'

`expel`, `readmit`, `status` and `why` ask the running node, which must serve with --cluster.";

fn lifetime(text: &str) -> Result<Duration, String> {
    let time = duration(text).map_err(|error| error.to_string())?;
    let is_allowed = (Duration::from_secs(1)..=ACCESS_DAYS_MAX * DAY).contains(&time);
    is_allowed.then_some(time).ok_or(format!("a time from 1s to {ACCESS_DAYS_MAX}d is expected"))
}

/// Executes a command. `open` returns the API of the running node.
pub fn main(
    command: ClusterCommand,
    state: &Path,
    open: impl FnOnce() -> anyhow::Result<BlockingClient>,
) -> anyhow::Result<ExitStatus> {
    match command {
        ClusterCommand::Init { directory, server } => return init(&directory, server),
        ClusterCommand::Invite { directory, owner, expires } => {
            let access = ClusterAccess::read(&directory.join(ACCESS_FILE).to_string_lossy())?;
            let expires = Duration::from_secs(system_clock() / 1_000) + expires;
            let file = directory.join(format!("{owner}.access"));
            let former = ClusterAccess::read(&file.to_string_lossy());
            let is_renewed = former.is_ok_and(|former| former.owner == owner);
            let line = invite(&access, owner, expires)?.to_line();
            match is_renewed {
                true => {
                    private_file::replace(&file, line.as_bytes()).with_context(failed(&file))?
                }
                false => write(&file, &line)?,
            }
            let program = program::name();
            print(format!("{program} work --join {}\n", file.display()).as_bytes())?;
        }
        ClusterCommand::Expel(expel) => {
            open()?.call(&expel)?;
            return withdrawn::list(state, Some(&expel.owner), false);
        }
        ClusterCommand::Withdrawn { owner, json } => {
            return withdrawn::list(state, owner.as_ref(), json);
        }
        ClusterCommand::Readmit(readmit) => open()?.call(&readmit)?,
        ClusterCommand::Status { json } => {
            let status = open()?.call(&ShowCluster {})?;
            let text = if json { serde_json::to_string(&status)? + "\n" } else { text(&status) };
            print(text.as_bytes())?;
        }
        ClusterCommand::Why(explain) => {
            let reasons = open()?.call(&explain)?;
            let lines = reasons.iter().map(|reason| printable(reason) + "\n");
            print(lines.collect::<String>().as_bytes())?;
        }
    }
    Ok(ExitStatus::Done)
}

fn init(directory: &Path, servers: ClusterAddress) -> anyhow::Result<ExitStatus> {
    let shown = directory.display();
    std::fs::create_dir(directory).with_context(|| format!("cannot create `{shown}`"))?;
    let path = directory.canonicalize().with_context(|| format!("cannot use `{shown}`"))?;
    let new = NewCluster::new(servers, &path.to_string_lossy())?;
    for (name, content) in [
        ("server.conf", &new.server_config),
        (CERTIFICATE_FILE, &new.server_certificate),
        (KEY_FILE, &new.server_key),
        (ACCESS_FILE, &new.access.to_line()),
    ] {
        write(&directory.join(name), content)?;
    }
    let program = program::name();
    let next = format!(
        "nats-server -c {shown}/server.conf\n\
        {program} serve --cluster {shown}/node.access\n\
        {program} cluster invite {shown} OWNER\n"
    );
    print(next.as_bytes())?;
    Ok(ExitStatus::Done)
}

fn write(file: &Path, content: &str) -> anyhow::Result<()> {
    private_file::create(file, content.as_bytes()).with_context(failed(file))
}

fn failed(file: &Path) -> impl Fn() -> String {
    move || format!("cannot write `{}`", file.display())
}

fn text(status: &ClusterStatus) -> String {
    let server = &status.servers;
    let server = match (&status.server_version, &status.refusal) {
        (Some(version), _) => format!("{server}, version {version}"),
        (None, Some(why)) => format!("{server}, not used; this node runs its slices itself: {why}"),
        (None, None) => format!("{server}, not connected; this node runs its slices itself"),
    };
    let mut text = format!("server   {}\n", printable(&server));
    if status.members.is_empty() {
        text.push_str("owners   none; this node runs its slices itself\n");
    }
    for WaitingSlices { token, slices, members } in &status.waiting {
        let token = token.as_deref().unwrap_or("this node's owner");
        let line = format!(
            "{slices} slices of {token}; {members} members may run the next one, and have enough to do"
        );
        text.push_str(&format!("waiting  {}\n", printable(&line)));
    }
    for member in &status.members {
        let leaving = if member.is_leaving { ", leaving" } else { "" };
        let line = format!(
            "{} of {}, version {}, {} jobs, {} slices{leaving}",
            member.key.short(),
            member.id.owner,
            member.version,
            member.jobs,
            member.slices
        );
        text.push_str(&format!("member   {}\n", printable(&line)));
    }
    for warning in &status.warnings {
        text.push_str(&format!("warning  {}\n", printable(warning)));
    }
    for (owner, Earnings { slices, gas, .. }) in &status.earnings {
        let amount = status.earned_by(owner);
        text.push_str(&format!("earned   {owner}: {amount} with {slices} slices, {gas} gas\n"));
    }
    for (owner, reason) in &status.expelled {
        text.push_str(&format!("expelled {}\n", printable(&format!("{owner}: {reason}"))));
    }
    if !status.expelled.is_empty() {
        text.push_str(&program::named("         `node cluster withdrawn` lists their results\n"));
    }
    text
}
