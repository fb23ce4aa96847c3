//! Transport by a directory on removable media, which travels to the peer and back. File names
//! consist of the carrier's key in 16 hexadecimal digits
//! ([`PublicKey::short`](crate::key::PublicKey::short)) and the receipt's id:
//!
//! | file                      |                                                                  |
//! |---------------------------|------------------------------------------------------------------|
//! | `<carrier>-<id>.bundle`   | the bundle's bytes                                               |
//! | `<carrier>-<id>.version`  | the signed version of the bundle's file, if that has a name      |
//! | `<carrier>-<id>.delivery` | the signed delivery (`label.rs`); written last                   |
//! | `<carrier>-<id>.confirm`  | the confirmation of the version, written by the destination      |
//! | `<carrier>-<id>.status`   | the status, if the destination has one                           |
//! | `<carrier>-<id>.ack`      | the acknowledgement's bytes, written by the destination          |
//!
//! Each file is written under a temporary name, with `.part` behind its own, flushed, and renamed;
//! then the directory is flushed. So the medium may be removed at any time. The files are readable
//! by everybody, because another user reads them on the other machine, except private bundles.
//!
//! The directory's content is not trusted, because it comes from another machine. Only regular
//! files with these names are read. Symbolic links are not followed, and sizes are limited. Other
//! files are not changed.

mod label;
mod earlier;
#[cfg(test)]
mod tests;

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use self::earlier::NAME;
pub use self::earlier::is_earlier_export;
pub use self::label::ExportName;
use super::checked::{CheckedPieces, ReadFault};
use super::{
    BundleContent, ForwardError, ForwardOutcome, Forwarder, Message, OutboundBundle, SignedReply,
};
use crate::base::blocking::blocking;
use crate::base::private_file;
use crate::key::Signature;
use crate::proof::Blob;
use crate::storage::if_exists;
use crate::wire::{
    ACKNOWLEDGEMENT_BYTES_MAX, CONFIRMATION_BYTES_MAX, Delivery, ReceiptId,
    SIGNED_VERSION_BYTES_MAX, STATUS_BYTES_MAX,
};

const BUNDLE: &str = "bundle";
const VERSION: &str = "version";
const CONFIRMATION: &str = "confirm";
const STATUS: &str = "status";
const DELIVERY: &str = "delivery";
const ACKNOWLEDGEMENT: &str = "ack";

/// Modes of new files, before the umask.
const PUBLIC_MODE: u32 = 0o644;
const PRIVATE_MODE: u32 = 0o600;

/// End of a temporary name.
const PART: &str = ".part";

/// Maximum number of directory entries that are examined. A directory with more was not made by
/// `courier export`.
const ENTRIES_MAX: usize = 1_000_000;

/// Exports bundles to a directory, and imports the acknowledgements that came back in it.
pub struct DirectoryForwarder {
    directory: PathBuf,
    is_public: Arc<dyn Fn(&ReceiptId) -> bool + Send + Sync>,
}

impl DirectoryForwarder {
    /// Creates a forwarder. The directory must exist: if the medium is not mounted, nothing may be
    /// written in its place. `is_public` tells whether all users may read a receipt's bundle.
    pub fn new(
        directory: PathBuf,
        is_public: impl Fn(&ReceiptId) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { directory, is_public: Arc::new(is_public) }
    }
}

impl Forwarder for DirectoryForwarder {
    async fn forward(&self, outbound: OutboundBundle) -> Result<ForwardOutcome, ForwardError> {
        let (receipt, name) = (outbound.delivery.receipt, outbound.to.name.clone());
        let (directory, is_public) = (self.directory.clone(), self.is_public.clone());
        let mode = move || if is_public(&receipt) { PUBLIC_MODE } else { PRIVATE_MODE };
        let exported = blocking(move || export(&directory, outbound, mode())).await;
        let exported = exported.unwrap_or_else(|error| Err(ReadFault::Io(io::Error::other(error))));
        exported.map_err(|fault| {
            let directory = self.directory.display();
            let text = format!(
                "cannot export the bundle of the receipt {receipt} for `{name}` to `{directory}`"
            );
            match fault {
                ReadFault::Damaged => {
                    let text = format!(
                        "{text}: this node's copy is damaged; `node courier fsck` checks \
                        all bundles"
                    );
                    ForwardError::Damaged { message: Message::new(&text) }
                }
                ReadFault::Io(cause) => {
                    ForwardError::Io { message: Message::new(&format!("{text}: {cause}")) }
                }
            }
        })
    }
}

