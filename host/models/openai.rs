//! Routes as clients of OpenAI speak them: they ask stored models. The answers come from ordinary
//! jobs, and each names the slice id of its proof.
//!
//! `question` finds the model and makes the job, and `errors` adds the form in which these clients
//! read errors.

mod errors;
mod question;
pub mod list;
mod parts;
pub mod chat;
pub mod embeddings;
pub mod transcriptions;

use std::time::{SystemTime, UNIX_EPOCH};

use axum::http::header::{HeaderMap, HeaderValue, LINK};

pub use self::errors::{add_errors, error_of};
use super::slices::{SLICE_ID, tasks};
use crate::job::SliceId;

/// Longest body of a question in JSON.
const QUESTION_BYTES_MAX: u64 = 8 << 20;

/// Returns the headers that name the proof of an answer.
fn proof_headers(id: &SliceId) -> HeaderMap {
    let link = format!("<..{}>; rel=\"describedby\"", tasks::proof_path(id));
    let headers = [(SLICE_ID, id.as_str()), (LINK, &link)];
    let value = |(name, text): (_, &str)| Some((name, HeaderValue::from_str(text).ok()?));
    headers.into_iter().filter_map(value).collect()
}

/// Returns the time in seconds since 1970.
fn now_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
