//! Parsing of HTTP responses.

use data_encoding::BASE64;
use reqwest::Response;
use reqwest::header::HeaderMap;

use crate::wire::{REFUSAL_BYTES_MAX, is_refusal_code};

/// Maximum size of a refusal's body. A longer one is not parsed.
pub const PROBLEM_BYTES_MAX: usize = 16 << 10;

/// Reads the body. Of a body longer than `bytes_max`, reads only the first `bytes_max + 1` bytes.
pub async fn read(response: &mut Response, bytes_max: usize) -> reqwest::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(piece) = response.chunk().await? {
        let rest = bytes_max + 1 - bytes.len();
        bytes.extend_from_slice(&piece[..piece.len().min(rest)]);
        if bytes.len() > bytes_max {
            break;
        }
    }
    Ok(bytes)
}

/// Returns the number of bytes of a bundle that the peer has.
pub fn offset(headers: &HeaderMap) -> Option<u64> {
    headers.get("upload-offset")?.to_str().ok()?.parse().ok()
}

/// The relevant fields of RFC 9457, and the extension field of a node.
#[derive(Default, serde::Deserialize)]
#[serde(default)]
struct ProblemFields {
    title: Option<String>,
    detail: Option<String>,
    code: Option<String>,
    refusal: Option<String>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct RefusalContent {
    /// Reason code, if it has the format of one.
    pub code: Option<String>,
    /// Reason, for people.
    pub text: Option<String>,
    /// Bytes that are said to be signed, not verified yet.
    pub signed: Option<Vec<u8>>,
}

/// Parses a problem document. The result is empty if `bytes` are not a problem document.
pub fn problem(bytes: &[u8]) -> RefusalContent {
    let ProblemFields { title, detail, code, refusal } =
        serde_json::from_slice(bytes).unwrap_or_default();
    let signed = refusal.and_then(|refusal| BASE64.decode(refusal.as_bytes()).ok());
    RefusalContent {
        code: code.filter(|code| is_refusal_code(code)),
        text: detail.or(title),
        signed: signed.filter(|signed| signed.len() <= REFUSAL_BYTES_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_problem_document_gives_no_reason() {
        let owned = |text: Option<&str>| text.map(str::to_owned);
        for (body, code, text) in [
            (
                r#"{"type":"about:blank","title":"Gone","status":410,"detail":"too old","code":"expired"}"#,
                Some("expired"),
                Some("too old"),
            ),
            (r#"{"title":"Gone"}"#, None, Some("Gone")),
            (r#"{"code":"Expired"}"#, None, None),
            (r#"{"code":""}"#, None, None),
            (r#"{"code":"a\nb","detail":"d"}"#, None, Some("d")),
            (r#"{"code":7,"detail":"d"}"#, None, None),
            (r#"{"detail":"d""#, None, None),
            ("[]", None, None),
            ("<html>", None, None),
            ("", None, None),
        ] {
            let expected = RefusalContent { code: owned(code), text: owned(text), signed: None };
            assert_eq!(problem(body.as_bytes()), expected, "{body}");
        }
        let long = format!(r#"{{"code":"{}"}}"#, "x".repeat(65));
        assert_eq!(problem(long.as_bytes()), RefusalContent::default());
        assert_eq!(problem("[".repeat(PROBLEM_BYTES_MAX).as_bytes()), RefusalContent::default());
        let refused = |bytes: &[u8]| {
            problem(format!(r#"{{"refusal":"{}"}}"#, BASE64.encode(bytes)).as_bytes()).signed
        };
        assert_eq!(refused(&[7; REFUSAL_BYTES_MAX]), Some(vec![7; REFUSAL_BYTES_MAX]));
        assert_eq!(refused(&[7; REFUSAL_BYTES_MAX + 1]), None);
        assert_eq!(problem(br#"{"refusal":"~"}"#), RefusalContent::default());
    }
}
