//! The color description of a video, from its container and its bitstream.

use container::segment::ColorInfo;

/// The largest SD picture. An unspecified matrix means BT.601 for SD, and BT.709 for HD.
const SD_WIDTH_MAX: u32 = 1024;
const SD_HEIGHT_MAX: u32 = 576;

/// Merges both descriptions. The matrix is always specified, because a player would otherwise guess
/// it from the output's size.
pub fn resolve(file: ColorInfo, stream: ColorInfo, (width, height): (u32, u32)) -> ColorInfo {
    let is_sd = width <= SD_WIDTH_MAX && height <= SD_HEIGHT_MAX;
    let either = |file: u8, stream: u8| if file == 2 { stream } else { file };
    let matrix = match either(file.matrix, stream.matrix) {
        2 if is_sd => 6,
        2 => 1,
        named => named,
    };
    ColorInfo {
        primaries: either(file.primaries, stream.primaries),
        transfer: either(file.transfer, stream.transfer),
        matrix,
        is_full_range: file.is_full_range.or(stream.is_full_range).or(Some(false)),
    }
}
