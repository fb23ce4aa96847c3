//! `courier send`: checks all arguments, and then gives one bundle after the other to the carrier.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use compute_interface::client::{ApiError, BlockingClient, NodeClient, ReceivedProblem};
use compute_interface::event_stream::FollowingFile;
use compute_interface::terminal::{ExitStatus, interrupted, print, print_error};

use super::changes::ChangedWhileRead;
use super::seal::Seal;
use super::source::{BundleSource, SourceReading, cannot_read, check_names, is_stdin};
use super::{CourierNode, NO_REPLY, count, remote, show};
use crate::args::{CourierCommand, SendArguments};
use crate::base::node_files::NodeFiles;
use crate::base::process;
use crate::commands::INTERRUPTED;
use crate::events::CourierEvent;
use crate::key::KeyName;
use crate::routes::outbox::OutboxReply;
use crate::send::SentFile;
use crate::wire::{BundleName, Sender};
use compute_interface::exclude::ExcludePatterns;

/// Pauses before a changed file is read again. They outlast a program that saves a document.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(200)];

/// Files that one note names. It counts the others.
const NAMED_MAX: usize = 5;

const AS_ARCHIVE: &str =
    "a folder is sent as a tar archive, which nodes of the first release do not unpack";

pub fn send(
    mut arguments: SendArguments,
    json: bool,
    node: &CourierNode<'_>,
) -> anyhow::Result<ExitStatus> {
    let mut paths = take_paths(&mut arguments, node)?;
    let (given, patterns) = (paths.len(), ExcludePatterns::new(&arguments.exclude)?);
    let is_list = given > 1 || arguments.files;
    paths.retain(|it| !patterns.excludes_named(it, is_list));
    ensure!(!paths.is_empty(), "--exclude leaves no file to send; change its patterns");
    let (nodes, mut sources) = (NodeFiles::default(), Vec::new());
    for path in &paths {
        let source = BundleSource::new(path, arguments.name.clone(), &nodes);
        sources.push(source.with_context(|| cannot_read(path))?);
    }
    check_names(&sources)?;
    let mut sending = SendSession {
        node,
        seal: Seal::of(&arguments, node)?,
        arguments,
        patterns,
        nodes,
        carrier: None,
        interrupted: Box::pin(interrupted()),
        report: SendReport {
            json,
            is_list,
            excluded: (given - paths.len()) as u64,
            notes: BTreeMap::new(),
            status: ExitStatus::Done,
            printed: Ok(()),
        },
    };
    sending.send_all(&sources);
    if let Some(BlockingClient { runtime, .. }) = sending.carrier {
        // A blocking read from a pipe cannot be cancelled.
        process::end_runtime(runtime);
    }
    match sending.report.status {
        ExitStatus::Done => sending.report.printed.map(|()| ExitStatus::Done),
        failed => Ok(failed),
    }
}

/// Returns the words that are files. The second of two may be the sender.
fn take_paths(
    arguments: &mut SendArguments,
    node: &CourierNode<'_>,
) -> anyhow::Result<Vec<PathBuf>> {
    let mut paths = std::mem::take(&mut arguments.paths);
    if let ([first, second], false, None) = (&paths[..], arguments.files, &arguments.sender) {
        let (exists, word) = (second.symlink_metadata().is_ok(), second.to_string_lossy());
        match word.parse::<Sender>() {
            Ok(sender) if arguments.on.is_none() => {
                if exists {
                    let warning = format!(
                        "`{word}` is taken as the sender, and the file of that name is not sent; \
                        `node courier send --files {} {word}` sends both, and `--sender {word}` \
                        names the sender without this warning",
                        first.display()
                    );
                    print_error("warning", &warning);
                }
                if arguments.to.is_none() {
                    note_peer_as_sender(&sender, node)?;
                }
                arguments.sender = Some(sender);
                paths.pop();
            }
            _ if exists => {}
            Ok(_) => bail!("there is no file `{word}`, and a sender cannot be used with --on"),
            Err(rule) => bail!("there is no file `{word}`, and {rule}"),
        }
    }
    if paths.len() > 1 {
        ensure!(arguments.name.is_none(), "--name names one file; send that file alone");
        let has_stdin = paths.iter().any(|path| is_stdin(path));
        ensure!(!has_stdin, "`-` is standard input, which is sent alone; write a file as `./-`");
    }
    Ok(paths)
}

