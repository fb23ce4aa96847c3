//! `StreamPrinter`: passes the guest's streams on, each byte once.

use std::borrow::Cow;
use std::io::{self, IsTerminal as _, Write as _};

use anyhow::Context as _;

use super::diff::escaped;
use crate::print;
use compute_sandbox::process::{SeparateStreams, StandardStream, take_frame};

/// The streams arrive several times: from the guest or from the record of its last run, and with
/// its result. All are beginnings of the same bytes, because runs are deterministic.
pub struct StreamPrinter {
    stdout: StreamReplay,
    stderr: StreamReplay,
    /// The beginning of a frame.
    unfinished: Vec<u8>,
}

struct StreamReplay {
    /// The bytes that are printed, and those that have arrived this time.
    printed: usize,
    arrived: usize,
    /// Whether control characters are escaped.
    escapes: bool,
}

impl StreamPrinter {
    /// A guest may not control a terminal that then shows its diff, because it could hide that.
    pub fn new(has_diff: bool) -> Self {
        let replay = |escapes| StreamReplay { printed: 0, arrived: 0, escapes };
        Self {
            stdout: replay(has_diff && io::stdout().is_terminal()),
            stderr: replay(has_diff && io::stderr().is_terminal()),
            unfinished: Vec::new(),
        }
    }

    /// Returns a printer for which all is printed already.
    pub fn silent() -> Self {
        let replay = || StreamReplay { printed: usize::MAX, arrived: 0, escapes: false };
        Self { stdout: replay(), stderr: replay(), unfinished: Vec::new() }
    }

    /// Prints the next piece of a transcript.
    pub fn print_transcript(&mut self, piece: &[u8]) -> anyhow::Result<()> {
        let mut transcript = std::mem::take(&mut self.unfinished);
        transcript.extend_from_slice(piece);
        let mut rest = &transcript[..];
        while let Some((stream, bytes)) = take_frame(&mut rest) {
            self.print(stream, bytes)?;
        }
        transcript.drain(..transcript.len() - rest.len());
        self.unfinished = transcript;
        Ok(())
    }

    /// Prints the rest of the streams of a result.
    pub fn finish(&mut self, streams: &SeparateStreams) -> anyhow::Result<()> {
        self.rewind();
        streams.stretches().into_iter().try_for_each(|(stream, bytes)| self.print(stream, bytes))
    }

    /// Expects the streams from their beginning.
    pub fn rewind(&mut self) {
        self.stdout.arrived = 0;
        self.stderr.arrived = 0;
        self.unfinished.clear();
    }

    fn print(&mut self, stream: StandardStream, bytes: &[u8]) -> anyhow::Result<()> {
        match stream {
            StandardStream::Output => print(&self.stdout.advance(bytes)),
            StandardStream::Error => io::stderr()
                .write_all(&self.stderr.advance(bytes))
                .context("cannot write to standard error"),
        }
    }
}

impl StreamReplay {
    /// Counts bytes that have arrived, and returns the part that is not printed yet.
    fn advance<'a>(&mut self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        let new = bytes.get(self.printed - self.arrived..).unwrap_or_default();
        self.arrived += bytes.len();
        self.printed += new.len();
        match self.escapes {
            true => Cow::Owned(escaped(&String::from_utf8_lossy(new)).into_bytes()),
            false => Cow::Borrowed(new),
        }
    }
}
