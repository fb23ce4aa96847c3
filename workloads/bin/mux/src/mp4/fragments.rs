//! Fragments of a file that was written while it was recorded: each `moof` has the tables of the
//! next seconds.

use super::atoms::{Atom, atoms};
use super::sample;
use crate::film::Sample;
use shiguredo_mp4::SampleFlags;
use shiguredo_mp4::boxes::{TfdtBox, TfhdBox, TrexBox, TrunBox};

#[derive(Default)]
pub struct Fragments {
    defaults: Vec<TrexBox>,
    /// Offset and bytes of each `moof`.
    fragments: Vec<(u64, Vec<u8>)>,
}

impl Fragments {
    pub fn new(defaults: &Atom<'_>) -> Self {
        let defaults = atoms(defaults.content).filter_map(|atom| atom.decoded()).collect();
        Self { defaults, fragments: vec![] }
    }

    pub fn add(&mut self, offset: u64, moof: Vec<u8>) {
        self.fragments.push((offset, moof));
    }

    pub fn is_empty(&self) -> bool {
        self.fragments.is_empty()
    }

    /// Adds the samples of a track, behind those of its own table.
    pub fn add_samples(&self, track: u32, samples: &mut Vec<Sample>) {
        let last = samples.last().map_or(0, |last| last.time + i64::from(last.duration));
        let mut time = last;
        for (offset, moof) in &self.fragments {
            let moof = atoms(moof).next();
            // Samples without a place of their own lie behind those before them.
            let mut at = *offset;
            let tracks = moof.iter().flat_map(|moof| atoms(moof.content));
            for run in tracks.filter(|atom| atom.kind == *b"traf") {
                let Some(header) = run.find(b"tfhd").and_then(|atom| atom.decoded::<TfhdBox>())
                else {
                    continue;
                };
                let base = match header.base_data_offset {
                    Some(base) => base,
                    None if header.default_base_is_moof => *offset,
                    None => at,
                };
                let start = run.find(b"tfdt").and_then(|atom| atom.decoded::<TfdtBox>());
                let is_wanted = header.track_id == track;
                if let Some(start) = start.filter(|_| is_wanted) {
                    time = i64::try_from(start.base_media_decode_time).unwrap_or(time);
                }
                at = base;
                for table in atoms(run.content).filter_map(|atom| atom.decoded::<TrunBox>()) {
                    if let Some(shift) = table.data_offset {
                        at = base.saturating_add_signed(shift.into());
                    }
                    if is_wanted {
                        samples.extend(self.samples(&header, &table, &mut at, &mut time));
                    } else {
                        self.samples(&header, &table, &mut at, &mut 0).for_each(drop);
                    }
                }
            }
        }
    }

    fn samples<'a>(
        &'a self,
        header: &'a TfhdBox,
        table: &'a TrunBox,
        at: &'a mut u64,
        time: &'a mut i64,
    ) -> impl Iterator<Item = Sample> + 'a {
        let defaults = self.defaults.iter().find(|defaults| defaults.track_id == header.track_id);
        let usual_flags = header
            .default_sample_flags
            .or(defaults.map(|defaults| defaults.default_sample_flags))
            .unwrap_or(SampleFlags::empty());
        let usual = |own: Option<u32>, of_all: fn(&TrexBox) -> u32| {
            own.or(defaults.map(of_all)).unwrap_or(0)
        };
        let duration = usual(header.default_sample_duration, |all| all.default_sample_duration);
        let size = usual(header.default_sample_size, |all| all.default_sample_size);
        table.samples.iter().enumerate().map(move |(index, entry)| {
            let first = table.first_sample_flags.filter(|_| index == 0);
            let flags = first.or(entry.flags).unwrap_or(usual_flags);
            let (bytes, duration) =
                (entry.size.unwrap_or(size), entry.duration.unwrap_or(duration));
            let shown = time.saturating_add(entry.composition_time_offset.unwrap_or(0));
            let found = sample(*at, bytes, shown, duration, !flags.sample_is_non_sync_sample());
            *at = at.saturating_add(bytes.into());
            *time = time.saturating_add(duration.into());
            found
        })
    }
}
