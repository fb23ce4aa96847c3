//! NAL units of H.264 and HEVC: each frame has several, each behind its length.

use crate::failure::Failure;
use crate::film::{Access, Sample};
use crate::part::{Codec, Coding};
use crate::slice::Slice;
use std::io::{Read, Seek};

/// Units before the picture of a frame: parameter sets and messages.
const UNITS_BEFORE_MAX: usize = 64;

/// Beginning of a unit in a stream without lengths (Annex B).
const START: [u8; 4] = [0, 0, 0, 1];

/// Longest message before a picture that is read, and the type of the one that marks a recovery
/// point: ITU-T H.264, D.1.8.
const MESSAGE_BYTES_MAX: u64 = 1 << 12;
const RECOVERY_POINT: usize = 6;

/// Returns the bytes of each length, if the codec has NAL units.
fn length_bytes(coding: &Coding) -> Option<usize> {
    let at = match coding.codec {
        Codec::H264 => 4,
        Codec::Hevc => 21,
        Codec::Vp8 | Codec::Vp9 | Codec::Av1 => return None,
    };
    Some(usize::from(coding.parameters.get(at)? & 3) + 1)
}

/// Finds the key frames with which a decoder can begin. A file also marks those of open groups.
pub fn find_access<R: Read + Seek>(
    slice: &mut Slice<R>,
    coding: &Coding,
    samples: &mut [Sample],
) -> Result<(), Failure> {
    let Some(length_bytes) = length_bytes(coding) else { return Ok(()) };
    for sample in samples.iter_mut().filter(|sample| sample.access != Access::None) {
        sample.access = access(slice, coding.codec, length_bytes, sample)?;
    }
    Ok(())
}

fn access<R: Read + Seek>(
    slice: &mut Slice<R>,
    codec: Codec,
    length_bytes: usize,
    sample: &Sample,
) -> Result<Access, Failure> {
    let (mut at, end) = (sample.offset, sample.offset + u64::from(sample.bytes));
    let mut is_recovery_point = false;
    for _ in 0..UNITS_BEFORE_MAX {
        let start = slice.read(at, length_bytes as u64 + 1)?;
        let (Some(first), true) = (start.get(length_bytes), at < end) else { break };
        let found = match codec {
            // ITU-T H.264, table 7-1.
            Codec::H264 => match first & 0x1f {
                5 => Some(Access::Closed),
                1..5 if is_recovery_point => Some(Access::OpenCounted),
                1..5 => Some(Access::None),
                6 => {
                    let length = length_of(&start[..length_bytes]) as u64;
                    let unit = at + length_bytes as u64 + 1;
                    let messages = slice.read(unit, length.min(MESSAGE_BYTES_MAX))?;
                    is_recovery_point |= has_recovery_point(&unescaped(&messages));
                    None
                }
                _ => None,
            },
            // ITU-T H.265, table 7-1.
            _ => match first >> 1 & 0x3f {
                19 | 20 => Some(Access::Closed),
                16..=18 | 21 => Some(Access::Open),
                0..16 => Some(Access::None),
                _ => None,
            },
        };
        if let Some(access) = found {
            return Ok(access);
        }
        at += (length_bytes + length_of(&start[..length_bytes])) as u64;
    }
    Ok(Access::None)
}

/// Returns whether all frames that are shown from this one on are exactly right, if a decoder
/// begins here.
fn has_recovery_point(mut messages: &[u8]) -> bool {
    loop {
        let mut numbers = [0; 2];
        for number in &mut numbers {
            // Each byte of 255 says that the number goes on.
            while let Some((byte, rest)) = messages.split_first() {
                *number += usize::from(*byte);
                messages = rest;
                if *byte < u8::MAX {
                    break;
                }
            }
        }
        let [kind, length] = numbers;
        let Some((content, rest)) = messages.split_at_checked(length) else { return false };
        // No frames until then, an exact match, and no broken link.
        match content.first() {
            Some(first) if kind == RECOVERY_POINT => return first >> 5 == 0b110,
            None if rest.is_empty() => return false,
            _ => messages = rest,
        }
    }
}

/// Removes the bytes that keep start codes out of a unit.
pub fn unescaped(unit: &[u8]) -> Vec<u8> {
    let is_escape =
        |index: usize| unit[index] == 3 && index >= 2 && unit[index - 2..index] == [0, 0];
    (0..unit.len()).filter(|index| !is_escape(*index)).map(|index| unit[index]).collect()
}

fn length_of(bytes: &[u8]) -> usize {
    bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte))
}

