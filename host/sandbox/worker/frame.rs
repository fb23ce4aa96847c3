//! Frames between a worker and its parent: a tag of one byte, a length of eight bytes
//! (little-endian), and as many bytes.

use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Writes one frame, and flushes.
pub fn write(to: &mut impl Write, tag: u8, bytes: &[u8]) -> io::Result<()> {
    to.write_all(&[tag])?;
    to.write_all(&(bytes.len() as u64).to_le_bytes())?;
    to.write_all(bytes)?;
    to.flush()
}

/// Reads one frame, and returns its tag and its bytes. `bytes_max` returns the limit for a tag;
/// `None` refuses the tag.
///
/// # Errors
///
/// `InvalidData` for a refused tag or a length over the limit; `UnexpectedEof` for a frame that is
/// truncated.
pub fn read(
    from: &mut impl Read,
    bytes_max: impl FnOnce(u8) -> Option<u64>,
) -> io::Result<(u8, Vec<u8>)> {
    let (mut tag, mut len) = ([0; 1], [0; 8]);
    from.read_exact(&mut tag)?;
    let max = bytes_max(tag[0]).ok_or_else(|| invalid(format!("unknown frame tag {}", tag[0])))?;
    from.read_exact(&mut len)?;
    let len = u64::from_le_bytes(len);
    if len > max {
        return Err(invalid(format!("a frame of {len} bytes; the maximum is {max}")));
    }
    // Memory grows as bytes arrive, not by the announced length.
    let mut bytes = Vec::new();
    from.take(len).read_to_end(&mut bytes)?;
    if bytes.len() as u64 == len {
        Ok((tag[0], bytes))
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Writes one frame whose bytes are JSON.
pub fn write_json(to: &mut impl Write, tag: u8, value: &impl Serialize) -> io::Result<()> {
    write(to, tag, &serde_json::to_vec(value)?)
}

/// Reads one frame with this tag, whose bytes are JSON.
pub fn read_json<T: DeserializeOwned>(
    from: &mut impl Read,
    tag: u8,
    bytes_max: u64,
) -> io::Result<T> {
    let (_, bytes) = read(from, |found| (found == tag).then_some(bytes_max))?;
    Ok(serde_json::from_slice(&bytes)?)
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_read_as_it_was_written() {
        let mut bytes = Vec::new();
        write(&mut bytes, 7, b"some bytes").unwrap();
        write_json(&mut bytes, 8, &["text"]).unwrap();
        let mut from = &*bytes;
        assert_eq!(read(&mut from, |_| Some(10)).unwrap(), (7, b"some bytes".to_vec()));
        assert_eq!(read_json::<Vec<String>>(&mut from, 8, 100).unwrap(), ["text"]);
        assert!(from.is_empty());
    }

    #[test]
    fn a_frame_is_refused_for_its_tag_length_or_end() {
        let mut bytes = Vec::new();
        write(&mut bytes, 7, b"some bytes").unwrap();
        let kind = |bytes: &[u8], max: Option<u64>| {
            read(&mut &*bytes, |tag| max.filter(|_| tag == 7)).unwrap_err().kind()
        };
        assert_eq!(kind(&bytes, None), io::ErrorKind::InvalidData);
        assert_eq!(kind(&bytes, Some(9)), io::ErrorKind::InvalidData);
        for len in 0..bytes.len() {
            assert_eq!(kind(&bytes[..len], Some(10)), io::ErrorKind::UnexpectedEof, "{len}");
        }
        // A large length in the header allocates no memory.
        let announced = [&[7][..], &u64::MAX.to_le_bytes()].concat();
        assert_eq!(kind(&announced, Some(u64::MAX)), io::ErrorKind::UnexpectedEof);
    }
}
