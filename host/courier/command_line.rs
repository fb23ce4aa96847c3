//! `node courier`: commands for the courier.

mod mounts;
mod changes;
mod folder;
mod source;
mod seal;
mod sender;
mod remote;
mod show;
mod rows;
mod screen;
mod catalogs;
mod report;
mod send;
mod save;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, bail};
use compute_interface::client::{BlockingClient, NodeClient};
use compute_interface::figures::count;
use compute_interface::terminal::{ExitStatus, interrupted, print, print_one};
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::sync::Notify;

use self::save::{SaveOptions, save};
use self::screen::Screen;
pub use crate::args::CourierCommand;
use crate::args::{AckCommand, PeerCommand, SendArguments};
use crate::base::binary::Binary;
use crate::base::text::decoded;
use crate::base::{private_file, process};
use crate::commands::INTERRUPTED;
use crate::events::CourierEvent;
use crate::key::{KeyName, Keyring, read_rotation};
use crate::wire::{ACKNOWLEDGEMENT_BYTES_MAX, Acknowledgement};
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

    fn destination_of(&self, arguments: &SendArguments) -> anyhow::Result<Option<KeyName>> {
        match &arguments.to {
            Some(to) => Ok(Some(to.clone())),
            None => self.default_destination(),
        }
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
    let mut session = CourierSession { node, json };
    match &mut command {
        CourierCommand::Invite { url: url @ None, .. } => *url = Some((node.url)()?),
        CourierCommand::Send(arguments) => return send::send(*arguments.clone(), json, node),
        CourierCommand::Save { directory, force, key, .. } => {
            let options =
                SaveOptions { directory: directory.take(), replaces_file: *force, key: key.take() };
            return save(&mut session, command, &options);
        }
        // Programs that read the list without an option expect pending receipts alone.
        CourierCommand::List { pending, .. } => *pending |= json,
        CourierCommand::Flush { .. } => catalogs::warn_of_unfinished(node, None),
        CourierCommand::Export { directory, to } => {
            *directory = mounts::export_directory(directory)?;
            catalogs::warn_of_unfinished(node, to.as_ref());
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

fn absolute(path: &Path) -> anyhow::Result<PathBuf> {
    path.canonicalize().with_context(|| format!("cannot use the directory `{}`", path.display()))
}

struct CourierSession<'a> {
    node: &'a CourierNode<'a>,
    json: bool,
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
        let bundle = tokio::io::empty();
        let BlockingClient { runtime, client } = (self.node.open)()?;
        let is_interrupted = runtime.block_on(async {
            tokio::select! {
                done = client.follow(&request, bundle, &mut on_event) => done.map(|()| false),
                // This process ends its own work by the same signals, and reports what is done.
                () = interrupted(), if matches!(client, NodeClient::Socket(_)) => Ok(true),
                () = unwanted => Ok(false),
            }
        });
        // Blocking work cannot be cancelled.
        process::end_runtime(runtime);
        if is_interrupted? {
            on_event(CourierEvent::Problem { what: INTERRUPTED.to_owned() });
        }
        Ok(())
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

/// Returns a flag that a signal sets, for work outside of the runtime.
fn watch_signals(runtime: &Runtime) -> Arc<AtomicBool> {
    let is_interrupted = Arc::new(AtomicBool::new(false));
    let flag = is_interrupted.clone();
    runtime.spawn(async move {
        interrupted().await;
        flag.store(true, Ordering::Relaxed);
    });
    is_interrupted
}
