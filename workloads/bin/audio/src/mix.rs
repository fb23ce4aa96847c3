//! Changes the number of channels.

use crate::request::{Format, Output};
use crate::samples::{Block, frames};

/// Speakers as bits, in the order of channels: `dwChannelMask` of WAVE_FORMAT_EXTENSIBLE.
pub const MONO: u32 = FRONT_CENTER;
pub const STEREO: u32 = FRONT_LEFT | FRONT_RIGHT;
pub const FRONT_LEFT: u32 = 1;
pub const FRONT_RIGHT: u32 = 1 << 1;
pub const FRONT_CENTER: u32 = 1 << 2;
pub const LOW_FREQUENCY: u32 = 1 << 3;
pub const BACK_LEFT: u32 = 1 << 4;
pub const BACK_RIGHT: u32 = 1 << 5;
pub const LEFT_OF_CENTER: u32 = 1 << 6;
pub const RIGHT_OF_CENTER: u32 = 1 << 7;
pub const BACK_CENTER: u32 = 1 << 8;
pub const SIDE_LEFT: u32 = 1 << 9;
pub const SIDE_RIGHT: u32 = 1 << 10;

/// Usual speakers for one to eight channels, for sounds that do not name them: those of FLAC
/// (RFC 9639, section 9.1.3).
pub const USUAL: [u32; 8] = [MONO, STEREO, 0x7, 0x33, 0x37, 0x3f, 0x70f, 0x63f];

/// 3 dB less, for a channel that two speakers share, or that stands behind (ITU-R BS.775).
const SHARED: f64 = std::f64::consts::FRAC_1_SQRT_2;

/// Returns each speaker, in the order of channels.
pub fn bits(speakers: u32) -> impl Iterator<Item = u32> {
    (0..u32::BITS).map(|bit| 1 << bit).filter(move |speaker| speakers & speaker != 0)
}

/// Returns the speakers of an output. Opus files have one or two here.
pub fn wanted(speakers: u32, output: &Output) -> u32 {
    let channels = speakers.count_ones() as usize;
    let wanted = match output.format {
        Format::Opus | Format::Aac => output.channels.unwrap_or(channels.min(2)),
        Format::Wav | Format::Flac => output.channels.unwrap_or(channels),
    };
    if wanted == channels { speakers } else { USUAL[wanted - 1] }
}

pub struct Mix {
    /// For each new channel, the weight of each old one.
    weights: Vec<Vec<f64>>,
}

impl Mix {
    /// Returns `None` if the channels stay.
    pub fn new(speakers: u32, wanted: u32) -> Option<Self> {
        let (channels, wanted) = (speakers.count_ones() as usize, wanted.count_ones() as usize);
        if wanted == channels {
            return None;
        }
        let stereo = stereo(speakers);
        let mut weights = match wanted {
            1 => vec![stereo[0].iter().zip(&stereo[1]).map(|(l, r)| (l + r) / 2.0).collect()],
            _ => stereo.to_vec(),
        };
        // An advert in a film comes from the front.
        weights.resize(wanted, vec![0.0; channels]);
        Some(Self { weights })
    }

    pub fn apply(&self, block: &Block) -> Block {
        let mixed = |weights: &Vec<f64>| {
            let mut mixed = vec![0.0; frames(block)];
            for (weight, channel) in weights.iter().zip(block) {
                mixed.iter_mut().zip(channel).for_each(|(sum, sample)| *sum += weight * sample);
            }
            mixed
        };
        self.weights.iter().map(mixed).collect()
    }
}

/// Returns the weights of each channel on the left and on the right. As in other programs, their
/// sum is one, so that the loudest sound still fits, and the channel for low frequencies is left
/// out.
fn stereo(speakers: u32) -> [Vec<f64>; 2] {
    if speakers == MONO {
        return [vec![1.0], vec![1.0]];
    }
    let of_speaker = |speaker: u32| match speaker {
        FRONT_LEFT | LEFT_OF_CENTER => (1.0, 0.0),
        FRONT_RIGHT | RIGHT_OF_CENTER => (0.0, 1.0),
        LOW_FREQUENCY => (0.0, 0.0),
        BACK_LEFT | SIDE_LEFT => (SHARED, 0.0),
        BACK_RIGHT | SIDE_RIGHT => (0.0, SHARED),
        _ => (SHARED, SHARED),
    };
    let (mut left, mut right): (Vec<f64>, Vec<f64>) = bits(speakers).map(of_speaker).unzip();
    let loudest = left.iter().sum::<f64>().max(right.iter().sum());
    if loudest > 0.0 {
        left.iter_mut().chain(&mut right).for_each(|weight| *weight /= loudest);
    }
    [left, right]
}
