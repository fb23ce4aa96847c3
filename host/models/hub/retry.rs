//! Pauses between the attempts of a request to the Hub, as in `huggingface_hub`.

use std::time::Duration;

use anyhow::ensure;
use reqwest::StatusCode;
use reqwest::header::HeaderMap;

use compute_interface::retry_after;
use compute_interface::terminal::print_error;

/// Attempts after the first one.
const RETRIES_MAX: u32 = 5;

/// Longest pause of the exponential backoff.
const BACKOFF_SECONDS_MAX: u64 = 8;

/// Longest pause that a response may ask for: the Hub's rate limits count five minutes.
const STATED_SECONDS_MAX: u64 = 301;

/// The failed attempts of one request.
#[derive(Default)]
pub struct HubRetries(u32);

impl HubRetries {
    /// Waits for the `stated` seconds, or else twice as long as before. Returns `failure` if there
    /// is no further attempt.
    pub async fn pause(
        &mut self,
        failure: anyhow::Error,
        stated: Option<u64>,
    ) -> anyhow::Result<()> {
        if self.0 == RETRIES_MAX {
            return Err(failure.context(format!("{} attempts failed", RETRIES_MAX + 1)));
        }
        let seconds = stated.unwrap_or(BACKOFF_SECONDS_MAX.min(1 << self.0));
        ensure!(seconds <= STATED_SECONDS_MAX, "{failure}; try again in {seconds} s");
        self.0 += 1;
        print_error("note", &format_args!("{failure}; trying again in {seconds} s"));
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        Ok(())
    }
}

/// Returns whether a later attempt may get another status.
pub fn is_temporary(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=504)
}

/// Returns the pause that a response asks for, in `RateLimit` or in `Retry-After`.
pub fn stated_seconds(headers: &HeaderMap) -> Option<u64> {
    let lines = headers.get_all("ratelimit").iter().filter_map(|line| line.to_str().ok());
    let reset = lines.flat_map(|line| line.split(',')).filter_map(seconds_until_reset).max();
    reset.or_else(|| retry_after::pause(headers).map(|pause| pause.as_secs()))
}

/// Reads a limit such as `"resolvers";r=0;t=40`. Returns `None` if requests remain.
fn seconds_until_reset(limit: &str) -> Option<u64> {
    let parameter = |name: &str| {
        let mut parameters = limit.split(';').filter_map(|part| part.split_once('='));
        parameters.find(|(own, _)| own.trim() == name)?.1.trim().parse::<u64>().ok()
    };
    // The Hub rounds the time down.
    (parameter("r")? == 0).then_some(parameter("t")?.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_exhausted_limit_states_the_pause() {
        for (limits, expected) in [
            (r#""resolvers";r=0;t=40"#, 41),
            (r#""api"; t=7; r=0, "pages";r=3;t=200"#, 8),
            (r#""api";r=10;t=200"#, 3),
            ("r=0;t=soon", 3),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("ratelimit", limits.parse().unwrap());
            headers.insert("retry-after", 3.into());
            assert_eq!(stated_seconds(&headers), Some(expected), "{limits}");
        }
        assert_eq!(stated_seconds(&HeaderMap::new()), None);
    }
}
