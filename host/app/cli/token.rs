//! `node token`.

mod data;

use std::time::SystemTime;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use compute_base::quantity::duration_ms;
use compute_base::time::{system_clock, timestamp};
use compute_interface::access::{Expiry, Permission, Secret};
use compute_interface::client::BlockingClient;
use compute_interface::remote::{Invitation, Invitee, RemoteRecord};
use compute_interface::table::Heading::Text;
use compute_interface::table::ListWriter;
use compute_jobs::job::{Tenant, TokenLimits};
use serde_json::json;

use super::reload::{ReloadAccess, Reloaded, RevokeToken};
use super::{ExitStatus, print, print_error};
use crate::config::{ConfigFile, TokenEntry, account_name, token_hashes};
use crate::node::DataDir;
use crate::node::tokens::TokenHolder;

#[derive(Subcommand)]
pub enum TokenCommand {
    /// Create a token: print its secret, for its holder, and the lines to add to the config
    New(NewToken),
    /// Create a customer with an account and a token, and print the link for a browser and for
    /// `node remote add`
    Invite {
        /// The name of the customer: 1 to 64 of a-z, 0-9, `.`, `_` and `-`
        #[arg(value_parser = account_name)]
        name: String,
        /// The address at which the customer reaches this node [default: that of the running node]
        #[arg(long)]
        url: Option<String>,
        /// Replace the token of an earlier customer of this name, who keeps its account and data
        #[arg(long)]
        renew: bool,
    },
    /// Print a line for each token: name, permissions, account, limits, expiry
    List {
        /// Print one JSON object a line instead
        #[arg(long)]
        json: bool,
    },
    /// Revoke a token permanently; a running node refuses it at once, and cancels its tasks
    Revoke {
        /// The name of the token
        name: Tenant,
    },
    /// Revoke a token, and erase its tasks, outputs, proofs, recordings, sessions and modules; the
    /// ledger stays
    Forget(data::ForgetArgs),
}

#[derive(Args)]
pub struct NewToken {
    /// The name of the token: 1 to 64 of a-z, 0-9, `.`, `_` and `-`
    name: Tenant,
    /// A permission of the token: upload, run, price, courier, send, metrics or admin
    #[arg(long = "permission", value_name = "NAME", required = true)]
    permissions: Vec<Permission>,
    /// The account that pays for the token's runs, if the node charges
    #[arg(long, value_name = "NAME", value_parser = account_name)]
    account: Option<String>,
    /// End of the token: a duration such as 30d, a date (0:00 UTC), or a time such as
    /// 2027-01-31T12:00:00Z
    #[arg(long, value_name = "WHEN", value_parser = future_expiry)]
    expires: Option<Expiry>,
    #[command(flatten)]
    limits: TokenLimits,
    /// Replace an earlier token of this name for the same holder, who keeps its tasks, proofs,
    /// modules and limits
    #[arg(long)]
    renew: bool,
    /// Add the token to the config, reload a running node, and print only the secret
    #[arg(long)]
    save: bool,
    /// Print JSON instead
    #[arg(long)]
    json: bool,
}

pub const TOKEN_EXAMPLES: &str = "\
Examples:
  node token new alice --permission run --permission upload --save > alice.token
  node token new shop --permission run --account shop --expires 30d --save
  node token new shop --permission run --expires 30d --renew --save
  node token new acme --permission run --permission upload --gas 100M --storage 50MiB --save
  node token new prometheus --permission metrics --json
  node token invite shop --url https://node.example:7700
  node token list
  node token revoke alice
  node token forget alice

The secret is shown only once and stored nowhere; the config has its hash. When a token is revoked
or expires, the node cancels its tasks and videos.";

pub fn main(command: TokenCommand, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    match command {
        TokenCommand::New(token) => create(token, data_dir),
        TokenCommand::Invite { name, url, renew } => {
            let holder = if renew { TokenHolder::Same } else { TokenHolder::New };
            invite(&name, url, holder, data_dir)
        }
        TokenCommand::List { json } => list(json, data_dir),
        TokenCommand::Revoke { name } => {
            let name = name.token().unwrap_or_default();
            revoke(name, data_dir)?;
            print(format!("revoked {name}\n").as_bytes()).map(|()| ExitStatus::Done)
        }
        TokenCommand::Forget(args) => data::forget(&args, data_dir),
    }
}

