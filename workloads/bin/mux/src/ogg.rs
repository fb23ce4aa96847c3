//! Ogg Opus (RFC 3533, RFC 7845), as the converter of sound writes it.

use crate::coded_sound::{CodedSound, Packet, SoundCodec};
use std::ops::Range;

/// The rate of all Opus sound.
const RATE: u32 = 48_000;

/// Bytes of a page before its list of lengths.
const PAGE_BYTES: usize = 27;

/// Returns `None` if the file is damaged.
pub fn read(file: &[u8]) -> Option<CodedSound> {
    let (mut packets, mut samples) = (vec![], 0);
    let (mut at, mut ranges) = (0, vec![]);
    while at < file.len() {
        let page = file.get(at..)?;
        let lengths = page.get(PAGE_BYTES..PAGE_BYTES + usize::from(*page.get(26)?))?;
        if !page.starts_with(b"OggS") {
            return None;
        }
        samples = u64::from_le_bytes(page.get(6..14)?.try_into().ok()?);
        let mut start = at + PAGE_BYTES + lengths.len();
        let mut end = start;
        for length in lengths {
            end += usize::from(*length);
            // A length of 255 says that the packet goes on.
            if *length < u8::MAX {
                ranges.push(start..end);
                packets.push(std::mem::take(&mut ranges));
                start = end;
            }
        }
        if end > start {
            ranges.push(start..end);
        }
        at = end;
    }
    let bytes = |ranges: &Vec<Range<usize>>| -> Option<Vec<u8>> {
        let parts = ranges.iter().map(|range| file.get(range.clone()));
        Some(parts.collect::<Option<Vec<_>>>()?.concat())
    };
    let head = bytes(packets.first()?)?;
    // The second packet has names.
    let packets = packets.into_iter().skip(2).map(|ranges| {
        let samples = samples_of(&bytes(&ranges)?)?;
        Some(Packet { ranges, samples })
    });
    let packets = packets.collect::<Option<_>>()?;
    (head.starts_with(b"OpusHead") && head.len() >= 19).then(|| CodedSound {
        codec: SoundCodec::Opus,
        channels: head[9],
        rate: RATE,
        delay: u16::from_le_bytes([head[10], head[11]]),
        head,
        packets,
        samples,
    })
}

/// Returns the length of a packet by its first bytes: RFC 6716, section 3.1.
fn samples_of(packet: &[u8]) -> Option<u32> {
    let first = *packet.first()?;
    let frame = match first >> 3 {
        config @ 0..12 => [480, 960, 1920, 2880][usize::from(config & 3)],
        config @ 12..16 => [480, 960][usize::from(config & 1)],
        config => [120, 240, 480, 960][usize::from(config & 3)],
    };
    let frames = match first & 3 {
        0 => 1,
        1 | 2 => 2,
        _ => u32::from(*packet.get(1)? & 0x3f),
    };
    Some(frame * frames)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(samples: u64, lengths: &[u8], content: &[u8]) -> Vec<u8> {
        let mut page = b"OggS\0\0".to_vec();
        page.extend(samples.to_le_bytes());
        page.extend([0; 12]);
        page.push(lengths.len() as u8);
        page.extend(lengths);
        page.extend(content);
        page
    }

    #[test]
    fn a_packet_on_two_pages_has_two_places() {
        let head = b"OpusHead\x01\x02\x38\x01\x80\xbb\0\0\0\0\0";
        let mut file = page(0, &[19], head);
        file.extend(page(0, &[8], b"OpusTags"));
        // 20 ms by CELT, one frame; and two frames of it.
        file.extend(page(960, &[3, 255], &[&[0xf8, 1, 2, 0xf9][..], &[0; 254]].concat()));
        file.extend(page(2_000, &[5], &[0; 5]));
        let sound = read(&file).unwrap();
        assert_eq!((sound.channels, sound.delay, sound.samples), (2, 312, 2_000));
        let packets: Vec<(usize, u32)> =
            sound.packets.iter().map(|packet| (packet.ranges.len(), packet.samples)).collect();
        assert_eq!(packets, [(1, 960), (2, 1920)]);
        for length in 1..file.len() {
            let _ = read(&file[..length]);
        }
    }
}
