//! Responses: the memory that one holds until it is sent, and range requests (RFC 9110, section
//! 14).

use std::fs::File;
use std::io::{self, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Request, State};
use axum::http::header::{
    ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderName, HeaderValue,
    IF_NONE_MATCH, IF_RANGE, RANGE,
};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use tokio::io::AsyncReadExt as _;
use tokio_util::io::ReaderStream;

use super::auth::Caller;
use super::observed::mapped;
use super::pools::ServicePools;
use super::problem::HttpProblem;
use crate::base::shares::{STEP_BYTES, Share};
use crate::base::tenant::Tenant;
use crate::digest::Digest;

/// Longest response that reserves no memory. The limit on connections bounds the number of such
/// responses.
const SMALL_BYTES: u64 = 8 << 10;

/// Size of one read from a file. A slow client holds some of these pieces in memory.
const PIECE_BYTES: usize = 16 << 10;

/// Middleware that reserves memory for each response that is in memory, until the last byte was
/// passed to the system or the connection has ended. Responds with 429 if no memory is free.
pub async fn reserve_response(
    State(pools): State<ServicePools>,
    caller: Caller,
    request: Request,
    next: Next,
) -> Response {
    let response = next.run(request).await;
    // A stream has no length, and holds only its current pieces.
    let bytes = response.body().size_hint().exact().unwrap_or(0);
    if bytes <= SMALL_BYTES || response.extensions().get::<MemoryCounted>().is_some() {
        return response;
    }
    match pools.reserve_response(&caller.tenant, bytes) {
        Ok(reservation) => response.map(|body| hold_until_sent(body, reservation)),
        Err(problem) => problem.into_response(),
    }
}

/// Mark of a response whose memory is already counted.
#[derive(Clone, Copy)]
struct MemoryCounted;

/// Returns a response whose body is part of this program, and needs no memory.
pub fn static_response(response: impl IntoResponse) -> Response {
    let mut response = response.into_response();
    response.extensions_mut().insert(MemoryCounted);
    response
}

/// Returns a response for which memory was reserved before it was made.
pub fn with_reservation(response: impl IntoResponse, reservation: Share<Tenant>) -> Response {
    let mut response = response.into_response().map(|body| hold_until_sent(body, reservation));
    response.extensions_mut().insert(MemoryCounted);
    response
}

/// Returns `body`, each piece of which holds the reservation. Pieces may still wait to be sent
/// after the whole body was read.
fn hold_until_sent(body: Body, reservation: Share<Tenant>) -> Body {
    let reservation = Arc::new(reservation);
    mapped(body, move |bytes| {
        Bytes::from_owner(ReservedBytes { bytes, _reservation: reservation.clone() })
    })
}

struct ReservedBytes {
    bytes: Bytes,
    _reservation: Arc<Share<Tenant>>,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Immutable bytes, of which a client can request a range.
pub struct ImmutableContent {
    pub media_type: &'static str,
    pub digest: Digest,
    pub bytes: ContentLocation,
}

pub enum ContentLocation {
    Memory(Bytes),
    File { file: File, bytes: u64 },
}

impl ImmutableContent {
    /// Returns the response to a request with these headers: all bytes, a range, or "not modified".
    pub fn respond(self, headers: &HeaderMap) -> Result<Response, HttpProblem> {
        let tag = HeaderValue::try_from(format!("\"{}\"", self.digest))?;
        if headers.get_all(IF_NONE_MATCH).iter().any(|tags| contains_tag(tags, &tag)) {
            return Ok((StatusCode::NOT_MODIFIED, [(ETAG, tag)]).into_response());
        }
        let bytes = self.bytes.size();
        let range = range_header(headers, &tag);
        let part = match range.map_or(RequestedRange::All, |range| parse(range, bytes)) {
            RequestedRange::All => None,
            RequestedRange::Part(part) => Some(part),
            RequestedRange::Nothing => {
                let all = HeaderValue::try_from(format!("bytes */{bytes}"))?;
                let detail = format!("the range begins after the last of the {bytes} bytes");
                return Err(HttpProblem::new(416, "range_not_satisfiable", detail)
                    .header(CONTENT_RANGE, all));
            }
        };
        let range = part.clone().unwrap_or(0..bytes);
        let length = HeaderValue::from(range.end - range.start);
        let mut response = self
            .bytes
            .body(&range)
            .map_err(|error| HttpProblem::of_host("store", &error))?
            .into_response();
        let fixed: [(HeaderName, HeaderValue); 4] = [
            (CONTENT_TYPE, HeaderValue::from_static(self.media_type)),
            (CONTENT_LENGTH, length),
            (ACCEPT_RANGES, HeaderValue::from_static("bytes")),
            (ETAG, tag),
        ];
        response.headers_mut().extend(fixed);
        if let Some(part) = part {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            let position = format!("bytes {}-{}/{bytes}", part.start, part.end - 1);
            response.headers_mut().insert(CONTENT_RANGE, HeaderValue::try_from(position)?);
        }
        Ok(response)
    }
}

impl ContentLocation {
    pub const fn size(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::File { bytes, .. } => *bytes,
        }
    }

