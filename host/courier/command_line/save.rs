//! `courier save`: writes a received bundle to a directory, whole or not at all. For an increment,
//! it writes the folder as far as it is stored, and names the rest.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use anyhow::{Context as _, bail, ensure};
use compute_folders::attributes::PrivateAccess;
use compute_folders::{
    FolderHistory, FolderMerge, InboxCopies, IncrementContent, IncrementManifest, MergeSite,
    restore,
};
use compute_interface::client::runtime;
use compute_interface::terminal::{ExitStatus, print_error, print_one};
use serde_json::json;

use super::{CourierCommand, CourierNode, CourierSession, NO_REPLY, watch_signals};
use crate::base::node_files::NodeFiles;
use crate::base::text::printable;
use crate::commands::INTERRUPTED;
use crate::directory_in;
use crate::events::CourierEvent;
use crate::extract::{BundledFile, ExtractedFile};
use crate::file_tree::{PinnedDirectory, TEMPORARY, TreeLikeness, rename_new};
use crate::key::{KeyOwner, NodeKey, PublicKey};
use crate::store::{CourierStore, StoredIncrement};
use crate::wire::BundleName;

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
    let (node, mut found, mut history) = (session.node, None, FolderHistory::default());
    // The paths of a running node may begin in another directory.
    let store = directory_in(&node.state);
    let mut inbox = None;
    let on_event = |event| match event {
        CourierEvent::Increment { id, bundle, is_pruned, merged } => {
            let content =
                if is_pruned { IncrementContent::InInbox } else { IncrementContent::Stored };
            history.add(id, StoredIncrement::path_in(&store, &bundle, is_pruned), content);
            history.set_merged(id, merged);
        }
        CourierEvent::InboxOfPeer { path } => inbox = Some(PathBuf::from(path)),
        other => found = Some(other),
    };
    session.send(command, on_event, std::future::pending())?;
    let Some(CourierEvent::Received(received)) = found else { bail!(NO_REPLY) };
    // The command's signals are caught since the request.
    let runtime = runtime()?;
    let is_interrupted = watch_signals(&runtime);
    let stored = CourierStore::received_path_in(&store, &received.bundle);
    let mut status = ExitStatus::Done;
    let saved = if received.is_increment {
        write_folder(&stored, history, inbox, options, &is_interrupted, &mut status)
    } else {
        BundledFile::open(stored, received.bundle, received.name.clone(), is_interrupted.clone())
            .and_then(|file| Ok(file.unseal(|to| secret_key(to, options.key.as_deref(), node))?))
            .and_then(|file| {
                write(&file.file_name(&received.id), options, |directory| {
                    let access = PrivateAccess::Owner;
                    Ok(file.extract(directory, received.attributes, access)?)
                })
            })
    };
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
    print_one(session.json, &object, &shown).map(|_| status)
}

/// The surroundings of a new folder, where only a signal stops an entry.
struct SaveSite<'a>(&'a AtomicBool);

impl MergeSite for SaveSite<'_> {
    fn reserve(&mut self, _: u64) -> anyhow::Result<()> {
        ensure!(!self.0.load(Ordering::Relaxed), INTERRUPTED);
        Ok(())
    }

    fn create_kept(&mut self) -> anyhow::Result<PinnedDirectory> {
        bail!("another file has its name; the file system may ignore case")
    }
}

/// Writes a folder as of an increment. `inbox` is the directory of its peer there.
fn write_folder(
    increment: &Path,
    mut history: FolderHistory,
    inbox: Option<PathBuf>,
    options: &SaveOptions,
    is_interrupted: &AtomicBool,
    status: &mut ExitStatus,
) -> anyhow::Result<PathBuf> {
    let manifest = IncrementManifest::read(increment)?;
    let name: BundleName = manifest.head.name.parse()?;
    let name = name.file_name();
    history.use_inbox(inbox.and_then(|of_peer| {
        let inbox = PinnedDirectory(fs::File::open(of_peer.parent()?).ok()?);
        Some(InboxCopies::new(inbox, of_peer.file_name()?.to_str()?, name))
    }));
    write(name, options, |above| {
        let new = ExtractedFile::begin(above, name)?;
        let (_guard, staging) = above.create_unique(TEMPORARY)?;
        let site = &mut SaveSite(is_interrupted);
        let mut merge = FolderMerge::new(&mut history, &new.directory, name, &staging, site);
        let is_whole = restore(&mut merge, &manifest, |path, error| {
            ensure!(!is_interrupted.load(Ordering::Relaxed), INTERRUPTED);
            print_error("error", &format_args!("`{}` is not saved: {error:#}", path.display()));
            *status = ExitStatus::No;
            Ok(())
        })?;
        let lacking = "earlier increments were removed, or have not arrived";
        ensure!(new.path.exists(), lacking);
        if !is_whole {
            print_error(
                "error",
                &format_args!("files of `{name}` are missing or older: {lacking}"),
            );
            *status = ExitStatus::No;
        }
        Ok(new)
    })
}

/// Gives the file its name when it is on disk, and returns its path.
fn write(
    name: &str,
    options: &SaveOptions,
    extract: impl FnOnce(&PinnedDirectory) -> anyhow::Result<ExtractedFile<'_>>,
) -> anyhow::Result<PathBuf> {
    let path = options.directory.clone().unwrap_or_default().join(name);
    let shown = printable(&path.to_string_lossy());
    let above = options.directory.as_deref().unwrap_or(Path::new("."));
    let directory = PinnedDirectory::create_all(above)
        .with_context(|| format!("cannot write to `{}`", printable(&above.to_string_lossy())))?;
    // The sender has chosen the name, so --force is no consent to this.
    ensure!(
        !NodeFiles::default().has(&path),
        "`{shown}` belongs to a node, and no bundle replaces it; name another directory"
    );
    let new = extract(&directory)?;
    let is_folder = new.path.is_dir();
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
