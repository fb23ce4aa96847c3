//! Writes AAC in ADTS frames (ISO/IEC 14496-3, 1.A.3.2), by `rusty_aac`.

use crate::failure::Failure;
use crate::samples::{Samples, frames};
use rusty_aac::AdtsHeader;
use rusty_aac::encode::{AacEncoder, AacEncoderConfig, FRAME_LEN, write_adts_header};

/// Rates that each player knows. Other sound is resampled to the first.
pub const RATES: [u32; 2] = [48_000, 44_100];

/// Bits a second for one channel and for two, which sound like the original to most people.
const BITRATES: [u32; 2] = [64_000, 128_000];

/// Frames that are encoded at once. The encoder keeps the samples of all, here some 100 MB.
const FRAMES_AT_ONCE: usize = 16_384;

/// Frames that a stretch has in common with the next one. Somewhere in them, both are the same.
const FRAMES_SHARED: usize = 64;

/// Bytes of a header.
const HEADER_BYTES: usize = 7;

pub fn encode(samples: Samples, bitrate: Option<u32>) -> Result<Vec<u8>, Failure> {
    encode_in_stretches(samples, bitrate, FRAMES_AT_ONCE)
}

/// Encodes so many frames at once, that the memory does not grow with the sound.
pub fn encode_in_stretches(
    mut samples: Samples,
    bitrate: Option<u32>,
    frames_at_once: usize,
) -> Result<Vec<u8>, Failure> {
    let (channels, rate) = (samples.channels(), samples.rate);
    let bitrate = bitrate.unwrap_or(BITRATES[channels - 1]);
    let stretch = Stretch { channels, rate, bitrate };
    let whole = frames_at_once * FRAME_LEN * channels;
    let (mut file, mut waiting, mut shared) = (vec![], vec![], vec![]);
    loop {
        let mut has_ended = false;
        while !has_ended && waiting.len() <= whole {
            match samples.next()? {
                Some(block) => {
                    for index in 0..frames(&block) {
                        waiting.extend(block.iter().map(|channel| channel[index] as f32));
                    }
                }
                None => has_ended = true,
            }
        }
        let is_last = waiting.len() <= whole;
        let mut packets = stretch.encode(&waiting[..waiting.len().min(whole)])?;
        // A frame is coded alone, but its window must fit to those beside it.
        let pairs = shared.iter().zip(&packets).skip(1);
        let same = pairs.take_while(|(one, other)| one != other).count() + 1;
        if !shared.is_empty() {
            let same = if same < shared.len() { same } else { FRAMES_SHARED / 2 };
            packets.splice(..=same, shared.drain(..=same));
        }
        if is_last {
            packets.iter().for_each(|packet| stretch.write(&mut file, packet));
            return Ok(file);
        }
        // The last packet ends the sound.
        packets.truncate(frames_at_once);
        shared = packets.split_off(frames_at_once - FRAMES_SHARED);
        packets.iter().for_each(|packet| stretch.write(&mut file, packet));
        waiting.drain(..whole - FRAMES_SHARED * FRAME_LEN * channels);
    }
}

struct Stretch {
    channels: usize,
    rate: u32,
    bitrate: u32,
}

impl Stretch {
    /// Returns a packet for each frame, and a last one.
    fn encode(&self, samples: &[f32]) -> Result<Vec<Vec<u8>>, Failure> {
        let config = AacEncoderConfig { bitrate_bps: self.bitrate, ..Default::default() };
        let mut encoder = AacEncoder::new(config);
        encoder.push_pcm(samples, self.channels as u16, self.rate).map_err(failure)?;
        encoder.finish();
        Ok(std::iter::from_fn(|| Some(encoder.next_packet().ok()?.data)).collect())
    }

    fn write(&self, file: &mut Vec<u8>, packet: &[u8]) {
        let header = AdtsHeader {
            object_type: 2,
            sample_rate: self.rate,
            channels: self.channels as u16,
            frame_length: HEADER_BYTES + packet.len(),
            header_len: HEADER_BYTES,
        };
        file.extend(write_adts_header(&header));
        file.extend(packet);
    }
}

fn failure(error: rusty_aac::Error) -> Failure {
    Failure::Sound(format!("AAC cannot be written: {error}"))
}
