//! `DelegatedCommand`: a command that the process of another command executes. That process can end
//! or be killed at any moment, so the command is kept ready for another attempt.

use std::io::{self, BufWriter, Seek as _};
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use compute_interface::client::{ApiError, NodeClient};
use compute_interface::event_stream::FollowingFile;
use compute_interface::in_turns::MEMORY_BYTES_MAX;
use tempfile::SpooledTempFile;
use tokio::io::{AsyncRead, BufReader};

use crate::args::CourierCommand;
use crate::base::file_lock::{LONG_WAIT, note_long_wait};
use crate::events::CourierEvent;
use crate::{FlushEvent, Summary};

/// Pause after a broken connection, in which the other process releases the store.
const RETRY_AFTER: Duration = Duration::from_millis(10);

/// Bytes per read of a bundle.
const PIECE_BYTES: usize = 256 << 10;

pub struct DelegatedCommand<'a, R> {
    directory: &'a Path,
    cache: &'a Path,
    reply: R,
    /// The copy of the bundles of `send`.
    copy: Option<std::fs::File>,
    has_replied: bool,
    /// The work of the earlier attempts of a flush.
    earlier: Summary,
}

impl<'a, R: Fn(CourierEvent)> DelegatedCommand<'a, R> {
    /// The socket of the other process is in `directory`.
    pub fn new(directory: &'a Path, cache: &'a Path, reply: R) -> Self {
        Self {
            directory,
            cache,
            reply,
            copy: None,
            has_replied: false,
            earlier: Summary::default(),
        }
    }

    /// Returns whether the command is done. If not, `request` and `bundle` are what remains to do.
    pub async fn attempt(
        &mut self,
        request: &mut CourierCommand,
        bundle: &mut FollowingFile,
    ) -> anyhow::Result<bool> {
        if self.copy.is_none() && matches!(request, CourierCommand::Accept(_)) {
            self.copy = Some(copy_of(&mut *bundle, self.cache).await?);
        }
        let start = Instant::now();
        let followed = match request.is_long() {
            true => self.follow_live(request).await,
            false => self.follow_whole(request).await.map(|()| true),
        };
        match followed {
            Ok(false) => {}
            Err(error) if matches!(error.downcast_ref(), Some(ApiError::Connection(_))) => {
                tokio::time::sleep(RETRY_AFTER).await;
            }
            ended => return ended,
        }
        if let CourierCommand::Flush { retry_for } = request {
            *retry_for = retry_for.saturating_sub(start.elapsed());
        }
        *bundle = self.open_copy()?;
        Ok(false)
    }

    /// Passes on each reply at once. Returns false if the other process has interrupted a flush.
    async fn follow_live(&mut self, request: &CourierCommand) -> anyhow::Result<bool> {
        let mut is_done = true;
        // A killed process sends no summary, so the events are counted too.
        let mut work = Summary::default();
        let followed = follow(self.directory, request, self.open_copy()?, |event| match event {
            CourierEvent::Flushed(summary) if summary.interrupted => {
                work = summary;
                is_done = false;
            }
            CourierEvent::Flush(event) => {
                work.count(&event);
                self.reply(CourierEvent::Flush(event));
            }
            event => self.reply(event),
        });
        let followed = followed.await;
        self.earlier = work.after(&self.earlier);
        followed?;
        Ok(is_done)
    }

    /// Passes on the replies only after the last one, or a repeated list would show lines twice.
    async fn follow_whole(&mut self, request: &CourierCommand) -> anyhow::Result<()> {
        let mut replies = BufWriter::new(SpooledTempFile::new_in(MEMORY_BYTES_MAX, self.cache));
        let mut written = Ok(());
        let keep = |event| {
            if written.is_ok() {
                written = serde_json::to_writer(&mut replies, &event);
            }
        };
        let followed = follow(self.directory, request, self.open_copy()?, keep).await;
        if !matches!(followed, Err(ApiError::Connection(_))) {
            written?;
            replies.rewind()?;
            let stored =
                serde_json::Deserializer::from_reader(io::BufReader::new(replies.get_mut()));
            for event in stored.into_iter() {
                self.reply(event?);
            }
        }
        Ok(followed?)
    }

    /// Passes a reply on, so that all attempts look like one.
    pub fn reply(&mut self, event: CourierEvent) {
        match event {
            CourierEvent::Flush(FlushEvent::Begun { .. }) if self.has_replied => {}
            CourierEvent::Flushed(summary) => {
                (self.reply)(CourierEvent::Flushed(summary.after(&self.earlier)));
            }
            event => (self.reply)(event),
        }
        self.has_replied = true;
    }

    /// Each reading has its own position, because that of a broken attempt may still go on.
    fn open_copy(&self) -> io::Result<FollowingFile> {
        let Some(copy) = &self.copy else { return Ok(Box::new(tokio::io::empty())) };
        let file = std::fs::File::open(format!("/proc/self/fd/{}", copy.as_raw_fd()))?;
        Ok(Box::new(tokio::fs::File::from_std(file)))
    }
}

/// Sends a request to the socket in `directory`. Tells the user if the first reply takes long.
async fn follow(
    directory: &Path,
    request: &CourierCommand,
    bundle: FollowingFile,
    mut on_event: impl FnMut(CourierEvent),
) -> Result<(), ApiError> {
    let shown = directory.to_owned();
    let note = tokio::spawn(async move {
        tokio::time::sleep(LONG_WAIT).await;
        note_long_wait(&shown);
    });
    let on_event = |event| {
        note.abort();
        on_event(event);
    };
    let followed = NodeClient::Socket(directory.to_owned()).follow(request, bundle, on_event).await;
    note.abort();
    followed
}

/// Copies a bundle to a file without a name.
pub async fn copy_of(
    bundle: impl AsyncRead + Unpin,
    cache: &Path,
) -> anyhow::Result<std::fs::File> {
    let copy = async {
        let mut file = tokio::fs::File::from_std(tempfile::tempfile_in(cache)?);
        tokio::io::copy_buf(&mut BufReader::with_capacity(PIECE_BYTES, bundle), &mut file).await?;
        let mut file = file.into_std().await;
        file.rewind().map(|()| file)
    };
    copy.await.map_err(|error| anyhow!("cannot copy the bundle to `{}`: {error}", cache.display()))
}
