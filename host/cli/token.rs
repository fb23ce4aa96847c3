//! `node token`.

use clap::Subcommand;
use serde_json::json;

use super::{ExitStatus, print};
use crate::access::{Permission, Secret};
use crate::job::Tenant;

#[derive(Subcommand)]
pub enum TokenCommand {
    /// Create a token: print its secret, for its holder, and the lines to add to the config
    New {
        /// The name of the token: 1 to 64 of a-z, 0-9, `.`, `_` and `-`
        name: Tenant,
        /// A permission of the token: upload, run, price, courier or admin
        #[arg(long = "permission", alias = "right", value_name = "NAME", required = true)]
        permissions: Vec<Permission>,
        #[arg(long)]
        json: bool,
    },
}

pub const TOKEN_EXAMPLES: &str = "\
Examples:
  node token new alice --permission run --permission upload
  node token new prometheus --permission courier --json

The secret is shown only once and stored nowhere; the config has its hash. To revoke a token, remove
its lines from the config and send SIGHUP to the node, which cancels its tasks and videos.";

pub fn main(command: TokenCommand) -> anyhow::Result<ExitStatus> {
    let TokenCommand::New { name, mut permissions, json } = command;
    let secret = Secret::generate()?;
    let (name, hash) = (name.token().unwrap_or_default(), Secret::hash(secret.as_str()));
    permissions.sort_unstable();
    permissions.dedup();
    let text = if json {
        format!(
            "{}\n",
            json!({ "name": name, "secret": secret.as_str(), "hash": hash, "permissions": permissions, "rights": permissions })
        )
    } else {
        let permissions: Vec<String> =
            permissions.iter().map(|name| format!("\"{name}\"")).collect();
        format!(
            "{}\n\n# for config.toml\n[tokens.\"{name}\"]\nhash = \"{hash}\"\npermissions = [{}]\n",
            secret.as_str(),
            permissions.join(", ")
        )
    };
    print(text.as_bytes())?;
    Ok(ExitStatus::Done)
}