    /// Returns the first bytes, at most `max`.
    pub fn first(&self, max: usize) -> io::Result<Vec<u8>> {
        match self {
            Self::Memory(bytes) => Ok(bytes[..bytes.len().min(max)].to_vec()),
            Self::File { file, bytes } => {
                let mut first = vec![0; max.min(usize::try_from(*bytes).unwrap_or(max))];
                file.read_exact_at(&mut first, 0)?;
                Ok(first)
            }
        }
    }

    fn body(self, range: &Range<u64>) -> io::Result<Body> {
        let bytes = range.end - range.start;
        match self {
            Self::Memory(all) => {
                let [start, end] =
                    [range.start, range.end].map(|at| usize::try_from(at).unwrap_or(usize::MAX));
                let part = all.slice(start..end);
                // Copies a short part, so that it does not keep all the bytes in memory.
                Ok(Body::from(if bytes <= STEP_BYTES {
                    Bytes::copy_from_slice(&part)
                } else {
                    part
                }))
            }
            Self::File { mut file, .. } => {
                file.seek(SeekFrom::Start(range.start))?;
                let file = tokio::fs::File::from_std(file).take(bytes);
                Ok(Body::from_stream(ReaderStream::with_capacity(file, PIECE_BYTES)))
            }
        }
    }
}

/// Returns the value of `Range`, unless `If-Range` names other bytes.
fn range_header<'a>(headers: &'a HeaderMap, tag: &HeaderValue) -> Option<&'a str> {
    // A digest identifies the content, so dates are not supported.
    let is_current = headers.get(IF_RANGE).is_none_or(|known| known == tag);
    headers.get(RANGE).filter(|_| is_current)?.to_str().ok()
}

