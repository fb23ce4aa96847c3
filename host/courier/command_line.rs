//! `node courier`: commands for the courier.

mod args;
mod mounts;
mod folder;
mod source;
mod seal;
mod remote;
mod show;
mod screen;
mod save;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use compute_interface::client::{BlockingClient, NodeClient};
use compute_interface::event_stream::FollowingFile;
use compute_interface::remote::RemoteName;
use compute_interface::terminal::{ExitStatus, interrupted, print, print_error, print_one};
use indicatif::HumanCount;
use serde_json::json;
use tokio::sync::Notify;

pub use self::args::CourierCommand;
use self::args::{AckCommand, PeerCommand};
use self::save::{SaveOptions, save};
use self::screen::Screen;
use self::seal::Seal;
use self::source::BundleSource;
use crate::base::binary::Binary;
use crate::base::node_files::NodeFiles;
use crate::base::time::millis;
use crate::base::{private_file, process};
use crate::commands::{CourierRequest, INTERRUPTED, ListFilter};
use crate::events::CourierEvent;
use crate::key::{KeyName, Keyring, read_rotation};
use crate::routes::outbox::OutboxQuery;
use crate::sealed::SEALED_NAME;
use crate::wire::{ACKNOWLEDGEMENT_BYTES_MAX, Acknowledgement, IdPrefix, Sender};
use crate::{CourierError, Peers, Settings};

/// The node whose courier gets the commands.
pub struct CourierNode<'a> {
    /// Directory of its state.
    pub state: PathBuf,
    /// Directory for temporary files.
    pub cache: PathBuf,
    /// Reads the settings, which only some commands need.
    pub settings: &'a dyn Fn() -> anyhow::Result<Settings>,
    /// Returns the API of the node.
    pub open: &'a dyn Fn() -> anyhow::Result<BlockingClient>,
}

impl CourierNode<'_> {
    fn keyring(&self) -> Keyring {
        Keyring::new(self.state.clone())
    }

    fn peers(&self) -> Result<Peers, CourierError> {
        Ok(Peers::file_in(&self.state).read()?)
    }
}

/// Executes a command.
pub fn main(
    command: CourierCommand,
    json: bool,
    node: &CourierNode<'_>,
) -> anyhow::Result<ExitStatus> {
    let mut session = CourierSession { node, json, bundle: None, seal: None, remote: None };
    let request = match command {
        CourierCommand::Send { file, sender, to, expires, name, seal, on } => {
            let source = BundleSource::open(&file, name, node)
                .with_context(|| format!("cannot read the bundle `{}`", file.display()))?;
            session.bundle = source.file;
            if let (Some(sender), None) = (&sender, &to) {
                note_peer_as_sender(sender, node)?;
            }
            let mut name = source.name;
            if let Some(recipient) = seal {
                let seal = Seal::new(recipient.or_else(|| to.clone()), name, node)?;
                (name, session.seal) = (SEALED_NAME.parse().ok(), Some(seal));
            }
            session.remote = on;
            CourierRequest::Send { sender, to, expires_in_ms: expires.map(millis), name }
        }
        CourierCommand::Save { id, directory, force, key } => {
            let options = SaveOptions { directory, replaces_file: force, key };
            return save(&mut session, id, &options);
        }
        CourierCommand::Onward { id, to } => CourierRequest::Onward { id, to },
        CourierCommand::Flush { retry_for } => {
            CourierRequest::Flush { retry_for_ms: millis(retry_for) }
        }
        CourierCommand::List { pending, dead, acked, received } => CourierRequest::List {
            which: match (dead, acked, received) {
                (true, ..) => ListFilter::Dead,
                (_, true, _) => ListFilter::Acknowledged,
                (.., true) => ListFilter::Received,
                // Programs that read the list without an option expect pending receipts alone.
                _ if pending || json => ListFilter::Pending,
                _ => ListFilter::Undelivered,
            },
        },
        CourierCommand::Show { id } => CourierRequest::Show { id },
        CourierCommand::Retry { ids, dead } => CourierRequest::Retry { ids, all_dead: dead },
        CourierCommand::Drop { ids } => CourierRequest::Drop { ids },
        CourierCommand::Export { directory, to } => {
            CourierRequest::Export { directory: mounts::export_directory(&directory)?, to }
        }
        CourierCommand::Import { directory } => {
            CourierRequest::Import { directory: absolute(&directory)? }
        }
        CourierCommand::Peer(PeerCommand::Add { name, key, address }) => {
            CourierRequest::AddPeer { name, public_key: key.to_string(), address }
        }
        CourierCommand::Peer(PeerCommand::Follow { statement }) => {
            CourierRequest::FollowPeer { statement: read_rotation(&statement)?.to_text() }
        }
        CourierCommand::Peer(PeerCommand::List) => CourierRequest::ListPeers,
        CourierCommand::Peer(PeerCommand::Remove { name }) => CourierRequest::RemovePeer { name },
        CourierCommand::Rewards => CourierRequest::Rewards,
        CourierCommand::Ack(AckCommand::Export { id, file }) => {
            return export_acknowledgement(&mut session, id, &file);
        }
        CourierCommand::Ack(AckCommand::Verify { files }) => {
            return verify_acknowledgements(&files, json, node);
        }
        CourierCommand::Fsck => return fsck(&mut session),
    };
    session.execute(request)
}

/// Prints how to send a bundle to the peer whose name is given as that of the sender.
fn note_peer_as_sender(sender: &Sender, node: &CourierNode<'_>) -> anyhow::Result<()> {
    let Ok(name) = sender.to_string().parse::<KeyName>() else { return Ok(()) };
    let is_destination = (node.settings)()?.destination.as_ref() == Some(&name);
    if !is_destination && node.peers()?.named(&name).is_some() {
        let note = "is a peer, and is named as the sender here; to send the bundle to this peer";
        print_error("note", &format_args!("`{name}` {note}, add `--to {name}`"));
    }
    Ok(())
}

