//! Contents that a member needs for its runs: modules, arguments, assets and slices. It asks the
//! node that sent the batch for them, piece by piece.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Mutex;

use super::connection::{Connection, NoReply};
use super::message::{self, BatchId, MemberId, NatsReply, NodeId, PIECE_BYTES, Report};
use super::store::StoreReader;
use super::window::Window;
use crate::base::blocking::blocking;
use crate::digest::Digest;
use crate::job::{Asset, COPIED_BYTES_MAX, HELD_BYTES_MAX, Slice, SliceError};
use crate::sandbox::SharedBytes;

/// Longest slice that is held in memory if the disk does not take it: a usual part of a split job.
const UNWRITTEN_BYTES_MAX: u64 = 64 << 20;

/// Pieces of one content that are asked for at once.
const PIECES_AT_ONCE: usize = 4;
const PIECE_WAIT: Duration = Duration::from_secs(15);
/// Times that a piece is asked for. The server promises no delivery: a request or its reply may
/// be lost when a connection breaks, or when too many wait.
const ATTEMPTS: usize = 3;

#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("the node that sent the batch does not send the content `{0}`")]
    Missing(Digest),
    #[error("the content `{0}` has other bytes than its digest says")]
    Changed(Digest),
    #[error("cannot write `{}`: {cause}", path.display())]
    File { path: PathBuf, cause: io::Error },
    #[error(transparent)]
    Slice(#[from] SliceError),
}

/// The batch that a content belongs to, and the node that has the content.
#[derive(Clone, Copy)]
pub struct ContentSource<'a> {
    pub node: &'a NodeId,
    pub batch: BatchId,
    /// The contents that came with the batch.
    pub inline: &'a HashMap<Digest, Bytes>,
}

pub struct Contents {
    connection: Connection,
    member: MemberId,
    /// Directory of long slices.
    directory: PathBuf,
    fetched_bytes: AtomicU64,
    store: StoreReader,
    /// The pieces that were asked for, for all batches.
    window: Window,
    /// Long slices in use. The lock is held while one is fetched: they come one after another.
    files: Mutex<HashMap<Digest, Weak<FetchedFile>>>,
}

/// A long slice on disk, which is removed after its last use.
pub struct FetchedFile(PathBuf);

impl Drop for FetchedFile {
    fn drop(&mut self) {
        // A file that stays is removed at a later start.
        let _ = std::fs::remove_file(&self.0);
    }
}

/// A slice, and the file that must stay while it is in use.
pub struct FetchedSlice {
    pub slice: Slice,
    pub file: Option<Arc<FetchedFile>>,
}

impl Contents {
    /// Uses `directory` for long slices. Removes those that a killed process has left.
    pub fn new(
        connection: Connection,
        member: MemberId,
        directory: PathBuf,
        store: StoreReader,
    ) -> io::Result<Self> {
        std::fs::create_dir_all(&directory)?;
        for entry in std::fs::read_dir(&directory)? {
            std::fs::remove_file(entry?.path())?;
        }
        Ok(Self {
            connection,
            member,
            directory,
            fetched_bytes: AtomicU64::new(0),
            store,
            window: Window::default(),
            files: Mutex::default(),
        })
    }

    /// Returns the bytes that were fetched so far, from nodes and from the store.
    pub fn fetched_bytes(&self) -> u64 {
        self.fetched_bytes.load(Ordering::Relaxed)
    }

    /// Fetches a content into memory.
    pub async fn get(&self, from: ContentSource<'_>, digest: Digest) -> Result<Asset, FetchError> {
        if let Some(bytes) = from.inline.get(&digest) {
            return checked(bytes.to_vec(), digest).await;
        }
        let (bytes, first) = match self.request(from, digest, 0, false).await? {
            (NatsReply::Piece { bytes }, piece) => (bytes, piece),
            (NatsReply::Stored { bytes, address }, _) if bytes <= COPIED_BYTES_MAX => {
                match self.stored(&address, bytes, digest).await {
                    Ok(content) => return Ok(content),
                    Err(why) => {
                        tracing::warn!("cannot read the content `{digest}` from the store: {why}");
                        self.piece(from, digest, 0).await?
                    }
                }
            }
            _ => return Err(FetchError::Missing(digest)),
        };
        if bytes > COPIED_BYTES_MAX {
            return Err(FetchError::Missing(digest));
        }
        self.rest(from, digest, bytes, first).await
    }

    /// Reads a content from a store.
    async fn stored(
        &self,
        address: &str,
        bytes: u64,
        digest: Digest,
    ) -> Result<Asset, Box<dyn std::error::Error + Send + Sync>> {
        let content = self.store.read(address, bytes).await?;
        self.fetched_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(checked(content, digest).await?)
    }

