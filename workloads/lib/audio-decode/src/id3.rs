//! Lengths of ID3v1, ID3v2 and APE tags, which may surround or interrupt a stream.

/// Length of the header of an ID3v2 tag, and of its footer.
const V2_HEADER_BYTES: usize = 10;

/// Length of an ID3v1 tag, which is at the end of a file.
const V1_BYTES: usize = 128;

/// Length of the header of an APE tag. The tag's size field covers its footer but not its header.
const APE_HEADER_BYTES: usize = 32;

/// Returns the length of the tag at the start of `bytes`, or zero if there is none.
pub fn length(bytes: &[u8]) -> usize {
    let length = match bytes {
        // The size is a synchsafe integer.
        [b'I', b'D', b'3', _, _, flags, length @ ..] if length.len() >= 4 => {
            let footer = if flags & 0x10 == 0 { 0 } else { V2_HEADER_BYTES };
            let content =
                length[..4].iter().fold(0, |sum, byte| sum << 7 | usize::from(byte & 127));
            V2_HEADER_BYTES + content + footer
        }
        [b'T', b'A', b'G', ..] => V1_BYTES,
        [b'A', b'P', b'E', b'T', b'A', b'G', b'E', b'X', _, _, _, _, length @ ..]
            if length.len() >= 4 =>
        {
            let length = u32::from_le_bytes([length[0], length[1], length[2], length[3]]);
            (length as usize).saturating_add(APE_HEADER_BYTES)
        }
        _ => 0,
    };
    length.min(bytes.len())
}
