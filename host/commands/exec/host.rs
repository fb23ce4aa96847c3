//! `ProcessHost`: gives a guest its files and its standard input, and prints its streams.

use std::io::{self, IsTerminal as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::mpsc;

use anyhow::Context as _;

use super::streams::StreamPrinter;
use crate::print_error;
use compute_base::binary::Binary;
use compute_files::Spool;
use compute_files::project::ProjectReader;
use compute_remote::{BatchClient, run_process};
use compute_runner::RunAnswer;
use compute_runner::batch::BatchRequest;
use compute_runner::command_link::{CommandLink, LinkRequest};

/// Longest transcript before standard input that a replay keeps.
const PROMPT_BYTES_MAX: usize = 64 << 10;

pub struct ProcessHost {
    pub reader: ProjectReader,
    pub printer: StreamPrinter,
    pub spool: Spool,
    /// The file with standard input, once that is read.
    pub input: Option<PathBuf>,
    input_bytes_max: u64,
    /// The private directory of the command, which gets the socket.
    directory: PathBuf,
}

/// The facts about a run that decide whether it can be replayed.
#[derive(Default)]
pub struct RunHistory {
    pub has_read_time: bool,
    /// The transcript up to the first use of standard input; `None` if it is too long.
    pub prompt: Option<Vec<u8>>,
}

impl ProcessHost {
    pub fn new(
        reader: ProjectReader,
        printer: StreamPrinter,
        input_bytes_max: u64,
        directory: &Path,
    ) -> Self {
        let spool = Spool::in_directory(directory);
        Self { reader, printer, spool, input: None, input_bytes_max, directory: directory.into() }
    }

    /// Returns a silent host with the same seed and standard input, for another reader.
    pub fn with_reader(&self, mut reader: ProjectReader) -> io::Result<Self> {
        reader.seed = self.reader.seed;
        let directory = tempfile::tempdir_in(&self.directory)?.keep();
        let host = Self::new(reader, StreamPrinter::silent(), self.input_bytes_max, &directory);
        Ok(Self { input: self.input.clone(), ..host })
    }

    /// Reads standard input to its end, unless that is done. Returns a file with its bytes.
    pub fn read_input(&mut self) -> anyhow::Result<PathBuf> {
        if let Some(path) = &self.input {
            return Ok(path.clone());
        }
        if io::stdin().is_terminal() {
            print_error("note", &"the guest gets its input when that ends; type it, then Ctrl-D");
        }
        let path = self.spool.standard_input(self.input_bytes_max)?;
        Ok(self.input.insert(path).clone())
    }

    /// Runs the guest of a request, and answers it on another thread.
    pub async fn run(
        mut self,
        client: &BatchClient,
        mut request: BatchRequest,
    ) -> anyhow::Result<(Self, RunAnswer, RunHistory)> {
        let listener = CommandLink::listen(&self.directory);
        let listener = listener.context("cannot create a socket; set TMPDIR")?;
        request.options.link = Some(Binary::of_path(self.directory.clone()));
        self.reader.reset();
        self.printer.rewind();
        // No owner: the channel has one message.
        let (ended, end) = mpsc::channel();
        let answer_all = move || {
            let mut link = None;
            let served = self.serve(&listener, &mut link);
            let (root, served) = match served {
                Ok((root, history)) => (Some(root), Ok((self, history))),
                Err(error) => (None, Err(error)),
            };
            // The run ends only after this, by the reply or by the end of the connection.
            drop(ended.send(served));
            drop(link.zip(root).map(|(mut link, root)| link.reply(&root)));
        };
        std::thread::Builder::new().spawn(answer_all).context("cannot start a thread")?;
        let answer = run_process(client, request).await;
        let served = end.try_recv().ok().transpose();
        // A lost connection is the effect of the node's error, and any other error is its cause.
        let (answer, served) = match served {
            Err(error) if !error.is::<LostLink>() => return Err(error),
            served => (answer?, served?),
        };
        let (host, history) = served.context("the node has not asked for the guest's files")?;
        Ok((host, answer, history))
    }

    /// Serves the connection until the guest has ended. Returns the root tree.
    fn serve(
        &mut self,
        listener: &UnixListener,
        link: &mut Option<CommandLink>,
    ) -> anyhow::Result<(Vec<u8>, RunHistory)> {
        let link = link.insert(CommandLink::new(listener.accept()?.0)?);
        let mut prompt = Some(Vec::new());
        let mut has_read_input = false;
        loop {
            match link.receive().map_err(LostLink)? {
                LinkRequest::Ask(question) => {
                    link.reply(&self.reader.answer(&question)?).map_err(LostLink)?;
                }
                LinkRequest::Input => {
                    has_read_input = true;
                    link.reply(self.read_input()?.as_os_str().as_bytes()).map_err(LostLink)?;
                }
                LinkRequest::Wrote(piece) => {
                    if !has_read_input {
                        prompt.take_if(|prompt| prompt.len() + piece.len() > PROMPT_BYTES_MAX);
                        prompt.iter_mut().for_each(|prompt| prompt.extend(&piece));
                    }
                    self.printer.print_transcript(&piece)?;
                }
                LinkRequest::End { has_read_time } => {
                    let prompt = if has_read_input { prompt } else { Some(Vec::new()) };
                    let root = self.reader.root_tree()?.unwrap_or_default();
                    return Ok((root, RunHistory { has_read_time, prompt }));
                }
            }
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the connection to the node has ended: {0}")]
struct LostLink(io::Error);
