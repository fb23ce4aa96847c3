//! Colours of the film, as its file and its frames name them.

use film::part::Colours;

/// Pictures of more lines or columns have the colours of high definition, if nothing names them.
const STANDARD_WIDTH_MAX: u32 = 1024;
const STANDARD_HEIGHT_MAX: u32 = 576;

/// Returns colours whose matrix has a name: players would guess it from the new size.
pub fn resolved(file: Colours, stream: Colours, (width, height): (u32, u32)) -> Colours {
    let is_standard = width <= STANDARD_WIDTH_MAX && height <= STANDARD_HEIGHT_MAX;
    let either = |file: u8, stream: u8| if file == 2 { stream } else { file };
    let matrix = match either(file.matrix, stream.matrix) {
        2 if is_standard => 6,
        2 => 1,
        named => named,
    };
    Colours {
        primaries: either(file.primaries, stream.primaries),
        transfer: either(file.transfer, stream.transfer),
        matrix,
        is_full_range: file.is_full_range.or(stream.is_full_range).or(Some(false)),
    }
}
