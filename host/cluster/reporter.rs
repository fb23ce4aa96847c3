//! Reporter: sends the results of a batch to the node that waits for them. While one message is on
//! its way, further results gather for the next.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::mpsc;

use super::connection::Connection;
use super::message::{self, BatchId, NatsReply, PIECE_BYTES, Report, SliceEnd, SliceResult};
use super::sent_run::FAILURE_CHARS_MAX;
use super::window::Window;
use crate::runner::RunResult;

/// Longest output and longest log that are in one message with their proof.
const SHORT_PART_BYTES: usize = 64 << 10;

/// Bytes that a result adds to the head of a message, without the text of a failure.
const RESULT_HEAD_BYTES: usize = 128;

/// Time within which the node must reply, after a break of the connection too. Then it has given
/// the runs to others.
const REPORT_WITHIN: Duration = Duration::from_secs(60);
const REPLY_WAIT: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(500);

pub enum Ended {
    Ran(Arc<RunResult>),
    /// An end without a result.
    Not(SliceEnd),
}

impl Ended {
    pub fn failed(code: &str, error: &impl std::fmt::Display) -> Self {
        let message = error.to_string().chars().take(FAILURE_CHARS_MAX).collect();
        Self::Not(SliceEnd::Failed { code: code.to_owned(), message })
    }
}

/// The node does not want the results, or cannot be reached.
struct Unwanted;

/// Results for one message.
#[derive(Default)]
struct Gathered {
    results: Vec<SliceResult>,
    body: Vec<u8>,
}

impl Gathered {
    /// Returns whether a result with a body of so many bytes still fits.
    fn has_capacity(&self, bytes: usize) -> bool {
        let heads = (self.results.len() + 1) * RESULT_HEAD_BYTES;
        self.results.is_empty() || self.body.len() + bytes + heads <= PIECE_BYTES
    }
}

pub struct Reporter<'a> {
    pub connection: &'a Connection,
    /// The messages in flight, for all batches.
    pub window: &'a Window,
    pub subject: String,
    pub batch: BatchId,
    /// Whether the node takes long logs in pieces.
    pub takes_long_logs: bool,
}

impl Reporter<'_> {
    /// Sends all results, or as many as the node wants.
    pub async fn report(&self, ended: mpsc::Receiver<(usize, Ended)>) {
        // Nobody is left who could be told.
        let _ = self.send_all(ended).await;
    }

    async fn send_all(&self, mut ended: mpsc::Receiver<(usize, Ended)>) -> Result<(), Unwanted> {
        let mut gathered = Gathered::default();
        loop {
            let (slice, end) = match ended.try_recv() {
                Ok(next) => next,
                Err(_) if !gathered.results.is_empty() => {
                    self.send_results(&mut gathered).await?;
                    continue;
                }
                Err(_) => match ended.recv().await {
                    Some(next) => next,
                    None => return Ok(()),
                },
            };
            let (end, body) = self.parts(slice, end).await?;
            if !gathered.has_capacity(body.len()) {
                self.send_results(&mut gathered).await?;
            }
            // The node keeps one long output until its result comes.
            let is_long = matches!(end, SliceEnd::Ran { output: None, .. });
            gathered.results.push(SliceResult { slice, end });
            gathered.body.extend(body);
            if is_long {
                self.send_results(&mut gathered).await?;
            }
        }
    }

    async fn send_results(&self, gathered: &mut Gathered) -> Result<(), Unwanted> {
        let Gathered { results, body } = std::mem::take(gathered);
        let report = Report::Results { batch: self.batch, results };
        self.send(message::encode(&report, &[&body])).await
    }

    /// Returns the end of a slice for the head of a message, and its part of the body. Sends a long
    /// output or log before.
    async fn parts(&self, slice: usize, end: Ended) -> Result<(SliceEnd, Vec<u8>), Unwanted> {
        let result = match end {
            Ended::Ran(result) => result,
            Ended::Not(end) => return Ok((end, Vec::new())),
        };
        let mut body = result.proof.to_bytes();
        let proof = body.len();
        let (output, mut log) = (result.output.as_deref().unwrap_or_default(), &*result.log);
        if !self.takes_long_logs {
            log = &log[..log.len().min(message::SENT_LOG_BYTES_MAX as usize)];
        }
        let is_long_log = self.takes_long_logs && log.len() > SHORT_PART_BYTES;
        if output.len() <= SHORT_PART_BYTES && !is_long_log {
            body.extend_from_slice(output);
            body.extend_from_slice(log);
            let (output, log) = (Some(output.len()), log.len());
            return Ok((SliceEnd::Ran { proof, output, log }, body));
        }
        let long = if is_long_log { [output, log].concat() } else { output.to_vec() };
        for (number, piece) in long.chunks(PIECE_BYTES).enumerate() {
            let offset = (number * PIECE_BYTES) as u64;
            let report = Report::Output { batch: self.batch, slice, offset };
            self.send(message::encode(&report, &[piece])).await?;
        }
        let log = if is_long_log { &[] } else { log };
        body.extend_from_slice(log);
        Ok((SliceEnd::Ran { proof, output: None, log: log.len() }, body))
    }

    /// Sends a message until the node replies.
    async fn send(&self, message: Bytes) -> Result<(), Unwanted> {
        let began = Instant::now();
        while began.elapsed() < REPORT_WITHIN {
            let reply = self.connection.request(self.subject.clone(), message.clone(), REPLY_WAIT);
            let reply = self.window.pass(message.len(), reply).await;
            match reply.map(message::decode::<NatsReply>) {
                Ok(Ok((NatsReply::Done, _))) => return Ok(()),
                Ok(_) => return Err(Unwanted),
                Err(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
        Err(Unwanted)
    }
}