/// Prints how to send a bundle to the peer whose name is given as that of the sender.
fn note_peer_as_sender(sender: &Sender, node: &CourierNode<'_>) -> anyhow::Result<()> {
    let Ok(name) = sender.to_string().parse::<KeyName>() else { return Ok(()) };
    let is_destination = node.default_destination()?.as_ref() == Some(&name);
    if !is_destination && node.peers()?.named(&name).is_some() {
        let note = "is a peer, and is named as the sender here; to send the bundle to this peer";
        print_error("note", &format_args!("`{name}` {note}, add `--to {name}`"));
    }
    Ok(())
}

struct SendSession<'a> {
    node: &'a CourierNode<'a>,
    arguments: SendArguments,
    seal: Option<Seal>,
    patterns: ExcludePatterns,
    nodes: NodeFiles,
    /// Opened for the first bundle.
    carrier: Option<BlockingClient>,
    /// One listener for all files, so that a signal between two of them is not lost.
    interrupted: Pin<Box<dyn Future<Output = ()>>>,
    report: SendReport,
}

/// The reason why a file has no receipt.
enum NotSent {
    /// Other files can still be sent.
    File(anyhow::Error),
    /// Other files would fail too.
    Carrier(anyhow::Error),
    Interrupted,
}

impl SendSession<'_> {
    fn send_all(&mut self, sources: &[BundleSource]) {
        let mut unsent = Vec::new();
        let mut rest = sources.iter();
        while let Some(source) = rest.next() {
            let Err(failure) = self.send_with_retries(source) else { continue };
            self.report.failed(&failure);
            unsent.push(source.path.clone());
            if !matches!(failure, NotSent::File(_)) {
                unsent.extend(rest.by_ref().map(|source| source.path.clone()));
            }
        }
        self.report.print_notes();
        if unsent.is_empty() {
            for warning in self.patterns.warnings() {
                print_error("warning", &warning);
            }
        } else if sources.len() > 1 {
            let (all, sent) = (sources.len(), sources.len() - unsent.len());
            let summary = format!("sent {sent} of {all} files; not sent: {}", listed(&unsent));
            print_error("error", &summary);
        }
    }

    fn send_with_retries(&mut self, source: &BundleSource) -> Result<(), NotSent> {
        for pause in RETRY_PAUSES {
            match self.send_once(source) {
                Err(NotSent::File(error)) if error.is::<ChangedWhileRead>() => {
                    std::thread::sleep(pause);
                }
                ended => return ended,
            }
        }
        self.send_once(source)
    }

    fn send_once(&mut self, source: &BundleSource) -> Result<(), NotSent> {
        let unread = |error: anyhow::Error| NotSent::File(error.context(cannot_read(&source.path)));
        let SourceReading { mut bundle, file, failure, excluded } =
            source.read(&self.patterns, &self.nodes, self.node).map_err(unread)?;
        let file = SentFile { again: self.arguments.again, ..file };
        let mut request =
            SendArguments { name: source.name.clone(), file, ..self.arguments.clone() };
        if let Some(seal) = &self.seal {
            bundle = seal.around(bundle, &mut request).map_err(NotSent::Carrier)?;
        }
        let reply = self.upload(request.clone(), bundle).map_err(|mut error| {
            if let Some(cause) = failure.lock().take() {
                return unread(cause);
            }
            if self.report.is_list {
                error = error.context(format!("cannot send `{}`", source.path.display()));
            }
            match error.downcast_ref() {
                Some(
                    ApiError::Failed { code, .. } | ApiError::Refused(ReceivedProblem { code, .. }),
                ) if code == "too_large" => NotSent::File(error),
                _ => NotSent::Carrier(error),
            }
        })?;
        self.report.sent(source, &request, &reply.ok_or(NotSent::Interrupted)?);
        self.report.excluded += excluded;
        Ok(())
    }

    /// Returns `None` after a signal.
    fn upload(
        &mut self,
        request: SendArguments,
        bundle: FollowingFile,
    ) -> anyhow::Result<Option<OutboxReply>> {
        let BlockingClient { runtime, client } = &*match (&mut self.carrier, &request.on) {
            (Some(carrier), _) => carrier,
            (closed, Some(on)) => closed.insert(BlockingClient::remote(&self.node.state, on)?),
            (closed, None) => closed.insert((self.node.open)()?),
        };
        if request.on.is_some() {
            return runtime.block_on(remote::send(client, request, bundle)).map(Some);
        }
        runtime.block_on(async {
            tokio::select! {
                biased;
                () = &mut self.interrupted, if matches!(client, NodeClient::Socket(_)) => Ok(None),
                sent = send_to_own_node(client, request, bundle) => sent.map(Some),
            }
        })
    }
}

