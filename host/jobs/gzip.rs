//! `GzipReader`: reads a user's gzip file as `gzip -d` does (RFC 1952).

use std::io::{self, BufRead, ErrorKind, Read};

use flate2::bufread::GzDecoder;

/// Start of the extra field of a BGZF block (SAM specification, 4.1).
const BGZF_FIELD: &[u8] = b"BC\x02\0";

/// Reads the content of all members. Zeros may follow the last one.
pub struct GzipReader<R> {
    /// `None` at the end of the file.
    member: Option<GzDecoder<R>>,
    lacks_end_marker: bool,
}

impl<R: BufRead> GzipReader<R> {
    pub fn new(file: R) -> Self {
        Self { member: Some(GzDecoder::new(file)), lacks_end_marker: false }
    }

    /// Returns whether the last member was a BGZF block with content. BGZF ends with an empty one.
    pub const fn lacks_end_marker(&self) -> bool {
        self.lacks_end_marker
    }
}

impl<R: BufRead> Read for GzipReader<R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = self.member.as_mut().filter(|_| !to.is_empty()) {
            let bytes = member.read(to)?;
            if bytes > 0 {
                let extra = member.header().and_then(|header| header.extra());
                self.lacks_end_marker = extra.is_some_and(|it| it.starts_with(BGZF_FIELD));
                return Ok(bytes);
            }
            if member.get_mut().fill_buf()?.first().is_some_and(|byte| *byte != 0) {
                self.member = self.member.take().map(|ended| GzDecoder::new(ended.into_inner()));
                self.lacks_end_marker = false;
            } else {
                skip_padding(member.get_mut())?;
                self.member = None;
            }
        }
        Ok(0)
    }
}

/// Refuses data after the zeros, because gzip ignores it and Python reads it.
fn skip_padding(rest: impl BufRead) -> io::Result<()> {
    rest.bytes().try_for_each(|byte| match byte? {
        0 => Ok(()),
        _ => Err(io::Error::new(ErrorKind::InvalidData, "data follows the zeros at its end")),
    })
}
