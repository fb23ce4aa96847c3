//! The keys of the proof store. Numbers are big-endian `u64`.
//!
//! A proof's *name* is its slice id, after the token and a zero byte unless it is the owner's. Its
//! *sequence number* is its place in the order of arrival.

use compute_base::digest::Digest;
use compute_jobs::job::{SliceId, Tenant};

/// With a name: the sequence number, and then a [`ProofRecord`](super::ProofRecord).
pub const PROOF: u8 = b'p';
/// With a sequence number: the name.
pub const NAME: u8 = b's';
/// With a sequence number: the name of the slice's file.
pub const FILE_NAME: u8 = b'f';
/// With a sequence number: a [`RunNote`](super::RunNote) as JSON.
pub const NOTE: u8 = b'm';
/// With a sequence number: the length of the guest's log.
pub const LOG_LENGTH: u8 = b'l';
/// With a sequence number: the guest's log, or no bytes once that is evicted.
pub const LOG: u8 = b't';
/// With a token and a replay key: the sequence number, the seed and the start time of a run whose
/// guest has read nothing that was unpinned.
pub const REPLAY: u8 = b'r';
/// With a sequence number: the key of its record [`REPLAY`].
pub const REPLAY_OF: u8 = b'q';
/// With an owner of members: the earnings that releases without a ledger have recorded.
pub const EARNINGS: u8 = b'e';

pub const NUMBERED: [u8; 6] = [NAME, FILE_NAME, NOTE, LOG_LENGTH, LOG, REPLAY_OF];

/// Neither a token nor a slice id contains this byte.
pub const TOKEN_END: u8 = 0;

pub fn name(tenant: &Tenant, id: &SliceId) -> Vec<u8> {
    let id = id.as_str().as_bytes();
    tenant
        .token()
        .map_or_else(|| id.to_vec(), |token| [token.as_bytes(), &[TOKEN_END], id].concat())
}

/// Returns the token in a name. That of the owner is empty.
pub fn token_in(name: &[u8]) -> &[u8] {
    &name[..name.iter().position(|byte| *byte == TOKEN_END).unwrap_or(0)]
}

pub fn token_of(tenant: &Tenant) -> &[u8] {
    tenant.token().unwrap_or_default().as_bytes()
}

/// Returns the tenant of a token, or the owner if the token is not valid.
pub fn tenant_of(token: &[u8]) -> Tenant {
    str::from_utf8(token).ok().and_then(|token| token.parse().ok()).unwrap_or(Tenant::OWNER)
}

pub fn proof_key(name: &[u8]) -> Vec<u8> {
    [&[PROOF], name].concat()
}

pub fn replay_record_key(tenant: &Tenant, replay_key: &Digest) -> Vec<u8> {
    [&[REPLAY], token_of(tenant), &[TOKEN_END], replay_key.as_bytes()].concat()
}

pub fn numbered_key(prefix: u8, sequence: u64) -> [u8; 9] {
    let mut key = [prefix; 9];
    key[1..].copy_from_slice(&sequence.to_be_bytes());
    key
}

/// Returns the number at the start of a value.
pub fn first_number(value: &[u8]) -> u64 {
    value.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// Returns the number at the end of a key.
pub fn last_number(key: &[u8]) -> u64 {
    key.last_chunk().copied().map_or(0, u64::from_be_bytes)
}
