//! The stored data of a token: `node token forget`, and the warning for a name that was used.

use anyhow::{Context as _, bail};
use compute_base::private_file::sync_file_system;
use compute_interface::client::BlockingClient;
use compute_interface::terminal::print_one;
use compute_jobs::job::Tenant;

use super::super::{ExitStatus, connect, print_error, print_notice};
use crate::config::token_hashes;
use crate::node::token_data::{ForgetToken, ShowTokenData};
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

fn open(data_dir: &DataDir) -> anyhow::Result<BlockingClient> {
    let running = BlockingClient::running(&data_dir.state())?;
    let open_routes = |locked: LockedDataDir| locked.token_routes(print_notice);
    running.map_or_else(
        || connect::api(&connect::existing(data_dir)?, DirAccess::Exclusive, open_routes),
        Ok,
    )
}

pub fn forget(args: &ForgetArgs, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let name = args.name.token().unwrap_or_default();
    let is_known = !token_hashes(&data_dir.config_file(), name).is_empty();
    let (verb, mut data) = if args.dry_run {
        ("would remove", open(data_dir)?.call(&ShowTokenData { name })?)
    } else {
        // Without the name in the config, a running node may still accept the token.
        super::revoke(name, data_dir)
            .or_else(|error| error.downcast::<super::NothingRevoked>().map(drop))?;
        let data = open(data_dir)?.call(&ForgetToken { name })?;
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

/// The token exists already, so this fails no command, and waits for no other.
pub fn warn_of_inheritance(name: &str, data_dir: &DataDir) {
    if !data_dir.has_served() {
        return;
    }
    let read = || {
        if BlockingClient::running(&data_dir.state())?.is_none()
            && data_dir.try_lock(DirAccess::Exclusive)?.is_none()
        {
            bail!("another command uses the data directory");
        }
        Ok(open(data_dir)?.call(&ShowTokenData { name })?.inheritance(name))
    };
    let warnings = read().unwrap_or_else(|error| {
        vec![format!(
            "cannot tell whether `{name}` inherits the data of an earlier token: {error:#}; `node \
            token forget {name} --dry-run` shows that later"
        )]
    });
    warnings.iter().for_each(|warning| print_error("warning", warning));
}
