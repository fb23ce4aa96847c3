//! AAC encoder, a wrapper of `rusty_aac` that writes ADTS frames (ISO/IEC 14496-3, 1.A.3.2).

use crate::samples::Samples;
use audio_decode::block::interleaved;
use runtime::Failure;
use rusty_aac::AdtsHeader;
use rusty_aac::encode::{AacEncoder, AacEncoderConfig, FRAME_LEN, WindowShape, write_adts_header};
/// Default bitrates for mono and stereo, which are transparent to most listeners.
const BITRATES: [u32; 2] = [64_000, 128_000];

/// AAC frames that are encoded at once. The encoder buffers all their samples: about 100 MB.
const CHUNK_FRAMES: usize = 16_384;

/// AAC frames that consecutive chunks overlap. The chunks are spliced at a frame that both encode
/// identically.
const OVERLAP_FRAMES: usize = 64;

/// Length of an ADTS header without a CRC.
const HEADER_BYTES: usize = 7;

pub fn encode(samples: Samples, bitrate: Option<u32>) -> Result<Vec<u8>, Failure> {
    encode_in_chunks(samples, bitrate, CHUNK_FRAMES)
}

/// Encodes `chunk_frames` AAC frames at a time, so that memory use does not grow with the duration.
pub fn encode_in_chunks(
    mut samples: Samples,
    bitrate: Option<u32>,
    chunk_frames: usize,
) -> Result<Vec<u8>, Failure> {
    let (channels, rate) = (samples.spec.channels(), samples.spec.rate);
    let bitrate = bitrate.unwrap_or(BITRATES[channels - 1]);
    let encoder = ChunkEncoder { channels, rate, bitrate };
    let chunk_samples = chunk_frames * FRAME_LEN * channels;
    let (mut file, mut pending, mut overlap) = (vec![], vec![], vec![]);
    loop {
        let mut has_ended = false;
        while !has_ended && pending.len() <= chunk_samples {
            match samples.next()? {
                Some(block) => pending.extend(interleaved(&block).map(|sample| sample as f32)),
                None => has_ended = true,
            }
        }
        let is_last = pending.len() <= chunk_samples;
        let mut packets = encoder.encode(&pending[..pending.len().min(chunk_samples)])?;
        // Frames are coded independently, but the windows of adjacent frames must match.
        let pairs = overlap.iter().zip(&packets).skip(1);
        let splice = pairs.take_while(|(one, other)| one != other).count() + 1;
        if !overlap.is_empty() {
            let splice = if splice < overlap.len() { splice } else { OVERLAP_FRAMES / 2 };
            packets.splice(..=splice, overlap.drain(..=splice));
        }
        if is_last {
            packets.iter().for_each(|packet| encoder.write(&mut file, packet));
            return Ok(file);
        }
        // The last packet only flushes the encoder.
        packets.truncate(chunk_frames);
        overlap = packets.split_off(chunk_frames - OVERLAP_FRAMES);
        packets.iter().for_each(|packet| encoder.write(&mut file, packet));
        pending.drain(..chunk_samples - OVERLAP_FRAMES * FRAME_LEN * channels);
    }
}

struct ChunkEncoder {
    channels: usize,
    rate: u32,
    bitrate: u32,
}

impl ChunkEncoder {
    /// Returns a packet for each AAC frame, and one that flushes the encoder.
    fn encode(&self, samples: &[f32]) -> Result<Vec<Vec<u8>>, Failure> {
        // Compared with the sine window, KBD lowers the noise by 10 dB for tones and 6 dB for
        // music, and does not raise it for speech.
        let window_shape = WindowShape::Kbd;
        let config =
            AacEncoderConfig { bitrate_bps: self.bitrate, window_shape, ..Default::default() };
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
    Failure::Input(format!("cannot encode AAC: {error}"))
}
