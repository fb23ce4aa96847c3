//! AAC of more than two channels, and HE-AAC: films, audiobooks and radio. Symphonia refuses these
//! or leaves out the upper half of their frequencies, and decodes all other AAC.

use crate::samples::Block;
use rusty_aac::config::{self, StreamConfig};
use rusty_aac::parse_adts;
use symphonia::core::codecs::audio::AudioCodecParameters;
use symphonia::core::formats::FormatReader;

/// Packets that may come before the first with upper frequencies.
const PROBED: usize = 8;

/// The object type of ordinary AAC (LC), which the other ones extend.
const PLAIN: u8 = 2;

/// The object type of enhanced low delay (ELD).
const LOW_DELAY: u8 = 39;

/// Speakers of one to eight channels, as bits. Those of FLAC differ for four.
const SPEAKERS: [u32; 8] = [0x4, 0x3, 0x7, 0x107, 0x37, 0x3f, 0x13f, 0x63f];

pub struct Decoder(rusty_aac::decode::Decoder);

impl Decoder {
    /// Returns a decoder if the sound needs this one. `packets` is a reader of its own, whose first
    /// packets tell.
    pub fn needed(
        sound: &[u8],
        parameters: &AudioCodecParameters,
        mut packets: Box<dyn FormatReader + '_>,
        track: u32,
    ) -> Option<Self> {
        let config = match &parameters.extra_data {
            Some(config) => config::parse(config).ok()?,
            None => {
                let header = parse_adts(sound).ok()?;
                let channels = header.channels as u8;
                StreamConfig::lc(header.object_type, header.sample_rate, channels)
            }
        };
        let new = || rusty_aac::decode::Decoder::with_stream_config(config.clone()).ok();
        if config.sbr && config.object_type == LOW_DELAY {
            // The upper half of its frequencies would be missing.
            return None;
        }
        let is_plain = config.object_type == PLAIN && !config.sbr && config.frame_length == 1024;
        if !is_plain || !(1..=2).contains(&config.channels()) {
            return new().map(Self);
        }
        let mut probe = new()?;
        for _ in 0..PROBED {
            let packet = packets.next_packet().ok()??;
            if packet.track_id == track
                && probe.decode(&packet.data, None).is_ok()
                && probe.saw_sbr()
            {
                return new().map(Self);
            }
        }
        None
    }

    /// Decodes a packet, and returns its rate, its speakers and its samples.
    pub fn decode(&mut self, packet: &[u8]) -> Option<(u32, u32, Block)> {
        let decoded = self.0.decode(packet, None).ok()?;
        let channels = usize::from(decoded.channels);
        let speakers = SPEAKERS.get(channels.checked_sub(1)?).copied().unwrap_or(0);
        let channel = |channel| {
            let samples = decoded.samples.iter().skip(channel).step_by(channels);
            samples.map(|sample| f64::from(*sample)).collect()
        };
        Some((decoded.sample_rate, speakers, (0..channels).map(channel).collect()))
    }
}
