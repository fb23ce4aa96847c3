//! The locations of a video track's frames, from which the recipes of its segments are made.

use crate::locate::Location;
use crate::recipe::Recipe;
use crate::segment::SegmentHeader;
use crate::source::Source;

/// Identifies a frame in a [`FrameStore`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FrameId {
    start: usize,
    end: usize,
}

#[derive(Default)]
pub struct FrameStore {
    /// Serialized [`Location`]s, which take a fraction of the memory of the values.
    locations: Vec<u8>,
    /// Each extradata of the track, with the first location that it applies to.
    extradata: Vec<(usize, Vec<u8>)>,
    source: Source,
    probe: FrameId,
}

impl FrameStore {
    pub(crate) fn add(&mut self, location: &Location) -> FrameId {
        let start = self.locations.len();
        self.locations.extend(postcard::to_allocvec(location).expect("memory is the only limit"));
        FrameId { start, end: self.locations.len() }
    }

    /// Appends bytes to the frame that was added last.
    pub(crate) fn extend(&mut self, last: &mut FrameId, location: &Location) {
        last.end = self.add(location).end;
    }

    /// Sets the extradata of the frames that are added from here on.
    pub(crate) fn set_extradata(&mut self, extradata: Vec<u8>) {
        self.extradata.push((self.locations.len(), extradata));
    }

    /// Sets the preamble of all segments, and their probe frame.
    pub(crate) fn set_source(&mut self, mut source: Source, probe: FrameId) {
        source.parameters.extradata = self.extradata_of(probe);
        (self.source, self.probe) = (source, probe);
    }

    /// Returns the recipe of a segment. Its frames must share their extradata.
    pub fn segment(&self, mut header: SegmentHeader, frames: &[FrameId]) -> Recipe {
        header.params.extradata = self.extradata_of(frames.first().copied().unwrap_or_default());
        let (mut source, mut data) = (self.source.clone(), Recipe::default());
        for frame in [self.probe].iter().chain(frames) {
            let mut rest = &self.locations[frame.start..frame.end];
            while let Ok((location, after)) = postcard::take_from_bytes::<Location>(rest) {
                data.append(&location.recipe);
                source.runs.extend(location.runs);
                rest = after;
            }
        }
        if source.runs.iter().all(|run| run.gap == 0) {
            source.runs.clear();
        }
        let mut segment = Recipe::default();
        segment.add_literal(&header.to_bytes_after(&source));
        segment.append(&data);
        segment
    }

    fn extradata_of(&self, frame: FrameId) -> Vec<u8> {
        let count = self.extradata.partition_point(|(first, _)| *first <= frame.start);
        self.extradata[..count].last().map(|(_, bytes)| bytes.clone()).unwrap_or_default()
    }
}
