//! HTTP as bytes, for requests that no HTTP library sends: malformed heads, bodies that arrive
//! slowly or break off, and responses that nobody reads. Tests send all other requests with
//! `TestNode::request`.

use std::collections::BTreeMap;
use std::io::{Read, Write as _};
use std::net::{SocketAddr, TcpStream};

use super::{Message, TIMEOUT};

/// Builds the head of a request.
pub fn head(line: &str, headers: &[(&str, &str)], body_bytes: usize) -> Vec<u8> {
    let has_host = headers.iter().any(|(name, _)| *name == "host");
    let host = if has_host { "" } else { "host: localhost\r\n" };
    let lines: String =
        headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    format!("{line} HTTP/1.1\r\n{host}{lines}content-length: {body_bytes}\r\n\r\n").into_bytes()
}

pub fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
}

/// Sends the head of a request. The caller sends the body, or not, and reads the response, or not.
pub fn send_head(
    address: SocketAddr,
    line: &str,
    headers: &[(&str, &str)],
    body_bytes: usize,
) -> TcpStream {
    let mut stream = connect(address);
    stream.write_all(&head(line, headers, body_bytes)).unwrap();
    stream
}

/// Reads the status of a response, and no more.
pub fn read_status(stream: &mut TcpStream) -> u16 {
    let mut start = *b"HTTP/1.1 000 ";
    stream.read_exact(&mut start).unwrap();
    str::from_utf8(&start[9..12]).unwrap().parse().unwrap()
}

/// Sends bytes and returns the response, if there is one.
pub fn exchange(address: SocketAddr, bytes: &[u8]) -> Option<Message> {
    let mut stream = connect(address);
    // The other side may close the connection before the end.
    let _ = stream.write_all(bytes);
    Message::read(&mut stream)
}

impl Message {
    /// Reads a message from `stream`; `None` if the stream ends before the message does.
    pub fn read(stream: &mut impl Read) -> Option<Self> {
        let mut message = Self::read_head(stream)?;
        let length =
            message.headers.get("content-length").map_or(0, |length| length.parse().unwrap());
        message.body = vec![0; length];
        stream.read_exact(&mut message.body).ok()?;
        Some(message)
    }

    /// Reads a message without its body, which may not follow.
    pub fn read_head(stream: &mut impl Read) -> Option<Self> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).ok()?;
            head.push(byte[0]);
        }
        let head = String::from_utf8(head).ok()?;
        let mut lines = head.trim_end().split("\r\n");
        let start = lines.next()?.to_owned();
        let header = |line: &str| {
            line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        };
        let headers: BTreeMap<String, String> = lines.filter_map(header).collect();
        Some(Self { start, headers, body: Vec::new() })
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let headers: String =
            self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let mut bytes = format!("{}\r\n{headers}\r\n", self.start).into_bytes();
        bytes.extend(&self.body);
        bytes
    }
}
