//! Request headers about bodies and responses: codings, the content type, the media type of the
//! response (`Accept`), and the preference for an asynchronous one (`Prefer`).

use std::cmp::Reverse;

use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::{
    ACCEPT, ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, EXPECT, HeaderName, HeaderValue,
    TRANSFER_ENCODING,
};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};

use super::problem::HttpProblem;

const PREFER: HeaderName = HeaderName::from_static("prefer");

/// Preference of a client that wants an asynchronous response (RFC 7240, section 4.1).
pub const RESPOND_ASYNC: &str = "respond-async";

pub const BYTES: &str = "application/octet-stream";
pub const JSON: &str = "application/json";
pub const WASM: &str = "application/wasm";
pub const PROOF: &str = "application/vnd.compute-host.proof";
pub const CERTIFICATE: &str = "application/vnd.compute-host.certificate";

/// Media types of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseFormat {
    Json,
    Proof,
    Certificate,
    /// Output of a guest.
    Output,
    /// Output of a guest that is an image, with the media type of its format.
    Image,
    /// The same for audio.
    Audio,
    Wasm,
}

impl ResponseFormat {
    pub const fn media_type(self) -> &'static str {
        match self {
            Self::Json => JSON,
            Self::Proof => PROOF,
            Self::Certificate => CERTIFICATE,
            Self::Output => BYTES,
            Self::Image => "image/*",
            Self::Audio => "audio/*",
            Self::Wasm => WASM,
        }
    }
}

/// A range of media types, with its weight in thousandths (RFC 9110, section 12.5.1).
struct Range<'a> {
    kind: &'a str,
    subkind: &'a str,
    weight: u16,
}

impl<'a> Range<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = split_unquoted(text, ';').map(str::trim);
        let (kind, subkind) = parts.next()?.split_once('/')?;
        let is_weight =
            |part: &&str| part.get(..2).is_some_and(|start| start.eq_ignore_ascii_case("q="));
        let weight =
            parts.find(is_weight).map_or(Some(1.0), |part| part[2..].trim().parse::<f32>().ok())?;
        Some(Self { kind, subkind, weight: (weight.clamp(0.0, 1.0) * 1000.0) as u16 })
    }

    /// Returns how specifically the range matches `format`, from 0 to 2; `None` if it does not
    /// match.
    fn specificity(&self, format: ResponseFormat) -> Option<u8> {
        let (kind, subkind) = format.media_type().split_once('/')?;
        let is_kind = self.kind.eq_ignore_ascii_case(kind);
        match (self.kind, self.subkind) {
            ("*", "*") => Some(0),
            (_, "*") if is_kind => Some(1),
            (_, own) if is_kind && (own.eq_ignore_ascii_case(subkind) || subkind == "*") => Some(2),
            _ => None,
        }
    }
}

/// Returns the format that the client prefers: by weight, then by how specific and how early its
/// range is, then by the order of `formats`. Without an `Accept` header, returns the first of
/// `formats`.
pub fn negotiate(
    headers: &HeaderMap,
    formats: &[ResponseFormat],
) -> Result<ResponseFormat, HttpProblem> {
    let accept = headers.get_all(ACCEPT);
    if accept.iter().next().is_none() {
        return Ok(formats[0]);
    }
    let texts = accept.iter().filter_map(|value| value.to_str().ok());
    let ranges: Vec<Range<'_>> =
        texts.flat_map(|value| split_unquoted(value, ',')).filter_map(Range::parse).collect();
    let preference = |format: ResponseFormat| {
        let matches = ranges.iter().enumerate().filter_map(|(at, range)| {
            Some((range.specificity(format)?, Reverse(at), range.weight))
        });
        let (specificity, at, weight) = matches.max()?;
        (weight > 0).then_some((weight, specificity, at))
    };
    let acceptable = formats
        .iter()
        .enumerate()
        .filter_map(|(at, format)| Some(((preference(*format)?, Reverse(at)), *format)));
    acceptable.max_by_key(|(preference, _)| *preference).map(|(_, format)| format).ok_or_else(
        || {
            let types =
                formats.iter().map(|format| format.media_type()).collect::<Vec<_>>().join(", ");
            let detail = format!("`Accept` must allow one of the media types {types}");
            HttpProblem::new(406, "not_acceptable", detail)
        },
    )
}

/// Splits the value of a header at each `separator` outside of quoted strings (RFC 9110, section
/// 5.6.4).
fn split_unquoted(value: &str, separator: char) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    value.split(move |c| {
        let is_end = c == separator && !is_quoted;
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && is_quoted && !is_escaped;
        is_end
    })
}

/// Returns whether the client prefers an asynchronous response. A preference may have parameters,
/// and an empty value is the same as none (RFC 7240, section 2).
pub fn prefers_async(headers: &HeaderMap) -> bool {
    let is_async = |preference: &str| {
        let preference = split_unquoted(preference, ';').next().unwrap_or_default();
        let (name, value) = preference.split_once('=').unwrap_or((preference, ""));
        name.trim().eq_ignore_ascii_case(RESPOND_ASYNC) && matches!(value.trim(), "" | "\"\"")
    };
    headers.get_all(PREFER).iter().any(|value| {
        let value = String::from_utf8_lossy(value.as_bytes());
        split_unquoted(&value, ',').any(is_async)
    })
}

/// Middleware that refuses content codings, transfer codings and expectations that this node does
/// not support, before the body is read.
pub async fn check_codings(request: Request, next: Next) -> Response {
    match supported(request.headers()) {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    }
}

