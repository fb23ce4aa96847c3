//! The first reading of a file: its digest, and whether it continues its former version.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::ensure;
use memchr::memmem;

use crate::digest::{Digest, Hasher};
use crate::stamp::{ChangedWhileRead, GROWTH_PAUSE, WriteStamp};

pub const PIECE_BYTES: u64 = 256 << 10;

/// The samples of a file are evenly spaced.
const SAMPLES: u64 = 8;
const SAMPLE_BYTES: usize = 32;
const VICINITY_BYTES: usize = 4 << 10;

/// Samples that are evenly spaced among the blocks with data. They replace those that a sparse
/// disk image lacks, because its other blocks have only zeros.
#[derive(Default)]
struct SpareSamples {
    /// Of every `2^level`-th block with data.
    samples: Vec<Option<Vec<u8>>>,
    level: u32,
    blocks: u64,
}

pub struct FileSurvey {
    pub digest: Digest,
    pub samples: Vec<Vec<u8>>,
    /// True if the file begins with its former version, or has half of its samples.
    pub continues: bool,
}

#[derive(Clone, Copy)]
pub struct FormerFile<'a> {
    pub digest: Digest,
    pub bytes: u64,
    pub samples: &'a [Vec<u8>],
}

/// Reads the bytes that a file had when it was opened.
#[derive(Clone, Copy)]
pub struct PrefixReader<'a> {
    pub file: &'a File,
    pub stamp: WriteStamp,
    pub offset: u64,
    pub is_interrupted: &'a AtomicBool,
}

impl PrefixReader<'_> {
    /// Also returns whether the file has grown meanwhile.
    pub fn survey(self, former: Option<FormerFile<'_>>) -> anyhow::Result<(FileSurvey, bool)> {
        let read = |former| {
            let survey = FileSurvey::read(self, self.stamp.bytes, former);
            let has_grown = self.stamp.has_grown(&self.file.metadata()?)?;
            anyhow::Ok((survey?, has_grown))
        };
        let (survey, has_grown) = read(former)?;
        if has_grown {
            std::thread::sleep(GROWTH_PAUSE);
            ensure!(read(None)?.0.digest == survey.digest, ChangedWhileRead);
        }
        Ok((survey, has_grown))
    }
}

impl Read for PrefixReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_interrupted.load(Ordering::Relaxed) {
            return Err(io::Error::other("interrupted"));
        }
        let bytes = match (self.stamp.bytes - self.offset).min(buffer.len() as u64) as usize {
            0 => 0,
            wanted => self.file.read_at(&mut buffer[..wanted], self.offset)?,
        };
        self.offset += bytes as u64;
        Ok(bytes)
    }
}

impl FileSurvey {
    fn read(mut file: impl Read, bytes: u64, former: Option<FormerFile<'_>>) -> io::Result<Self> {
        let (mut hasher, mut samples) = (Hasher::default(), Vec::new());
        let mut spare = SpareSamples::default();
        let known = former.map_or(&[][..], |former| former.samples);
        let mut sought: Vec<_> = known.iter().collect();
        let mut extends = former.is_some_and(|former| former.bytes == 0);
        let mut buffer = vec![0; bytes.min(PIECE_BYTES) as usize];
        for start in (0..bytes).step_by(PIECE_BYTES as usize) {
            let piece = &mut buffer[..(bytes - start).min(PIECE_BYTES) as usize];
            file.read_exact(piece)?;
            if let Some(former) = former.filter(|former| former.bytes > start)
                && let Some(end) = piece.get(..(former.bytes - start) as usize)
            {
                let mut prefix = hasher.clone();
                prefix.update(end);
                extends = prefix.finish() == former.digest;
            }
            hasher.update(piece);
            sought.retain(|sample| memmem::find(piece, sample).is_none());
            let offsets = (0..SAMPLES).filter_map(|it| (bytes / SAMPLES * it).checked_sub(start));
            let offsets = offsets.filter(|offset| *offset < PIECE_BYTES);
            samples.extend(offsets.filter_map(|offset| sample_near(piece, offset as usize)));
            spare.add(piece);
        }
        spare.fill(&mut samples);
        let is_similar = 2 * (known.len() - sought.len()) >= SAMPLES as usize;
        Ok(Self { digest: hasher.finish(), samples, continues: extends || is_similar })
    }
}

impl SpareSamples {
    fn add(&mut self, piece: &[u8]) {
        for (index, block) in piece.chunks(VICINITY_BYTES).enumerate() {
            let is_uniform = block[1..] == block[..block.len() - 1];
            if is_uniform {
                continue;
            }
            if self.blocks.is_multiple_of(1 << self.level) {
                self.samples.push(sample_near(piece, index * VICINITY_BYTES));
            }
            self.blocks += 1;
            if self.samples.len() as u64 == 2 * SAMPLES {
                self.samples = std::mem::take(&mut self.samples).into_iter().step_by(2).collect();
                self.level += 1;
            }
        }
    }

    fn fill(self, samples: &mut Vec<Vec<u8>>) {
        let spare: Vec<_> = self.samples.into_iter().flatten().collect();
        let wanted = (SAMPLES as usize - samples.len()).min(spare.len());
        for sample in (0..wanted).map(|index| &spare[index * spare.len() / wanted]) {
            if !samples.contains(sample) {
                samples.push(sample.clone());
            }
        }
    }
}

/// Returns bytes that occur only once in their vicinity. Unrelated files share padding and markup.
fn sample_near(piece: &[u8], offset: usize) -> Option<Vec<u8>> {
    let start = offset.min(piece.len().saturating_sub(SAMPLE_BYTES));
    let vicinity = start.saturating_sub(VICINITY_BYTES)..piece.len().min(start + VICINITY_BYTES);
    let mut candidates =
        piece[start..vicinity.end].as_chunks::<SAMPLE_BYTES>().0.iter().map(|it| &it[..]);
    let is_unique = |it: &&[u8]| memmem::find_iter(&piece[vicinity.clone()], it).nth(1).is_none();
    candidates.find(is_unique).map(<[u8]>::to_vec)
}