fn future_expiry(text: &str) -> Result<Expiry, String> {
    let now_ms = system_clock();
    let time = duration_ms(text).map(|ms| timestamp(now_ms.saturating_add(ms)));
    let expiry: Expiry = time.as_deref().unwrap_or(text).parse().map_err(|_| {
        "a duration, a date or a time is expected, such as 30d, 2027-01-31 or 2027-01-31T12:00:00Z"
    })?;
    if expiry.unix_ms <= now_ms { Err(format!("{expiry} is in the past")) } else { Ok(expiry) }
}

fn create(token: NewToken, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let NewToken { name, permissions, account, expires, limits, renew, save, json } = token;
    let (name, secret) = (name.token().unwrap_or_default(), Secret::generate()?);
    let entry = TokenEntry::new(Secret::hash(secret.as_str()), permissions.into_iter().collect());
    let mut entry = TokenEntry { account, expires, limits, ..entry };
    let holder = if renew { TokenHolder::Same } else { TokenHolder::New };
    if !renew && let Some(data) = data::left_under(name, data_dir)? {
        data.check_new_token(name)?;
    }
    if save {
        data_dir.add_token(name, &mut entry, holder)?;
    }
    let text = if json {
        let mut object = object(name, &entry);
        (object["secret"], object["hash"]) = (json!(secret.as_str()), json!(entry.hash));
        format!("{object}\n")
    } else if save {
        format!("{}\n", secret.as_str())
    } else {
        format!("{}\n\n# for config.toml\n{}", secret.as_str(), entry.section(name))
    };
    print(text.as_bytes())?;
    if save {
        let is_free = entry.account.is_none() && entry.permissions.contains(&Permission::Run);
        if is_free && data_dir.config()?.market.is_on() {
            print_error(
                "warning",
                &format_args!("`{name}` has no --account, so its runs are free"),
            );
        }
        let url = reload(data_dir)?.unwrap_or_else(|| "URL".to_owned());
        let key = data_dir.keyring().node_key(SystemTime::now())?.0.public();
        let command = format!("node remote add NAME {url} --key {key} --token-file {name}.token");
        print_error(
            "note",
            &format_args!("with the secret in a file, its holder runs `{command}`"),
        );
    }
    Ok(ExitStatus::Done)
}

/// Returns the address of the running node, for an invitation.
pub fn own_url(data_dir: &DataDir) -> anyhow::Result<String> {
    let running = BlockingClient::running(&data_dir.state())?;
    let reloaded = running.map(|node| node.call(&ReloadAccess {})).transpose()?;
    reloaded.map(|it| it.url).filter(|url| !url.contains("//HOST")).context(
        "the address of this node is not known; name it with --url, such as \
        https://node.example:7700",
    )
}

fn invite(
    name: &str,
    url: Option<String>,
    holder: TokenHolder,
    data_dir: &DataDir,
) -> anyhow::Result<ExitStatus> {
    let url = url.map_or_else(|| own_url(data_dir), Ok)?;
    data_dir.create()?;
    let key = data_dir.keyring().node_key(SystemTime::now())?.0.public();
    let url = RemoteRecord::new(&url, key)?.url;
    if holder == TokenHolder::New
        && let Some(data) = data::left_under(name, data_dir)?
    {
        data.check_new_customer(name)?;
    }
    let token = data_dir.add_customer(name, holder)?;
    print(format!("{}\n", Invitation { url, key, token }.link(Invitee::Customer)).as_bytes())?;
    reload(data_dir)?;
    let next = format!("`node account deposit {name} AMOUNT --reference TEXT` records its payment");
    print_error("note", &format_args!("the link is secret; send it to the customer, and {next}"));
    Ok(ExitStatus::Done)
}

