//! Request bodies. Every body is read in this module only, at a minimum rate and within the memory
//! share of its owner.

mod form;
mod form_writer;
mod drain;

use axum::body::{Body, BodyDataStream, Bytes};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_LENGTH;
use futures_util::StreamExt as _;
use tokio::time::{Instant, timeout};

pub use self::drain::drain_on_drop;
pub use self::form::{FormReader, is_form};
pub use self::form_writer::FormWriter;
use super::pools::RequestMemory;
use super::problem::HttpProblem;
use crate::base::blocking::blocking;
use crate::base::pace::{Pace, TimeBudget};

/// Size of one write to disk.
pub const CHUNK_BYTES: usize = 256 << 10;

/// Pieces of a body. Reading fails if the network delivers them too slowly.
pub struct BodyPieces {
    pieces: BodyDataStream,
    budget: TimeBudget,
}

impl BodyPieces {
    pub fn new(body: Body) -> Self {
        Self::at(Pace::NETWORK, body)
    }

    pub fn at(pace: Pace, body: Body) -> Self {
        Self { pieces: body.into_data_stream(), budget: TimeBudget::new(pace) }
    }

    /// Returns the next piece, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, HttpProblem> {
        let began = Instant::now();
        let slow = |_| HttpProblem::new(408, "too_slow", "the body arrived too slowly");
        let piece = timeout(self.budget.next(), self.pieces.next()).await.map_err(slow)?;
        let cut_off = |_| {
            let detail = "the connection ended before the whole body had arrived";
            HttpProblem::new(400, "cut_off", detail)
        };
        let piece = piece.transpose().map_err(cut_off)?;
        let bytes = piece.as_ref().map_or(0, |piece| piece.len() as u64);
        self.budget.spend(began.elapsed(), bytes);
        Ok(piece)
    }
}

/// A source of bytes: a body, or the current part of a form.
pub enum UploadSource<'a> {
    Body(BodyPieces),
    Part(&'a mut FormReader),
}

impl UploadSource<'_> {
    pub async fn next(&mut self) -> Result<Option<Bytes>, HttpProblem> {
        match self {
            Self::Body(pieces) => pieces.next().await,
            Self::Part(form) => form.next_piece().await,
        }
    }

    /// Reads all bytes into memory: at most `bytes_max`, counted in `memory`.
    pub async fn collect(
        &mut self,
        bytes_max: u64,
        memory: &mut RequestMemory,
    ) -> Result<Vec<u8>, HttpProblem> {
        let mut all = Vec::new();
        while let Some(piece) = self.next().await? {
            if (all.len() + piece.len()) as u64 > bytes_max {
                return Err(HttpProblem::too_large(bytes_max));
            }
            memory.hold(piece.len())?;
            all.extend_from_slice(&piece);
        }
        Ok(all)
    }

    /// Reads bytes into memory, counted there, until the end or until they are more than
    /// `bytes_max`.
    pub(crate) async fn collect_first(
        &mut self,
        bytes_max: u64,
        memory: &mut RequestMemory,
    ) -> Result<Vec<u8>, HttpProblem> {
        let mut held = Vec::new();
        while held.len() as u64 <= bytes_max
            && let Some(piece) = self.next().await?
        {
            memory.hold(piece.len())?;
            held.extend_from_slice(&piece);
        }
        Ok(held)
    }

    /// Writes `held`, which `memory` counts already, and all bytes that follow, one chunk at a time
    /// on a blocking thread. Then calls `finish`.
    pub async fn write_to<S: Send + 'static, T: Send + 'static>(
        &mut self,
        mut held: Vec<u8>,
        memory: &mut RequestMemory,
        mut sink: S,
        write: impl Fn(&mut S, &[u8]) -> Result<(), HttpProblem> + Copy + Send + 'static,
        finish: impl FnOnce(S) -> Result<T, HttpProblem> + Send + 'static,
    ) -> Result<T, HttpProblem> {
        loop {
            let Some(piece) = self.next().await? else {
                let len = held.len();
                let result =
                    blocking(move || write(&mut sink, &held).and_then(|()| finish(sink))).await?;
                memory.reuse(len);
                return result;
            };
            memory.hold(piece.len())?;
            held.extend_from_slice(&piece);
            if held.len() >= CHUNK_BYTES {
                let bytes = std::mem::take(&mut held);
                let len = bytes.len();
                sink = blocking(move || write(&mut sink, &bytes).map(|()| sink)).await??;
                memory.reuse(len);
            }
        }
    }
}

/// Returns the `Content-Length` of a request, if there is one.
pub fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Refuses a body whose `Content-Length` is above `bytes_max`, before any of the body is read.
pub fn check_length(headers: &HeaderMap, bytes_max: u64) -> Result<(), HttpProblem> {
    match content_length(headers) {
        Some(length) if length > bytes_max => Err(HttpProblem::too_large(bytes_max)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::stream;

    use super::*;

    /// A list of prices, a module or a slice stays in memory until its end.
    #[test]
    fn a_body_that_crawls_after_a_quick_start_ends() {
        const PIECES_MAX: usize = 50;
        let pace = Pace {
            pause_max: Duration::from_secs(60),
            begin: Duration::from_millis(100),
            bytes_per_second_min: 1 << 10,
        };
        let pieces = stream::unfold(0, async |number| {
            if number > 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            let piece = vec![b' '; if number == 0 { 1 << 20 } else { 1 }];
            Some((Ok::<_, std::io::Error>(piece), number + 1))
        });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let refused = runtime.block_on(async {
            let mut body = BodyPieces::at(pace, Body::from_stream(pieces));
            for _ in 0..PIECES_MAX {
                if let Err(refused) = body.next().await {
                    return Some(refused);
                }
            }
            None
        });
        assert_eq!(refused.expect("an end").code(), "too_slow");
    }
}