/// Returns a frame as a stream without lengths (Annex B), as many decoders read it.
pub fn annex_b(coding: &Coding, mut frame: &[u8]) -> Result<Vec<u8>, Failure> {
    let length_bytes = length_bytes(coding).ok_or_else(|| {
        Failure::film(format!("the parameters of {} are damaged", coding.codec.name()))
    })?;
    let mut stream = Vec::with_capacity(frame.len() + START.len());
    while let Some((length, rest)) = frame.split_at_checked(length_bytes) {
        // A damaged frame goes to the decoder as far as it is there.
        let (unit, rest) = rest.split_at(length_of(length).min(rest.len()));
        stream.extend(START);
        stream.extend(unit);
        frame = rest;
    }
    Ok(stream)
}

/// Returns the parameter sets of the coding in the same form.
pub fn parameter_sets(coding: &Coding) -> Result<Vec<u8>, Failure> {
    let sets = match coding.codec {
        Codec::H264 => sets_of_h264(&coding.parameters),
        Codec::Hevc => sets_of_hevc(&coding.parameters),
        Codec::Vp8 | Codec::Vp9 | Codec::Av1 => Some(vec![]),
    };
    sets.ok_or_else(|| Failure::film("the film is damaged: its parameter sets end too early"))
}

/// Reads `AVCDecoderConfigurationRecord` (ISO/IEC 14496-15, 5.3.3.1).
fn sets_of_h264(parameters: &[u8]) -> Option<Vec<u8>> {
    let (mut stream, mut rest) = (vec![], parameters.get(5..)?);
    for mask in [0x1f, 0xff] {
        let (count, after) = rest.split_first()?;
        rest = after;
        for _ in 0..count & mask {
            rest = add_set(&mut stream, rest)?;
        }
    }
    Some(stream)
}

/// Reads `HEVCDecoderConfigurationRecord` (ISO/IEC 14496-15, 8.3.3.1).
fn sets_of_hevc(parameters: &[u8]) -> Option<Vec<u8>> {
    let (arrays, mut rest) = parameters.get(22..)?.split_first()?;
    let mut stream = vec![];
    for _ in 0..*arrays {
        let (head, after) = rest.split_at_checked(3)?;
        rest = after;
        for _ in 0..length_of(&head[1..]) {
            rest = add_set(&mut stream, rest)?;
        }
    }
    Some(stream)
}

fn add_set<'a>(stream: &mut Vec<u8>, bytes: &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_at_checked(2)?;
    let (set, rest) = rest.split_at_checked(length_of(length))?;
    stream.extend(START);
    stream.extend(set);
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::part::Colours;

    fn coding(codec: Codec, parameters: &[u8]) -> Coding {
        Coding {
            codec,
            parameters: parameters.to_vec(),
            width: 16,
            height: 16,
            pixel_aspect: [1, 1],
            orientation: 1,
            colours: Colours::UNSPECIFIED,
        }
    }

    #[test]
    fn a_recovery_point_is_found_among_other_messages() {
        assert!(has_recovery_point(b"\x05\x02ab\x06\x01\xc4\x80"));
        // It needs two more frames; it is inexact; it is another message, or cut off.
        for other in [&b"\x06\x01\x70"[..], b"\x06\x01\x84", b"\x05\x01\xc4\x80", b"\x06\x01", b""]
        {
            assert!(!has_recovery_point(other), "{other:?}");
        }
        assert_eq!(unescaped(b"\0\0\x03\x01\x03"), b"\0\0\x01\x03");
    }

    #[test]
    fn lengths_become_start_codes() {
        let h264 = coding(Codec::H264, b"\x01\x64\0\x1f\xfd\xe1\0\x02\x67a\x01\0\x01\x68");
        assert_eq!(parameter_sets(&h264).unwrap(), b"\0\0\0\x01\x67a\0\0\0\x01\x68");
        assert_eq!(annex_b(&h264, b"\0\x01a\0\x02bc").unwrap(), b"\0\0\0\x01a\0\0\0\x01bc");
        assert_eq!(annex_b(&h264, b"\0\x09a").unwrap(), b"\0\0\0\x01a");
        let mut parameters = vec![0; 22];
        parameters[21] = 3;
        parameters.extend(b"\x01\x20\0\x02\0\x01v\0\x02sp");
        let hevc = coding(Codec::Hevc, &parameters);
        assert_eq!(parameter_sets(&hevc).unwrap(), b"\0\0\0\x01v\0\0\0\x01sp");
        for length in 0..parameters.len() {
            assert!(parameter_sets(&coding(Codec::Hevc, &parameters[..length])).is_err());
        }
    }
}
