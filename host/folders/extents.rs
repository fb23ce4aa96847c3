//! `NewExtents`: collects the extents of a file, and keeps their number within its limit.
//!
//! The first half of the limit is free. After that, a *long* run of known content still gets an
//! extent, but the gap between two long runs gets only one. A gap of several parts is sent again:
//!
//! ```text
//! known     long | short | long | short | new | short | long
//! extents   long | short | long | appended            | long
//! ```
//!
//! The next version finds each gap in one part, so a fragmented file pays only near its changes.

use crate::manifest::{ContentExtent, EXTENT_BYTES_MIN};
use crate::packer::IncrementPacker;

/// Room of an extent in a manifest, and as much again for the ends of increments.
const EXTENT_ROOM: usize = 40;

/// A long run has five times the mean length that the limit allows. Long runs and their gaps then
/// take at most 2/5 of the limit. The ends of the shortest increments take 1/15.
const LONG_FACTOR: u64 = 5;

/// Limit on a long run, which is in memory until it has this length.
const LONG_BYTES_MAX: u64 = 4 << 20;

pub struct NewExtents {
    map: ExtentMap,
    count_max: usize,
    long_bytes: usize,
    gap: OpenGap,
    /// The run at the end, while it is not long.
    run: Option<ShortRun>,
}

/// The content since the last long run.
enum OpenGap {
    Empty,
    Known(ShortRun),
    Appended,
}

struct ShortRun {
    extent: ContentExtent,
    bytes: Vec<u8>,
}

impl NewExtents {
    pub fn new(packer: &IncrementPacker<'_>, file_bytes: u64) -> Self {
        let room = (packer.entry_bytes_max() / EXTENT_ROOM) as u64;
        let count_max = (file_bytes / EXTENT_BYTES_MIN).clamp(1, room);
        Self {
            map: ExtentMap::default(),
            count_max: count_max as usize,
            long_bytes: (file_bytes / count_max * LONG_FACTOR).min(LONG_BYTES_MAX) as usize,
            gap: OpenGap::Empty,
            run: None,
        }
    }

    /// Adds bytes that the destination lacks.
    pub fn append(&mut self, packer: &mut IncrementPacker<'_>, bytes: &[u8]) -> anyhow::Result<()> {
        let known = match std::mem::replace(&mut self.gap, OpenGap::Appended) {
            OpenGap::Known(run) => Some(run),
            OpenGap::Empty | OpenGap::Appended => None,
        };
        let run = self.run.take();
        for part in known.iter().chain(&run).map(|run| &run.bytes[..]).chain([bytes]) {
            packer.append(part)?.into_iter().for_each(|extent| self.map.push(extent));
        }
        Ok(())
    }

    /// Adds bytes that the destination has at `extent`.
    pub fn reuse(
        &mut self,
        packer: &mut IncrementPacker<'_>,
        extent: ContentExtent,
        bytes: &[u8],
    ) -> anyhow::Result<()> {
        let count = self.map.extents.len();
        let is_joined = matches!((&self.gap, &self.run), (OpenGap::Empty, None))
            && self.map.extents.last().is_some_and(|last| continues(last, &extent));
        if is_joined || count < self.count_max / 2 {
            self.gap = OpenGap::Empty;
            self.map.push(extent);
            return Ok(());
        }
        // Only `LONG_BYTES_MAX` lets a file get here.
        if count >= self.count_max {
            return self.append(packer, bytes);
        }
        if self.run.as_ref().is_some_and(|run| !continues(&run.extent, &extent)) {
            self.end_run(packer)?;
        }
        let empty = ShortRun { extent: ContentExtent { bytes: 0, ..extent }, bytes: Vec::new() };
        let run = self.run.get_or_insert(empty);
        run.extent.bytes += extent.bytes;
        run.bytes.extend_from_slice(bytes);
        if let Some(long) = self.run.take_if(|run| run.bytes.len() >= self.long_bytes) {
            self.end_gap();
            self.map.push(long.extent);
        }
        Ok(())
    }

    /// Returns the extents of bytes that were given to [`NewExtents::append`].
    pub fn appended(&self, offset: u64, bytes: u32) -> Vec<ContentExtent> {
        self.map.range(offset, bytes)
    }

    pub fn finish(
        mut self,
        packer: &mut IncrementPacker<'_>,
    ) -> anyhow::Result<Vec<ContentExtent>> {
        self.end_run(packer)?;
        self.end_gap();
        Ok(self.map.extents)
    }

    /// Adds a run that has stayed short to the gap.
    fn end_run(&mut self, packer: &mut IncrementPacker<'_>) -> anyhow::Result<()> {
        match (self.run.take(), &self.gap) {
            (None, _) => {}
            (Some(run), OpenGap::Empty) => self.gap = OpenGap::Known(run),
            (Some(run), _) => self.append(packer, &run.bytes)?,
        }
        Ok(())
    }

    fn end_gap(&mut self) {
        if let OpenGap::Known(run) = std::mem::replace(&mut self.gap, OpenGap::Empty) {
            self.map.push(run.extent);
        }
    }
}

/// The extents of a file, by their offsets in it.
#[derive(Default)]
pub struct ExtentMap {
    extents: Vec<ContentExtent>,
    /// The offset behind each extent.
    ends: Vec<u64>,
}

impl ExtentMap {
    pub fn of(extents: &[ContentExtent]) -> Self {
        let mut map = Self::default();
        extents.iter().for_each(|extent| map.push(*extent));
        map
    }

    fn bytes(&self) -> u64 {
        self.ends.last().copied().unwrap_or(0)
    }

    fn push(&mut self, mut next: ContentExtent) {
        let end = self.bytes() + u64::from(next.bytes);
        if let Some(last) = self.extents.pop_if(|last| continues(last, &next)) {
            next = ContentExtent { bytes: last.bytes + next.bytes, ..last };
            self.ends.pop();
        }
        self.extents.push(next);
        self.ends.push(end);
    }

    /// Returns the extents of some bytes of the file.
    pub fn range(&self, mut offset: u64, bytes: u32) -> Vec<ContentExtent> {
        let end = offset + u64::from(bytes);
        let first = self.ends.partition_point(|it| *it <= offset);
        let mut range = Vec::with_capacity(1);
        for (extent, &extent_end) in self.extents[first..].iter().zip(&self.ends[first..]) {
            let skipped = extent.bytes - (extent_end - offset) as u32;
            let bytes = (extent_end.min(end) - offset) as u32;
            range.push(ContentExtent { offset: extent.offset + skipped, bytes, ..*extent });
            offset = extent_end;
            if offset >= end {
                break;
            }
        }
        range
    }
}

fn continues(last: &ContentExtent, next: &ContentExtent) -> bool {
    last.increment == next.increment && last.offset + last.bytes == next.offset
}
