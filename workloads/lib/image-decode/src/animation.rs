//! Counts the frames of animated GIF, WebP and PNG images.

/// Returns the number of frames, which is 1 for a still image.
pub fn frame_count(input: &[u8]) -> usize {
    let frames = match input {
        [b'G', b'I', b'F', b'8', ..] => gif(input),
        [b'R', b'I', b'F', b'F', ..] => Some(riff(input).filter(|name| name == b"ANMF").count()),
        [0x89, b'P', b'N', b'G', ..] => png(input),
        _ => None,
    };
    frames.unwrap_or(0).max(1)
}

/// Iterates over the names of the chunks of a WebP.
fn riff(input: &[u8]) -> impl Iterator<Item = [u8; 4]> {
    let mut at = 12;
    std::iter::from_fn(move || {
        let (name, length) = (input.get(at..at + 4)?, input.get(at + 4..at + 8)?);
        let length = u32::from_le_bytes(length.try_into().ok()?) as usize;
        at = at.checked_add(8)?.checked_add(length.next_multiple_of(2))?;
        name.try_into().ok()
    })
}

/// Reads the frame count of an APNG, which precedes the image data.
fn png(input: &[u8]) -> Option<usize> {
    let mut at = 8;
    loop {
        let length = u32::from_be_bytes(input.get(at..at + 4)?.try_into().ok()?) as usize;
        match input.get(at + 4..at + 8)? {
            b"acTL" => {
                let frames = input.get(at + 8..at + 12)?.try_into().ok()?;
                return Some(u32::from_be_bytes(frames) as usize);
            }
            b"IDAT" => return None,
            _ => at = at.checked_add(12)?.checked_add(length)?,
        }
    }
}

/// Counts the frames of a GIF. Each block after the header has sub-blocks of up to 255 bytes.
fn gif(input: &[u8]) -> Option<usize> {
    let palette_bytes = |flags: u8| if flags & 0x80 == 0 { 0 } else { 3 << ((flags & 7) + 1) };
    let mut at = 13 + palette_bytes(*input.get(10)?);
    let mut frames = 0;
    loop {
        match input.get(at) {
            Some(0x2c) => {
                let Some(flags) = input.get(at + 9) else { break };
                frames += 1;
                at += 11 + palette_bytes(*flags);
            }
            Some(0x21) => at += 2,
            _ => break,
        }
        while let Some(length) = input.get(at) {
            at += 1 + usize::from(*length);
            if *length == 0 {
                break;
            }
        }
    }
    Some(frames)
}
