//! Limit on log lines that clients cause, for example by failed logins.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Most lines of one kind in [`PERIOD`]. A person can read so many, and a client that causes a
/// thousand failures a second fills no disk.
const LINES_MAX: u32 = 60;

const PERIOD: Duration = Duration::from_secs(60);

/// Limit on the log lines of one kind. A line has the number of those that were left out before it.
#[derive(Default)]
pub struct LineLimit(Mutex<LinePeriod>);

#[derive(Default)]
struct LinePeriod {
    /// `None` before the first line.
    began: Option<Instant>,
    lines: u32,
    left_out: u64,
}

/// Permission to write a line, with the number of lines that were left out before it.
#[derive(Debug, PartialEq, Eq)]
pub struct AdmittedLine {
    pub left_out: Option<u64>,
}

impl LineLimit {
    /// Returns the permission to write a line, if the limit of this period is not reached.
    pub fn admit(&self, now: Instant) -> Option<AdmittedLine> {
        let mut period = self.0.lock();
        if period.began.is_none_or(|began| now.duration_since(began) >= PERIOD) {
            (period.began, period.lines) = (Some(now), 0);
        }
        if period.lines == LINES_MAX {
            period.left_out += 1;
            return None;
        }
        period.lines += 1;
        let left_out = std::mem::take(&mut period.left_out);
        Some(AdmittedLine { left_out: (left_out > 0).then_some(left_out) })
    }
}

/// Logs a request whose token is unknown, and never the token.
pub(crate) fn log_refused_login(limit: &LineLimit, client: Option<IpAddr>) {
    if let Some(AdmittedLine { left_out }) = limit.admit(Instant::now()) {
        let client = client.map(|client| client.to_string());
        tracing::info!(client, left_out, "refused a login with an unknown token");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_above_the_limit_are_counted_in_the_next_one() {
        let (limit, began) = (LineLimit::default(), Instant::now());
        for _ in 0..LINES_MAX {
            assert_eq!(limit.admit(began), Some(AdmittedLine { left_out: None }));
        }
        let last = began + PERIOD - Duration::from_millis(1);
        for _ in 0..7 {
            assert_eq!(limit.admit(last), None);
        }
        let next = began + PERIOD;
        assert_eq!(limit.admit(next), Some(AdmittedLine { left_out: Some(7) }));
        assert_eq!(limit.admit(next), Some(AdmittedLine { left_out: None }));
    }
}
