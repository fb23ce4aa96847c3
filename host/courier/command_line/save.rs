//! `courier save`: writes a received bundle to a directory, whole or not at all.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Cursor, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use anyhow::{Context as _, bail, ensure};
use compute_interface::client::runtime;
use compute_interface::terminal::{ExitStatus, interrupted, print_one};
use serde_json::json;

use super::{CourierCommand, CourierNode, CourierSession, NO_REPLY, folder};
use crate::base::node_files::NodeFiles;
use crate::base::private_file;
use crate::base::text::printable;
use crate::commands::INTERRUPTED;
use crate::digest::{Digest, Hasher};
use crate::events::CourierEvent;
use crate::key::KeyOwner;
use crate::received_path;
use crate::sealed::SealedHeader;
use crate::wire::BundleName;

/// Beginning of the temporary names in the directory.
const TEMPORARY: &str = ".node-";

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
    let bundle = StoredBundle::open(&stored, received.bundle.blake3, is_interrupted.clone());
    let file = bundle.and_then(|bundle| {
        SavedFile::of(bundle, received.name, options.key.as_deref(), session.node)
    });
    let saved = file.and_then(|file| {
        let name = file.name.as_ref().map(|name| name.file_name().to_owned());
        let name = name.unwrap_or_else(|| received.id.to_string());
        let path = options.directory.clone().unwrap_or_default().join(name);
        write(file, &path, options.replaces_file).map(|()| path)
    });
    if saved.is_err() && is_interrupted.load(Ordering::Relaxed) {
        return Ok(ExitStatus::Interrupted);
    }
    let path = saved.with_context(|| format!("cannot save the bundle {}", received.id))?;
    let shown = path.to_string_lossy();
    let object = json!({ "id": received.id, "path": shown, "bytes": received.bundle.bytes });
    print_one(session.json, &object, &shown)
}

/// Writes the file under a temporary name, and renames it when it is on disk.
fn write(mut file: SavedFile, path: &Path, replaces_file: bool) -> anyhow::Result<()> {
    let shown = printable(&path.to_string_lossy());
    let above = path.parent().filter(|above| !above.as_os_str().is_empty());
    let above = above.unwrap_or(Path::new("."));
    let mut temporary = tempfile::Builder::new();
    temporary.prefix(TEMPORARY);
    let context = || format!("cannot write to `{}`", printable(&above.to_string_lossy()));
    fs::create_dir_all(above).with_context(context)?;
    if let Some(name) = file.name.as_ref().filter(|name| name.is_folder()) {
        ensure!(
            fs::symlink_metadata(path).is_err(),
            "`{shown}` exists, and a folder replaces nothing; name another directory"
        );
        let directory = temporary.tempdir_in(above).with_context(context)?;
        let new = directory.path().join("new");
        folder::unpack(&mut file.content, name.file_name(), &new).with_context(|| {
            format!("its folder cannot be unpacked; the bundle is `{}`", file.bundle.display())
        })?;
        // The end of the bundle is behind that of the archive.
        io::copy(&mut file.content, &mut io::sink())?;
        rustix::fs::syncfs(File::open(&new)?)?;
        // Another folder of that name is replaced only if it is empty.
        fs::rename(&new, path).with_context(|| format!("cannot create `{shown}`"))?;
    } else {
        // The sender has chosen the name, so --force is no consent to this.
        ensure!(
            !NodeFiles::default().has(path),
            "`{shown}` belongs to a node, and no bundle replaces it; name another directory"
        );
        let exists = || {
            format!("`{shown}` exists; name another directory, or replace the file with --force")
        };
        ensure!(replaces_file || fs::symlink_metadata(path).is_err(), exists());
        temporary.permissions(Permissions::from_mode(0o666));
        let mut copy = temporary.tempfile_in(above).with_context(context)?;
        io::copy(&mut file.content, &mut copy)?;
        copy.as_file().sync_all()?;
        let named = match replaces_file {
            true => copy.persist(path).map(drop).map_err(io::Error::from),
            false => private_file::persist_new(copy, path),
        };
        named.with_context(|| format!("cannot create `{shown}`"))?;
    }
    Ok(private_file::sync_directory_of(path)?)
}

/// The file or folder in a received bundle.
struct SavedFile {
    name: Option<BundleName>,
    content: Box<dyn Read>,
    bundle: PathBuf,
}

impl SavedFile {
    /// Opens the bundle if it is sealed, with the key in `backup` or else the node's.
    fn of(
        mut bundle: StoredBundle,
        name: Option<BundleName>,
        backup: Option<&Path>,
        node: &CourierNode<'_>,
    ) -> anyhow::Result<Self> {
        let (path, mut start) = (bundle.path.clone(), Vec::new());
        bundle.by_ref().take(SealedHeader::BYTES as u64).read_to_end(&mut start)?;
        let Some(header) = SealedHeader::read(&start)? else {
            return Ok(Self {
                name,
                content: Box::new(Cursor::new(start).chain(bundle)),
                bundle: path,
            });
        };
        let keyring = node.keyring();
        let key = match backup {
            Some(backup) => keyring.backup(backup)?,
            None => keyring.node_key(SystemTime::now())?.0,
        };
        let recipient = header.recipient();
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
        let opened = header.open(&key, bundle)?;
        Ok(Self { name: opened.name().cloned(), content: Box::new(opened), bundle: path })
    }
}

/// The bytes of a received bundle. The last read checks their digest.
struct StoredBundle {
    path: PathBuf,
    file: File,
    hasher: Hasher,
    digest: Digest,
    is_interrupted: Arc<AtomicBool>,
}

impl StoredBundle {
    fn open(path: &Path, digest: Digest, is_interrupted: Arc<AtomicBool>) -> anyhow::Result<Self> {
        let file = private_file::open(path, OpenOptions::new().read(true));
        let file = file.with_context(|| format!("cannot read `{}`", path.display()))?;
        Ok(Self { path: path.to_owned(), file, hasher: Hasher::default(), digest, is_interrupted })
    }
}

impl Read for StoredBundle {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_interrupted.load(Ordering::Relaxed) {
            return Err(io::Error::other(INTERRUPTED));
        }
        let count = self.file.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        if count == 0 && !buffer.is_empty() && self.hasher.finish() != self.digest {
            let file = self.path.display();
            return Err(io::Error::other(format!(
                "its file `{file}` is damaged; `node courier fsck` checks all"
            )));
        }
        Ok(count)
    }
}
