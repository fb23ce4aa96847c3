//! `courier send`: checks all arguments, and then gives the bundles to the carrier, in their order.

mod incremental;
mod small_files;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::Pin;

use anyhow::{Context as _, anyhow, bail, ensure};
use compute_base::stamp::{ChangedWhileRead, RETRY_PAUSES};
use compute_interface::client::{ApiError, BlockingClient, NodeClient, ReceivedProblem};
use compute_interface::event_stream::FollowingFile;
use compute_interface::terminal::{ExitStatus, interrupted, print_error};
use tokio::io::AsyncReadExt as _;

use super::report::{NotSent, SendReport};
use super::seal::{Seal, check_word_after_seal};
use super::sender::sender_in;
use super::source::{BundleSource, SourceReading, cannot_read, check_names, folders_of, is_stdin};
use super::{CourierNode, NO_REPLY, remote};
use crate::args::{AcceptRequest, CourierCommand, FollowingBundle, SendArguments};
use crate::base::node_files::NodeFiles;
use crate::base::process;
use crate::events::listed;
use crate::routes::delegated::copy_of;
use crate::routes::outbox::OutboxReply;
use crate::send::{SendError, SentFile};
use crate::wire::BundleName;
use compute_interface::exclude::ExcludePatterns;

pub fn send(
    mut arguments: SendArguments,
    json: bool,
    node: &CourierNode<'_>,
) -> anyhow::Result<ExitStatus> {
    check_word_after_seal(&arguments, node)?;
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
    patterns.check_unmatched(&folders_of(&sources))?;
    let is_file = |it: &&BundleSource| !it.name.as_ref().is_some_and(BundleName::is_folder);
    if let Some(file) = sources.iter().find(is_file).filter(|_| arguments.incremental) {
        bail!(
            "--incremental takes folders, and `{}` is none; send its folder",
            file.path.display()
        );
    }
    let has_patterns = !arguments.exclude.is_empty();
    let mut sending = SendSession {
        node,
        seal: Seal::of(&arguments, node)?,
        arguments,
        patterns: &patterns,
        nodes: &nodes,
        carrier: None,
        interrupted: Box::pin(interrupted()),
        report: SendReport {
            json,
            is_list,
            has_patterns,
            has_peers: !node.peers()?.list().is_empty(),
            excluded: (given - paths.len()) as u64,
            grown: Vec::new(),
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
    if let ([_, second], false, None) = (&paths[..], arguments.files, &arguments.sender)
        && let Some(sender) = sender_in(second, arguments, node)?
    {
        arguments.sender = Some(sender);
        paths.pop();
    }
    if paths.len() > 1 {
        ensure!(arguments.name.is_none(), "--name names one file; send that file alone");
        let has_stdin = paths.iter().any(|path| is_stdin(path));
        ensure!(!has_stdin, "`-` is standard input, which is sent alone; write a file as `./-`");
    }
    Ok(paths)
}

struct SendSession<'a> {
    node: &'a CourierNode<'a>,
    arguments: SendArguments,
    seal: Option<Seal>,
    patterns: &'a ExcludePatterns,
    nodes: &'a NodeFiles,
    /// Opened for the first bundle.
    carrier: Option<BlockingClient>,
    /// One listener for all files, so that a signal between two of them is not lost.
    interrupted: Pin<Box<dyn Future<Output = ()>>>,
    report: SendReport,
}

impl SendSession<'_> {
    fn send_all(&mut self, sources: &[BundleSource]) {
        let mut unsent = Vec::new();
        let mut rest = sources;
        while !rest.is_empty() {
            let Err(failure) = self.send_next(&mut rest) else { continue };
            self.report.failed(&failure);
            let count = if matches!(failure, NotSent::File(_)) { 1 } else { rest.len() };
            unsent.extend(rest[..count].iter().map(|source| source.path.clone()));
            rest = &rest[count..];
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

    /// Sends one or more of the first sources, and removes them. A failure belongs to the first one
    /// that stays.
    fn send_next(&mut self, rest: &mut &[BundleSource]) -> Result<(), NotSent> {
        let small = self.read_small_files(rest).map_err(NotSent::Carrier)?;
        if !small.is_empty() {
            return self.send_small_files(small, rest);
        }
        match self.arguments.incremental {
            true => self.send_increments(&rest[0])?,
            false => self.send_with_retries(&rest[0])?,
        }
        *rest = &rest[1..];
        Ok(())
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
        let SourceReading { bundle, file, end, excluded, grown } =
            source.read(self.patterns, self.nodes, self.node).map_err(unread)?;
        let sent = self.send_bundle(source, file, bundle);
        let has_grown = end.lock().take().transpose().map_err(unread)? == Some(true);
        sent?;
        self.report.grown.extend(grown.into_iter().chain(has_grown.then(|| source.path.clone())));
        self.report.excluded += excluded;
        self.note_whole(source).map_err(NotSent::Carrier)
    }

    fn send_bundle(
        &mut self,
        source: &BundleSource,
        file: SentFile,
        bundle: FollowingFile,
    ) -> Result<(), NotSent> {
        let (described, mut bundle) =
            self.describe(source, file, bundle).map_err(NotSent::Carrier)?;
        if source.is_pipe() {
            bundle = self.read_pipe(bundle).map_err(NotSent::Carrier)?;
        }
        self.upload(&mut std::slice::from_ref(source), vec![described], bundle)
    }

    /// Returns what the carrier is told about a bundle, and the bytes that it gets.
    fn describe(
        &self,
        source: &BundleSource,
        file: SentFile,
        mut bundle: FollowingFile,
    ) -> anyhow::Result<(FollowingBundle, FollowingFile)> {
        let file = SentFile { again: self.arguments.again, ..file };
        let mut described = FollowingBundle { name: source.name.clone(), file, bytes: None };
        if let Some(seal) = &self.seal {
            bundle = seal.around(bundle, &mut described)?;
        }
        Ok((described, bundle))
    }

    /// Reads a pipe to its end before this process opens the store. Otherwise other commands would
    /// wait for the pipe's writer, which may be one of them.
    fn read_pipe(&mut self, pipe: FollowingFile) -> anyhow::Result<FollowingFile> {
        let carrier = opened(&mut self.carrier, self.node, &self.arguments)?;
        if !matches!(carrier.client, NodeClient::InProcess(_)) {
            return Ok(pipe);
        }
        let max = (self.node.settings)()?.bundle_bytes_max;
        let copy = carrier.runtime.block_on(copy_of(pipe.take(max + 1), &self.node.cache))?;
        ensure!(copy.metadata()?.len() <= max, SendError::TooLarge { max });
        Ok(Box::new(tokio::fs::File::from_std(copy)))
    }

    /// Uploads the `bundles` of the first sources. Reports and removes each that gets a receipt.
    fn upload(
        &mut self,
        rest: &mut &[BundleSource],
        mut bundles: Vec<FollowingBundle>,
        bytes: FollowingFile,
    ) -> Result<(), NotSent> {
        let Self { node, arguments, carrier, interrupted, report, .. } = self;
        let mut unanswered = bundles.len();
        let mut on_reply = |reply: OutboxReply| {
            if let Some(source) = rest.split_off_first() {
                report.sent(source, arguments, &reply);
                unanswered = unanswered.saturating_sub(1);
            }
        };
        let upload = || {
            let BlockingClient { runtime, client } = opened(carrier, node, arguments)?;
            if arguments.on.is_some() {
                let sent = remote::send(client, arguments, bundles.remove(0), bytes);
                return runtime.block_on(sent).map(on_reply).map(|()| false);
            }
            let SendArguments { sender, to, expires, .. } = arguments.clone();
            let request = CourierCommand::Accept(AcceptRequest { sender, to, expires, bundles });
            let follow = client.follow(&request, bytes, |event| on_reply(event.into()));
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = interrupted, if matches!(client, NodeClient::Socket(_)) => Ok(true),
                    followed = follow => Ok(followed.map(|()| false)?),
                }
            })
        };
        let mut error = match upload() {
            _ if unanswered == 0 => return Ok(()),
            Ok(true) => return Err(NotSent::Interrupted),
            Ok(false) => anyhow!(NO_REPLY),
            Err(error) => error,
        };
        if report.is_list {
            error = error.context(format!("cannot send `{}`", rest[0].path.display()));
        }
        Err(match error.downcast_ref() {
            Some(
                ApiError::Failed { code, .. } | ApiError::Refused(ReceivedProblem { code, .. }),
            ) if code == "too_large" => NotSent::File(error),
            _ => NotSent::Carrier(error),
        })
    }
}

fn opened<'a>(
    carrier: &'a mut Option<BlockingClient>,
    node: &CourierNode<'_>,
    arguments: &SendArguments,
) -> anyhow::Result<&'a BlockingClient> {
    Ok(match (carrier, &arguments.on) {
        (Some(carrier), _) => carrier,
        (closed, Some(on)) => closed.insert(BlockingClient::remote(&node.state, on)?),
        (closed, None) => closed.insert((node.open)()?),
    })
}
