//! WAV header parsing that finds the end of a file, and repairs unfinalized lengths.

use std::ops::Range;

/// Offset of the first chunk, after `RIFF`, the size and `WAVE`.
const FIRST_CHUNK: usize = 12;

/// A program that writes to a pipe cannot know the length, and writes 0 or at least this value.
const LENGTH_UNKNOWN: usize = 0x7fff_0000;

/// Format tags of the `fmt ` chunk.
const LAYER_II: u16 = 0x50;
const LAYER_III: u16 = 0x55;

#[derive(Debug, Default)]
pub struct Wav {
    /// Length of the file in bytes. Another file may follow it.
    pub length: usize,
    pub data: Range<usize>,
    format: u16,
    byte_rate: u32,
    block_align: u16,
    /// Bytes of samples that the header declares but the file lacks.
    missing_bytes: usize,
}

impl Wav {
    pub fn is_wav(file: &[u8]) -> bool {
        [&b"RIFF"[..], b"RF64", b"BW64"].iter().any(|magic| file.starts_with(magic))
            && file.get(8..FIRST_CHUNK) == Some(b"WAVE")
    }

    pub fn is_mpeg(&self) -> bool {
        [LAYER_II, LAYER_III].contains(&self.format)
    }

    /// Returns the actual and the declared duration in seconds, if the file is truncated.
    pub fn truncation(&self) -> Option<(f64, f64)> {
        let seconds = |bytes: usize| bytes as f64 / f64::from(self.byte_rate.max(1));
        (self.missing_bytes > 0)
            .then(|| (seconds(self.data.len()), seconds(self.data.len() + self.missing_bytes)))
    }

    /// Parses the header and patches the actual lengths into it.
    pub fn repair(file: &mut [u8]) -> Self {
        let mut wav = Self::default();
        let mut rf64_length = None;
        let mut chunk = FIRST_CHUNK;
        while let Some(header) = file.get(chunk..chunk + 8) {
            let name = [header[0], header[1], header[2], header[3]];
            let mut length = read_u32(header, 4) as usize;
            let start = chunk + 8;
            let rest = file.len() - start;
            if &name == b"data" && wav.data.is_empty() {
                if let Some(length64) = rf64_length.filter(|_| length == u32::MAX as usize) {
                    length = length64;
                }
                let is_unknown = length == 0 || length >= LENGTH_UNKNOWN && length > rest;
                if is_unknown || length > rest {
                    let whole = rest - rest % usize::from(wav.block_align.max(1));
                    wav.missing_bytes = if is_unknown { 0 } else { length - whole };
                    length = whole;
                }
                file[chunk + 4..start].copy_from_slice(&(length as u32).to_le_bytes());
                wav.data = start..start + length;
            }
            let end = start.saturating_add(length).min(file.len());
            let content = &file[start..end];
            match &name {
                // The 64-bit size of the file, and then that of the `data` chunk.
                b"ds64" if content.len() >= 16 => {
                    let length64 =
                        u64::from(read_u32(content, 8)) | u64::from(read_u32(content, 12)) << 32;
                    rf64_length = Some(usize::try_from(length64).unwrap_or(usize::MAX));
                }
                b"fmt " if content.len() >= 16 => {
                    wav.format = u16::from_le_bytes([content[0], content[1]]);
                    wav.byte_rate = read_u32(content, 8);
                    wav.block_align = u16::from_le_bytes([content[12], content[13]]);
                }
                // The start of a concatenated file.
                b"RIFF" | b"RF64" | b"BW64" if !wav.data.is_empty() => break,
                _ => {}
            }
            chunk = end.saturating_add(length % 2).min(file.len());
        }
        wav.length = chunk;
        // With its lengths patched, an RF64 or BW64 file is a plain one.
        file[..4].copy_from_slice(b"RIFF");
        file[4..8].copy_from_slice(&u32::MAX.to_le_bytes());
        wav
    }
}

fn read_u32(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}