fn list(json: bool, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let mut table = ListWriter::new(
        json,
        &[Text("name"), Text("permissions"), Text("account"), Text("validity")],
    );
    for (name, entry) in &data_dir.config()?.tokens {
        let permissions: Vec<&str> = entry.permissions.iter().map(|one| one.name()).collect();
        let mut line = format!("{name:16}  {}", permissions.join(","));
        line.extend(entry.account.as_ref().map(|account| format!("  account {account}")));
        line.extend(entry.limits.entries().map(|(key, value)| format!("  {key} {value}")));
        let validity = entry.expires.map(|expiry| match expiry.has_passed() {
            true if expiry == Expiry::REVOKED => "revoked".to_owned(),
            true => format!("expired {expiry}"),
            false => format!("expires {expiry}"),
        });
        line.extend(validity.as_ref().map(|validity| format!("  {validity}")));
        let cells = vec![
            name.clone(),
            permissions.join(","),
            entry.account.as_ref().map(ToString::to_string).unwrap_or_default(),
            validity.unwrap_or_else(|| "unlimited".to_owned()),
        ];
        table.add(&object(name, entry), &line, cells)?;
    }
    table.finish()
}

fn revoke(name: &str, data_dir: &DataDir) -> anyhow::Result<()> {
    let in_config = token_hashes(&data_dir.config_file(), name);
    let record = |hash: &_| data_dir.record_revocation(hash);
    let recorded = in_config.iter().try_for_each(record);
    let removed = remove(name, data_dir);
    // The running node is told by name, because a reload needs all settings to be valid.
    let running = BlockingClient::running(&data_dir.state())?;
    let told = running.and_then(|node| node.call(&RevokeToken { name: name.to_owned() }).ok());
    let in_node = told.flatten();
    let recorded = in_node.as_ref().map_or(Ok(()), record).and(recorded);
    let is_removed = removed.is_ok();
    match (removed, &recorded) {
        (Ok(()), _) => {}
        (Err(error), _) if in_config.is_empty() && in_node.is_none() => {
            bail!(NothingRevoked(error))
        }
        (Err(error), Err(cause)) => {
            bail!("{error:#}; {cause:#}; the token works again after the next reload or start")
        }
        (Err(error), Ok(())) => print_error(
            "warning",
            &format_args!("{error:#}; the config is unchanged, but the revocation is permanent"),
        ),
    }
    // An unchanged config may be half written, so a node that was told does not load it.
    if is_removed || told.is_none() {
        match reload(data_dir) {
            Err(error) if told.is_some() => print_error("warning", &error.root_cause()),
            reloaded => _ = reloaded?,
        }
    }
    recorded.context("the token is removed, but a restored config would bring it back")
}

#[derive(Debug, thiserror::Error)]
#[error("{0:#}; nothing was revoked")]
struct NothingRevoked(anyhow::Error);

fn remove(name: &str, data_dir: &DataDir) -> anyhow::Result<()> {
    let unknown = || format!("there is no token `{name}`; `node token list` shows the tokens");
    ensure!(data_dir.config_file().exists(), unknown());
    let mut file = ConfigFile::lock(&data_dir.config_file())?;
    ensure!(file.token_names().any(|known| known == name), unknown());
    let entry = file.token(name);
    file.remove_token(name)?;
    if file.token_names().next().is_none() {
        let entry = entry.with_context(|| format!("the settings of `{name}` are invalid"))?;
        let expires = Some(Expiry { unix_ms: system_clock() });
        file.add_token(name, &TokenEntry { expires, ..entry })?;
        let why = "a node without tokens would accept everybody";
        print_error("note", &format_args!("`{name}` stays in the config as expired: {why}"));
    }
    file.save()
}

/// Makes the running node read its tokens again, if there is one, and returns its address.
fn reload(data_dir: &DataDir) -> anyhow::Result<Option<String>> {
    let Some(node) = BlockingClient::running(&data_dir.state())? else { return Ok(None) };
    let Reloaded { url, warning } = node
        .call(&ReloadAccess {})
        .context("the config is saved, but the running node still uses its former tokens")?;
    if let Some(warning) = warning {
        print_error("warning", &warning);
    }
    Ok(Some(url))
}

fn object(name: &str, entry: &TokenEntry) -> serde_json::Value {
    let TokenEntry { permissions, account, expires, limits, .. } = entry;
    let expires = expires.map(|expiry| expiry.to_string());
    let mut object =
        json!({ "name": name, "permissions": permissions, "account": account, "expires": expires });
    for (key, value) in limits.entries() {
        object["limits"][key] = json!(value);
    }
    object
}
