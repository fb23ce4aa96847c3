//! Headers of WAV files: those that programs leave unfinished, those of long files (RF64 and BW64),
//! and what the decoders do not read in them.

use crate::names::Names;
use std::ops::Range;

/// Offset of the first chunk, behind `RIFF`, the length and `WAVE`.
const FIRST_CHUNK: usize = 12;

/// A program that writes to a pipe does not know the length. It leaves 0 there, or a number from
/// here on.
const LENGTH_UNKNOWN: usize = 0x7fff_0000;

/// Formats of samples, in the first bytes of the chunk `fmt `.
pub const GSM: u16 = 0x31;
const LAYER_II: u16 = 0x50;
const LAYER_III: u16 = 0x55;
const EXTENSIBLE: u16 = 0xfffe;

#[derive(Debug, Default)]
pub struct Wav {
    /// Bytes of the whole file, behind which another may follow.
    pub length: usize,
    pub data: Range<usize>,
    pub format: u16,
    /// Samples a second.
    pub rate: u32,
    /// Bytes a second.
    speed: u32,
    /// Whether there is a bit for each channel.
    pub has_speakers: bool,
    /// Bytes that the header promises, but that are not there.
    missing: usize,
    pub names: Names,
}

impl Wav {
    pub fn is_wav(file: &[u8]) -> bool {
        [&b"RIFF"[..], b"RF64", b"BW64"].iter().any(|form| file.starts_with(form))
            && file.get(8..FIRST_CHUNK) == Some(b"WAVE")
    }

    pub fn is_mpeg(&self) -> bool {
        [LAYER_II, LAYER_III].contains(&self.format)
    }

    /// Returns how many seconds are there, and how many were promised, if some are missing.
    pub fn missing(&self) -> Option<(f64, f64)> {
        let seconds = |bytes: usize| bytes as f64 / f64::from(self.speed.max(1));
        (self.missing > 0)
            .then(|| (seconds(self.data.len()), seconds(self.data.len() + self.missing)))
    }

    /// Reads the header, and writes true lengths into it.
    pub fn complete(file: &mut [u8]) -> Self {
        let mut wav = Self::default();
        let mut long_length = None;
        let mut chunk = FIRST_CHUNK;
        while let Some(header) = file.get(chunk..chunk + 8) {
            let name = [header[0], header[1], header[2], header[3]];
            let mut length = number(header, 4) as usize;
            let start = chunk + 8;
            let rest = file.len() - start;
            if &name == b"data" && wav.data.is_empty() {
                if let Some(long) = long_length.filter(|_| length == u32::MAX as usize) {
                    length = long;
                }
                let is_unknown = length == 0 || length >= LENGTH_UNKNOWN && length > rest;
                wav.missing = if is_unknown { 0 } else { length.saturating_sub(rest) };
                if is_unknown || length > rest {
                    length = rest;
                }
                file[chunk + 4..start].copy_from_slice(&(length as u32).to_le_bytes());
                wav.data = start..start + length;
            }
            let end = start.saturating_add(length).min(file.len());
            let content = &file[start..end];
            match &name {
                // The length of the file, and then that of the samples, in 64 bits.
                b"ds64" if content.len() >= 16 => {
                    let long = u64::from(number(content, 8)) | u64::from(number(content, 12)) << 32;
                    long_length = Some(usize::try_from(long).unwrap_or(usize::MAX));
                }
                b"fmt " if content.len() >= 16 => {
                    wav.format = u16::from_le_bytes([content[0], content[1]]);
                    (wav.rate, wav.speed) = (number(content, 4), number(content, 8));
                    wav.has_speakers =
                        wav.format == EXTENSIBLE && content.len() >= 24 && number(content, 20) != 0;
                }
                b"LIST" if content.starts_with(b"INFO") => wav.names.add_info(&content[4..]),
                b"id3 " | b"ID3 " => wav.names.add_id3(content),
                // The next of several files that were joined.
                b"RIFF" | b"RF64" | b"BW64" if !wav.data.is_empty() => break,
                _ => {}
            }
            chunk = end.saturating_add(length % 2).min(file.len());
        }
        wav.length = chunk;
        // The decoder needs the usual name, and stops at the length of the file.
        file[..4].copy_from_slice(b"RIFF");
        file[4..8].copy_from_slice(&u32::MAX.to_le_bytes());
        wav
    }
}

fn number(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}
