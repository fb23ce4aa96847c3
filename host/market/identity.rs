//! The identity of a paid request: its `Idempotency-Key`, or a key that stands in for one.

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

pub struct RequestIdentity {
    pub key: String,
    /// Whether the client has chosen the key, and so can cancel its request.
    pub is_named: bool,
    /// The memory of a body that was read to recognise it.
    _memory: RequestMemory,
}

/// The newest stand-in key, by the digest of its request.
#[derive(Clone)]
pub struct StandInKeys(moka::sync::Cache<Digest, String>);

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
            return Ok(Some(RequestIdentity { key, is_named: true, _memory: Default::default() }));
        }
        let Some(count) = request.headers().get(RETRY_COUNT) else { return Ok(None) };
        let is_retry = count != "0";
        let mut memory = pools.memory_of(tenant)?;
        let length = content_length(request.headers());
        // The boundary of a form changes with each attempt. Files of one length then share an
        // order, in which each different result is still charged.
        let mut content = None;
        if !is_form(request.headers()) && length.is_some_and(|length| length <= JSON_BYTES_MAX) {
            let mut unread = Request::new(std::mem::take(request.body_mut()));
            *unread.headers_mut() = request.headers().clone();
            let spool = BodySpool { pools, owner: tenant, bytes_max: JSON_BYTES_MAX };
            let body = spool.collect(unread, &mut memory).await?;
            content = Some(Digest::of(&body));
            *request.body_mut() = Body::from(body);
        }
        let fingerprint = format!("{tenant:?} {} {length:?} {content:?}", request.uri());
        let fingerprint = Digest::of(fingerprint.as_bytes());
        let key = match self.0.get(&fingerprint).filter(|key| is_retry && !is_stopped(key)) {
            Some(key) => key,
            None => {
                let random = random_bytes().map(u128::from_le_bytes);
                let random =
                    random.map_err(|error| HttpProblem::of_host("no_randomness", &error))?;
                let key = format!("{random:032x}");
                self.0.insert(fingerprint, key.clone());
                key
            }
        };
        Ok(Some(RequestIdentity { key, is_named: false, _memory: memory }))
    }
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
