//! Recipe of a file with the sound of a film alone. It keeps the track as it is, so that the reader
//! of the new file finds all that the film says about its sound.

use super::atoms::{Atom, atoms, boxed, find, number, short};
use super::edits::Edits;
use super::tables::{Chunk, Sizes, chunks};
use super::{Index, Track};
use crate::film::{NS_PER_SECOND, Sample, Sound, converted};
use crate::recipe::Recipe;
use shiguredo_mp4::Encode;
use shiguredo_mp4::boxes::{StszBox, SttsBox};
use std::ops::Range;

/// Boxes that contain the table of samples.
const CONTAINERS: [&[u8; 4]; 4] = [b"trak", b"mdia", b"minf", b"stbl"];

/// Content of `mdat`, with its place in the film.
struct Content {
    chunks: Vec<Range<u64>>,
    /// Tables that replace those of the track: of a film in fragments.
    tables: Option<Vec<u8>>,
    /// Time between the first samples and the others, which readers of sound ignore.
    pause: u32,
}

impl Index {
    /// Selects the sound as ffmpeg does: with the most channels, but an enabled one first.
    pub(super) fn sound(
        &self,
        tracks: &[Track<'_>],
        per_second: u32,
        length: u64,
    ) -> Option<Sound> {
        let channels = |track: &Track<'_>| short(track.entry.content, 16);
        let track = tracks.iter().rev().max_by_key(|track| (track.is_enabled, channels(track)))?;
        let content = match self.fragments.is_empty() {
            true => Content { chunks: stretches(track)?, tables: None, pause: 0 },
            false => self.collected(track)?,
        };
        let start = Edits::of(&track.trak, track.ticks_per_second, per_second).start();
        let ns = |time| converted(time, track.ticks_per_second.into(), NS_PER_SECOND);
        let (start_ns, heard_ns) = (ns(start), ns(start.saturating_add(content.pause.into())));
        (!content.chunks.is_empty()).then(|| Sound {
            file: self.file(track, &content, length),
            start_ns,
            heard_ns,
        })
    }

    fn file(&self, track: &Track<'_>, content: &Content, length: u64) -> Recipe {
        // The offsets have a fixed length, so the first head is as long as the second.
        let first = self.head(track, content, 0).len() as u64;
        let mut file = Recipe::default();
        file.add_literal(&self.head(track, content, first));
        for chunk in &content.chunks {
            // Of a film that was cut off, the last chunks are missing.
            file.add_range(chunk.start.min(length)..chunk.end.min(length));
        }
        file
    }

    /// Returns all bytes before the content, which begins at `start`.
    fn head(&self, track: &Track<'_>, content: &Content, start: u64) -> Vec<u8> {
        let mut offsets = (content.chunks.len() as u32).to_be_bytes().to_vec();
        offsets.splice(..0, [0; 4]);
        let mut at = start;
        for chunk in &content.chunks {
            offsets.extend(at.to_be_bytes());
            at += chunk.end - chunk.start;
        }
        let offsets = boxed(b"co64", &offsets);
        let header = find(&self.moov, b"moov").and_then(|moov| moov.find(b"mvhd"));
        let mut moov = header.map_or_else(Vec::new, |header| header.whole.to_vec());
        moov.extend(rebuilt(&track.trak, &offsets, content.tables.as_deref()));
        let mut head = self.kind.clone();
        head.extend(boxed(b"moov", &moov));
        // A long `mdat`: a length of 1, and the true one behind the name.
        head.extend(1_u32.to_be_bytes());
        head.extend(b"mdat");
        head.extend((at - start + 16).to_be_bytes());
        head
    }

    /// Collects the samples of all fragments.
    fn collected(&self, track: &Track<'_>) -> Option<Content> {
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
            [index as u32 + 1, *count, 1]
                .iter()
                .for_each(|number| runs.extend(number.to_be_bytes()));
        }
        tables.extend(boxed(b"stsc", &runs));
        // A live recording has the delay of its picture in the duration of the first samples.
        let pause = match &samples[..] {
            [first, second, ..] => first.duration.saturating_sub(second.duration),
            _ => 0,
        };
        Some(Content { chunks, tables: Some(tables), pause })
    }
}

/// Copies a box with other offsets, and perhaps with other tables.
fn rebuilt(atom: &Atom<'_>, offsets: &[u8], tables: Option<&[u8]>) -> Vec<u8> {
    let mut content = vec![];
    for inner in atoms(atom.content) {
        match &inner.kind {
            b"stco" | b"co64" => {}
            b"stts" | b"stsz" | b"stsc" | b"stz2" if tables.is_some() => {}
            kind if CONTAINERS.contains(&kind) => content.extend(rebuilt(&inner, offsets, tables)),
            _ => content.extend(inner.whole),
        }
    }
    if atom.kind == *b"stbl" {
        content.extend(tables.unwrap_or_default());
        content.extend(offsets);
    }
    boxed(&atom.kind, &content)
}

/// Returns where the chunks of a track are.
fn stretches(track: &Track<'_>) -> Option<Vec<Range<u64>>> {
    let mut sizes = Sizes::of(&track.table)?;
    let each = match sizes.each() {
        Some(1) => Some(bytes_of_sample(track.entry.content)?),
        each => each.map(u64::from),
    };
    let stretch = |Chunk { offset, samples }| {
        let bytes = match each {
            Some(each) => each * u64::from(samples),
            None => sizes.by_ref().take(samples as usize).map(u64::from).sum(),
        };
        Some(offset..offset.checked_add(bytes)?)
    };
    chunks(&track.table)?.into_iter().map(stretch).collect()
}

/// Returns the length of a sample of all channels. QuickTime writes 1 for plain samples, and has
/// their true length in the sample entry.
fn bytes_of_sample(entry: &[u8]) -> Option<u64> {
    let (version, channels, bits) = (short(entry, 8)?, short(entry, 16)?, short(entry, 18)?);
    let (packet, frame) = (number(entry, 28).unwrap_or(0), number(entry, 36).unwrap_or(0));
    Some(match version {
        1 if packet > 0 && frame > 0 => u64::from(frame / packet),
        _ => u64::from(channels) * u64::from(bits / 8),
    })
}