fn supported(headers: &HeaderMap) -> Result<(), HttpProblem> {
    let has_other = |name: HeaderName, known: &'static str| {
        let values = headers.get_all(name).into_iter().map(|value| value.to_str().unwrap_or("?"));
        values.flat_map(|value| value.split(',')).any(|one| !one.trim().eq_ignore_ascii_case(known))
    };
    if has_other(CONTENT_ENCODING, "identity") {
        let detail = "this node supports no content codings; send the body without \
            `Content-Encoding`";
        let identity = HeaderValue::from_static("identity");
        return Err(HttpProblem::new(415, "unsupported_media_type", detail)
            .header(ACCEPT_ENCODING, identity));
    }
    if has_other(TRANSFER_ENCODING, "chunked") {
        let detail = "the only transfer coding that this node supports is `chunked`";
        return Err(HttpProblem::new(501, "not_implemented", detail));
    }
    if has_other(EXPECT, "100-continue") {
        let detail = "the only expectation that this node supports is `100-continue`";
        return Err(HttpProblem::new(417, "expectation_failed", detail));
    }
    Ok(())
}

/// Returns which of `accepted` the `Content-Type` is, or refuses the body. A body without
/// `Content-Type` passes.
pub fn check_content_type<'a>(
    headers: &HeaderMap,
    accepted: &[&'a str],
) -> Result<Option<&'a str>, HttpProblem> {
    let Some(found) = headers.get(CONTENT_TYPE) else { return Ok(None) };
    let found = found.to_str().unwrap_or_default().split(';').next().unwrap_or_default().trim();
    if let Some(one) = accepted.iter().find(|one| one.eq_ignore_ascii_case(found)) {
        return Ok(Some(one));
    }
    let detail = format!("the `Content-Type` must be one of {}", accepted.join(", "));
    Err(HttpProblem::new(415, "unsupported_media_type", detail))
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn negotiated(range: &'static str) -> Option<ResponseFormat> {
        let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(range))]);
        negotiate(&headers, &[ResponseFormat::Json, ResponseFormat::Proof]).ok()
    }

    #[test]
    fn the_form_with_the_highest_weight_is_chosen() {
        assert_eq!(
            negotiate(&HeaderMap::new(), &[ResponseFormat::Json, ResponseFormat::Proof]).ok(),
            Some(ResponseFormat::Json)
        );
        for (range, format) in [
            ("*/*", Some(ResponseFormat::Json)),
            ("application/*", Some(ResponseFormat::Json)),
            (PROOF, Some(ResponseFormat::Proof)),
            (
                "text/html, application/vnd.compute-host.proof;q=0.5, */*",
                Some(ResponseFormat::Json),
            ),
            (
                "application/json;q=0.1, application/vnd.compute-host.proof; Q=0.2",
                Some(ResponseFormat::Proof),
            ),
            ("application/vnd.compute-host.proof, application/json", Some(ResponseFormat::Proof)),
            ("*/*, application/json;q=0", Some(ResponseFormat::Proof)),
            ("application/json;q=0, application/*;q=0.001", Some(ResponseFormat::Proof)),
            ("application/json;x=\"a;q=0, */*;b\\\"\", text/html", Some(ResponseFormat::Json)),
            ("application/json;q=0", None),
            ("*/*;q=0", None),
            ("application/json;q=x", None),
            ("text/html", None),
            ("", None),
        ] {
            assert_eq!(negotiated(range), format, "{range}");
        }
    }

    #[test]
    fn a_client_that_accepts_an_image_gets_one() {
        let formats = [ResponseFormat::Json, ResponseFormat::Image];
        for (range, format) in [
            ("image/webp", ResponseFormat::Image),
            ("Image/*;q=0.5, text/html", ResponseFormat::Image),
            ("image/avif, */*;q=0.8", ResponseFormat::Image),
            ("*/*", ResponseFormat::Json),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(range))]);
            assert_eq!(negotiate(&headers, &formats).unwrap(), format, "{range}");
        }
    }

    #[test]
    fn a_preference_may_have_parameters_and_company() {
        let is_async = |values: &[&'static str]| {
            let values = values.iter().map(|value| (PREFER, HeaderValue::from_static(value)));
            prefers_async(&values.collect())
        };
        for values in [
            &["respond-async"][..],
            &["Respond-Async"],
            &["respond-async; x=y"],
            &["respond-async;x=\"a, b\" ; z"],
            &["respond-async=\"\"; x"],
            &["respond-async, wait=10"],
            &["wait=10,respond-async"],
            &["foo; bar=\"\\\", \", respond-async"],
            &["return=minimal", "wait=100 , respond-async"],
        ] {
            assert!(is_async(values), "{values:?}");
        }
        for values in [
            &[][..],
            &[""],
            &["respond-asynchronously"],
            &["wait=10; respond-async"],
            &["foo=\"a, respond-async, b\""],
            &["foo=\"\\\", respond-async\""],
            &["respond-async=no"],
        ] {
            assert!(!is_async(values), "{values:?}");
        }
    }

    #[test]
    fn unsupported_codings_and_expectations_are_refused() {
        let checked = |name: HeaderName, value: &'static str| {
            let headers = HeaderMap::from_iter([(name, HeaderValue::from_static(value))]);
            supported(&headers).map_err(|problem| problem.into_response().status().as_u16())
        };
        for (name, value, expected) in [
            (CONTENT_ENCODING, "identity", Ok(())),
            (CONTENT_ENCODING, "gzip", Err(415)),
            (CONTENT_ENCODING, "identity, br", Err(415)),
            (TRANSFER_ENCODING, "Chunked", Ok(())),
            (TRANSFER_ENCODING, "gzip, chunked", Err(501)),
            (EXPECT, "100-Continue", Ok(())),
            (EXPECT, "more", Err(417)),
        ] {
            assert_eq!(checked(name.clone(), value), expected, "{name}: {value}");
        }
        assert!(supported(&HeaderMap::new()).is_ok());
    }
}
