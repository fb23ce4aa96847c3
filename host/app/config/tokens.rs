//! `[tokens]`: the tokens of others, and the policy and the limits of each.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use compute_base::digest::Digest;
use compute_base::text::is_name;
use compute_interface::access::{Expiry, Permission, Token, TokensError};
use compute_jobs::job::{PolicyChoice, TokenLimits};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

/// A token in the config. The config holds only a hash, so reading it does not reveal the secret.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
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
    #[serde(default, deserialize_with = "read_limits")]
    pub limits: TokenLimits,
    /// Name of the account that pays for the runs of this token.
    #[serde(default, deserialize_with = "read_account")]
    pub account: Option<String>,
    #[serde(default, deserialize_with = "read_expiry")]
    pub expires: Option<Expiry>,
}

const fn requests_per_second() -> NonZeroU32 {
    NonZeroU32::new(1_000).expect("1,000 is not 0")
}

/// Checks the name of an account.
pub fn account_name(text: &str) -> Result<String, &'static str> {
    let rule = "the name of an account has 1 to 64 of a-z, 0-9, `.`, `_` and `-`";
    is_name(text).then(|| text.to_owned()).ok_or(rule)
}

fn read_account<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    account_name(&String::deserialize(from)?).map(Some).map_err(D::Error::custom)
}

fn read_limits<'de, D: Deserializer<'de>>(from: D) -> Result<TokenLimits, D::Error> {
    let limits = TokenLimits::deserialize(from)?;
    limits.check().map(|()| limits).map_err(D::Error::custom)
}

/// Reads a time with or without quotes.
fn read_expiry<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Expiry>, D::Error> {
    let text = match toml::Value::deserialize(from)? {
        toml::Value::String(text) => text,
        toml::Value::Datetime(time) => time.to_string(),
        _ => String::new(),
    };
    text.parse().map(Some).map_err(D::Error::custom)
}

impl TokenEntry {
    pub fn new(hash: Digest, permissions: BTreeSet<Permission>) -> Self {
        let (requests_per_second, policy) = (requests_per_second(), PolicyChoice::default());
        let (limits, account, expires) = Default::default();
        Self { hash, permissions, requests_per_second, policy, limits, account, expires }
    }

    /// Returns the lines for the config, without the rate and the policy.
    pub fn section(&self, name: &str) -> String {
        let names: Vec<String> =
            self.permissions.iter().map(|name| format!("\"{name}\"")).collect();
        let (hash, names) = (self.hash, names.join(", "));
        let mut text = format!("[tokens.\"{name}\"]\nhash = \"{hash}\"\npermissions = [{names}]\n");
        text.extend(self.account.as_ref().map(|account| format!("account = \"{account}\"\n")));
        text.extend(self.expires.map(|expiry| format!("expires = \"{expiry}\"\n")));
        let limits = Vec::from_iter(self.limits.entries().map(|(key, it)| format!("{key} = {it}")));
        text.extend(
            (!limits.is_empty()).then(|| format!("limits = {{ {} }}\n", limits.join(", "))),
        );
        text
    }

    pub fn token(&self, name: &str) -> Result<Token, TokensError> {
        let permissions = self.permissions.clone();
        let mut token = Token::new(name, self.hash, permissions, self.requests_per_second)?;
        token.expires = self.expires;
        Ok(token)
    }
}