    /// Returns a slice: in memory, or as a file if it is long.
    pub async fn slice(
        &self,
        from: ContentSource<'_>,
        digest: Digest,
    ) -> Result<FetchedSlice, FetchError> {
        if let Some(bytes) = from.inline.get(&digest) {
            return Ok(FetchedSlice { slice: Slice::from_bytes(&**bytes), file: None });
        }
        let (bytes, first) = self.piece(from, digest, 0).await?;
        if bytes > HELD_BYTES_MAX {
            match self.long_slice(from, digest, bytes, &first).await {
                Err(error @ FetchError::File { .. }) if bytes <= UNWRITTEN_BYTES_MAX => {
                    tracing::warn!("a slice stays in memory: {error}");
                }
                written => return written,
            }
        }
        let content = self.rest(from, digest, bytes, first).await?;
        Ok(FetchedSlice { slice: Slice::from_bytes(&content.bytes()[..]), file: None })
    }

    async fn long_slice(
        &self,
        from: ContentSource<'_>,
        digest: Digest,
        bytes: u64,
        first: &[u8],
    ) -> Result<FetchedSlice, FetchError> {
        let mut files = self.files.lock().await;
        files.retain(|_, file| file.strong_count() > 0);
        let file = match files.get(&digest).and_then(Weak::upgrade) {
            Some(file) => file,
            None => {
                let file = Arc::new(FetchedFile(self.directory.join(digest.to_string())));
                self.write(from, digest, bytes, first, &file.0).await?;
                files.insert(digest, Arc::downgrade(&file));
                file
            }
        };
        let slice = Slice::from_file(&file.0, u64::MAX)?.expecting(digest);
        Ok(FetchedSlice { slice, file: Some(file) })
    }

    /// Returns the length of a content, and the piece of it at `offset`.
    async fn piece(
        &self,
        from: ContentSource<'_>,
        content: Digest,
        offset: u64,
    ) -> Result<(u64, Bytes), FetchError> {
        match self.request(from, content, offset, true).await? {
            (NatsReply::Piece { bytes }, piece) => Ok((bytes, piece)),
            _ => Err(FetchError::Missing(content)),
        }
    }

    /// Asks the node for a content.
    async fn request(
        &self,
        from: ContentSource<'_>,
        content: Digest,
        offset: u64,
        is_direct: bool,
    ) -> Result<(NatsReply, Bytes), FetchError> {
        let report = Report::Content { batch: from.batch, content, offset, is_direct };
        let (subject, report) =
            (from.node.report_subject(&self.member), message::encode(&report, &[]));
        for _ in 0..ATTEMPTS {
            let reply = self.connection.request(subject.clone(), report.clone(), PIECE_WAIT);
            match self.window.pass(PIECE_BYTES, reply).await {
                Err(NoReply::TimedOut) => {}
                Err(_) => break,
                Ok(reply) => {
                    let (head, piece) =
                        message::decode(reply).map_err(|_| FetchError::Missing(content))?;
                    self.fetched_bytes.fetch_add(piece.len() as u64, Ordering::Relaxed);
                    return Ok((head, piece));
                }
            }
        }
        Err(FetchError::Missing(content))
    }

    /// Returns the pieces from `offset` on, in their order.
    fn pieces<'a>(
        &'a self,
        from: ContentSource<'a>,
        digest: Digest,
        offset: u64,
        bytes: u64,
    ) -> impl futures_util::Stream<Item = Result<Bytes, FetchError>> + 'a {
        let offsets = stream::iter((offset..bytes).step_by(PIECE_BYTES));
        let piece = move |offset| async move { Ok(self.piece(from, digest, offset).await?.1) };
        offsets.map(piece).buffered(PIECES_AT_ONCE)
    }

    /// Fetches the rest of a content that has `bytes` bytes.
    async fn rest(
        &self,
        from: ContentSource<'_>,
        digest: Digest,
        bytes: u64,
        first: Bytes,
    ) -> Result<Asset, FetchError> {
        let mut content = Vec::with_capacity(bytes as usize);
        content.extend_from_slice(&first);
        let mut pieces = std::pin::pin!(self.pieces(from, digest, first.len() as u64, bytes));
        while let Some(piece) = pieces.try_next().await? {
            content.extend_from_slice(&piece);
        }
        checked(content, digest).await
    }

    /// Writes the first piece of a content to a file, and fetches the rest into it.
    async fn write(
        &self,
        from: ContentSource<'_>,
        digest: Digest,
        bytes: u64,
        first: &[u8],
        path: &Path,
    ) -> Result<(), FetchError> {
        let failed = |cause| FetchError::File { path: path.to_owned(), cause };
        let mut file = File::create(path).await.map_err(failed)?;
        file.write_all(first).await.map_err(failed)?;
        let mut pieces = std::pin::pin!(self.pieces(from, digest, first.len() as u64, bytes));
        while let Some(piece) = pieces.try_next().await? {
            file.write_all(&piece).await.map_err(failed)?;
        }
        file.flush().await.map_err(failed)
    }
}

/// Returns the bytes if they have this digest. Hashes long ones where they delay no heartbeat.
async fn checked(bytes: Vec<u8>, digest: Digest) -> Result<Asset, FetchError> {
    let is_short = bytes.len() <= PIECE_BYTES;
    let check = move || match Digest::of(&bytes) == digest {
        true => Ok(Asset::known(SharedBytes::of(bytes), digest)),
        false => Err(FetchError::Changed(digest)),
    };
    if is_short {
        check()
    } else {
        blocking(check).await.map_err(|_| FetchError::Missing(digest))?
    }
}
