//! Edit lists, which map ranges of a track to the movie's timeline.

use super::atoms::Atom;
use crate::movie::{Sample, decodable, rescale};
use shiguredo_mp4::boxes::ElstBox;

/// The media time of an empty edit, which is a gap.
const EMPTY: i64 = -1;

/// Limit of a track's edits. Each one becomes a run of frames.
const EDITS_MAX: usize = 10_000;

#[derive(Default)]
pub struct Edits(Vec<Edit>);

/// A range of a track, in the track's timescale.
struct Edit {
    /// Start on the movie's timeline.
    at: i64,
    start: i64,
    end: i64,
}

impl Edits {
    /// Reads the edit list of a track.
    pub fn of(trak: &Atom<'_>, timescale: u32, movie_timescale: u32) -> Self {
        let list = trak.find(b"edts").and_then(|edits| edits.find(b"elst"));
        let list: Option<ElstBox> = list.and_then(|list| list.decoded());
        let (mut at, mut edits) = (0_i64, vec![]);
        for entry in list.iter().flat_map(|list| &list.entries).take(EDITS_MAX) {
            let length = i64::try_from(entry.edit_duration).unwrap_or(i64::MAX);
            let length = rescale(length, movie_timescale.into(), timescale.into());
            if entry.media_time != EMPTY {
                // A recorder that does not know the duration writes 0.
                let end = match length {
                    0 => i64::MAX,
                    length => entry.media_time.saturating_add(length),
                };
                edits.push(Edit { at, start: entry.media_time, end });
            }
            at = at.saturating_add(length);
        }
        Self(edits)
    }

    /// Returns the start time of the track, in its own timescale.
    pub fn start(&self) -> i64 {
        self.0.first().map_or(0, |edit| edit.at)
    }

    /// Returns the frames of each edit, with their times on the movie's timeline.
    pub fn applied(&self, samples: &[Sample]) -> Vec<Vec<Sample>> {
        if self.0.is_empty() {
            return vec![samples.to_vec()];
        }
        let run = |edit: &Edit| {
            let is_shown = |sample: &Sample| (edit.start..edit.end).contains(&sample.time);
            let moved = samples.iter().map(|sample| Sample {
                time: sample.time.saturating_sub(edit.start).saturating_add(edit.at),
                is_shown: is_shown(sample),
                ..*sample
            });
            decodable(&moved.collect::<Vec<_>>())
        };
        self.0.iter().map(run).filter(|run| !run.is_empty()).collect()
    }
}
