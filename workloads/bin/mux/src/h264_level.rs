//! Levels of H.264, which say how fast a decoder must be. An encoder that sees one part of a film
//! cannot know that of all.

use crate::part::Coding;

/// Level, macroblocks a second, and macroblocks of a picture: ITU-T H.264, table A-1.
const LEVELS: [(u8, usize, usize); 16] = [
    (10, 1_485, 99),
    (11, 3_000, 396),
    (12, 6_000, 396),
    (13, 11_880, 396),
    (21, 19_800, 792),
    (22, 20_250, 1_620),
    (30, 40_500, 1_620),
    (31, 108_000, 3_600),
    (32, 216_000, 5_120),
    (40, 245_760, 8_192),
    (42, 522_240, 8_704),
    (50, 589_824, 22_080),
    (51, 983_040, 36_864),
    (52, 2_073_600, 36_864),
    (60, 4_177_920, 139_264),
    (62, 16_711_680, 139_264),
];

/// Places of the level in the box `avcC`, and in its first parameter set.
const PLACES: [usize; 2] = [3, 11];

pub fn set(coding: &mut Coding, frames_a_second: usize) {
    let picture = coding.width.div_ceil(16) as usize * coding.height.div_ceil(16) as usize;
    let is_enough =
        |level: &&(u8, usize, usize)| level.1 >= picture * frames_a_second && level.2 >= picture;
    let level = LEVELS.iter().find(is_enough).unwrap_or(&LEVELS[LEVELS.len() - 1]).0;
    for place in PLACES {
        if let Some(byte) = coding.parameters.get_mut(place) {
            *byte = level;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::part::{Codec, Colours};

    #[test]
    fn levels_are_those_of_players_and_discs() {
        for (size, rate, expected) in [
            ((1920, 1080), 30, 40),
            ((1920, 1080), 60, 42),
            ((1280, 720), 30, 31),
            ((3840, 2160), 30, 51),
            ((160, 120), 25, 11),
        ] {
            let mut coding = Coding {
                codec: Codec::H264,
                parameters: vec![0; 20],
                width: size.0,
                height: size.1,
                pixel_aspect: [1, 1],
                orientation: 1,
                colours: Colours::UNSPECIFIED,
            };
            set(&mut coding, rate);
            assert_eq!(PLACES.map(|place| coding.parameters[place]), [expected; 2], "{size:?}");
        }
    }
}
