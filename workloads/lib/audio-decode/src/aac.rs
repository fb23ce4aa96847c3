//! Decoder for multichannel AAC and HE-AAC. Symphonia decodes all other AAC, but rejects more than
//! two channels and ignores spectral band replication (SBR).

use crate::block::Block;
use crate::convert::Spec;
use rusty_aac::config::{self, StreamConfig};
use rusty_aac::parse_adts;
use symphonia::core::codecs::audio::AudioCodecParameters;
use symphonia::core::formats::FormatReader;

/// Packets that are probed for implicitly signaled SBR.
const PROBE_PACKETS: usize = 8;

/// Audio object types: low complexity, and enhanced low delay.
const AAC_LC: u8 = 2;
const AAC_ELD: u8 = 39;

/// Layouts of one to eight channels. Those of four and seven channels differ from FLAC's.
const LAYOUTS: [u32; 8] = [0x4, 0x3, 0x7, 0x107, 0x37, 0x3f, 0x13f, 0x63f];

pub struct Decoder(rusty_aac::decode::Decoder);

impl Decoder {
    /// Returns a decoder if Symphonia cannot decode the stream. `packets` is a separate demuxer,
    /// which the probe consumes.
    pub fn if_needed(
        stream: &[u8],
        parameters: &AudioCodecParameters,
        mut packets: Box<dyn FormatReader + '_>,
        track: u32,
    ) -> Option<Self> {
        let config = match &parameters.extra_data {
            Some(config) => config::parse(config).ok()?,
            None => {
                let header = parse_adts(stream).ok()?;
                let channels = header.channels as u8;
                StreamConfig::lc(header.object_type, header.sample_rate, channels)
            }
        };
        let new = || rusty_aac::decode::Decoder::with_stream_config(config.clone()).ok();
        if config.sbr && config.object_type == AAC_ELD {
            // Low-delay SBR is not supported: the upper half of the spectrum would be missing.
            return None;
        }
        let is_lc = config.object_type == AAC_LC && !config.sbr && config.frame_length == 1024;
        if !is_lc || !(1..=2).contains(&config.channels()) {
            return new().map(Self);
        }
        let mut probe = new()?;
        for _ in 0..PROBE_PACKETS {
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

    /// Decodes a packet. Returns `None` if it is corrupt.
    pub fn decode(&mut self, packet: &[u8]) -> Option<(Spec, Block)> {
        let decoded = self.0.decode(packet, None).ok()?;
        let channels = usize::from(decoded.channels);
        let layout = LAYOUTS.get(channels.checked_sub(1)?).copied().unwrap_or(0);
        let channel = |channel| {
            let samples = decoded.samples.iter().skip(channel).step_by(channels);
            samples.map(|sample| f64::from(*sample)).collect()
        };
        Some((Spec { rate: decoded.sample_rate, layout }, (0..channels).map(channel).collect()))
    }
}
