//! Small files go to the own node in one request, so that they share its syncs.

use std::io::Cursor;

use compute_interface::client::BlockingClient;
use tokio::io::AsyncReadExt as _;

use super::{SendSession, opened};
use crate::args::FollowingBundle;
use crate::command_line::report::NotSent;
use crate::command_line::source::{BundleSource, SourceReading};

/// A longer bundle takes more time to write than to sync.
const BUNDLE_BYTES_MAX: u64 = 256 << 10;

/// A group is in memory, and its ids are printed at its end.
const GROUP_FILES_MAX: usize = 512;
const GROUP_BYTES_MAX: usize = 4 << 20;

/// A file that is read to its end.
pub struct SmallFile {
    described: FollowingBundle,
    bytes: Vec<u8>,
    has_grown: bool,
}

impl SendSession<'_> {
    /// Reads the first sources for as long as they are small files. One that fails ends the group,
    /// and is read again alone.
    pub(super) fn read_small_files(
        &mut self,
        sources: &[BundleSource],
    ) -> anyhow::Result<Vec<SmallFile>> {
        let (mut group, mut bytes) = (Vec::new(), 0);
        let count = sources.iter().take(GROUP_FILES_MAX).take_while(|it| it.is_file()).count();
        if count < 2 || self.arguments.on.is_some() {
            return Ok(group);
        }
        opened(&mut self.carrier, self.node, &self.arguments)?;
        // The node would refuse a longer one, and all after it would be read again.
        let accepted = (self.node.settings)().map_or(u64::MAX, |it| it.bundle_bytes_max);
        for source in &sources[..count] {
            let Some(file) = self.read_small(source, accepted.min(BUNDLE_BYTES_MAX)) else { break };
            bytes += file.bytes.len();
            group.push(file);
            if bytes >= GROUP_BYTES_MAX {
                break;
            }
        }
        Ok(group)
    }

    fn read_small(&self, source: &BundleSource, bytes_max: u64) -> Option<SmallFile> {
        let BlockingClient { runtime, .. } = self.carrier.as_ref()?;
        let SourceReading { bundle, file, end, .. } =
            source.read(self.patterns, self.nodes, self.node).ok()?;
        let (mut described, bundle) = self.describe(source, file, bundle).ok()?;
        let mut bytes = Vec::new();
        let length = runtime.block_on(bundle.take(bytes_max + 1).read_to_end(&mut bytes)).ok()?;
        described.bytes = Some(length as u64);
        let has_grown = end.lock().take()?.ok()?;
        (length as u64 <= bytes_max).then_some(SmallFile { described, bytes, has_grown })
    }

    /// Sends the files of the first sources, as [`SendSession::upload`] does.
    pub(super) fn send_small_files(
        &mut self,
        group: Vec<SmallFile>,
        rest: &mut &[BundleSource],
    ) -> Result<(), NotSent> {
        let (mut bundles, mut all_bytes, mut grown) = (Vec::new(), Vec::new(), Vec::new());
        for SmallFile { described, bytes, has_grown } in group {
            bundles.push(described);
            all_bytes.extend(bytes);
            grown.push(has_grown);
        }
        let sources = *rest;
        let uploaded = self.upload(rest, bundles, Box::new(Cursor::new(all_bytes)));
        let sent = sources[..sources.len() - rest.len()].iter().zip(grown);
        let grown = sent.filter(|(_, has_grown)| *has_grown).map(|(source, _)| source.path.clone());
        self.report.grown.extend(grown);
        uploaded
    }
}
