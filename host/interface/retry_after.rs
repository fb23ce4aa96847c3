//! The header `Retry-After` (RFC 9110, section 10.2.3).

use std::time::{Duration, SystemTime};

use axum::http::header::{DATE, HeaderMap, RETRY_AFTER};

/// Returns the pause that a response requests; the caller must limit it. A date counts from the
/// `Date` header if there is one, so that different clocks do no harm.
pub fn pause(headers: &HeaderMap) -> Option<Duration> {
    pause_at(headers, SystemTime::now())
}

fn pause_at(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let requested = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if !requested.is_empty() && requested.bytes().all(|byte| byte.is_ascii_digit()) {
        // A number that does not fit is a long time.
        return Some(Duration::from_secs(requested.parse().unwrap_or(u64::MAX)));
    }
    let date = |text: &str| httpdate::parse_http_date(text).ok();
    let sent = headers.get(DATE).and_then(|value| date(value.to_str().ok()?)).unwrap_or(now);
    Some(date(requested)?.duration_since(sent).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_in_seconds_or_a_date() {
        let now = httpdate::parse_http_date("Sun, 06 Nov 1994 08:49:37 GMT").unwrap();
        let seconds = |seconds| Some(Duration::from_secs(seconds));
        for (value, date, wait) in [
            ("0", None, seconds(0)),
            ("120", None, seconds(120)),
            (" 120 ", None, seconds(120)),
            ("99999999999999999999999999", None, seconds(u64::MAX)),
            ("Sun, 06 Nov 1994 08:50:37 GMT", None, seconds(60)),
            ("Sunday, 06-Nov-94 08:50:37 GMT", None, seconds(60)),
            ("Sun, 06 Nov 1994 08:40:00 GMT", None, seconds(0)),
            ("Sun, 06 Nov 1994 09:00:10 GMT", Some("Sun, 06 Nov 1994 09:00:00 GMT"), seconds(10)),
            ("Sun, 06 Nov 1994 08:50:37 GMT", Some("yesterday"), seconds(60)),
            ("", None, None),
            ("-1", None, None),
            ("1.5", None, None),
            ("soon", None, None),
            ("Sun, 99 Nov 1994 08:49:37 GMT", None, None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(RETRY_AFTER, value.parse().unwrap());
            headers.extend(date.map(|date| (DATE, date.parse().unwrap())));
            assert_eq!(pause_at(&headers, now), wait, "{value}, {date:?}");
        }
        assert_eq!(pause_at(&HeaderMap::new(), now), None);
    }
}