fn export(
    directory: &Path,
    outbound: OutboundBundle,
    mode: u32,
) -> Result<ForwardOutcome, ReadFault> {
    let OutboundBundle { delivery, signature, version, content, .. } = outbound;
    let name = ExportName::of(&delivery);
    // An invalid acknowledgement is ignored, because anybody can write to the directory.
    let mut reply = read_reply(&name.path(directory, ACKNOWLEDGEMENT)).ok();
    reply.take_if(|reply| !reply.delivery().is_ok_and(|it| it.is_same(&delivery)));
    if let Some(reply) = reply.take_if(|reply| reply.status.is_none()) {
        return Ok(ForwardOutcome::Acknowledged(reply));
    }
    let bundle = name.path(directory, BUNDLE);
    if !is_whole(&bundle, delivery.bundle) {
        copy(&bundle, content, delivery.bundle, mode)?;
    } else if mode == PRIVATE_MODE
        && let Ok(exported) = open(&bundle)
    {
        // An earlier release may have written it. FAT has no modes.
        let _ = exported.set_permissions(Permissions::from_mode(mode));
    }
    let label = label::to_bytes(&delivery, &signature);
    for (extension, bytes) in [(VERSION, version), (DELIVERY, Some(label))] {
        let Some(bytes) = bytes else { continue };
        let path = name.path(directory, extension);
        if read(&path, bytes.len()).ok().as_ref() != Some(&bytes) {
            write(&path, &bytes).map_err(ReadFault::Io)?;
        }
    }
    // With a status, the receipt may stay, and its bundle must travel again.
    Ok(reply.map_or(ForwardOutcome::Exported, ForwardOutcome::Acknowledged))
}

/// Returns whether exactly this bundle exists already.
fn is_whole(path: &Path, bundle: Blob) -> bool {
    let Ok(file) = open(path) else { return false };
    let Ok(mut checked) = CheckedPieces::new(BundleContent::File(file), bundle) else {
        return false;
    };
    loop {
        match checked.next() {
            Ok(Some(_)) => {}
            Ok(None) => return true,
            Err(_) => return false,
        }
    }
}

fn copy(path: &Path, content: BundleContent, bundle: Blob, mode: u32) -> Result<(), ReadFault> {
    let mut checked = CheckedPieces::new(content, bundle)?;
    let mut file = temporary(path, mode).map_err(ReadFault::Io)?;
    while let Some(piece) = checked.next()? {
        file.write_all(&piece).map_err(ReadFault::Io)?;
    }
    private_file::persist_durably(file, path).map_err(ReadFault::Io)
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = temporary(path, PUBLIC_MODE)?;
    file.write_all(bytes)?;
    private_file::persist_durably(file, path)
}

/// Creates the file under its temporary name. Replaces what is left from an export that ended when
/// the medium was removed: otherwise such files would fill the medium. The later rename replaces an
/// existing file; a symbolic link is replaced and not followed.
fn temporary(path: &Path, mode: u32) -> io::Result<tempfile::NamedTempFile> {
    let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::ErrorKind::NotFound.into());
    };
    if_exists(std::fs::remove_file(part_of(path)))?;
    tempfile::Builder::new()
        .prefix(name)
        .rand_bytes(0)
        .suffix(PART)
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(directory)
}

fn part_of(path: &Path) -> PathBuf {
    let mut part = path.as_os_str().to_owned();
    part.push(PART);
    part.into()
}