async fn send_to_own_node(
    client: &NodeClient,
    request: SendArguments,
    bundle: FollowingFile,
) -> anyhow::Result<OutboxReply> {
    let (request, mut sent) = (CourierCommand::Send(Box::new(request)), None);
    match client.follow(&request, bundle, |event| sent = Some(event)).await {
        Err(ApiError::Refused(it)) if it.code == "malformed" => bail!(ApiError::NotUnderstood),
        ended => ended?,
    }
    Ok(sent.context(NO_REPLY)?.into())
}

/// Output of the command. Ids and errors are printed at once, and each note once at the end.
struct SendReport {
    json: bool,
    /// True if messages name their files.
    is_list: bool,
    excluded: u64,
    /// The files of each note, by its kind and text.
    notes: BTreeMap<(&'static str, String), Vec<PathBuf>>,
    status: ExitStatus,
    /// The files are sent even if no one reads their ids.
    printed: anyhow::Result<()>,
}

impl SendReport {
    fn sent(&mut self, source: &BundleSource, request: &SendArguments, reply: &OutboxReply) {
        let show::Table::Noted(id, destination) = show::text(&reply.sent) else { return };
        let mut note = |kind, text: &str| {
            self.notes.entry((kind, text.to_owned())).or_default().push(source.path.clone());
        };
        if source.name.as_ref().is_some_and(BundleName::is_folder) {
            note("note", AS_ARCHIVE);
        }
        if let Some(reason) = remote::dropped_as_repeat(reply, request) {
            print_error("error", &format_args!("`{}`: {reason}", source.path.display()));
            self.status = self.status.max(ExitStatus::No);
        } else {
            if !self.json {
                note("note", &destination);
            }
            if !reply.keeps_versions && request.name.is_some() {
                note("warning", remote::KEEPS_NO_VERSIONS);
            }
        }
        let mut object = serde_json::json!(reply);
        object["file"] = source.path.to_string_lossy().into();
        self.print(&if self.json { object.to_string() } else { id });
    }

    fn failed(&mut self, failure: &NotSent) {
        if let NotSent::File(error) | NotSent::Carrier(error) = failure {
            self.status = ExitStatus::Error;
            return print_error("error", &format_args!("{error:#}"));
        }
        self.status = ExitStatus::Interrupted;
        if self.json {
            let problem = CourierEvent::Problem { what: INTERRUPTED.to_owned() };
            self.print(&serde_json::json!(problem).to_string());
        } else {
            print_error("error", &INTERRUPTED);
        }
    }

    fn print(&mut self, line: &str) {
        if self.printed.is_ok() {
            self.printed = print(format!("{line}\n").as_bytes());
        }
    }

    fn print_notes(&self) {
        for ((kind, text), paths) in &self.notes {
            let files = if self.is_list { listed(paths) + ": " } else { String::new() };
            print_error(kind, &(files + text.as_str()));
        }
        if self.excluded > 0 {
            let noun = if self.excluded == 1 { "file or folder" } else { "files or folders" };
            print_error("note", &format_args!("excluded {} {noun}", count(self.excluded)));
        }
    }
}

fn listed(paths: &[PathBuf]) -> String {
    let named = paths.iter().take(NAMED_MAX).map(|path| format!("`{}`", path.display()));
    let named = named.collect::<Vec<_>>().join(", ");
    match paths.len().saturating_sub(NAMED_MAX) {
        0 => named,
        more => format!("{named} and {} more", count(more as u64)),
    }
}
