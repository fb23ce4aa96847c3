//! Channel layouts, and mixing from one to another.
//!
//! A layout is a bit mask of speaker positions in channel order, as `dwChannelMask` of
//! WAVE_FORMAT_EXTENSIBLE.

use crate::block::{Block, frames};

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

/// Layouts of one to eight channels, for files that declare none. They follow FLAC (RFC 9639,
/// section 9.1.3).
pub const DEFAULT_LAYOUTS: [u32; 8] = [MONO, STEREO, 0x7, 0x33, 0x37, 0x3f, 0x70f, 0x63f];

/// Downmix coefficient of the center and surround channels (ITU-R BS.775).
const MINUS_3_DB: f64 = std::f64::consts::FRAC_1_SQRT_2;

/// Returns the speaker positions of a layout, in channel order.
pub fn speakers(layout: u32) -> impl Iterator<Item = u32> {
    (0..u32::BITS).map(|bit| 1 << bit).filter(move |speaker| layout & speaker != 0)
}

pub struct Mixer {
    /// The mixing matrix: one row per output channel, one column per input channel.
    weights: Vec<Vec<f64>>,
}

impl Mixer {
    /// Returns `None` if the number of channels does not change.
    pub fn new(layout: u32, target: u32) -> Option<Self> {
        let (channels, target) = (layout.count_ones() as usize, target.count_ones() as usize);
        if target == channels {
            return None;
        }
        let stereo = stereo_weights(layout);
        let mut weights = match target {
            1 => vec![stereo[0].iter().zip(&stereo[1]).map(|(l, r)| (l + r) / 2.0).collect()],
            _ => stereo.to_vec(),
        };
        // Upmixing leaves all but the front channels silent.
        weights.resize(target, vec![0.0; channels]);
        Some(Self { weights })
    }

    /// Returns whether the mix can exceed full scale.
    pub fn can_clip(&self) -> bool {
        self.weights.iter().any(|weights| weights.iter().sum::<f64>() > 1.0)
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

/// Returns the left and right row of the stereo downmix, without the LFE channel. The rows are not
/// normalized, so that dialogue in the center channel keeps its loudness.
fn stereo_weights(layout: u32) -> [Vec<f64>; 2] {
    if layout == MONO {
        return [vec![1.0], vec![1.0]];
    }
    let weights = |speaker: u32| match speaker {
        FRONT_LEFT | LEFT_OF_CENTER => (1.0, 0.0),
        FRONT_RIGHT | RIGHT_OF_CENTER => (0.0, 1.0),
        LOW_FREQUENCY => (0.0, 0.0),
        BACK_LEFT | SIDE_LEFT => (MINUS_3_DB, 0.0),
        BACK_RIGHT | SIDE_RIGHT => (0.0, MINUS_3_DB),
        _ => (MINUS_3_DB, MINUS_3_DB),
    };
    let (left, right) = speakers(layout).map(weights).unzip();
    [left, right]
}
