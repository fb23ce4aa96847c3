//! Writes WAV files.
//! The format is in "Multimedia Programming Interface and Data Specifications 1.0" and, for more
//! than two channels or 16 bits, in Microsoft's description of WAVE_FORMAT_EXTENSIBLE.

use crate::decode::{Depth, rounded};
use crate::failure::Failure;
use crate::names::Names;
use crate::samples::{Samples, frames};

/// Formats of samples, and the last bytes of their GUIDs.
const INTEGER: u16 = 1;
const FLOAT: u16 = 3;
const EXTENSIBLE: u16 = 0xfffe;
const GUID_END: &[u8] = b"\0\0\0\0\x10\0\x80\0\0\xaa\0\x38\x9b\x71";

pub fn encode(mut samples: Samples, depth: Depth, names: &Names) -> Result<Vec<u8>, Failure> {
    let mut file = header(&samples, depth);
    let first = file.len();
    while let Some(block) = samples.next()? {
        for index in 0..frames(&block) {
            for sample in block.iter().map(|channel| channel[index]) {
                match depth {
                    Depth::Float => file.extend((sample as f32).to_le_bytes()),
                    // Samples of 8 bits have no sign.
                    Depth::Integer(8) => file.push((rounded(sample, 8) + 128) as u8),
                    Depth::Integer(bits) => {
                        let bytes = rounded(sample, bits).to_le_bytes();
                        file.extend(&bytes[..bits as usize / 8]);
                    }
                }
            }
        }
    }
    let length = file.len() - first;
    file.resize(file.len() + length % 2, 0);
    // Behind the samples, so that programs find these where they expect them.
    file.extend(names.info());
    let size = file.len();
    let mut set = |offset: usize, length: usize| match u32::try_from(length) {
        Ok(length) => {
            file[offset..offset + 4].copy_from_slice(&length.to_le_bytes());
            Ok(())
        }
        Err(_) => Err(Failure::Sound("a WAV file has at most 4 GiB; write flac or opus".into())),
    };
    set(first - 4, length)?;
    set(4, size - 8)?;
    Ok(file)
}

/// Returns the file up to its samples. The lengths are still zero.
fn header(samples: &Samples, depth: Depth) -> Vec<u8> {
    let channels = samples.channels() as u16;
    let (format, bits) = match depth {
        Depth::Integer(bits) => (INTEGER, bits as u16),
        Depth::Float => (FLOAT, 32),
    };
    let is_plain = channels <= 2 && bits <= 16;
    let frame_bytes = channels * bits / 8;
    let mut header = b"RIFF\0\0\0\0WAVEfmt ".to_vec();
    header.extend(if is_plain { 16_u32 } else { 40 }.to_le_bytes());
    header.extend(if is_plain { format } else { EXTENSIBLE }.to_le_bytes());
    header.extend(channels.to_le_bytes());
    header.extend(samples.rate.to_le_bytes());
    header.extend((samples.rate * u32::from(frame_bytes)).to_le_bytes());
    header.extend(frame_bytes.to_le_bytes());
    header.extend(bits.to_le_bytes());
    if !is_plain {
        header.extend(22_u16.to_le_bytes());
        header.extend(bits.to_le_bytes());
        header.extend(samples.speakers.to_le_bytes());
        header.extend(format.to_le_bytes());
        header.extend(GUID_END);
    }
    header.extend(b"data\0\0\0\0");
    header
}