/// Returns whether a list of entity tags contains this one, by the weak comparison.
fn contains_tag(list: &HeaderValue, tag: &HeaderValue) -> bool {
    let (list, tag) = (list.to_str().unwrap_or_default(), tag.to_str().unwrap_or_default());
    list.split(',')
        .map(|known| known.trim().trim_start_matches("W/"))
        .any(|known| known == "*" || known == tag)
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum RequestedRange {
    All,
    Part(Range<u64>),
    /// The range is not satisfiable.
    Nothing,
}

/// Parses `range` as one range of bytes. Another unit, several ranges and invalid syntax select all
/// bytes.
fn parse(range: &str, bytes: u64) -> RequestedRange {
    let parsed = || {
        let (first, last) = range.trim().strip_prefix("bytes=")?.trim().split_once('-')?;
        let number = |text: &str| {
            let is_plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            // A number that does not fit stands for a position beyond all bytes.
            is_plain.then(|| text.parse().unwrap_or(u64::MAX))
        };
        Some(match (first, last) {
            ("", suffix) => (bytes.saturating_sub(number(suffix)?), bytes),
            (first, "") => (number(first)?, bytes),
            (first, last) => {
                let (first, last) = (number(first)?, number(last)?);
                if last < first {
                    return None;
                }
                (first, last.saturating_add(1).min(bytes))
            }
        })
    };
    match parsed() {
        None => RequestedRange::All,
        Some((start, end)) if start < end => RequestedRange::Part(start..end),
        Some(_) => RequestedRange::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use http_body_util::BodyExt as _;

    use super::*;

    #[test]
    fn a_range_is_parsed_as_in_rfc_9110() {
        for (range, expected) in [
            ("bytes=0-", RequestedRange::Part(0..100)),
            ("bytes=40-", RequestedRange::Part(40..100)),
            ("bytes=0-0", RequestedRange::Part(0..1)),
            ("bytes=98-1000", RequestedRange::Part(98..100)),
            ("bytes=0-99999999999999999999999", RequestedRange::Part(0..100)),
            ("bytes=-1", RequestedRange::Part(99..100)),
            ("bytes=-1000", RequestedRange::Part(0..100)),
            ("bytes=-0", RequestedRange::Nothing),
            ("bytes=100-", RequestedRange::Nothing),
            ("bytes=100-200", RequestedRange::Nothing),
            ("bytes=99999999999999999999999-", RequestedRange::Nothing),
            ("bytes=2-1", RequestedRange::All),
            ("bytes=0-1,5-6", RequestedRange::All),
            ("bytes=-", RequestedRange::All),
            ("bytes=+1-2", RequestedRange::All),
            ("lines=1-2", RequestedRange::All),
            ("", RequestedRange::All),
        ] {
            assert_eq!(parse(range, 100), expected, "{range}");
        }
        assert_eq!(parse("bytes=0-", 0), RequestedRange::Nothing);
    }

    #[test]
    fn a_response_holds_its_memory_until_its_last_byte() {
        let pool = crate::base::shares::Pool::new(100);
        let body =
            hold_until_sent(Body::from("0123456789"), pool.reserve(&Tenant::OWNER, 10).unwrap());
        assert_eq!(body.size_hint().exact(), Some(10));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let frame = runtime.block_on(async { { body }.frame().await });
        let bytes = frame.unwrap().unwrap().into_data().unwrap();
        assert_eq!((&*bytes, pool.reserved()), (&b"0123456789"[..], 10));
        drop(bytes);
        assert_eq!(pool.reserved(), 0);
    }

    /// Returns the status and the bytes. Asserts that content in memory and in a file gives the
    /// same response.
    fn responses(headers: &[(HeaderName, &'static str)]) -> (u16, Vec<u8>) {
        let headers: HeaderMap = headers
            .iter()
            .map(|(name, value)| (name.clone(), HeaderValue::from_static(value)))
            .collect();
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"0123456789").unwrap();
        let locations = [
            ContentLocation::Memory(Bytes::from_static(b"0123456789")),
            ContentLocation::File { file, bytes: 10 },
        ];
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let [memory, file] = locations.map(|bytes| {
            let content =
                ImmutableContent { media_type: "text/plain", digest: Digest::from([7; 32]), bytes };
            let response = content.respond(&headers).into_response();
            let status = response.status().as_u16();
            let has_range = response.headers().contains_key(CONTENT_RANGE);
            assert_eq!(has_range, [206, 416].contains(&status));
            let body = runtime.block_on(response.into_body().collect()).unwrap().to_bytes();
            (status, if status == 416 { Vec::new() } else { body.to_vec() })
        });
        assert_eq!(memory, file);
        memory
    }

    #[test]
    fn a_range_is_the_same_from_memory_and_from_a_file() {
        const TAG: &str = "\"0707070707070707070707070707070707070707070707070707070707070707\"";
        assert_eq!(responses(&[]), (200, b"0123456789".to_vec()));
        assert_eq!(responses(&[(RANGE, "bytes=4-")]), (206, b"456789".to_vec()));
        assert_eq!(responses(&[(RANGE, "bytes=4-"), (IF_RANGE, TAG)]), (206, b"456789".to_vec()));
        assert_eq!(
            responses(&[(RANGE, "bytes=4-"), (IF_RANGE, "\"other\"")]),
            (200, b"0123456789".to_vec())
        );
        assert_eq!(responses(&[(RANGE, "bytes=10-")]), (416, Vec::new()));
        assert_eq!(responses(&[(IF_NONE_MATCH, TAG)]), (304, Vec::new()));
        assert_eq!(
            responses(&[(IF_NONE_MATCH, "\"other\", W/\"more\"")]),
            (200, b"0123456789".to_vec())
        );
    }
}
