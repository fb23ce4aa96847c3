//! Times and durations in milliseconds, since 1970-01-01 UTC where they are times.

use std::time::{Duration, SystemTime};

use compute_proof::shown::YEAR_10000_MS;

/// Source of the time. It is an argument, so that a test can set the time.
pub type Clock = fn() -> u64;

/// Returns the system's time.
pub fn system_clock() -> u64 {
    unix_ms(SystemTime::now())
}

/// Converts a time. A time before 1970 counts as 1970.
pub fn unix_ms(time: SystemTime) -> u64 {
    millis(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}

/// Converts a duration, and saturates at the longest that fits.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a time as in RFC 3339. A year that RFC 3339 cannot write is given in words.
pub fn timestamp(unix_ms: u64) -> String {
    let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(unix_ms));
    match time {
        Some(time) if unix_ms < YEAR_10000_MS => humantime::format_rfc3339_millis(time).to_string(),
        _ => format!("{unix_ms} ms after 1970"),
    }
}

/// Parses a time of RFC 3339, in UTC or with the offset of a zone.
pub fn parse_timestamp(text: &str) -> Option<u64> {
    let text = text.trim();
    let utc = |text: &str| humantime::parse_rfc3339(text).ok().map(unix_ms);
    let parts = text.len().checked_sub("+00:00".len()).and_then(|at| text.split_at_checked(at));
    let Some((local, offset)) = parts.filter(|(_, offset)| offset.starts_with(['+', '-'])) else {
        return utc(text);
    };
    let (hours, minutes) = offset[1..].split_once(':')?;
    let (hours, minutes): (u64, u64) = (hours.parse().ok()?, minutes.parse().ok()?);
    let (local_ms, offset_ms) = (utc(&format!("{local}Z"))?, (hours * 60 + minutes) * 60_000);
    match offset.starts_with('+') {
        true => local_ms.checked_sub(offset_ms),
        false => local_ms.checked_add(offset_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_read_in_any_zone() {
        for text in [
            "2026-12-22T10:00:00Z",
            " 2026-12-22T10:00:00.000Z\n",
            "2026-12-22T10:00:00+00:00",
            "2026-12-22T11:00:00+01:00",
            "2026-12-22T15:30:00+05:30",
            "2026-12-22T02:00:00.0-08:00",
        ] {
            assert_eq!(parse_timestamp(text), Some(1_797_933_600_000), "{text}");
        }
        for text in
            ["", "soon", "Z", "2026", "2026-12-22T10:00:00", "2026-12-22T10:00:00 01:00", "ä12:3"]
        {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
    }

    #[test]
    fn each_time_has_a_text() {
        assert_eq!(timestamp(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(timestamp(253_402_300_799_999), "9999-12-31T23:59:59.999Z");
        assert_eq!(timestamp(253_402_300_800_000), "253402300800000 ms after 1970");
        assert_eq!(timestamp(u64::MAX), "18446744073709551615 ms after 1970");
    }
}
