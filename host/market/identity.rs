//! The identity of a paid request: its `Idempotency-Key`, or a key that stands in for one.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::HeaderName;
use axum::http::{HeaderValue, Method};
use compute_base::digest::Digest;
use compute_base::random::random_bytes;
use compute_base::tenant::Tenant;
use compute_interface::body::{content_length, is_form};
use compute_interface::pools::{RequestMemory, ServicePools};
use compute_interface::problem::HttpProblem;
use compute_interface::spool::BodySpool;
use serde_json::value::RawValue;

/// Request header: all requests of a token with the same value are one order.
pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Request header of OpenAI's clients, which send no key: the number of earlier attempts.
const RETRY_COUNT: HeaderName = HeaderName::from_static("x-stainless-retry-count");

const KEY_BYTES_MAX: usize = 255;

/// Longest JSON body of these clients, as their routes limit it.
const JSON_BYTES_MAX: u64 = 8 << 20;

/// Limits on the stand-in keys that are remembered. The clients wait ten minutes for a response.
const STAND_INS_MAX: u64 = 100_000;
const STAND_IN_LIFETIME: Duration = Duration::from_secs(3_600);

/// Extension of a request whose client may repeat it without any header, as Codex does.
#[derive(Clone, Copy)]
pub struct Repeatable;

pub struct RequestIdentity {
    pub key: String,
    /// `None` if the client has chosen the key, and so can cancel its request.
    pub stand_in: Option<StandInKey>,
    /// The memory of a body that was read to recognise it.
    _memory: RequestMemory,
}

#[derive(Clone)]
pub struct StandInKey {
    key: String,
    fingerprint: Digest,
    keys: StandInKeys,
}

/// The stand-in key that a repeat would get, by the digest of its request.
#[derive(Clone)]
pub struct StandInKeys(moka::sync::Cache<Digest, RememberedKey>);

#[derive(Clone)]
struct RememberedKey {
    key: String,
    /// Whether its last client has got no result.
    awaits_repeat: bool,
}

impl StandInKey {
    /// Gives the key to the next equal request.
    pub fn await_repeat(&self) {
        let remembered = RememberedKey { key: self.key.clone(), awaits_repeat: true };
        self.keys.0.insert(self.fingerprint, remembered);
    }
}

impl Default for StandInKeys {
    fn default() -> Self {
        // No owner: the retry of a request whose key was evicted is a new order.
        let cache = moka::sync::Cache::builder().max_capacity(STAND_INS_MAX);
        let cache = cache.eviction_policy(moka::policy::EvictionPolicy::lru());
        Self(cache.time_to_idle(STAND_IN_LIFETIME).build())
    }
}

impl StandInKeys {
    /// Returns the identity of a request that can start a run, if it has one. A stand-in key for
    /// which `is_stopped` holds is replaced, because its client cannot do that.
    pub async fn identify(
        &self,
        pools: &ServicePools,
        tenant: &Tenant,
        request: &mut Request,
        is_stopped: impl Fn(&str) -> bool,
    ) -> Result<Option<RequestIdentity>, HttpProblem> {
        if ![Method::POST, Method::PUT].contains(request.method()) {
            return Ok(None);
        }
        let keys: Vec<&HeaderValue> = request.headers().get_all(IDEMPOTENCY_KEY).iter().collect();
        if !keys.is_empty() {
            let key = checked(&keys)?;
            return Ok(Some(RequestIdentity { key, stand_in: None, _memory: Default::default() }));
        }
        let count = request.headers().get(RETRY_COUNT);
        let is_retry = count.is_some_and(|count| count != "0");
        let length = content_length(request.headers());
        let is_read =
            !is_form(request.headers()) && length.is_some_and(|length| length <= JSON_BYTES_MAX);
        let is_repeatable = is_read && request.extensions().get::<Repeatable>().is_some();
        if count.is_none() && !is_repeatable {
            return Ok(None);
        }
        let mut memory = pools.memory_of(tenant)?;
        // The boundary of a form changes with each attempt. Files of one length then share an
        // order, in which each different result is still charged.
        let mut content = format!("{length:?}");
        if is_read {
            let mut unread = Request::new(std::mem::take(request.body_mut()));
            *unread.headers_mut() = request.headers().clone();
            let spool = BodySpool { pools, owner: tenant, bytes_max: JSON_BYTES_MAX };
            let body = spool.collect(unread, &mut memory).await?;
            content = digest_of_call(&body).to_string();
            *request.body_mut() = Body::from(body);
        }
        let fingerprint = Digest::of(format!("{tenant:?} {} {content}", request.uri()).as_bytes());
        let stand_in = self.assign(fingerprint, |earlier| {
            (is_retry || is_read && earlier.awaits_repeat) && !is_stopped(&earlier.key)
        })?;
        let key = stand_in.key.clone();
        Ok(Some(RequestIdentity { key, stand_in: Some(stand_in), _memory: memory }))
    }

    /// Returns the key of an earlier request with this fingerprint, or else a new one.
    fn assign(
        &self,
        fingerprint: Digest,
        is_repeated: impl FnOnce(&RememberedKey) -> bool,
    ) -> Result<StandInKey, HttpProblem> {
        let random = random_bytes().map(u128::from_le_bytes);
        let random = random.map_err(|error| HttpProblem::of_host("no_randomness", &error))?;
        let entry = self.0.entry(fingerprint).and_upsert_with(|earlier| {
            let repeated = earlier.map(moka::Entry::into_value).filter(is_repeated);
            let key = repeated.map_or_else(|| format!("{random:032x}"), |it| it.key);
            RememberedKey { key, awaits_repeat: false }
        });
        Ok(StandInKey { key: entry.into_value().key, fingerprint, keys: self.clone() })
    }
}

/// Returns the digest of a body without its choice of a stream. Claude Code repeats a broken stream
/// as a plain request.
fn digest_of_call(body: &[u8]) -> Digest {
    let fields = serde_json::from_slice(body).and_then(|mut fields: BTreeMap<&str, &RawValue>| {
        fields.retain(|name, _| !["stream", "stream_options"].contains(name));
        serde_json::to_vec(&fields)
    });
    Digest::of(fields.as_deref().unwrap_or(body))
}

fn checked(keys: &[&HeaderValue]) -> Result<String, HttpProblem> {
    match keys {
        [key]
            if let Ok(key) = key.to_str()
                && (1..=KEY_BYTES_MAX).contains(&key.len()) =>
        {
            Ok(key.to_owned())
        }
        _ => Err(HttpProblem::malformed(format!(
            "the header `{IDEMPOTENCY_KEY}` must occur once, with 1 to {KEY_BYTES_MAX} ASCII \
            characters, such as a UUID"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeat_gets_the_key_of_the_broken_request() {
        let keys = StandInKeys::default();
        let next = || keys.assign(Digest::of(b"body"), |it| it.awaits_repeat).unwrap();
        let [first, second] = [next(), next()];
        assert_ne!(first.key, second.key);
        first.await_repeat();
        assert_eq!(next().key, first.key);
        assert_ne!(next().key, first.key);
    }
}
