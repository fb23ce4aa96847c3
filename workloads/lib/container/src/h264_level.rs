//! The H.264 level of a whole video. The encoder of one segment does not know the peak frame rate.

use crate::segment::CodecParams;

/// `level_idc`, macroblocks per second and macroblocks per frame: ITU-T H.264, table A-1.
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

/// Offsets of `level_idc` in the `avcC` record and in its first SPS.
const LEVEL_OFFSETS: [usize; 2] = [3, 11];

pub fn set(params: &mut CodecParams, frame_rate: usize) {
    let macroblocks = params.width.div_ceil(16) as usize * params.height.div_ceil(16) as usize;
    let is_enough =
        |level: &&(u8, usize, usize)| level.1 >= macroblocks * frame_rate && level.2 >= macroblocks;
    let level = LEVELS.iter().find(is_enough).unwrap_or(&LEVELS[LEVELS.len() - 1]).0;
    for offset in LEVEL_OFFSETS {
        if let Some(byte) = params.extradata.get_mut(offset) {
            *byte = level;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::Codec;

    #[test]
    fn common_formats_get_their_usual_levels() {
        for (size, rate, expected) in [
            ((1920, 1080), 30, 40),
            ((1920, 1080), 60, 42),
            ((1280, 720), 30, 31),
            ((3840, 2160), 30, 51),
            ((160, 120), 25, 11),
        ] {
            let extradata = vec![0; 20];
            let mut params = CodecParams { extradata, ..CodecParams::new(Codec::H264, size) };
            set(&mut params, rate);
            assert_eq!(
                LEVEL_OFFSETS.map(|offset| params.extradata[offset]),
                [expected; 2],
                "{size:?}"
            );
        }
    }
}
