//! Sun AU files, which are decoded by replacing their header with a CAF header.

/// AU encoding, CAF format ID, whether samples are floats, and bytes per sample.
const ENCODINGS: [(u32, &[u8; 4], bool, u32); 7] = [
    (1, b"ulaw", false, 1),
    (3, b"lpcm", false, 2),
    (4, b"lpcm", false, 3),
    (5, b"lpcm", false, 4),
    (6, b"lpcm", true, 4),
    (7, b"lpcm", true, 8),
    (27, b"alaw", false, 1),
];

/// Replaces the header if `file` is an AU file with a supported encoding.
pub fn to_caf(file: &mut Vec<u8>) {
    let number = |at: usize| {
        let number = file.get(at..at + 4)?;
        Some(u32::from_be_bytes(number.try_into().ok()?))
    };
    let header = (number(4), number(12), number(16), number(20));
    let (true, (Some(start), Some(encoding), Some(rate), Some(channels))) =
        (file.starts_with(b".snd"), header)
    else {
        return;
    };
    let Some((_, name, is_float, bytes)) =
        ENCODINGS.iter().find(|(number, ..)| *number == encoding)
    else {
        return;
    };
    let mut caf = b"caff\0\x01\0\0desc\0\0\0\0\0\0\0\x20".to_vec();
    caf.extend(f64::from(rate).to_be_bytes());
    caf.extend(*name);
    for number in [u32::from(*is_float), bytes.saturating_mul(channels), 1, channels, 8 * bytes] {
        caf.extend(number.to_be_bytes());
    }
    let start = file.len().min(start as usize);
    // The `data` chunk starts with an edit count of four bytes.
    caf.extend(b"data");
    caf.extend((file.len() as u64 - start as u64 + 4).to_be_bytes());
    caf.extend([0; 4]);
    file.splice(..start, caf);
}
