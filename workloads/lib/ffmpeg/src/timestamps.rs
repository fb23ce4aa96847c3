//! Removes discontinuities from timestamps, as in concatenated files and spliced broadcasts.

use crate::NS_PER_SECOND;
use crate::packet::Packet;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A larger step back is a discontinuity, and a smaller one an overlap.
const BACK_MAX: i64 = NS_PER_SECOND / 2;

/// A larger step forward is a discontinuity, and a smaller one a gap. The first limit is ffmpeg's,
/// for formats such as MPEG-TS. Other formats exceed the second only if they are corrupt.
const FORWARD_MAX_IN_STREAMS: i64 = 10 * NS_PER_SECOND;
const FORWARD_MAX: i64 = 24 * 3_600 * NS_PER_SECOND;

pub struct Timestamps {
    /// The steps between two packets that are no discontinuity.
    steps: RangeInclusive<i64>,
    clocks: BTreeMap<usize, Clock>,
    /// The latest end of any packet.
    end: i64,
}

#[derive(Clone, Copy)]
struct Clock {
    /// Added to the track's timestamps.
    offset: i64,
    last: i64,
}

impl Timestamps {
    pub fn for_streams() -> Self {
        Self { steps: -BACK_MAX..=FORWARD_MAX_IN_STREAMS, ..Self::for_files() }
    }

    pub fn for_files() -> Self {
        Self { steps: -BACK_MAX..=FORWARD_MAX, clocks: BTreeMap::new(), end: i64::MIN }
    }

    /// Shifts the timestamps of the next packet.
    pub fn correct(&mut self, packet: &mut Packet) {
        let clock = self.clocks.get(&packet.track).copied();
        let mut offset = clock.map_or(0, |clock| clock.offset);
        // Presentation times increase reliably only from keyframe to keyframe.
        let time = packet.dts.or(packet.pts.filter(|_| packet.is_keyframe));
        if let Some(time) = time.filter(|_| !packet.is_discarded) {
            let continues = |offset: &i64| {
                let step = |clock: Clock| time.saturating_add(*offset).saturating_sub(clock.last);
                clock.is_none_or(|clock| self.steps.contains(&step(clock)))
            };
            if !continues(&offset) {
                // The offset of a track that has already jumped keeps both in sync.
                let shared = self.clocks.values().map(|clock| clock.offset).find(continues);
                offset = shared.unwrap_or(self.end.saturating_sub(time));
                packet.follows_discontinuity = true;
            }
            self.clocks.insert(packet.track, Clock { offset, last: time.saturating_add(offset) });
        }
        let shifted = |time: Option<i64>| crate::sys::time(time?.saturating_add(offset));
        (packet.pts, packet.dts) = (shifted(packet.pts), shifted(packet.dts));
        if let Some(time) = packet.pts.or(packet.dts) {
            self.end = self.end.max(time + packet.duration);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Corrects packets of one second, given as track and second.
    fn corrected(mut timestamps: Timestamps, packets: &[(usize, i64)]) -> Vec<i64> {
        let correct = |&(track, second): &(usize, i64)| {
            let dts = Some(second * NS_PER_SECOND);
            let mut packet = Packet { track, dts, duration: NS_PER_SECOND, ..Packet::default() };
            timestamps.correct(&mut packet);
            packet.dts.unwrap() / NS_PER_SECOND
        };
        packets.iter().map(correct).collect()
    }

    #[test]
    fn both_tracks_continue_in_sync_after_a_restart() {
        let packets = [(0, 7), (1, 7), (0, 8), (1, 8), (0, 0), (1, 1), (0, 1)];
        assert_eq!(corrected(Timestamps::for_streams(), &packets), [7, 7, 8, 8, 9, 10, 10]);
    }

    #[test]
    fn a_long_gap_is_a_discontinuity_only_in_a_stream() {
        let packets = [(0, 0), (0, 60), (0, 61)];
        assert_eq!(corrected(Timestamps::for_streams(), &packets), [0, 1, 2]);
        assert_eq!(corrected(Timestamps::for_files(), &packets), [0, 60, 61]);
    }

    #[test]
    fn one_corrupt_timestamp_does_not_shift_its_track() {
        let packets = [(0, 0), (1, 0), (0, 500), (1, 1), (0, 2), (1, 2)];
        assert_eq!(corrected(Timestamps::for_streams(), &packets), [0, 0, 1, 1, 2, 2]);
    }
}
