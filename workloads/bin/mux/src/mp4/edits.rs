//! Edit lists: which parts of a track are shown, and when.

use super::atoms::Atom;
use crate::film::{Sample, converted, trimmed};
use shiguredo_mp4::boxes::ElstBox;

/// Pause in a track, in place of a time.
const EMPTY: i64 = -1;

/// Most edits of a track. Each makes a run of its own.
const EDITS_MAX: usize = 10_000;

#[derive(Default)]
pub struct Edits(Vec<Edit>);

/// A stretch of a track, in its own units.
struct Edit {
    /// Time at which the film shows it.
    at: i64,
    start: i64,
    end: i64,
}

impl Edits {
    /// Reads the list of a track. `per_second` are the units of the whole film.
    pub fn of(trak: &Atom<'_>, ticks_per_second: u32, per_second: u32) -> Self {
        let list = trak.find(b"edts").and_then(|edits| edits.find(b"elst"));
        let list: Option<ElstBox> = list.and_then(|list| list.decoded());
        let (mut at, mut edits) = (0_i64, vec![]);
        for entry in list.iter().flat_map(|list| &list.entries).take(EDITS_MAX) {
            let length = i64::try_from(entry.edit_duration).unwrap_or(i64::MAX);
            let length = converted(length, per_second.into(), ticks_per_second.into());
            if entry.media_time != EMPTY {
                // A recorder that did not know the length wrote 0.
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

    /// Returns the time at which a track begins, in its own units.
    pub fn start(&self) -> i64 {
        self.0.first().map_or(0, |edit| edit.at)
    }

    /// Returns the frames of each stretch, with the times of the film.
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
            trimmed(&moved.collect::<Vec<_>>())
        };
        self.0.iter().map(run).filter(|run| !run.is_empty()).collect()
    }
}
