//! Length-prefixed NAL units of H.264 and HEVC.

use crate::movie::{RandomAccess, Sample};
use crate::segment::{Codec, CodecParams};
use crate::slice::Slice;
use runtime::Failure;
use std::io::{Read, Seek};

/// NAL units that are examined before a frame's first slice: parameter sets and SEI messages.
const UNITS_BEFORE_MAX: usize = 64;

/// The start code of Annex B.
const START_CODE: [u8; 4] = [0, 0, 0, 1];

/// Bytes that are read of an SEI NAL unit, and the payload type of a recovery point: ITU-T H.264,
/// D.1.8.
const SEI_BYTES_MAX: u64 = 1 << 12;
const RECOVERY_POINT: usize = 6;

/// Returns the size of the length prefix, if the codec has NAL units.
fn length_bytes(params: &CodecParams) -> Option<usize> {
    let at = match params.codec {
        Codec::H264 => 4,
        Codec::Hevc => 21,
        Codec::Vp8 | Codec::Vp9 | Codec::Av1 => return None,
    };
    Some(usize::from(params.extradata.get(at)? & 3) + 1)
}

/// Determines the kind of each keyframe. Containers do not distinguish open and closed GOPs.
pub fn classify_keyframes<R: Read + Seek>(
    slice: &mut Slice<R>,
    params: &CodecParams,
    samples: &mut [Sample],
) -> Result<(), Failure> {
    let Some(length_bytes) = length_bytes(params) else { return Ok(()) };
    for sample in samples.iter_mut().filter(|sample| sample.access != RandomAccess::None) {
        sample.access = access(slice, params.codec, length_bytes, sample)?;
    }
    Ok(())
}

fn access<R: Read + Seek>(
    slice: &mut Slice<R>,
    codec: Codec,
    length_bytes: usize,
    sample: &Sample,
) -> Result<RandomAccess, Failure> {
    let (mut at, end) = (sample.offset, sample.offset + u64::from(sample.bytes));
    let mut is_recovery_point = false;
    for _ in 0..UNITS_BEFORE_MAX {
        let start = slice.read(at, length_bytes as u64 + 1)?;
        let (Some(first), true) = (start.get(length_bytes), at < end) else { break };
        let found = match codec {
            // ITU-T H.264, table 7-1.
            Codec::H264 => match first & 0x1f {
                5 => Some(RandomAccess::ClosedGop),
                1..5 if is_recovery_point => Some(RandomAccess::RecoveryPoint),
                1..5 => Some(RandomAccess::None),
                6 => {
                    let length = big_endian(&start[..length_bytes]) as u64;
                    let unit = at + length_bytes as u64 + 1;
                    let messages = slice.read(unit, length.min(SEI_BYTES_MAX))?;
                    is_recovery_point |= has_recovery_point(&unescape(&messages));
                    None
                }
                _ => None,
            },
            // ITU-T H.265, table 7-1.
            _ => match first >> 1 & 0x3f {
                19 | 20 => Some(RandomAccess::ClosedGop),
                16..=18 | 21 => Some(RandomAccess::OpenGop),
                0..16 => Some(RandomAccess::None),
                _ => None,
            },
        };
        if let Some(access) = found {
            return Ok(access);
        }
        at += (length_bytes + big_endian(&start[..length_bytes])) as u64;
    }
    Ok(RandomAccess::None)
}

/// Returns whether the SEI messages have a recovery point that is exact from this frame on.
fn has_recovery_point(mut messages: &[u8]) -> bool {
    loop {
        let mut numbers = [0; 2];
        for number in &mut numbers {
            // A byte of 255 continues the number.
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
        // `recovery_frame_cnt` is 0, `exact_match_flag` is set, and `broken_link_flag` is not.
        match content.first() {
            Some(first) if kind == RECOVERY_POINT => return first >> 5 == 0b110,
            None if rest.is_empty() => return false,
            _ => messages = rest,
        }
    }
}

/// Removes the emulation prevention bytes.
pub fn unescape(unit: &[u8]) -> Vec<u8> {
    let is_escape =
        |index: usize| unit[index] == 3 && index >= 2 && unit[index - 2..index] == [0, 0];
    (0..unit.len()).filter(|index| !is_escape(*index)).map(|index| unit[index]).collect()
}

fn big_endian(bytes: &[u8]) -> usize {
    bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte))
}

