//! `node key`.

use std::path::PathBuf;
use std::time::SystemTime;

use clap::Subcommand;
use compute_base::key::{KeyName, Keyring, PublicKey, RetiredKey, read_rotation};
use compute_base::time::timestamp;
use compute_interface::keys::{ImportKey, RotateKey, RotatedKey};
use compute_interface::table::Heading::Text;
use compute_interface::table::ListWriter;
use serde_json::{Value, json};

use super::{ExitStatus, connect, print, print_error, print_one, printable};
use crate::node::{DataDir, DirAccess};

#[derive(Subcommand)]
pub enum KeyCommand {
    /// Print the node's public key, which is created at first use, and its former keys
    Show,
    /// Replace the node's key with a new one, and print the path of the rotation statement
    Rotate,
    /// Write the node's secret key to a file, as a backup
    Export {
        /// The file to write; an existing file is left unchanged
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Use the key in a backup as this node's key; a node that has another key keeps it
    Import {
        /// The file that `node key export` wrote
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Manage the trusted keys of other nodes
    #[command(subcommand, after_help = TRUST_EXAMPLES)]
    Trust(TrustCommand),
}

pub const KEY_EXAMPLES: &str = "\
Examples:
  node key show                            # print the public key; give it to others
  node key export backup.key               # back up the secret key, which signs as this node
  node key import backup.key               # restore it on a machine that has no key yet
  node key rotate                          # replace the key, and write a statement for others
  node key trust add studio-b KEY          # trust the key of another node

A proof that was signed with a former key stays valid. The node deletes the former secret key.";

#[derive(Subcommand)]
pub enum TrustCommand {
    /// Trust a key, under a name
    Add {
        /// Your name for the key
        name: KeyName,
        /// The key that the other node's `node key show` prints
        #[arg(value_name = "PUBLIC_KEY")]
        key: PublicKey,
    },
    /// Trust the new key that a trusted key has named as its successor
    Follow {
        /// The statement that the other node's `node key rotate` wrote
        #[arg(value_name = "STATEMENT")]
        statement: PathBuf,
    },
    /// Print one line for each trusted key: the key and its name
    List,
    /// Remove a name and its keys from the trusted ones
    Remove {
        /// The name of the trusted key
        name: KeyName,
    },
}

const TRUST_EXAMPLES: &str = "\
Examples:
  node key trust add studio-b KEY
  node key trust follow studio-b.rotation
  node key trust list
  node key trust remove studio-b

A name stands for one key; after `follow`, also for the keys before it. To require a proof by that
name: `node proof validate --signer NAME PROOF`";

pub fn main(command: KeyCommand, json: bool, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let now = SystemTime::now();
    let data_dir = match command {
        KeyCommand::Trust(TrustCommand::List | TrustCommand::Remove { .. }) => {
            &connect::existing(data_dir)?
        }
        _ => data_dir,
    };
    data_dir.create()?;
    let keyring = data_dir.keyring();
    // A running node signs with the key, so it must make the change.
    let open = || connect::api(data_dir, DirAccess::Exclusive, |locked| Ok(locked.key_routes()));
    match command {
        KeyCommand::Show => show(json, &keyring, now),
        KeyCommand::Rotate => show_rotation(open()?.call(&RotateKey {})?, json, &keyring),
        KeyCommand::Export { file } => {
            let is_new = !keyring.path().exists();
            let key = keyring.export(&file, now)?;
            if is_new {
                let path = data_dir.path().display();
                print_error("note", &format_args!("`{path}` had no key, so this is a new one"));
            }
            let object = json!({ "public_key": key, "file": file.to_string_lossy() });
            print_one(json, &object, &format!("{key}  {}", file.display()))
        }
        KeyCommand::Import { file } => {
            let api = open()?;
            let key = api.call(&ImportKey { file: api.path_of(&file)? })?;
            print_one(json, &json!({ "public_key": key, "file": keyring.path() }), &key.to_string())
        }
        KeyCommand::Trust(command) => trust(command, json, &keyring),
    }
}

fn show(json: bool, keyring: &Keyring, now: SystemTime) -> anyhow::Result<ExitStatus> {
    let (key, made_unix_ms) = keyring.node_key(now)?;
    let (key, former, file) = (key.public(), keyring.former()?, keyring.path());
    let object = json!({
        "public_key": key,
        "short": key.short(),
        "file": file.to_string_lossy(),
        "made_unix_ms": made_unix_ms,
        "former": former.iter().map(formerly).collect::<Vec<_>>(),
    });
    let mut lines = vec![
        ("key", key.to_string()),
        ("short", key.short()),
        ("made", timestamp(made_unix_ms)),
        ("file", file.display().to_string()),
    ];
    for RetiredKey { rotation, statement } in &former {
        let (made, retired) = rotation.dates();
        lines.push(("former", rotation.former().to_string()));
        lines.push(("", format!("from {} to {}", timestamp(made), timestamp(retired))));
        lines.push(("", statement.display().to_string()));
    }
    let lines: Vec<String> =
        lines.into_iter().map(|(name, value)| printable(&format!("{name:<8}{value}"))).collect();
    tell_lines(json, &object, &lines)
}

fn formerly(RetiredKey { rotation, statement }: &RetiredKey) -> Value {
    let (made_unix_ms, retired_unix_ms) = rotation.dates();
    json!({
        "public_key": rotation.former(),
        "short": rotation.former().short(),
        "successor": rotation.successor(),
        "made_unix_ms": made_unix_ms,
        "retired_unix_ms": retired_unix_ms,
        "statement": statement.to_string_lossy(),
    })
}

fn show_rotation(rotated: RotatedKey, json: bool, keyring: &Keyring) -> anyhow::Result<ExitStatus> {
    let RotatedKey { public_key, former } = rotated;
    let statement = keyring.statement(&former);
    let object = json!({
        "public_key": public_key,
        "short": public_key.short(),
        "former": former,
        "statement": statement.to_string_lossy(),
    });
    let lines = [
        ("key", public_key.to_string()),
        ("former", former.to_string()),
        ("give", format!("{} to those who trust the former key", statement.display())),
    ];
    let lines = lines.map(|(name, value)| printable(&format!("{name:<8}{value}")));
    tell_lines(json, &object, &lines)
}

fn trust(command: TrustCommand, json: bool, keyring: &Keyring) -> anyhow::Result<ExitStatus> {
    match command {
        TrustCommand::Add { name, key } => {
            keyring.change_trusted(|trusted| trusted.add(&name, key))?;
            print_one(json, &json!({ "name": name, "public_key": key }), &format!("{key}  {name}"))
        }
        TrustCommand::Follow { statement } => {
            let rotation = read_rotation(&statement)?;
            let (key, former) = (rotation.successor(), rotation.former());
            let name = keyring.change_trusted(|trusted| trusted.follow(&rotation))?;
            let object = json!({ "name": name, "public_key": key, "former": former });
            print_one(json, &object, &format!("{key}  {name}"))
        }
        TrustCommand::List => {
            let mut table = ListWriter::new(json, &[Text("key"), Text("name")]);
            for trusted in keyring.trusted()?.list() {
                let cells = vec![trusted.public_key.to_string(), trusted.name.to_string()];
                table.add(&json!(trusted), &cells.join("  "), cells)?;
            }
            table.finish()
        }
        TrustCommand::Remove { name } => {
            let removed = keyring.change_trusted(|trusted| trusted.remove(&name))?;
            print_one(json, &json!(removed), &format!("removed {}  {name}", removed.public_key))
        }
    }
}

fn tell_lines(json: bool, object: &Value, lines: &[String]) -> anyhow::Result<ExitStatus> {
    let shown = if json {
        format!("{object}\n")
    } else {
        lines.iter().map(|line| format!("{line}\n")).collect()
    };
    print(shown.as_bytes())?;
    Ok(ExitStatus::Done)
}
