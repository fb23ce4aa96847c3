//! Fragmented MP4, as live recorders write it: each `moof` box indexes the next few seconds.

use super::atoms::{Atom, atoms};
use crate::movie::Sample;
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

    /// Appends the samples that the fragments have for a track.
    pub fn add_samples(&self, track: u32, samples: &mut Vec<Sample>) {
        let last = samples.last().map_or(0, |last| last.time + i64::from(last.duration));
        let mut time = last;
        for (offset, moof) in &self.fragments {
            let moof = atoms(moof).next();
            // Without a base data offset, a fragment's samples follow those of the previous one.
            let mut at = *offset;
            let tracks = moof.iter().flat_map(|moof| atoms(moof.content));
            for traf in tracks.filter(|atom| atom.kind == *b"traf") {
                let Some(header) = traf.find(b"tfhd").and_then(|atom| atom.decoded::<TfhdBox>())
                else {
                    continue;
                };
                let base = match header.base_data_offset {
                    Some(base) => base,
                    None if header.default_base_is_moof => *offset,
                    None => at,
                };
                let start = traf.find(b"tfdt").and_then(|atom| atom.decoded::<TfdtBox>());
                let is_wanted = header.track_id == track;
                if let Some(start) = start.filter(|_| is_wanted) {
                    time = i64::try_from(start.base_media_decode_time).unwrap_or(time);
                }
                at = base;
                for trun in atoms(traf.content).filter_map(|atom| atom.decoded::<TrunBox>()) {
                    if let Some(shift) = trun.data_offset {
                        at = base.saturating_add_signed(shift.into());
                    }
                    if is_wanted {
                        samples.extend(self.samples(&header, &trun, &mut at, &mut time));
                    } else {
                        self.samples(&header, &trun, &mut at, &mut 0).for_each(drop);
                    }
                }
            }
        }
    }

    fn samples<'a>(
        &'a self,
        header: &'a TfhdBox,
        trun: &'a TrunBox,
        at: &'a mut u64,
        time: &'a mut i64,
    ) -> impl Iterator<Item = Sample> + 'a {
        let defaults = self.defaults.iter().find(|defaults| defaults.track_id == header.track_id);
        let default_flags = header
            .default_sample_flags
            .or(defaults.map(|defaults| defaults.default_sample_flags))
            .unwrap_or(SampleFlags::empty());
        let or_default =
            |own: Option<u32>, field: fn(&TrexBox) -> u32| own.or(defaults.map(field)).unwrap_or(0);
        let duration =
            or_default(header.default_sample_duration, |all| all.default_sample_duration);
        let size = or_default(header.default_sample_size, |all| all.default_sample_size);
        trun.samples.iter().enumerate().map(move |(index, entry)| {
            let first = trun.first_sample_flags.filter(|_| index == 0);
            let flags = first.or(entry.flags).unwrap_or(default_flags);
            let (bytes, duration) =
                (entry.size.unwrap_or(size), entry.duration.unwrap_or(duration));
            let pts = time.saturating_add(entry.composition_time_offset.unwrap_or(0));
            let found = Sample::new(*at, bytes, pts, duration, !flags.sample_is_non_sync_sample());
            *at = at.saturating_add(bytes.into());
            *time = time.saturating_add(duration.into());
            found
        })
    }
}
