//! `Retries`: the patience of a request that fails for a reason that passes.

use std::time::Duration;

use compute_interface::client::ApiError;
use compute_interface::terminal::print_error;

/// Retries of a request. Their delays double up to the longest, and add up to about a minute: time
/// for a restart of the remote.
const RETRIES_MAX: u32 = 10;
const FIRST_DELAY: Duration = Duration::from_millis(250);
const DELAY_MAX: Duration = Duration::from_secs(10);

/// The retry from which the user is told.
const FIRST_NOTED_RETRY: u32 = 3;

/// Codes of refusals that end by themselves, by an upload, or with a new price list.
const TRANSIENT: [&str; 5] =
    ["busy", "too_many_requests", "stopping", "no_such_asset", "price_list_changed"];

/// Statuses with which a proxy responds for a node that is busy, down or slow.
const OF_PROXIES: [u16; 5] = [408, 429, 502, 503, 504];

#[derive(Default)]
pub struct Retries(u32);

impl Retries {
    /// Waits for the next attempt, or returns the error if none should follow.
    pub async fn after(&mut self, error: anyhow::Error) -> anyhow::Result<()> {
        if !is_transient(&error) || self.0 == RETRIES_MAX {
            return Err(error);
        }
        if self.0 == FIRST_NOTED_RETRY {
            print_error("note", &format_args!("{error}; retrying for a minute"));
        }
        tokio::time::sleep(DELAY_MAX.min(FIRST_DELAY * (1 << self.0))).await;
        self.0 += 1;
        Ok(())
    }
}

/// Repeats a request while it fails for a reason that passes.
pub async fn retried<T, F>(attempt: impl Fn() -> F) -> anyhow::Result<T>
where
    F: Future<Output = anyhow::Result<T>>,
{
    let mut retries = Retries::default();
    loop {
        match attempt().await {
            Err(error) => retries.after(error).await?,
            done => return done,
        }
    }
}

/// Returns the code of the remote's refusal, if that is the error.
pub fn code_of(error: &anyhow::Error) -> Option<&str> {
    match error.downcast_ref() {
        Some(ApiError::Refused(problem)) => Some(&problem.code),
        _ => None,
    }
}

/// Returns whether nothing listens for the remote.
pub fn is_down(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(ApiError::Unreachable(cause)) => !cause.was_connected,
        Some(ApiError::NotANode(_, status)) => [502, 503].contains(&status.as_u16()),
        _ => false,
    }
}

/// Returns whether the request may have run, although no response of the node has arrived.
pub fn is_interruption(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(ApiError::Unreachable(cause)) => cause.was_connected,
        Some(ApiError::NotANode(_, status)) => !status.is_client_error(),
        _ => false,
    }
}

pub fn is_transient(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(ApiError::Unreachable(_)) => true,
        Some(ApiError::NotANode(_, status)) => OF_PROXIES.contains(&status.as_u16()),
        _ => code_of(error).is_some_and(|code| TRANSIENT.contains(&code)),
    }
}
