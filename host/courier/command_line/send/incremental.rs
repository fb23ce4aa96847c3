//! `courier send --incremental`: the command reads the folder, and its node gets the increments.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, anyhow, bail};
use compute_folders::{FolderCatalog, FolderScan, IncrementPacker, ScanNote, SentFolder};
use compute_interface::client::{BlockingClient, runtime};
use compute_interface::exclude::{UNREADABLE_REMEDY, is_system_file};
use compute_interface::terminal::{ExitStatus, print_error};

use super::{SendSession, opened};
use crate::SendError;
use crate::args::CourierCommand;
use crate::command_line::catalogs::{CatalogFiles, SendMark};
use crate::command_line::folder::{OF_A_NODE, is_of_node};
use crate::command_line::report::NotSent;
use crate::command_line::source::BundleSource;
use crate::command_line::{NO_REPLY, count, watch_signals};
use crate::commands::INTERRUPTED;
use crate::events::{CourierEvent, listed};
use crate::send::SentFile;
use crate::wire::BundleName;

#[derive(Default)]
struct ScanTally {
    listed: u64,
    deleted: u64,
    gone: u64,
    excluded: u64,
    unsent: u64,
    grown: Vec<PathBuf>,
    lost: Vec<PathBuf>,
}

struct BegunFolder {
    mark: SendMark,
    catalog: FolderCatalog,
    sent: SentFolder,
}

impl SendSession<'_> {
    pub(super) fn send_increments(&mut self, source: &BundleSource) -> Result<(), NotSent> {
        let runtime = runtime().map_err(NotSent::Carrier)?;
        let (is_interrupted, mut tally) = (watch_signals(&runtime), ScanTally::default());
        let scanned = self.scan(source, &is_interrupted, &mut tally);
        if !tally.lost.is_empty() {
            let lost = "the peer may lack a version that the folder no longer has";
            print_error("warning", &format_args!("{}: {lost}", listed(&tally.lost)));
        }
        let folder = source.path.display();
        scanned.map_err(|error| match is_interrupted.load(Ordering::Relaxed) {
            true => NotSent::Interrupted,
            false => NotSent::File(error.context(format!("cannot send `{folder}`"))),
        })?;
        if tally.unsent > 0 {
            self.report.status = self.report.status.max(ExitStatus::No);
        }
        if !self.report.json {
            print_error("note", &format_args!("`{folder}`: {}", tally.text()));
        }
        self.report.excluded += tally.excluded;
        self.report.grown.extend(tally.grown);
        Ok(())
    }

    fn scan(
        &mut self,
        source: &BundleSource,
        is_interrupted: &AtomicBool,
        tally: &mut ScanTally,
    ) -> anyhow::Result<()> {
        let node = self.node;
        let patterns = self.patterns;
        let nodes = self.nodes;
        let name = source.name.as_ref().context("it has no name")?;
        let root = &source.path.canonicalize()?;
        let BegunFolder { mark, catalog, sent } = self.begin_folder(name, root)?;
        let bytes_max = (node.settings)()?.bundle_bytes_max;
        let deletes = self.arguments.delete;
        let submit = &mut |increment, span| {
            let file = SentFile { increment: Some(span), ..SentFile::default() };
            let bundle = Box::new(tokio::fs::File::from_std(increment));
            self.send_bundle(source, file, bundle).map_err(|failure| match failure {
                NotSent::File(error) | NotSent::Carrier(error) => error,
                NotSent::Interrupted => {
                    is_interrupted.store(true, Ordering::Relaxed);
                    anyhow!(INTERRUPTED)
                }
            })
        };
        let name = name.file_name();
        let packer = IncrementPacker::new(name, catalog, sent, bytes_max, &node.cache, submit)?;
        let excludes = &|path: &Path, is_folder| {
            is_system_file(&root.join(path)) || patterns.excludes(path, is_folder)
        };
        let on_note = &mut |path: &Path, note| tally.add(source.path.join(path), note);
        FolderScan { root, excludes, deletes, nodes, is_interrupted, packer, on_note }.run()?;
        Ok(mark.clear()?)
    }

    /// Records the path of a folder that was sent whole, so that no other one is merged into it.
    pub(super) fn note_whole(&self, source: &BundleSource) -> anyhow::Result<()> {
        if let Some(name) =
            source.name.as_ref().filter(|it| it.is_folder() && self.arguments.on.is_none())
            && let Some(to) = self.arguments.to.clone().or(self.node.default_destination()?)
            && let Some(peer) = self.node.peers()?.named(&to)
        {
            let files = CatalogFiles::of(&self.node.state, peer, name.file_name());
            files.set_source(&source.path.canonicalize()?)?;
            files.clear_mark()?;
        }
        Ok(())
    }

    /// The mark is locked first, because that keeps a second command out.
    fn begin_folder(&mut self, name: &BundleName, root: &Path) -> anyhow::Result<BegunFolder> {
        let to = self.arguments.to.clone().or(self.node.default_destination()?);
        let to = to.context("an increment is made for one peer; name it with --to")?;
        let peers = self.node.peers()?;
        let peer = peers.named(&to).ok_or(SendError::UnknownPeer(to.clone()))?;
        self.arguments.to = Some(to.clone());
        let BlockingClient { runtime, client } =
            opened(&mut self.carrier, self.node, &self.arguments)?;
        let files = CatalogFiles::of(&self.node.state, peer, name.file_name());
        let mark = files.lock_mark()?;
        if let Some(other) = files.source()?.filter(|it| it != root && !self.arguments.merge) {
            bail!(
                "`{to}` gets `{}` from `{}`; give this folder another name with --name, or let it \
                continue that one with --merge",
                name.file_name(),
                other.display()
            );
        }
        files.set_source(root)?;
        mark.set(name.file_name())?;
        let catalog = files.open_catalog()?;
        let (name, expires) = (name.clone(), self.arguments.expires);
        let request = CourierCommand::BeginFolder { name, to, expires };
        let mut begun = None;
        runtime.block_on(client.follow(&request, tokio::io::empty(), |it| begun = Some(it)))?;
        let Some(CourierEvent::FolderBegun { mut folder }) = begun else { bail!(NO_REPLY) };
        if self.arguments.again {
            folder.set_stale();
        }
        Ok(BegunFolder { mark, catalog, sent: folder })
    }
}

