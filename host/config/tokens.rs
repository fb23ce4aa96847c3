//! `[tokens]`: the tokens of others, and the policy of each.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::interface::access::{Permission, Token, TokensError};
use crate::job::PolicyChoice;

/// A token in the config. The config holds only a hash, so reading it does not reveal the secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenEntry {
    /// Hash of the secret, by `Secret::hash`.
    pub hash: Digest,
    #[serde(alias = "rights")]
    pub permissions: BTreeSet<Permission>,
    /// Rate limit. Requests above it wait for up to a second; beyond that they get the status
    /// 429.
    #[serde(default = "requests_per_second")]
    pub requests_per_second: NonZeroU32,
    /// Policy for the slices of this token, as far as a request leaves it open.
    #[serde(default)]
    pub policy: PolicyChoice,
}

const fn requests_per_second() -> NonZeroU32 {
    NonZeroU32::new(1_000).expect("1,000 is not 0")
}

impl TokenEntry {
    pub fn token(&self, name: &str) -> Result<Token, TokensError> {
        Token::new(name, self.hash, self.permissions.clone(), self.requests_per_second)
    }
}
