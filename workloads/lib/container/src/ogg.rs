//! Indexes the packets of an Ogg Opus file (RFC 3533, RFC 7845).

use crate::encoded_audio::{AudioCodec, EncodedAudio, Packet};
use std::ops::Range;

/// The sample rate of Opus granule positions.
const RATE: u32 = 48_000;

/// Length of a page header without its segment table.
const HEADER_BYTES: usize = 27;

/// Returns `None` if the file is corrupt.
pub fn read(file: &[u8]) -> Option<EncodedAudio> {
    let (mut packets, mut samples) = (vec![], 0);
    let (mut at, mut ranges) = (0, vec![]);
    while at < file.len() {
        let page = file.get(at..)?;
        let lacing = page.get(HEADER_BYTES..HEADER_BYTES + usize::from(*page.get(26)?))?;
        if !page.starts_with(b"OggS") {
            return None;
        }
        samples = u64::from_le_bytes(page.get(6..14)?.try_into().ok()?);
        let mut start = at + HEADER_BYTES + lacing.len();
        let mut end = start;
        for length in lacing {
            end += usize::from(*length);
            // A lacing value of 255 continues the packet.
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
        let pieces = ranges.iter().map(|range| file.get(range.clone()));
        Some(pieces.collect::<Option<Vec<_>>>()?.concat())
    };
    let config = bytes(packets.first()?)?;
    // The second packet is the comment header.
    let packets = packets.into_iter().skip(2).map(|ranges| {
        let samples = packet_samples(&bytes(&ranges)?)?;
        Some(Packet { ranges, samples })
    });
    let packets = packets.collect::<Option<_>>()?;
    (config.starts_with(b"OpusHead") && config.len() >= 19).then(|| EncodedAudio {
        codec: AudioCodec::Opus,
        channels: config[9],
        rate: RATE,
        delay: u16::from_le_bytes([config[10], config[11]]),
        config,
        packets,
        samples,
    })
}

/// Returns the duration of a packet from its TOC byte: RFC 6716, section 3.1.
fn packet_samples(packet: &[u8]) -> Option<u32> {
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

    fn page(samples: u64, lacing: &[u8], content: &[u8]) -> Vec<u8> {
        let mut page = b"OggS\0\0".to_vec();
        page.extend(samples.to_le_bytes());
        page.extend([0; 12]);
        page.push(lacing.len() as u8);
        page.extend(lacing);
        page.extend(content);
        page
    }

    #[test]
    fn a_packet_that_spans_two_pages_has_two_ranges() {
        let config = b"OpusHead\x01\x02\x38\x01\x80\xbb\0\0\0\0\0";
        let mut file = page(0, &[19], config);
        file.extend(page(0, &[8], b"OpusTags"));
        // A packet with one 20 ms CELT frame, and a packet with two.
        file.extend(page(960, &[3, 255], &[&[0xf8, 1, 2, 0xf9][..], &[0; 254]].concat()));
        file.extend(page(2_000, &[5], &[0; 5]));
        let audio = read(&file).unwrap();
        assert_eq!((audio.channels, audio.delay, audio.samples), (2, 312, 2_000));
        let packets: Vec<(usize, u32)> =
            audio.packets.iter().map(|packet| (packet.ranges.len(), packet.samples)).collect();
        assert_eq!(packets, [(1, 960), (2, 1920)]);
        for length in 1..file.len() {
            let _ = read(&file[..length]);
        }
    }
}
