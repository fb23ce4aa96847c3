//! `StreamPrinter`: passes the guest's streams on, each byte once.

use std::borrow::Cow;
use std::io::{self, IsTerminal as _, Write as _};

use anyhow::Context as _;

use super::changes::ChangesArchive;
use super::diff::escaped;
use crate::print;
use compute_remote::{BatchClient, run_one_streamed};
use compute_runner::RunAnswer;
use compute_runner::batch::BatchRequest;
use compute_sandbox::process::{StandardStream, take_frame};

/// The streams arrive several times: from the run without standard input, from the run with it, and
/// with each result. All are beginnings of the same bytes, because runs are deterministic.
pub struct StreamPrinter {
    /// For each stream, the bytes that are printed, and those that have arrived this time.
    printed: [usize; 2],
    arrived: [usize; 2],
    is_escaped: [bool; 2],
}

impl StreamPrinter {
    /// A guest may not control a terminal that then shows its diff, because it could hide that.
    pub fn new(has_diff: bool) -> Self {
        let is_terminal = [io::stdout().is_terminal(), io::stderr().is_terminal()];
        Self { printed: [0; 2], arrived: [0; 2], is_escaped: is_terminal.map(|it| it && has_diff) }
    }

    /// Runs a guest, and prints its streams meanwhile. Those of a known result come with it.
    pub async fn follow(
        &mut self,
        client: &BatchClient,
        request: BatchRequest,
    ) -> anyhow::Result<RunAnswer> {
        self.arrived = [0; 2];
        let mut transcript = Vec::new();
        let written = |part: &[u8]| {
            transcript.extend_from_slice(part);
            let mut rest = &transcript[..];
            while let Some((stream, bytes)) = take_frame(&mut rest) {
                self.print(stream, bytes)?;
            }
            transcript.drain(..transcript.len() - rest.len());
            Ok(())
        };
        let answer = run_one_streamed(client, request, written).await?.result?;
        self.arrived = [0; 2];
        for (stream, bytes) in ChangesArchive::of(&answer.result)?.streams().stretches() {
            self.print(stream, bytes)?;
        }
        Ok(answer)
    }

    fn print(&mut self, stream: StandardStream, bytes: &[u8]) -> anyhow::Result<()> {
        let index = stream as usize;
        let new = bytes.get(self.printed[index] - self.arrived[index]..).unwrap_or_default();
        self.arrived[index] += bytes.len();
        self.printed[index] += new.len();
        let new = match self.is_escaped[index] {
            true => Cow::Owned(escaped(&String::from_utf8_lossy(new)).into_bytes()),
            false => Cow::Borrowed(new),
        };
        match stream {
            StandardStream::Output => print(&new),
            StandardStream::Error => {
                io::stderr().write_all(&new).context("cannot write to standard error")
            }
        }
    }
}
