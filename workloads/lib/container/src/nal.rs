//! NAL units of H.264 and HEVC: length-prefixed as in MP4, or with the start codes of Annex B.

use crate::movie::RandomAccess;
use crate::segment::{Codec, CodecParams};
use memchr::memmem;

/// The start code of Annex B.
const START_CODE: [u8; 3] = [0, 0, 1];

/// Bytes that are read of an SEI NAL unit, and the payload type of a recovery point: ITU-T H.264,
/// D.1.8.
const SEI_BYTES_MAX: usize = 1 << 12;
const RECOVERY_POINT: usize = 6;

/// Returns the size of the length prefix, or `None` if the frames have start codes.
fn length_bytes(params: &CodecParams) -> Option<usize> {
    let record = &params.extradata;
    let is_annex_b = record.starts_with(&START_CODE) || record.starts_with(&[0, 0, 0, 1]);
    let at = if params.codec == Codec::H264 { 4 } else { 21 };
    record.get(at).filter(|_| !is_annex_b).map(|byte| usize::from(byte & 3) + 1)
}

/// Splits a frame into NAL units. A truncated unit is returned as it is.
fn units(length_bytes: Option<usize>, mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    let next = move || {
        let (unit, after) = match length_bytes {
            Some(bytes) => {
                let (length, after) = rest.split_at_checked(bytes)?;
                after.split_at(big_endian(length).min(after.len()))
            }
            None => {
                let after = &rest[memmem::find(rest, &START_CODE)? + START_CODE.len()..];
                after.split_at(memmem::find(after, &START_CODE).unwrap_or(after.len()))
            }
        };
        rest = after;
        // Zeros at the end are padding, or the first byte of a long start code.
        Some(&unit[..unit.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)])
    };
    std::iter::from_fn(next).filter(|unit| !unit.is_empty())
}

/// Determines the kind of a keyframe. Containers do not distinguish open and closed GOPs.
pub(crate) fn access(params: &CodecParams, frame: &[u8]) -> RandomAccess {
    let mut is_recovery_point = false;
    let classify = |unit: &[u8]| match params.codec {
        // ITU-T H.264, table 7-1.
        Codec::H264 => match unit[0] & 0x1f {
            5 => Some(RandomAccess::ClosedGop),
            1..5 if is_recovery_point => Some(RandomAccess::RecoveryPoint),
            1..5 => Some(RandomAccess::None),
            6 => {
                let messages = &unit[1..unit.len().min(SEI_BYTES_MAX)];
                is_recovery_point |= has_recovery_point(&unescape(messages));
                None
            }
            _ => None,
        },
        // ITU-T H.265, table 7-1.
        _ => match unit[0] >> 1 & 0x3f {
            19 | 20 => Some(RandomAccess::ClosedGop),
            16..=18 | 21 => Some(RandomAccess::OpenGop),
            0..16 => Some(RandomAccess::None),
            _ => None,
        },
    };
    units(length_bytes(params), frame).find_map(classify).unwrap_or(RandomAccess::None)
}

/// Returns the sequence parameter set in a frame.
pub fn frame_sps<'a>(params: &CodecParams, frame: &'a [u8]) -> Option<&'a [u8]> {
    units(length_bytes(params), frame).find(|unit| is_sps(params.codec, unit))
}

/// Returns the sequence parameter set in the extradata.
pub fn extradata_sps(params: &CodecParams) -> Option<&[u8]> {
    parameter_sets(params)?.into_iter().find(|unit| is_sps(params.codec, unit))
}

fn is_sps(codec: Codec, unit: &[u8]) -> bool {
    unit.first().is_some_and(|header| match codec {
        Codec::H264 => header & 0x1f == 7,
        _ => header >> 1 & 0x3f == 33,
    })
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
pub fn annex_b(params: &CodecParams, frame: &[u8]) -> Vec<u8> {
    with_start_codes(units(length_bytes(params), frame))
}

/// Returns the parameter sets of the extradata as an Annex B byte stream, unless they are corrupt.
pub fn annex_b_extradata(params: &CodecParams) -> Option<Vec<u8>> {
    Some(with_start_codes(parameter_sets(params)?.into_iter()))
}

fn with_start_codes<'a>(units: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    units.flat_map(|unit| [&[0, 0, 0, 1], unit]).collect::<Vec<_>>().concat()
}

/// Reads the extradata, which is mostly a configuration record (ISO/IEC 14496-15, 5.3.3.1 and
/// 8.3.3.1).
fn parameter_sets(params: &CodecParams) -> Option<Vec<&[u8]>> {
    let (record, mut sets) = (&params.extradata, vec![]);
    if length_bytes(params).is_none() {
        sets.extend(units(None, record));
    } else if params.codec == Codec::H264 {
        let (count, rest) = record.get(5..)?.split_first()?;
        let (count, rest) = read_sets(&mut sets, (count & 0x1f).into(), rest)?.split_first()?;
        read_sets(&mut sets, (*count).into(), rest)?;
    } else {
        let (arrays, mut rest) = record.get(22..)?.split_first()?;
        for _ in 0..*arrays {
            let (head, after) = rest.split_at_checked(3)?;
            rest = read_sets(&mut sets, big_endian(&head[1..]), after)?;
        }
    }
    Some(sets)
}

/// Adds `count` length-prefixed parameter sets, and returns the bytes after them.
fn read_sets<'a>(sets: &mut Vec<&'a [u8]>, count: usize, mut rest: &'a [u8]) -> Option<&'a [u8]> {
    for _ in 0..count {
        let (length, after) = rest.split_at_checked(2)?;
        let (set, after) = after.split_at_checked(big_endian(length))?;
        sets.push(set);
        rest = after;
    }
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
        assert_eq!(annex_b_extradata(&h264).unwrap(), b"\0\0\0\x01\x67a\0\0\0\x01\x68");
        assert_eq!(annex_b(&h264, b"\0\x01a\0\x02bc"), b"\0\0\0\x01a\0\0\0\x01bc");
        assert_eq!(annex_b(&h264, b"\0\x09a"), b"\0\0\0\x01a");
        let mut extradata = vec![1; 22];
        extradata.extend(b"\x01\x20\0\x02\0\x01v\0\x02sp");
        let hevc = params(Codec::Hevc, &extradata);
        assert_eq!(annex_b_extradata(&hevc).unwrap(), b"\0\0\0\x01v\0\0\0\x01sp");
        for length in 22..extradata.len() {
            assert_eq!(annex_b_extradata(&params(Codec::Hevc, &extradata[..length])), None);
        }
    }

    #[test]
    fn frames_with_start_codes_need_no_extradata() {
        let (h264, frame) = (params(Codec::H264, b""), b"\0\0\0\x01\x67a\0\0\0\x01\x65b");
        assert_eq!(frame_sps(&h264, frame), Some(&b"\x67a"[..]));
        assert_eq!(access(&h264, frame), RandomAccess::ClosedGop);
    }
}
