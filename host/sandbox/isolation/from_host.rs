//! The input, the answers and the listener of a run in a worker, which are all on the host's side.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::channel::{
    Channel, STREAMED_CHUNK_BYTES, StartRun, WindowHalf, WorkerMessage, input_part,
};
use super::shared::SharedMemory;
use crate::digest::Digest;
use compute_world::asset::SharedBytes;
use compute_world::input::Input;
use compute_world::interrupt::InputError;
use compute_world::observed::{AnswerSource, Question};

pub type WorkerChannel = Channel<File>;

/// Sends output of a guest that still runs to the host.
pub fn pass_on(channel: &Mutex<WorkerChannel>, output: &[u8]) {
    let mut channel = channel.lock();
    for part in output.chunks(STREAMED_CHUNK_BYTES) {
        // If the host has gone, the end of the run shows it.
        let _ = channel.queue(&WorkerMessage::Wrote).and_then(|()| channel.send_block(part));
    }
}

/// The input of a run. The host reads it, and checks that it has not changed.
pub struct HostInput {
    len: u64,
    digest: Digest,
    /// All bytes, if they arrived with the run.
    held: Vec<u8>,
    /// The part of the input that is in a half of the shared window.
    window: Range<u64>,
    half: WindowHalf,
    /// False until an input that comes on demand is there.
    is_fetched: bool,
    shared: Arc<SharedMemory>,
    channel: Arc<Mutex<WorkerChannel>>,
}

impl HostInput {
    /// `held` has the bytes that have arrived with the run.
    pub fn new(
        start: &StartRun,
        held: Vec<u8>,
        shared: Arc<SharedMemory>,
        channel: Arc<Mutex<WorkerChannel>>,
    ) -> Self {
        let len = start.input_bytes;
        Self {
            len,
            digest: start.input_digest.into(),
            held,
            window: if start.has_first_part { input_part(len, 0, false) } else { 0..0 },
            half: WindowHalf::First,
            is_fetched: !start.has_answers,
            shared,
            channel,
        }
    }

    fn request(&mut self, offset: u64) -> io::Result<()> {
        let is_sequential = offset == self.window.end && !self.window.is_empty();
        let part = input_part(self.len, offset, is_sequential);
        self.window = 0..0;
        self.half = self.half.other();
        let mut channel = self.channel.lock();
        let offset = part.start;
        let bytes = (part.end - part.start) as u32;
        channel.queue(&WorkerMessage::ReadInput { offset, bytes, half: self.half })?;
        channel.flush()?;
        channel.wait_for_signal()?;
        self.window = part;
        Ok(())
    }
}

impl Input for HostInput {
    fn len(&self) -> u64 {
        self.len
    }

    fn digest(&self) -> Digest {
        self.digest
    }

    fn fetch(&mut self) -> Result<(), InputError> {
        if !std::mem::replace(&mut self.is_fetched, true) {
            let mut channel = self.channel.lock();
            channel.queue(&WorkerMessage::FetchInput)?;
            channel.flush()?;
            let (len, digest): (u64, [u8; 32]) = channel.receive()?;
            self.len = len;
            self.digest = digest.into();
        }
        Ok(())
    }

    fn read(&mut self, mut offset: u64, mut buffer: &mut [u8]) -> Result<(), InputError> {
        if self.len == self.held.len() as u64 {
            buffer.copy_from_slice(&self.held[offset as usize..][..buffer.len()]);
            return Ok(());
        }
        while !buffer.is_empty() {
            if !self.window.contains(&offset) {
                self.request(offset)?;
            }
            let count = buffer.len().min((self.window.end - offset) as usize);
            let (filled, rest) = buffer.split_at_mut(count);
            let start = self.half.start() + (offset - self.window.start) as usize;
            self.shared.read_window(start, filled);
            offset += count as u64;
            buffer = rest;
        }
        Ok(())
    }
}

pub struct HostAnswers(pub Arc<Mutex<WorkerChannel>>);

impl AnswerSource for HostAnswers {
    fn answer(&mut self, question: &Question) -> Result<Option<SharedBytes>, InputError> {
        let mut channel = self.0.lock();
        channel.queue(&WorkerMessage::Ask(question.clone()))?;
        channel.flush()?;
        Ok(Some(SharedBytes::of(channel.receive_block(usize::MAX)?)))
    }
}
