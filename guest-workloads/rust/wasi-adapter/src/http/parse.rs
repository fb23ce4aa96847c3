//! The request, as bytes of the slice (RFC 9112). People write such files by hand, so a line may
//! end with LF alone, and a body without a declared length is the rest of the slice.

use alloc::string::String;
use alloc::vec::Vec;
use core::cell::{Cell, RefCell};

use super::fields::{FieldList, is_forbidden, is_token, is_value};
use crate::cli::BAD_INPUT;
use crate::heap::Global;
use crate::log::fail;
use crate::preview1::{Errno, STDIN};
use crate::streams::Source;

/// Most bytes of the request line and the header fields, and of a chunk's size line.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Bytes that are read at once in search of a line's end.
const WINDOW_BYTES: u64 = 4_096;

const NO_REQUEST: &str = "the slice of an HTTP handler must begin with a request line, such as `GET / HTTP/1.1`";
const BAD_LENGTH: &str = "the request's `content-length` is not the length of its body";
const BAD_CHUNK: &str = "the request's body is not in chunked form, or has trailers";

/// Whether the method of the request is `HEAD`, so that its response needs no body.
pub static IS_HEAD: Global<Cell<bool>> = Global(Cell::new(false));

pub struct Head {
    pub method: String,
    pub scheme: String,
    pub authority: String,
    pub path_with_query: String,
    pub fields: FieldList,
}

pub struct RequestBody(RefCell<Reader>);

struct Reader {
    /// Bytes that were read ahead.
    ahead: Vec<u8>,
    /// Bytes that were taken as lines.
    line_bytes: usize,
    /// Bytes that are left of the body, or of its current chunk.
    left: u64,
    has_more_chunks: bool,
}

/// Reads the head of the request. Ends the run if the slice is no request.
pub fn request() -> (Head, RequestBody) {
    let mut reader = Reader { ahead: Vec::new(), line_bytes: 0, left: 0, has_more_chunks: false };
    let line = reader.first_line().and_then(|line| String::from_utf8(line).ok());
    let line = line.unwrap_or_else(|| bad(NO_REQUEST));
    let (method, target) = match line.split_ascii_whitespace().collect::<Vec<_>>()[..] {
        [method, target, version] if is_token(method) && version.starts_with("HTTP/") => (method, target),
        _ => bad(NO_REQUEST),
    };
    IS_HEAD.0.set(method == "HEAD");
    let mut fields = reader.fields();
    reader.begin_body(&fields);
    let host = fields.values("host").next().map_or(Ok("localhost"), str::from_utf8);
    let host = host.unwrap_or_else(|_| bad("the request's `host` is not UTF-8"));
    let (scheme, authority, path) = match target.split_once("://") {
        Some((scheme, rest)) if is_token(scheme) => {
            let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
            (scheme, authority, path)
        }
        _ if target.starts_with('/') || target == "*" => ("http", host, target),
        _ => bad(NO_REQUEST),
    };
    let slash = if path.starts_with(['/', '*']) { "" } else { "/" };
    let (method, scheme, authority) = (method.into(), scheme.into(), authority.into());
    let path_with_query = [slash, path].concat();
    fields.0.retain(|(name, _)| !is_forbidden(name));
    (Head { method, scheme, authority, path_with_query, fields }, RequestBody(reader.into()))
}

fn bad(reason: &str) -> ! {
    fail(BAD_INPUT, reason)
}

fn read(offset: Option<u64>, len: u64) -> Vec<u8> {
    STDIN.read(offset, len).unwrap_or_default()
}

impl Reader {
    /// Returns the next line without its end; `None` at the end of the slice.
    fn line(&mut self) -> Option<Vec<u8>> {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") {
            if self.ahead.is_empty() {
                self.ahead = read(None, WINDOW_BYTES);
            }
            let end = self.ahead.iter().position(|byte| *byte == b'\n');
            let len = end.map_or(self.ahead.len(), |end| end + 1);
            self.line_bytes += len;
            if self.line_bytes > HEAD_BYTES_MAX {
                bad("the slice does not begin with the head of an HTTP request of at most 64 KiB");
            }
            if len == 0 {
                return Some(line).filter(|line| !line.is_empty());
            }
            line.extend_from_slice(&self.ahead[..len]);
            self.ahead.drain(..len);
        }
        line.truncate(line.len() - if line.ends_with(b"\r\n") { 2 } else { 1 });
        Some(line)
    }

    /// Returns the next line that is not empty, without a byte order mark.
    fn first_line(&mut self) -> Option<Vec<u8>> {
        let line = core::iter::from_fn(|| self.line()).find(|line| !line.is_empty())?;
        Some(line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&line).to_vec())
    }

    fn fields(&mut self) -> FieldList {
        let mut fields = FieldList::default();
        while let Some(line) = self.line().filter(|line| !line.is_empty()) {
            let colon = line.iter().position(|byte| *byte == b':');
            let parts = colon.map(|at| (str::from_utf8(&line[..at]), line[at + 1..].trim_ascii()));
            match parts {
                Some((Ok(name), value)) if is_token(name) && is_value(value) => {
                    fields.push(name, value);
                }
                _ => bad("a line in the request's head is not `name: value`; an empty line must \
                    precede the body"),
            }
        }
        fields
    }

    fn begin_body(&mut self, fields: &FieldList) {
        if let Some(coding) = fields.values("transfer-encoding").last() {
            if !coding.eq_ignore_ascii_case(b"chunked") {
                bad("the only supported `transfer-encoding` is `chunked`");
            }
            self.has_more_chunks = true;
            return;
        }
        let start = self.line_bytes as u64;
        let rest = STDIN.status().map_or(0, |status| status.bytes - start);
        self.left = fields.content_length().unwrap_or_else(|()| bad(BAD_LENGTH)).unwrap_or(rest);
        // Editors end a file with a newline.
        let is_newline = |at| matches!(&read(Some(at), 3)[..], b"\n" | b"\r\n");
        if self.left > rest || self.left < rest && !is_newline(start + self.left) {
            bad(BAD_LENGTH);
        }
    }

    fn begin_chunk(&mut self) {
        self.line_bytes = 0;
        let line = self.first_line().unwrap_or_default();
        let size = line.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
        let size = str::from_utf8(size).ok().and_then(|size| u64::from_str_radix(size, 16).ok());
        self.left = size.unwrap_or_else(|| bad(BAD_CHUNK));
        self.has_more_chunks = self.left > 0;
        if self.left == 0 && self.first_line().is_some() {
            bad(BAD_CHUNK);
        }
    }
}

impl Source for RequestBody {
    fn read(&self, len: u64) -> Result<Vec<u8>, Errno> {
        let reader = &mut *self.0.borrow_mut();
        if reader.left == 0 && reader.has_more_chunks {
            reader.begin_chunk();
        }
        let len = len.min(reader.left);
        let bytes = match len.min(reader.ahead.len() as u64) as usize {
            0 => read(None, len),
            ahead => {
                let rest = reader.ahead.split_off(ahead);
                core::mem::replace(&mut reader.ahead, rest)
            }
        };
        if bytes.is_empty() && len > 0 {
            bad(BAD_CHUNK);
        }
        reader.left -= bytes.len() as u64;
        Ok(bytes)
    }
}