/// Reason why a file in a directory is not used.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    #[error("cannot use `{}`: {cause}", path.display())]
    Io { path: PathBuf, cause: io::Error },
    #[error("`{}` is damaged: {reason}; export it again on its carrier", path.display())]
    Damaged { path: PathBuf, reason: &'static str },
    #[error("cannot import `{}`: {reason}; remove it from the directory", path.display())]
    NotAFile { path: PathBuf, reason: &'static str },
    #[error(
        "`{}` is private to the user who has exported it; give it to this user with `chown`, or \
        send it with --seal",
        path.display()
    )]
    Private { path: PathBuf },
    #[error("`{}` has more than {ENTRIES_MAX} files, and the others were not read; export to an \
    empty directory", path.display())]
    TooMany { path: PathBuf },
}

/// Opens a regular file. Does not follow a symbolic link, and does not block on a pipe.
fn open(path: &Path) -> Result<File, DirectoryError> {
    use rustix::fs::OFlags;
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = OpenOptions::new()
        .read(true)
        .custom_flags(flags)
        .open(path)
        .map_err(|cause| io_at(path, cause))?;
    if file.metadata().map_err(|cause| io_at(path, cause))?.is_file() {
        Ok(file)
    } else {
        Err(DirectoryError::NotAFile { path: path.to_owned(), reason: "it is not a regular file" })
    }
}

fn io_at(path: &Path, cause: io::Error) -> DirectoryError {
    let path = path.to_owned();
    // Error of opening a symbolic link with `O_NOFOLLOW`.
    if cause.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error()) {
        return DirectoryError::NotAFile { path, reason: "it is a symbolic link" };
    }
    DirectoryError::Io { path, cause }
}

fn read(path: &Path, bytes_max: usize) -> Result<Vec<u8>, DirectoryError> {
    let mut bytes = Vec::new();
    let read = open(path)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|cause| io_at(path, cause))?;
    if bytes.len() > bytes_max {
        return Err(DirectoryError::NotAFile {
            path: path.to_owned(),
            reason: "it is longer than such a file can be",
        });
    }
    Ok(bytes)
}

fn read_optional(path: &Path, bytes_max: usize) -> Result<Option<Vec<u8>>, DirectoryError> {
    match read(path, bytes_max) {
        Err(DirectoryError::Io { cause, .. }) if cause.kind() == io::ErrorKind::NotFound => {
            Ok(None)
        }
        read => read.map(Some),
    }
}

/// Reads the acknowledgement at `path`, and the statements beside it.
fn read_reply(path: &Path) -> Result<SignedReply, DirectoryError> {
    Ok(SignedReply {
        acknowledgement: read(path, ACKNOWLEDGEMENT_BYTES_MAX)?,
        confirmation: read_optional(&path.with_extension(CONFIRMATION), CONFIRMATION_BYTES_MAX)?,
        status: read_optional(&path.with_extension(STATUS), STATUS_BYTES_MAX)?,
    })
}

/// A delivery in a directory. The receiving side must check that its carrier is known and has
/// signed it, and that it is for this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedBundle {
    pub name: ExportName,
    pub delivery: Delivery,
    pub signature: Signature,
    bundle: PathBuf,
}

impl ExportedBundle {
    /// Opens the bundle and checks its length. The caller must check its digest.
    pub fn open_bundle(&self) -> Result<File, DirectoryError> {
        let file = open(&self.bundle).map_err(|error| match error {
            DirectoryError::Io { path, cause }
                if cause.kind() == io::ErrorKind::PermissionDenied =>
            {
                DirectoryError::Private { path }
            }
            other => other,
        })?;
        let length = file.metadata().map_err(|cause| io_at(&self.bundle, cause))?.len();
        if length != self.delivery.bundle.bytes {
            let reason = "its length differs from the one in its delivery";
            return Err(DirectoryError::Damaged { path: self.bundle.clone(), reason });
        }
        Ok(file)
    }

    /// Returns the statement of the version of the bundle's file, not verified yet, if it has one.
    pub fn signed_version(&self) -> Result<Option<Vec<u8>>, DirectoryError> {
        read_optional(&self.bundle.with_extension(VERSION), SIGNED_VERSION_BYTES_MAX)
    }
}