/// Converts a frame to an Annex B byte stream.
pub fn annex_b(params: &CodecParams, mut frame: &[u8]) -> Result<Vec<u8>, Failure> {
    let length_bytes = length_bytes(params).ok_or_else(|| {
        Failure::input(format!("the {} configuration record is corrupt", params.codec.name()))
    })?;
    let mut stream = Vec::with_capacity(frame.len() + START_CODE.len());
    while let Some((length, rest)) = frame.split_at_checked(length_bytes) {
        // A truncated unit is passed on to the decoder as it is.
        let (unit, rest) = rest.split_at(big_endian(length).min(rest.len()));
        stream.extend(START_CODE);
        stream.extend(unit);
        frame = rest;
    }
    Ok(stream)
}

/// Returns the parameter sets as an Annex B byte stream.
pub fn parameter_sets(params: &CodecParams) -> Result<Vec<u8>, Failure> {
    let sets = match params.codec {
        Codec::H264 => avcc_sets(&params.extradata),
        Codec::Hevc => hvcc_sets(&params.extradata),
        Codec::Vp8 | Codec::Vp9 | Codec::Av1 => Some(vec![]),
    };
    sets.ok_or_else(|| Failure::input("the video is corrupt: its parameter sets are truncated"))
}

/// Reads `AVCDecoderConfigurationRecord` (ISO/IEC 14496-15, 5.3.3.1).
fn avcc_sets(extradata: &[u8]) -> Option<Vec<u8>> {
    let (mut stream, mut rest) = (vec![], extradata.get(5..)?);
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
fn hvcc_sets(extradata: &[u8]) -> Option<Vec<u8>> {
    let (arrays, mut rest) = extradata.get(22..)?.split_first()?;
    let mut stream = vec![];
    for _ in 0..*arrays {
        let (head, after) = rest.split_at_checked(3)?;
        rest = after;
        for _ in 0..big_endian(&head[1..]) {
            rest = add_set(&mut stream, rest)?;
        }
    }
    Some(stream)
}

fn add_set<'a>(stream: &mut Vec<u8>, bytes: &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_at_checked(2)?;
    let (set, rest) = rest.split_at_checked(big_endian(length))?;
    stream.extend(START_CODE);
    stream.extend(set);
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(codec: Codec, extradata: &[u8]) -> CodecParams {
        CodecParams { extradata: extradata.to_vec(), ..CodecParams::new(codec, (16, 16)) }
    }

    #[test]
    fn a_recovery_point_is_found_among_other_messages() {
        assert!(has_recovery_point(b"\x05\x02ab\x06\x01\xc4\x80"));
        // A later recovery, an inexact match, another payload type, and truncated messages.
        for other in [&b"\x06\x01\x70"[..], b"\x06\x01\x84", b"\x05\x01\xc4\x80", b"\x06\x01", b""]
        {
            assert!(!has_recovery_point(other), "{other:?}");
        }
        assert_eq!(unescape(b"\0\0\x03\x01\x03"), b"\0\0\x01\x03");
    }

    #[test]
    fn lengths_become_start_codes() {
        let h264 = params(Codec::H264, b"\x01\x64\0\x1f\xfd\xe1\0\x02\x67a\x01\0\x01\x68");
        assert_eq!(parameter_sets(&h264).unwrap(), b"\0\0\0\x01\x67a\0\0\0\x01\x68");
        assert_eq!(annex_b(&h264, b"\0\x01a\0\x02bc").unwrap(), b"\0\0\0\x01a\0\0\0\x01bc");
        assert_eq!(annex_b(&h264, b"\0\x09a").unwrap(), b"\0\0\0\x01a");
        let mut extradata = vec![0; 22];
        extradata[21] = 3;
        extradata.extend(b"\x01\x20\0\x02\0\x01v\0\x02sp");
        let hevc = params(Codec::Hevc, &extradata);
        assert_eq!(parameter_sets(&hevc).unwrap(), b"\0\0\0\x01v\0\0\0\x01sp");
        for length in 0..extradata.len() {
            assert!(parameter_sets(&params(Codec::Hevc, &extradata[..length])).is_err());
        }
    }
}
