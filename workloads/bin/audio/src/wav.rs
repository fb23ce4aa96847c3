//! WAV encoder. The format is defined in "Multimedia Programming Interface and Data Specifications
//! 1.0" and, beyond two channels or 16 bits, by Microsoft's WAVE_FORMAT_EXTENSIBLE.

use crate::samples::{Samples, quantize};
use audio_decode::block::interleaved;
use audio_decode::{BitDepth, Spec, Tags};
use runtime::Failure;

/// Chunk IDs in the `INFO` list of a WAV file, and their Vorbis comment fields.
const INFO_FIELDS: [(&[u8; 4], &str); 10] = [
    (b"INAM", "TITLE"),
    (b"IART", "ARTIST"),
    (b"IPRD", "ALBUM"),
    (b"IPRT", "TRACKNUMBER"),
    (b"ICRD", "DATE"),
    (b"IGNR", "GENRE"),
    (b"ICMT", "COMMENT"),
    (b"ICOP", "COPYRIGHT"),
    (b"IMUS", "COMPOSER"),
    (b"ILNG", "LANGUAGE"),
];

/// Format tags, and the common end of their subformat GUIDs.
const INTEGER: u16 = 1;
const FLOAT: u16 = 3;
const EXTENSIBLE: u16 = 0xfffe;
const GUID_END: &[u8] = b"\0\0\0\0\x10\0\x80\0\0\xaa\0\x38\x9b\x71";

pub fn encode(mut samples: Samples, depth: BitDepth, tags: &Tags) -> Result<Vec<u8>, Failure> {
    let mut file = header(samples.spec, depth);
    let first = file.len();
    while let Some(block) = samples.next()? {
        for sample in interleaved(&block) {
            match depth {
                BitDepth::Float => file.extend((sample as f32).to_le_bytes()),
                // 8-bit samples are unsigned.
                BitDepth::Integer(8) => file.push((quantize(sample, 8) + 128) as u8),
                BitDepth::Integer(bits) => {
                    let bytes = quantize(sample, bits).to_le_bytes();
                    file.extend(&bytes[..bits as usize / 8]);
                }
            }
        }
    }
    let length = file.len() - first;
    file.resize(file.len() + length % 2, 0);
    // The tags come last, because some programs expect the samples at a fixed offset.
    file.extend(info_list(tags));
    let size = file.len();
    let mut set = |offset: usize, length: usize| match u32::try_from(length) {
        Ok(length) => {
            file[offset..offset + 4].copy_from_slice(&length.to_le_bytes());
            Ok(())
        }
        Err(_) => Err(Failure::Input("a WAV file is limited to 4 GiB; use flac or opus".into())),
    };
    set(first - 4, length)?;
    set(4, size - 8)?;
    Ok(file)
}

/// Returns a `LIST` chunk of type `INFO`, or nothing if WAV can store none of the tags.
fn info_list(tags: &Tags) -> Vec<u8> {
    let mut list = b"LIST\0\0\0\0INFO".to_vec();
    for (field, value) in tags.iter() {
        let Some((id, _)) = INFO_FIELDS.iter().find(|(_, known)| *known == field) else { continue };
        list.extend(*id);
        list.extend((value.len() as u32 + 1).to_le_bytes());
        list.extend(value.as_bytes());
        // A NUL terminator, and padding to an even length.
        list.resize(list.len() + 2 - value.len() % 2, 0);
    }
    let length = list.len() as u32 - 8;
    list[4..8].copy_from_slice(&length.to_le_bytes());
    if length > 4 { list } else { vec![] }
}

/// Returns the bytes before the samples, with zero for both sizes.
fn header(spec: Spec, depth: BitDepth) -> Vec<u8> {
    let channels = spec.channels() as u16;
    let (format, bits) = match depth {
        BitDepth::Integer(bits) => (INTEGER, bits as u16),
        BitDepth::Float => (FLOAT, 32),
    };
    let is_plain = channels <= 2 && bits <= 16;
    let frame_bytes = channels * bits / 8;
    let mut header = b"RIFF\0\0\0\0WAVEfmt ".to_vec();
    header.extend(if is_plain { 16_u32 } else { 40 }.to_le_bytes());
    header.extend(if is_plain { format } else { EXTENSIBLE }.to_le_bytes());
    header.extend(channels.to_le_bytes());
    header.extend(spec.rate.to_le_bytes());
    header.extend((spec.rate * u32::from(frame_bytes)).to_le_bytes());
    header.extend(frame_bytes.to_le_bytes());
    header.extend(bits.to_le_bytes());
    if !is_plain {
        header.extend(22_u16.to_le_bytes());
        header.extend(bits.to_le_bytes());
        header.extend(spec.layout.to_le_bytes());
        header.extend(format.to_le_bytes());
        header.extend(GUID_END);
    }
    header.extend(b"data\0\0\0\0");
    header
}
