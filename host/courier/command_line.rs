//! `node courier`: commands for the courier.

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
use compute_interface::terminal::{ExitStatus, interrupted, print, print_error, print_one};
use indicatif::HumanCount;
use serde_json::json;
use tokio::sync::Notify;

use self::save::{SaveOptions, save};
use self::screen::Screen;
use self::seal::Seal;
use self::source::BundleSource;
pub use crate::args::CourierCommand;
use crate::args::{AckCommand, PeerCommand};
use crate::base::binary::Binary;
use crate::base::node_files::NodeFiles;
use crate::base::text::decoded;
use crate::base::time::millis;
use crate::base::{private_file, process};
use crate::commands::INTERRUPTED;
use crate::events::CourierEvent;
use crate::key::{KeyName, Keyring, read_rotation};
use crate::routes::outbox::OutboxQuery;
use crate::sealed::SEALED_NAME;
use crate::wire::{ACKNOWLEDGEMENT_BYTES_MAX, Acknowledgement, Sender};
use crate::{CourierError, DefaultPeer, Peers, Settings};

/// Longest invitation on standard input. Its address has at most 512 bytes.
const INVITATION_BYTES_MAX: u64 = 4 << 10;

const NO_REPLY: &str = "the running node did not respond";

/// The node whose courier gets the commands.
pub struct CourierNode<'a> {
    /// Directory of its state.
    pub state: PathBuf,
    /// Directory for temporary files.
    pub cache: PathBuf,
    /// Reads the settings, which only some commands need.
    pub settings: &'a dyn Fn() -> anyhow::Result<Settings>,
    /// Returns the address at which the node serves.
    pub url: &'a dyn Fn() -> anyhow::Result<String>,
    /// Returns the API of the node.
    pub open: &'a dyn Fn() -> anyhow::Result<BlockingClient>,
}

impl CourierNode<'_> {
    fn keyring(&self) -> Keyring {
        Keyring::new(self.state.clone())
    }

    fn default_destination(&self) -> anyhow::Result<Option<KeyName>> {
        Ok((self.settings)()?.destination.or(DefaultPeer::file_in(&self.state).read()?.0))
    }

    fn peers(&self) -> Result<Peers, CourierError> {
        Ok(Peers::file_in(&self.state).read()?)
    }
}

/// Completes a command with the files and paths of this process, and executes it.
pub fn main(
    mut command: CourierCommand,
    json: bool,
    node: &CourierNode<'_>,
) -> anyhow::Result<ExitStatus> {
    let mut session = CourierSession { node, json, bundle: None, seal: None };
    match &mut command {
        CourierCommand::Invite { url: url @ None, .. } => *url = Some((node.url)()?),
        CourierCommand::Send { file, sender, to, name, seal, .. } => {
            let source = BundleSource::open(file, name.take(), node)
                .with_context(|| format!("cannot read the bundle `{}`", file.display()))?;
            session.bundle = source.file;
            if let (Some(sender), None) = (&sender, &to) {
                note_peer_as_sender(sender, node)?;
            }
            *name = source.name;
            if let Some(recipient) = seal.take() {
                let recipient = recipient.or_else(|| to.clone());
                session.seal = Some(Seal::new(recipient, name.take(), node)?);
                *name = SEALED_NAME.parse().ok();
            }
        }
        CourierCommand::Save { directory, force, key, .. } => {
            let options =
                SaveOptions { directory: directory.take(), replaces_file: *force, key: key.take() };
            return save(&mut session, command, &options);
        }
        // Programs that read the list without an option expect pending receipts alone.
        CourierCommand::List { pending, .. } => *pending |= json,
        CourierCommand::Export { directory, .. } => {
            *directory = mounts::export_directory(directory)?
        }
        CourierCommand::Import { directory } => *directory = absolute(directory)?,
        CourierCommand::Peer(PeerCommand::Add { key, .. }) if key == "-" => {
            let failed = "cannot read the invitation from standard input";
            let bytes = private_file::read_up_to(io::stdin(), INVITATION_BYTES_MAX);
            *key = decoded(&bytes.context(failed)?).context(failed)?;
        }
        CourierCommand::Peer(PeerCommand::Follow { statement, text }) => {
            *text = read_rotation(statement)?.to_text();
        }
        CourierCommand::Ack(AckCommand::Export { file, .. }) => {
            return export_acknowledgement(&mut session, &file.clone(), command);
        }
        CourierCommand::Ack(AckCommand::Verify { files }) => {
            return verify_acknowledgements(files, json, node);
        }
        CourierCommand::Fsck => return fsck(&mut session),
        _ => {}
    }
    session.execute(command)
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
}

impl CourierSession<'_> {
    /// Executes the request and shows its replies.
    fn execute(mut self, request: CourierCommand) -> anyhow::Result<ExitStatus> {
        let (is_list, unread) = (matches!(request, CourierCommand::List { .. }), Notify::new());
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

    /// Executes a request that has one reply.
    fn reply(&mut self, request: CourierCommand) -> anyhow::Result<Option<CourierEvent>> {
        let mut reply = None;
        self.send(request, |event| reply = Some(event), std::future::pending())?;
        Ok(reply)
    }

    /// Executes the request, until it is done or `unwanted` resolves.
    fn send(
        &mut self,
        request: CourierCommand,
        mut on_event: impl FnMut(CourierEvent),
        unwanted: impl Future<Output = ()>,
    ) -> anyhow::Result<()> {
        let bundle = self.following_bundle(&request)?;
        if let CourierCommand::Send { on: Some(on), to: Some(to), name, expires, .. } = request {
            let api = BlockingClient::remote(&self.node.state, &on)?;
            let expires_in_ms = expires.map(millis);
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
    fn following_bundle(&mut self, request: &CourierCommand) -> anyhow::Result<FollowingFile> {
        if !matches!(request, CourierCommand::Send { .. }) {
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
    file: &Path,
    command: CourierCommand,
) -> anyhow::Result<ExitStatus> {
    let Some(CourierEvent::AcknowledgementBytes { bytes: Binary(bytes) }) =
        session.reply(command)?
    else {
        bail!(NO_REPLY)
    };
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
    let Some(CourierEvent::Checked(report)) = session.reply(CourierCommand::Fsck)? else {
        bail!(NO_REPLY)
    };
    print(show::fsck(&report, session.json).as_bytes())?;
    Ok(if report.is_intact() { ExitStatus::Done } else { ExitStatus::No })
}

/// Formats a number for a summary.
fn count(number: u64) -> String {
    HumanCount(number).to_string()
}