/// Iterates over the deliveries in a directory, in no order. An unusable one yields an error, and
/// the iteration continues. Files with other names are skipped.
pub fn deliveries(
    directory: &Path,
) -> Result<impl Iterator<Item = Result<ExportedBundle, DirectoryError>>, DirectoryError> {
    let exported = |(name, path): (ExportName, PathBuf)| {
        let bytes = read(&path, label::BYTES_MAX)?;
        let (delivery, signature) = label::from_bytes(&bytes)
            .map_err(|reason| DirectoryError::Damaged { path: path.clone(), reason })?;
        if ExportName::of(&delivery) != name {
            let reason = "its name does not match its content";
            return Err(DirectoryError::Damaged { path, reason });
        }
        Ok(ExportedBundle { bundle: path.with_extension(BUNDLE), name, delivery, signature })
    };
    Ok(named(directory, DELIVERY)?.map(move |found| found.and_then(exported)))
}

/// Iterates over the acknowledgements in a directory, not verified yet, as [`deliveries`] does.
pub fn acknowledgements(
    directory: &Path,
) -> Result<impl Iterator<Item = Result<(ExportName, SignedReply), DirectoryError>>, DirectoryError>
{
    let reply = |(name, path): (ExportName, PathBuf)| Ok((name, read_reply(&path)?));
    Ok(named(directory, ACKNOWLEDGEMENT)?.map(move |found| found.and_then(reply)))
}

/// Iterates over the entries that are named by a [`ExportName`] with this extension, and their
/// paths.
fn named(
    directory: &Path,
    extension: &'static str,
) -> Result<impl Iterator<Item = Result<(ExportName, PathBuf), DirectoryError>>, DirectoryError> {
    let entries = std::fs::read_dir(directory).map_err(|cause| io_at(directory, cause))?;
    let directory = directory.to_owned();
    let named = entries.zip(1..).map_while(move |(entry, number)| match (entry, number) {
        (Ok(entry), ..=ENTRIES_MAX) => Some(
            ExportName::of_file(&entry.file_name(), extension).map(|name| Ok((name, entry.path()))),
        ),
        (Err(cause), ..=ENTRIES_MAX) => Some(Some(Err(io_at(&directory, cause)))),
        (_, number) => {
            let is_first = number == ENTRIES_MAX + 1;
            is_first.then(|| Some(Err(DirectoryError::TooMany { path: directory.clone() })))
        }
    });
    Ok(named.flatten())
}

/// Writes the destination's acknowledgement beside the delivery, for transport back.
pub fn write_acknowledgement(
    directory: &Path,
    name: &ExportName,
    reply: &SignedReply,
) -> Result<(), DirectoryError> {
    let write = |extension: &str, bytes: &[u8]| {
        let path = name.path(directory, extension);
        write(&path, bytes).map_err(|cause| io_at(&path, cause))
    };
    if let Some(confirmation) = &reply.confirmation {
        write(CONFIRMATION, confirmation)?;
    }
    match &reply.status {
        Some(status) => write(STATUS, status)?,
        None => remove(&name.path(directory, STATUS))?,
    }
    write(ACKNOWLEDGEMENT, &reply.acknowledgement)
}

/// Removes all files of a delivery after its carrier has the acknowledgement. The delivery is
/// removed first, because an import would read it. The acknowledgement is removed last, so that the
/// rest is found again after a crash. Missing files are no error.
pub fn clear(directory: &Path, name: &ExportName) -> Result<(), DirectoryError> {
    for extension in [DELIVERY, NAME, VERSION, BUNDLE, CONFIRMATION, STATUS, ACKNOWLEDGEMENT] {
        let path = name.path(directory, extension);
        remove(&part_of(&path))?;
        remove(&path)?;
        private_file::sync_directory_of(&path).map_err(|cause| io_at(&path, cause))?;
    }
    Ok(())
}

fn remove(path: &Path) -> Result<(), DirectoryError> {
    if_exists(std::fs::remove_file(path)).map(drop).map_err(|cause| io_at(path, cause))
}
