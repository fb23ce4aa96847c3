//! `courier save`: writes a received bundle to a directory, whole or not at all.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use anyhow::{Context as _, bail, ensure};
use compute_interface::client::runtime;
use compute_interface::terminal::{ExitStatus, interrupted, print_error, print_one};
use serde_json::json;

use super::{CourierCommand, CourierNode, CourierSession, NO_REPLY};
use crate::base::node_files::NodeFiles;
use crate::base::text::printable;
use crate::events::{CourierEvent, ReceivedBundle};
use crate::extract::BundledFile;
use crate::file_tree::{PinnedDirectory, TreeLikeness, rename_new};
use crate::key::{KeyOwner, NodeKey, PublicKey};
use crate::received_path;

/// Destination and format of the copy.
pub struct SaveOptions {
    /// `None` for the current directory.
    pub directory: Option<PathBuf>,
    pub replaces_file: bool,
    /// Backup of the key that opens a sealed bundle; `None` for the node's key.
    pub key: Option<PathBuf>,
}

pub fn save(
    session: &mut CourierSession<'_>,
    command: CourierCommand,
    options: &SaveOptions,
) -> anyhow::Result<ExitStatus> {
    let Some(CourierEvent::Received(received)) = session.reply(command)? else { bail!(NO_REPLY) };
    // The paths of a running node may begin in another directory.
    let stored = received_path(&session.node.state, &received.bundle);
    // The command's signals are caught since the request.
    let (runtime, is_interrupted) = (runtime()?, Arc::new(AtomicBool::new(false)));
    let is_over = is_interrupted.clone();
    runtime.spawn(async move {
        interrupted().await;
        is_over.store(true, Ordering::Relaxed);
    });
    let name = received.name.clone();
    let saved = BundledFile::open(stored, received.bundle, name, is_interrupted.clone())
        .and_then(|file| file.unseal(|to| secret_key(to, options.key.as_deref(), session.node)))
        .and_then(|file| write(file, &received, options));
    if saved.is_err() && is_interrupted.load(Ordering::Relaxed) {
        return Ok(ExitStatus::Interrupted);
    }
    let path = saved.with_context(|| format!("cannot save the bundle {}", received.id))?;
    let shown = path.to_string_lossy();
    if !received.is_newest {
        let note = format!(
            "`{shown}` is a superseded version; `node courier list --received` shows the later ones"
        );
        print_error("note", &note);
    }
    let object = json!({
        "id": received.id,
        "path": shown,
        "bytes": received.bundle.bytes,
        "is_newest": received.is_newest,
    });
    print_one(session.json, &object, &shown)
}

/// Gives the file its name when it is on disk, and returns its path.
fn write(
    file: BundledFile,
    received: &ReceivedBundle,
    options: &SaveOptions,
) -> anyhow::Result<PathBuf> {
    let path = options.directory.clone().unwrap_or_default().join(file.file_name(&received.id));
    let shown = printable(&path.to_string_lossy());
    let above = options.directory.as_deref().unwrap_or(Path::new("."));
    let directory = PinnedDirectory::create_all(above)
        .with_context(|| format!("cannot write to `{}`", printable(&above.to_string_lossy())))?;
    // The sender has chosen the name, so --force is no consent to this.
    ensure!(
        !NodeFiles::default().has(&path),
        "`{shown}` belongs to a node, and no bundle replaces it; name another directory"
    );
    let is_folder = file.is_folder();
    let new = file.extract(&directory, received.attributes, |_| Ok(()))?;
    let context = || format!("cannot create `{shown}`");
    if options.replaces_file && !is_folder {
        fs::rename(&new.path, &path).with_context(context)?;
    } else if fs::symlink_metadata(&path).is_err() {
        rename_new(&new.path, &path).with_context(context)?;
    } else if TreeLikeness::of(&new.path, &path) == TreeLikeness::Different {
        if is_folder {
            bail!("`{shown}` exists, and a folder replaces nothing; name another directory");
        }
        bail!("`{shown}` exists; name another directory, or replace the file with --force");
    }
    drop(new);
    directory.flush()?;
    Ok(path)
}

/// Returns the key that opens a sealed bundle: the one in `backup`, or else the node's.
fn secret_key(
    recipient: &PublicKey,
    backup: Option<&Path>,
    node: &CourierNode<'_>,
) -> anyhow::Result<NodeKey> {
    let keyring = node.keyring();
    let key = match backup {
        Some(backup) => keyring.backup(backup)?,
        None => keyring.node_key(SystemTime::now())?.0,
    };
    if key.public() != *recipient {
        let owner = match (keyring.owners()?.of(recipient), node.peers()?.of_key(recipient)) {
            (KeyOwner::ThisNodeFormerly | KeyOwner::ThisNode, _) => bail!(
                "it is sealed for this node's key {recipient}; name a backup of that key with \
                --key-file, or ask its sender to send it again"
            ),
            (_, Some(peer)) => format!("the peer `{}`", peer.name),
            _ => format!("the key {recipient}"),
        };
        bail!(
            "it is sealed for {owner}, and only that node can open it; to pass it on, use \
            `node courier onward`"
        );
    }
    Ok(key)
}
