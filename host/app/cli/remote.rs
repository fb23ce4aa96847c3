//! `node remote`.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use compute_base::key::PublicKey;
use compute_base::node_files::read_up_to;
use compute_base::text::decoded;
use compute_interface::remote::{
    Invitation, Invitee, RemoteName, RemoteNode, RemoteRecord, Remotes,
};
use compute_interface::table::Heading::Text;
use compute_interface::table::ListWriter;
use compute_interface::terminal::note_missing_node;
use serde_json::{Value, json};

use super::{ExitStatus, print_one};
use crate::node::DataDir;

/// Longest file with a token or with certificates.
const TEXT_BYTES_MAX: u64 = 1 << 20;

#[derive(Subcommand)]
pub enum RemoteCommand {
    /// Give another node a name for --on, and pin its key
    Add(Box<NewRemote>),
    /// Print a line for each remote: name, key, address
    List,
    /// Remove a remote and the copy of its token
    Remove {
        /// The name of the remote
        name: RemoteName,
    },
}

#[derive(Args)]
pub struct NewRemote {
    /// The name of the remote: 1 to 64 of a-z, 0-9, `.`, `_` and `-`
    name: RemoteName,
    /// The address of the node, such as `https://node.example:7700`, or an invitation (`-` reads
    /// one from standard input)
    url: String,
    /// The public key that must sign each proof, as `node key show` prints it on that node
    #[arg(long, value_name = "KEY")]
    key: Option<PublicKey>,
    /// File with the secret of the token (`-` is standard input); it is copied
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Trust the certificate in this PEM file instead of the system's: a self-signed one, or that
    /// of a private authority
    #[arg(long, value_name = "FILE")]
    certificate: Option<PathBuf>,
    /// Allow plain HTTP to another machine; others on the network can read the token and the files
    #[arg(long)]
    allow_http: bool,
}

pub const REMOTE_EXAMPLES: &str = "\
Examples:
  node remote add studio https://node.example:7700 --key KEY --token-file studio.token
  node remote add studio - < invitation.txt
  node remote list
  node convert photos --to 'webp 800' --on studio --out web

There is no default remote: a command without --on runs on this machine.";

pub fn main(command: RemoteCommand, json: bool, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let remotes = Remotes::in_state(&data_dir.state());
    match command {
        RemoteCommand::Add(new) => {
            let record = new.record()?;
            data_dir.create()?;
            remotes.add(&new.name, &record)?;
            let (object, cells) = entry(&new.name, &record);
            print_one(json, &object, &cells.join("  "))
        }
        RemoteCommand::List => {
            note_missing_node(&data_dir.state());
            let mut table = ListWriter::new(json, &[Text("name"), Text("key"), Text("address")]);
            for name in remotes.names().context("cannot list the remotes")? {
                let (object, cells) = entry(&name, &remotes.record(&name)?);
                table.add(&object, &cells.join("  "), cells)?;
            }
            table.finish()
        }
        RemoteCommand::Remove { name } => {
            remotes.remove(&name)?;
            print_one(json, &json!({ "name": name }), &format!("removed {name}"))
        }
    }
}

impl NewRemote {
    fn record(&self) -> anyhow::Result<RemoteRecord> {
        let link = if self.url == "-" { read_text(Path::new("-"))? } else { self.url.clone() };
        ensure!(
            Invitation::read(&link, Invitee::Peer).is_none(),
            "the invitation is for the courier; pass it to `node courier peer add`"
        );
        let mut record = match (Invitation::read(&link, Invitee::Customer), self.key) {
            (Some(Invitation { url, key, token }), _) => {
                ensure!(self.key.is_none_or(|own| own == key), "the invitation has the key {key}");
                ensure!(self.token_file.is_none(), "the invitation has a token; omit --token-file");
                let mut record = RemoteRecord::new(&url, key)?;
                record.token = Some(token);
                record
            }
            (None, Some(key)) => RemoteRecord::new(&link, key)?,
            (None, None) => anyhow::bail!(
                "an address needs --key; an invitation has its own, and needs quotes in a shell"
            ),
        };
        ensure!(
            self.allow_http || !record.is_exposed(),
            "{} would get the token and the files without encryption; use https, or add \
            --allow-http",
            record.url
        );
        ensure!(
            self.certificate.is_none() || record.url.starts_with("https:"),
            "--certificate needs an address that begins with https"
        );
        record.token = self.token_file.as_deref().map(read_secret).transpose()?.or(record.token);
        record.certificate = self.certificate.as_deref().map(read_text).transpose()?;
        RemoteNode::new(self.name.clone(), &record)?;
        Ok(record)
    }
}

/// Reads the first line, so that the whole output of `node token new` is a token file too.
fn read_secret(file: &Path) -> anyhow::Result<String> {
    let text = read_text(file)?;
    let secret = text.trim().lines().next().unwrap_or_default().trim();
    ensure!(
        !secret.is_empty() && secret.bytes().all(|byte| byte.is_ascii_graphic()),
        "the first line of `{}` must be the secret of a token",
        file.display()
    );
    Ok(secret.to_owned())
}

fn read_text(file: &Path) -> anyhow::Result<String> {
    let read = || anyhow::Ok(decoded(&read_up_to(file, TEXT_BYTES_MAX)?)?);
    read().with_context(|| format!("cannot read `{}`", file.display()))
}

fn entry(name: &RemoteName, record: &RemoteRecord) -> (Value, Vec<String>) {
    let RemoteRecord { url, key, .. } = record;
    let object = json!({ "name": name, "url": url, "key": key });
    (object, vec![name.to_string(), key.to_string(), url.clone()])
}
