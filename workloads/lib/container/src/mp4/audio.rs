//! Remuxes the audio track into an MP4 file of its own. The track's boxes are copied, so the audio
//! decoder sees the same edit list and codec configuration.

use super::atoms::{Atom, atoms, encode_box, find, read_u16, read_u32};
use super::edits::Edits;
use super::tables::{Chunk, Sizes, chunks};
use super::{Index, Track};
use crate::movie::{AudioTrack, NS_PER_SECOND, Sample, rescale};
use crate::recipe::Recipe;
use shiguredo_mp4::Encode;
use shiguredo_mp4::boxes::{StszBox, SttsBox};
use std::ops::Range;

/// The ancestors of the sample tables.
const CONTAINERS: [&[u8; 4]; 4] = [b"trak", b"mdia", b"minf", b"stbl"];

/// The payload of the new `mdat` box, as ranges of the input.
struct MediaData {
    chunks: Vec<Range<u64>>,
    /// Sample tables that replace the track's, if the input is fragmented.
    tables: Option<Vec<u8>>,
    /// A gap after the first sample, which audio demuxers ignore.
    gap: u32,
}

impl Index {
    /// Selects the audio track as ffmpeg does: an enabled one first, and then the most channels.
    pub(super) fn audio(
        &self,
        tracks: &[Track<'_>],
        movie_timescale: u32,
        length: u64,
    ) -> Option<AudioTrack> {
        let channels = |track: &Track<'_>| read_u16(track.entry.content, 16);
        let track = tracks.iter().rev().max_by_key(|track| (track.is_enabled, channels(track)))?;
        let content = match self.fragments.is_empty() {
            true => MediaData { chunks: chunk_ranges(track)?, tables: None, gap: 0 },
            false => self.defragment(track)?,
        };
        let start = Edits::of(&track.trak, track.timescale, movie_timescale).start();
        let ns = |time| rescale(time, track.timescale.into(), NS_PER_SECOND);
        let (start_ns, first_sample_ns) = (ns(start), ns(start.saturating_add(content.gap.into())));
        (!content.chunks.is_empty()).then(|| AudioTrack {
            file: self.file(track, &content, length),
            start_ns,
            first_sample_ns,
        })
    }

    fn file(&self, track: &Track<'_>, content: &MediaData, length: u64) -> Recipe {
        // `co64` offsets have a fixed size, so the header's length does not depend on them.
        let first = self.header(track, content, 0).len() as u64;
        let mut file = Recipe::default();
        file.add_literal(&self.header(track, content, first));
        for chunk in &content.chunks {
            // A truncated file lacks its last chunks.
            file.add_range(chunk.start.min(length)..chunk.end.min(length));
        }
        file
    }

    /// Returns all bytes before the media data, which starts at offset `start`.
    fn header(&self, track: &Track<'_>, content: &MediaData, start: u64) -> Vec<u8> {
        let mut offsets = (content.chunks.len() as u32).to_be_bytes().to_vec();
        offsets.splice(..0, [0; 4]);
        let mut at = start;
        for chunk in &content.chunks {
            offsets.extend(at.to_be_bytes());
            at += chunk.end - chunk.start;
        }
        let offsets = encode_box(b"co64", &offsets);
        let mvhd = find(&self.moov, b"moov").and_then(|moov| moov.find(b"mvhd"));
        let mut moov = mvhd.map_or_else(Vec::new, |mvhd| mvhd.whole.to_vec());
        moov.extend(rebuild(&track.trak, &offsets, content.tables.as_deref()));
        let mut header = self.ftyp.clone();
        header.extend(encode_box(b"moov", &moov));
        // A size of 1 means that a 64-bit size follows the type.
        header.extend(1_u32.to_be_bytes());
        header.extend(b"mdat");
        header.extend((at - start + 16).to_be_bytes());
        header
    }

    /// Builds plain sample tables from all fragments.
    fn defragment(&self, track: &Track<'_>) -> Option<MediaData> {
        let mut samples = super::tables::samples(&track.table).unwrap_or_default();
        self.fragments.add_samples(track.id, &mut samples);
        let (mut chunks, mut counts): (Vec<Range<u64>>, Vec<u32>) = Default::default();
        for Sample { offset, bytes, .. } in &samples {
            let end = offset.checked_add(u64::from(*bytes))?;
            match (chunks.last_mut(), counts.last_mut()) {
                (Some(last), Some(count)) if last.end == *offset => {
                    last.end = end;
                    *count += 1;
                }
                _ => {
                    chunks.push(*offset..end);
                    counts.push(1);
                }
            }
        }
        let deltas = SttsBox::from_sample_deltas(samples.iter().map(|sample| sample.duration));
        let entry_sizes = samples.iter().map(|sample| sample.bytes).collect();
        let mut tables = deltas.ok()?.encode_to_vec().ok()?;
        tables.extend(StszBox::Variable { entry_sizes }.encode_to_vec().ok()?);
        let mut runs = [0; 4].to_vec();
        runs.extend((counts.len() as u32).to_be_bytes());
        for (index, count) in counts.iter().enumerate() {
            runs.extend([index as u32 + 1, *count, 1].map(u32::to_be_bytes).as_flattened());
        }
        tables.extend(encode_box(b"stsc", &runs));
        // A live recording adds the video's delay to the duration of the first audio sample.
        let gap = match &samples[..] {
            [first, second, ..] => first.duration.saturating_sub(second.duration),
            _ => 0,
        };
        Some(MediaData { chunks, tables: Some(tables), gap })
    }
}

/// Copies a box, replacing its chunk offsets and, if given, its sample tables.
fn rebuild(atom: &Atom<'_>, offsets: &[u8], tables: Option<&[u8]>) -> Vec<u8> {
    let mut content = vec![];
    for inner in atoms(atom.content) {
        match &inner.kind {
            b"stco" | b"co64" => {}
            b"stts" | b"stsz" | b"stsc" | b"stz2" if tables.is_some() => {}
            kind if CONTAINERS.contains(&kind) => content.extend(rebuild(&inner, offsets, tables)),
            _ => content.extend(inner.whole),
        }
    }
    if atom.kind == *b"stbl" {
        content.extend(tables.unwrap_or_default());
        content.extend(offsets);
    }
    encode_box(&atom.kind, &content)
}

/// Returns the byte ranges of a track's chunks.
fn chunk_ranges(track: &Track<'_>) -> Option<Vec<Range<u64>>> {
    let mut sizes = Sizes::of(&track.table)?;
    let fixed_size = match sizes.fixed_size() {
        Some(1) => Some(pcm_frame_bytes(track.entry.content)?),
        fixed_size => fixed_size.map(u64::from),
    };
    let range = |Chunk { offset, samples }| {
        let bytes = match fixed_size {
            Some(fixed_size) => fixed_size * u64::from(samples),
            None => sizes.by_ref().take(samples as usize).map(u64::from).sum(),
        };
        Some(offset..offset.checked_add(bytes)?)
    };
    chunks(&track.table)?.into_iter().map(range).collect()
}

/// Returns the size of one PCM frame. QuickTime writes a sample size of 1 for PCM, and has the
/// actual size in the sample description.
fn pcm_frame_bytes(entry: &[u8]) -> Option<u64> {
    let (version, channels, bits) =
        (read_u16(entry, 8)?, read_u16(entry, 16)?, read_u16(entry, 18)?);
    let (packet, frame) = (read_u32(entry, 28).unwrap_or(0), read_u32(entry, 36).unwrap_or(0));
    Some(match version {
        1 if packet > 0 && frame > 0 => u64::from(frame / packet),
        _ => u64::from(channels) * u64::from(bits / 8),
    })
}
