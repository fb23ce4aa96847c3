//! `FormWriter`: the body of a request as `multipart/form-data`, with a file as its last part.

use std::io::{self, Cursor};
use std::path::Path;

use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{Request, request};
use tokio::io::AsyncReadExt as _;
use tokio_util::io::ReaderStream;

use super::CHUNK_BYTES;
use crate::base::digest::Digest;
use crate::base::random::random_bytes;

pub struct FormWriter {
    boundary: Digest,
    head: Vec<u8>,
}

impl FormWriter {
    pub fn new() -> io::Result<Self> {
        Ok(Self { boundary: Digest::of(&random_bytes::<16>()?), head: Vec::new() })
    }

    pub fn add(&mut self, name: &str, content: &[u8]) {
        let (start, boundary) = (if self.head.is_empty() { "" } else { "\r\n" }, self.boundary);
        let disposition = format!("Content-Disposition: form-data; name=\"{name}\"");
        self.head.extend(format!("{start}--{boundary}\r\n{disposition}\r\n\r\n").bytes());
        self.head.extend_from_slice(content);
    }

    /// Adds the last part, and completes `request`. The file is read while it is sent.
    pub async fn finish(
        mut self,
        name: &str,
        file: &Path,
        request: request::Builder,
    ) -> io::Result<Request<Body>> {
        self.add(name, b"");
        let Self { boundary, head } = self;
        let (file, tail) = (tokio::fs::File::open(file).await?, format!("\r\n--{boundary}--\r\n"));
        let file_bytes = file.metadata().await?.len();
        let bytes = (head.len() + tail.len()) as u64 + file_bytes;
        let form = Cursor::new(head).chain(file.take(file_bytes)).chain(Cursor::new(tail));
        request
            .header(CONTENT_TYPE, format!("multipart/form-data; boundary={boundary}"))
            .header(CONTENT_LENGTH, bytes)
            .body(Body::from_stream(ReaderStream::with_capacity(form, CHUNK_BYTES)))
            .map_err(io::Error::other)
    }
}