impl ScanTally {
    fn add(&mut self, path: PathBuf, note: ScanNote) {
        match note {
            ScanNote::Listed => self.listed += 1,
            ScanNote::Deleted => self.deleted += 1,
            ScanNote::Gone => self.gone += 1,
            ScanNote::Excluded => self.excluded += 1,
            ScanNote::Grown => self.grown.push(path),
            ScanNote::Lost => self.lost.push(path),
            ScanNote::Unsent(error) => {
                self.unsent += 1;
                let error = if is_of_node(&error) { anyhow!(OF_A_NODE) } else { error };
                // Each other cause names its own remedy.
                let errno = error.downcast_ref().and_then(io::Error::raw_os_error);
                let remedy = errno.map_or_else(String::new, |_| format!("; {UNREADABLE_REMEDY}"));
                let path = path.display();
                print_error("error", &format_args!("`{path}` is not sent: {error:#}{remedy}"));
            }
        }
    }

    fn text(&self) -> String {
        let counts = [
            (self.listed, "new or changed"),
            (self.deleted, "deleted"),
            (self.gone, "gone or excluded, which the peer keeps"),
            (self.unsent, "not sent"),
        ];
        let shown = counts.into_iter().filter(|(number, _)| *number > 0);
        let parts: Vec<_> =
            shown.map(|(number, what)| format!("{} {what}", count(number))).collect();
        if parts.is_empty() { "no file has changed".to_owned() } else { parts.join("; ") }
    }
}
