//! Tags before, between and behind the packets of a stream: ID3v1, ID3v2 and APE.

/// Length of the header of an ID3v2 tag, and of its footer.
const HEADER: usize = 10;

/// Length of an ID3v1 tag, which ends a file.
pub const OLD: usize = 128;

/// Length of the header of an APE tag, and of its footer. Its length has the footer in it.
const APE_HEADER: usize = 32;

/// Returns the length of the tag with which these bytes begin, or zero.
pub fn length(bytes: &[u8]) -> usize {
    let length = match bytes {
        // Seven bits a byte.
        [b'I', b'D', b'3', _, _, flags, length @ ..] if length.len() >= 4 => {
            let footer = if flags & 0x10 == 0 { 0 } else { HEADER };
            let content =
                length[..4].iter().fold(0, |sum, byte| sum << 7 | usize::from(byte & 127));
            HEADER + content + footer
        }
        [b'T', b'A', b'G', ..] => OLD,
        [b'A', b'P', b'E', b'T', b'A', b'G', b'E', b'X', _, _, _, _, length @ ..]
            if length.len() >= 4 =>
        {
            let length = u32::from_le_bytes([length[0], length[1], length[2], length[3]]);
            (length as usize).saturating_add(APE_HEADER)
        }
        _ => 0,
    };
    length.min(bytes.len())
}
