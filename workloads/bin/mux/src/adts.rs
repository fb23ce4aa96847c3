//! AAC in ADTS frames (ISO/IEC 14496-3, 1.A.3.2), as the converter of sound writes it.

use crate::coded_sound::{CodedSound, Packet, SoundCodec};
use shiguredo_mp4::bitstream::aac::{
    AudioSpecificConfig, SamplingFrequency, encode_audio_specific_config, parse_adts_frame,
};

/// Samples of a frame, and those that the encoder puts before the sound.
const FRAME_SAMPLES: u16 = 1024;

/// Rates that the converter writes, and their numbers in the header.
const RATES: [(u8, u32); 2] = [(3, 48_000), (4, 44_100)];

/// Returns `None` if the file is damaged.
pub fn read(file: &[u8]) -> Option<CodedSound> {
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
    Some(CodedSound {
        codec: SoundCodec::Aac,
        head: encode_audio_specific_config(&config),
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
        let sound = read(&file).unwrap();
        assert_eq!((sound.channels, sound.rate, &sound.head[..]), (2, 44_100, &b"\x12\x10"[..]));
        let ranges: Vec<_> = sound.packets.iter().map(|packet| packet.ranges[0].clone()).collect();
        assert_eq!(ranges, [7..10, 17..20]);
        for length in 0..frame.len() {
            assert!(read(&file[..length]).is_none(), "{length}");
        }
    }
}
