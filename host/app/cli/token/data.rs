//! The stored data of a token: `node token forget`, and the check of a name that was used.

use anyhow::Context as _;
use compute_base::private_file::sync_file_system;
use compute_interface::client::BlockingClient;
use compute_interface::terminal::print_one;
use compute_jobs::job::Tenant;

use super::super::{ExitStatus, connect, print_error, print_notice};
use crate::config::token_hashes;
use crate::node::token_data::{ForgetToken, ShowTokenData, TokenData};
use crate::node::{DataDir, DirAccess, LockedDataDir};

#[derive(clap::Args)]
pub struct ForgetArgs {
    /// The name of the token, which may be revoked already
    name: Tenant,
    /// Only count what would be removed
    #[arg(long)]
    dry_run: bool,
    /// Print JSON instead
    #[arg(long)]
    json: bool,
}

fn open(data_dir: &DataDir, access: DirAccess) -> anyhow::Result<BlockingClient> {
    let running = BlockingClient::running(&data_dir.state())?;
    let open_routes = |locked: LockedDataDir| locked.token_routes(print_notice);
    running.map_or_else(|| connect::api(&connect::existing(data_dir)?, access, open_routes), Ok)
}

pub fn forget(args: &ForgetArgs, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let name = args.name.token().unwrap_or_default();
    let is_known = !token_hashes(&data_dir.config_file(), name).is_empty();
    let (verb, mut data) = if args.dry_run {
        ("would remove", open(data_dir, DirAccess::Shared)?.call(&ShowTokenData { name })?)
    } else {
        // Without the name in the config, a running node may still accept the token.
        super::revoke(name, data_dir)
            .or_else(|error| error.downcast::<super::NothingRevoked>().map(drop))?;
        let data = open(data_dir, DirAccess::Exclusive)?.call(&ForgetToken { name })?;
        for disk in data_dir.disks() {
            sync_file_system(&disk).context("cannot sync the removals")?;
        }
        ("removed", data)
    };
    data.balance = None;
    let counts = data.counts();
    if counts.is_none() && !is_known {
        print_error(
            "note",
            &format_args!("this node has no token and no data of the name `{name}`"),
        );
    }
    let line = format!("{verb} {} of {name}", counts.as_deref().unwrap_or("nothing"));
    print_one(args.json, &serde_json::to_value(data)?, &line)
}

/// Returns what earlier tokens of this name have left; `None` if the node has never served.
pub fn left_under(name: &str, data_dir: &DataDir) -> anyhow::Result<Option<TokenData>> {
    if !data_dir.has_served() {
        return Ok(None);
    }
    let read = || anyhow::Ok(open(data_dir, DirAccess::Shared)?.call(&ShowTokenData { name })?);
    read().map(Some).with_context(|| format!("cannot tell whether the name `{name}` has data"))
}
