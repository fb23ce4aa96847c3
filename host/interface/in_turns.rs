//! The routes of a command whose store other commands need too.

use std::fmt::Display;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use tempfile::SpooledTempFile;
use tokio::sync::watch;
use tokio::task::block_in_place;
use tower::ServiceExt as _;

use super::problem::HttpProblem;
use crate::storage::{StorageError, StoreTurns};

/// Most bytes of a response that wait for their reader in memory. The rest waits in a file.
pub const MEMORY_BYTES_MAX: usize = 1 << 20;

/// Bytes that the reader gets at a time.
const PIECE_BYTES: u64 = 64 << 10;

/// Returns the routes of `open`, which hold their store only while they respond. `open` is called
/// now, and again after each turn of another process. `spool` is a directory for temporary files.
pub fn in_turns<E: From<StorageError> + Display>(
    turns: StoreTurns<Router>,
    spool: PathBuf,
    open: impl Fn() -> Result<Router, E> + Send + Sync + 'static,
) -> Result<Router, E> {
    turns.take(&open)?;
    // `open` has the lock of the data directory, and so is dropped after the store.
    let shared = Arc::new((turns, open));
    Ok(Router::new().fallback(move |request: Request| async move {
        let (turns, open) = &*shared;
        let routes = block_in_place(|| turns.take(open))
            .map_err(|error| HttpProblem::new(503, "store", error.to_string()))?;
        let Ok(response) = Router::clone(&routes).oneshot(request).await;
        Ok::<_, HttpProblem>(response.map(|body| read_ahead(body, &spool, routes)))
    }))
}

/// Reads a body to its end however slow its reader is, and then drops `guard`.
pub fn read_ahead(body: Body, spool: &Path, guard: impl Send + 'static) -> Body {
    let file = SpooledTempFile::new_in(MEMORY_BYTES_MAX, spool);
    let backlog = Arc::new(Mutex::new(UnreadBytes { file, read_bytes: 0, error: None }));
    let (appended, appends) = watch::channel(());
    let written = backlog.clone();
    tokio::spawn(async move {
        let copy = async {
            let mut pieces = body.into_data_stream();
            while let Some(piece) = pieces.next().await {
                written.lock().append(&piece.map_err(io::Error::other)?)?;
                appended.send_replace(());
            }
            Ok(())
        };
        tokio::select! {
            copied = copy => written.lock().error = copied.err(),
            () = appended.closed() => {}
        }
        drop(guard);
    });
    Body::from_stream(stream::try_unfold((backlog, appends), async |(backlog, mut appends)| {
        let mut has_ended = false;
        loop {
            let piece = backlog.lock().next_piece()?;
            if !piece.is_empty() {
                return Ok(Some((piece, (backlog, appends))));
            }
            if has_ended {
                return backlog.lock().error.take().map_or(Ok(None), Err::<_, io::Error>);
            }
            has_ended = appends.changed().await.is_err();
        }
    }))
}

struct UnreadBytes {
    file: SpooledTempFile,
    read_bytes: u64,
    /// The reason why the body has ended early.
    error: Option<io::Error>,
}

impl UnreadBytes {
    fn append(&mut self, piece: &[u8]) -> io::Result<()> {
        self.file.seek(SeekFrom::End(0))?;
        self.file.write_all(piece)
    }

    /// Returns no bytes if the reader has caught up. The file then starts anew.
    fn next_piece(&mut self) -> io::Result<Vec<u8>> {
        let mut piece = Vec::new();
        self.file.seek(SeekFrom::Start(self.read_bytes))?;
        self.read_bytes += (&mut self.file).take(PIECE_BYTES).read_to_end(&mut piece)? as u64;
        if piece.is_empty() {
            self.file.set_len(0)?;
            self.read_bytes = 0;
        }
        Ok(piece)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_guard_is_dropped_before_anybody_reads() {
        let spool = tempfile::tempdir().unwrap();
        let pieces = Vec::from_iter((0..30).map(|number| vec![number; 100_000]));
        let failing = pieces.clone().into_iter().map(Ok).chain([Err(io::Error::other("broken"))]);
        let (guard, dropped) = tokio::sync::oneshot::channel::<()>();
        let body = read_ahead(Body::from_stream(stream::iter(failing)), spool.path(), guard);
        dropped.await.unwrap_err();
        let mut read: Vec<_> = body.into_data_stream().collect().await;
        assert_eq!(read.pop().unwrap().unwrap_err().to_string(), "broken");
        assert!(read.into_iter().flat_map(Result::unwrap).eq(pieces.concat()));
    }
}
