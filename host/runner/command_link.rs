//! The connection between a process whose files come on demand, and the command that has them.
//!
//! The command listens in a private directory, so a serving node and the command's own runner use
//! the same path. The runner sends requests as frames. All but the streams get one frame in reply.

use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use compute_sandbox::process::Question;
use compute_sandbox::worker::frame;

const ASK: u8 = 0;
const INPUT: u8 = 1;
const WROTE: u8 = 2;
const END: u8 = 3;
const REPLY: u8 = 4;

/// Longest request: a question, or a piece of the streams.
const REQUEST_BYTES_MAX: u64 = 4 << 20;

pub enum LinkRequest {
    /// The reply is the answer.
    Ask(Question),
    /// The reply is the path of a file with standard input.
    Input,
    /// A piece of the transcript of both streams.
    Wrote(Vec<u8>),
    /// The guest has ended. The reply is the root tree, which is empty if the job needs none.
    End { has_read_time: bool },
}

pub struct CommandLink {
    from: BufReader<UnixStream>,
    to: BufWriter<UnixStream>,
}

impl CommandLink {
    /// Creates the command's socket in `directory`.
    pub fn listen(directory: &Path) -> io::Result<UnixListener> {
        UnixListener::bind(socket_in(&File::open(directory)?))
    }

    pub(crate) fn connect(directory: &Path) -> io::Result<Self> {
        Self::new(UnixStream::connect(socket_in(&File::open(directory)?))?)
    }

    pub fn new(stream: UnixStream) -> io::Result<Self> {
        Ok(Self { from: BufReader::new(stream.try_clone()?), to: BufWriter::new(stream) })
    }

    pub fn receive(&mut self) -> io::Result<LinkRequest> {
        let (tag, bytes) = frame::read(&mut self.from, |_| Some(REQUEST_BYTES_MAX))?;
        Ok(match tag {
            ASK => LinkRequest::Ask(serde_json::from_slice(&bytes)?),
            INPUT => LinkRequest::Input,
            WROTE => LinkRequest::Wrote(bytes),
            _ => LinkRequest::End { has_read_time: bytes == [1] },
        })
    }

    pub fn reply(&mut self, bytes: &[u8]) -> io::Result<()> {
        frame::write(&mut self.to, REPLY, bytes)
    }

    pub(crate) fn ask(&mut self, question: &Question) -> io::Result<Vec<u8>> {
        self.request(ASK, &serde_json::to_vec(question)?)
    }

    pub(crate) fn input(&mut self) -> io::Result<Vec<u8>> {
        self.request(INPUT, &[])
    }

    pub(crate) fn wrote(&mut self, piece: &[u8]) -> io::Result<()> {
        let mut parts = piece.chunks(REQUEST_BYTES_MAX as usize);
        parts.try_for_each(|part| frame::write(&mut self.to, WROTE, part))
    }

    pub(crate) fn end(&mut self, has_read_time: bool) -> io::Result<Vec<u8>> {
        self.request(END, &[has_read_time.into()])
    }

    fn request(&mut self, tag: u8, bytes: &[u8]) -> io::Result<Vec<u8>> {
        frame::write(&mut self.to, tag, bytes)?;
        // The command bounds what a guest observes.
        frame::read(&mut self.from, |tag| (tag == REPLY).then_some(u64::MAX)).map(|(_, it)| it)
    }
}

/// The path of a socket is short, and that of a directory need not be.
fn socket_in(directory: &File) -> PathBuf {
    format!("/proc/self/fd/{}/socket", directory.as_raw_fd()).into()
}