fn absolute(path: &Path) -> anyhow::Result<PathBuf> {
    path.canonicalize().with_context(|| format!("cannot use the directory `{}`", path.display()))
}

struct CourierSession<'a> {
    node: &'a CourierNode<'a>,
    json: bool,
    /// The bundle to send; `None` means standard input.
    bundle: Option<File>,
    /// `None` if the bundle is sent as it is.
    seal: Option<Seal>,
    /// The carrier of the bundle, if that is not this node.
    remote: Option<RemoteName>,
}

impl CourierSession<'_> {
    /// Executes the request and shows its replies.
    fn execute(mut self, request: CourierRequest) -> anyhow::Result<ExitStatus> {
        let (is_list, unread) = (matches!(request, CourierRequest::List { .. }), Notify::new());
        let mut screen = Screen::new(self.json, &request);
        let show = |event| {
            screen.show(event);
            // A closed output ends a list only. Other commands are executed even if no one reads
            // the replies.
            if is_list && screen.end.is_err() {
                unread.notify_one();
            }
        };
        let result = self.send(request, show, unread.notified());
        screen.finish();
        result?;
        screen.end
    }

    /// Executes the request, until it is done or `unwanted` resolves.
    fn send(
        &mut self,
        request: CourierRequest,
        mut on_event: impl FnMut(CourierEvent),
        unwanted: impl Future<Output = ()>,
    ) -> anyhow::Result<()> {
        let bundle = self.following_bundle(&request)?;
        if let Some(remote) = &self.remote
            && let CourierRequest::Send { to: Some(to), name, expires_in_ms, .. } = request
        {
            let api = BlockingClient::remote(&self.node.state, remote)?;
            on_event(remote::send(api, &OutboxQuery { to, name, expires_in_ms }, bundle)?);
            return Ok(());
        }
        let BlockingClient { runtime, client } = (self.node.open)()?;
        let is_interrupted = runtime.block_on(async {
            tokio::select! {
                done = client.follow(&request, bundle, &mut on_event) => done.map(|()| false),
                // This process ends its own work by the same signals, and reports what is done.
                () = interrupted(), if matches!(client, NodeClient::Socket(_)) => Ok(true),
                () = unwanted => Ok(false),
            }
        });
        // A blocking read from a pipe cannot be cancelled.
        process::end_runtime(runtime);
        if is_interrupted? {
            on_event(CourierEvent::Problem { what: INTERRUPTED.to_owned() });
        }
        Ok(())
    }

    /// Returns the bundle that follows the request; it is empty unless the request sends one.
    fn following_bundle(&mut self, request: &CourierRequest) -> anyhow::Result<FollowingFile> {
        if !matches!(request, CourierRequest::Send { .. }) {
            return Ok(Box::new(tokio::io::empty()));
        }
        let bundle: FollowingFile = match self.bundle.take() {
            Some(file) => Box::new(tokio::fs::File::from_std(file)),
            None => {
                let allowed = NodeFiles::default().check(io::stdin());
                allowed.context("cannot read the bundle from standard input")?;
                Box::new(tokio::io::stdin())
            }
        };
        match self.seal.take() {
            Some(seal) => seal.around(bundle),
            None => Ok(bundle),
        }
    }
}

fn export_acknowledgement(
    session: &mut CourierSession<'_>,
    id: IdPrefix,
    file: &Path,
) -> anyhow::Result<ExitStatus> {
    let mut exported = None;
    let on_event = |event| {
        if let CourierEvent::AcknowledgementBytes { bytes } = event {
            exported = Some(bytes);
        }
    };
    let request = CourierRequest::ExportAcknowledgement { id };
    session.send(request, on_event, std::future::pending())?;
    let Some(Binary(bytes)) = exported else { bail!("the running node did not respond") };
    let acknowledgement =
        Acknowledgement::from_bytes(&bytes).context("the acknowledgement is damaged")?;
    private_file::create(file, &bytes)
        .with_context(|| format!("cannot write `{}`", file.display()))?;
    let (id, file) = (acknowledgement.delivery().receipt, file.to_string_lossy());
    print_one(session.json, &json!({ "id": id, "file": file }), &format!("{id}  {file}"))
}

fn verify_acknowledgements(
    files: &[PathBuf],
    json: bool,
    node: &CourierNode<'_>,
) -> anyhow::Result<ExitStatus> {
    let (owners, peers) = (node.keyring().owners()?, node.peers()?);
    let mut end = ExitStatus::Done;
    for file in files {
        let bytes = private_file::read_shared(file, ACKNOWLEDGEMENT_BYTES_MAX as u64);
        let found = bytes.map_err(|error| error.to_string());
        let found = found.and_then(|bytes| {
            Acknowledgement::from_bytes(&bytes).map_err(|error| error.to_string())
        });
        if found.is_err() {
            end = ExitStatus::No;
        }
        print(show::verified(file, &found, &owners, &peers, json).as_bytes())?;
    }
    Ok(end)
}

fn fsck(session: &mut CourierSession<'_>) -> anyhow::Result<ExitStatus> {
    let mut report = None;
    let on_event = |event| {
        if let CourierEvent::Checked(checked) = event {
            report = Some(checked);
        }
    };
    session.send(CourierRequest::Fsck, on_event, std::future::pending())?;
    let report = report.context("the running node did not respond")?;
    print(show::fsck(&report, session.json).as_bytes())?;
    Ok(if report.is_intact() { ExitStatus::Done } else { ExitStatus::No })
}

/// Formats a number for a summary.
fn count(number: u64) -> String {
    HumanCount(number).to_string()
}
