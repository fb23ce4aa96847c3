//! Indexes the packets of an ADTS file (ISO/IEC 14496-3, 1.A.3.2).

use crate::encoded_audio::{AudioCodec, EncodedAudio, Packet};
use shiguredo_mp4::bitstream::aac::{
    AudioSpecificConfig, SamplingFrequency, encode_audio_specific_config, parse_adts_frame,
};

/// Samples of an AAC frame, which is also the encoder delay.
const FRAME_SAMPLES: u16 = 1024;

/// Sampling frequency indexes and rates that the workload `audio` writes.
const RATES: [(u8, u32); 2] = [(3, 48_000), (4, 44_100)];

/// Returns `None` if the file is corrupt.
pub fn read(file: &[u8]) -> Option<EncodedAudio> {
    let (first, _) = parse_adts_frame(file).ok()?;
    let (mut packets, mut at) = (vec![], 0);
    while at < file.len() {
        let (header, frame) = parse_adts_frame(&file[at..]).ok()?;
        at += usize::from(header.frame_length);
        let ranges = std::iter::once(at - frame.len()..at).collect();
        packets.push(Packet { ranges, samples: FRAME_SAMPLES.into() });
    }
    let rate = RATES.iter().find(|(index, _)| *index == first.sampling_frequency_index)?.1;
    let config = AudioSpecificConfig {
        audio_object_type: first.audio_object_type,
        sampling_frequency: SamplingFrequency::from_hz(rate).ok()?,
        channel_configuration: first.channel_configuration,
    };
    Some(EncodedAudio {
        codec: AudioCodec::Aac,
        config: encode_audio_specific_config(&config),
        channels: first.channel_configuration.as_u8(),
        rate,
        delay: FRAME_SAMPLES,
        samples: packets.len() as u64 * u64::from(FRAME_SAMPLES),
        packets,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_frame_is_a_packet() {
        // AAC-LC, 44100 Hz, stereo; ten bytes with the header.
        let frame = b"\xff\xf1\x50\x80\x01\x5f\xfcabc";
        let file = [&frame[..], frame].concat();
        let audio = read(&file).unwrap();
        assert_eq!((audio.channels, audio.rate, &audio.config[..]), (2, 44_100, &b"\x12\x10"[..]));
        let ranges: Vec<_> = audio.packets.iter().map(|packet| packet.ranges[0].clone()).collect();
        assert_eq!(ranges, [7..10, 17..20]);
        for length in 0..frame.len() {
            assert!(read(&file[..length]).is_none(), "{length}");
        }
    }
}
