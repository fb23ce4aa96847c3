//! Access control: tokens, their permissions, and the conditions under which a node may listen on
//! the network.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::num::NonZeroU32;

use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Serialize};

use crate::base::random::random_bytes;
use crate::base::tenant::{NotATokenName, Tenant};
use crate::base::time::{parse_timestamp, system_clock, timestamp};
use crate::digest::Digest;

/// Limit on tokens. Every presented secret is compared with all tokens, so that the time of the
/// comparison says nothing about the secrets.
pub(crate) const TOKENS_MAX: usize = 1_000;

/// Longest secret that is hashed: several times the length of a real one.
const SECRET_BYTES_MAX: usize = 256;

/// Permission of a token: what its holder may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Permission {
    /// Add modules, and remove modules that this token added.
    Upload,
    /// Run slices, and read the proofs of this token's slices.
    Run,
    /// Offer prices.
    Price,
    /// Read the figures of the courier: its bundles and its credit.
    Courier,
    /// Send bundles through the courier.
    Send,
    /// Read the metrics, which name the modules and the use of all tokens.
    Metrics,
    /// All permissions, also for the modules, slices and proofs of other tokens.
    Admin,
}

impl Permission {
    pub const ALL: [Self; 7] = [
        Self::Upload,
        Self::Run,
        Self::Price,
        Self::Courier,
        Self::Send,
        Self::Metrics,
        Self::Admin,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Upload => "upload",
            Self::Run => "run",
            Self::Price => "price",
            Self::Courier => "courier",
            Self::Send => "send",
            Self::Metrics => "metrics",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl std::str::FromStr for Permission {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = || Self::ALL.map(Self::name).join(", ");
        Self::ALL
            .into_iter()
            .find(|permission| permission.name() == text)
            .ok_or_else(|| format!("the permissions are {}", names()))
    }
}

/// End of a token's validity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    pub unix_ms: u64,
}

impl Expiry {
    /// Expiry of a revoked token, which no change of the clock can undo.
    pub const REVOKED: Self = Self { unix_ms: 0 };

    pub fn has_passed(self) -> bool {
        self.unix_ms <= system_clock()
    }
}

impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&timestamp(self.unix_ms))
    }
}

/// Parses a time of RFC 3339, or a date, which means its start in UTC.
impl std::str::FromStr for Expiry {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let time = parse_timestamp(text).or_else(|| parse_timestamp(&format!("{text}T00:00:00Z")));
        let rule = "an expiry is a date or a time, such as 2027-01-31 or 2027-01-31T12:00:00Z";
        time.map(|unix_ms| Self { unix_ms }).ok_or(rule)
    }
}

/// A token. Its name is the tenant of the slices that are run with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    pub name: Tenant,
    /// Hash of the secret, by [`Secret::hash`].
    pub hash: Digest,
    pub permissions: BTreeSet<Permission>,
    /// Rate limit. Requests above it wait for up to a second; beyond that they get the status
    /// 429.
    pub requests_per_second: NonZeroU32,
    pub expires: Option<Expiry>,
}

/// The tokens of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens(Vec<Token>);

#[derive(Debug, thiserror::Error)]
pub enum TokensError {
    #[error("`tokens.{name}`: {cause}")]
    Name { name: String, cause: NotATokenName },
    #[error("no token can have the name `{0}`: the price board uses it for the node's owner")]
    Reserved(String),
    #[error("`tokens.{0}.permissions` is empty; a token needs at least one permission")]
    NoPermissions(String),
    #[error(
        "`tokens.{one}` and `tokens.{other}` have the same hash; each token needs its own secret"
    )]
    SameHash { one: String, other: String },
    #[error("there are {0} tokens; at most {TOKENS_MAX} are allowed")]
    TooMany(usize),
}

impl TokensError {
    /// Returns the name of the invalid token, if the error concerns one token.
    pub fn token(&self) -> Option<&str> {
        match self {
            Self::Name { name, .. }
            | Self::Reserved(name)
            | Self::NoPermissions(name)
            | Self::SameHash { other: name, .. } => Some(name),
            Self::TooMany(_) => None,
        }
    }
}

impl Tokens {
    /// Checks the tokens of a config.
    pub fn of(tokens: Vec<Token>) -> Result<Self, TokensError> {
        if tokens.len() > TOKENS_MAX {
            return Err(TokensError::TooMany(tokens.len()));
        }
        let mut names: BTreeMap<Digest, &Tenant> = BTreeMap::new();
        for token in &tokens {
            if let Some(one) = names.insert(token.hash, &token.name) {
                let [one, other] = [one, &token.name].map(|name| name.token().unwrap_or_default());
                return Err(TokensError::SameHash { one: one.to_owned(), other: other.to_owned() });
            }
        }
        Ok(Self(tokens))
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the index in [`Tokens::list`] of the token with this secret. Takes the same time for
    /// every unknown secret.
    pub fn find(&self, secret: &str) -> Option<usize> {
        if secret.len() > SECRET_BYTES_MAX {
            return None;
        }
        let hash = Secret::hash(secret);
        let check = |found: Option<usize>, (index, token): (usize, &Token)| {
            if token.hash.equals_in_constant_time(&hash) { Some(index) } else { found }
        };
        self.0.iter().enumerate().fold(None, check)
    }

    /// Returns these tokens, of which the revoked ones have expired. They stay, because a node
    /// without tokens accepts everybody.
    pub(crate) fn without(&self, is_revoked: impl Fn(&Token) -> bool) -> Self {
        let mut tokens = self.0.clone();
        for token in tokens.iter_mut().filter(|token| is_revoked(token)) {
            token.expires = Some(Expiry::REVOKED);
        }
        Self(tokens)
    }

    pub fn list(&self) -> &[Token] {
        &self.0
    }
}

impl Token {
    /// Checks a token that a config has under `name`.
    pub fn new(
        name: &str,
        hash: Digest,
        permissions: BTreeSet<Permission>,
        requests_per_second: NonZeroU32,
    ) -> Result<Self, TokensError> {
        if name == Tenant::LOCAL {
            return Err(TokensError::Reserved(name.to_owned()));
        }
        if permissions.is_empty() {
            return Err(TokensError::NoPermissions(name.to_owned()));
        }
        let invalid = |cause| TokensError::Name { name: name.to_owned(), cause };
        let name = name.parse().map_err(invalid)?;
        Ok(Self { name, hash, permissions, requests_per_second, expires: None })
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.expires == Some(Expiry::REVOKED)
    }

    pub fn has_expired(&self) -> bool {
        self.expires.is_some_and(Expiry::has_passed)
    }

    pub fn may(&self, permission: Permission) -> bool {
        self.permissions.contains(&permission) || self.permissions.contains(&Permission::Admin)
    }
}

/// Secret of a token: 256 random bits, so its hash needs neither salt nor a slow function.
pub struct Secret(String);

impl Secret {
    const PREFIX: &str = "node_";
    const DOMAIN: &str = "compute-host token v1";

    pub fn generate() -> io::Result<Self> {
        let random = random_bytes::<32>()?;
        Ok(Self(format!("{}{}", Self::PREFIX, BASE64URL_NOPAD.encode(&random))))
    }

    /// Returns the hash of a secret for the config.
    pub fn hash(text: &str) -> Digest {
        Digest::in_domain(Self::DOMAIN, text.as_bytes())
    }

    /// Returns the secret, to be shown only to its holder.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Exposure of the node to the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exposure {
    /// Reachable by processes of this machine only.
    Loopback,
    /// Reachable from other machines, with TLS that ends in this process.
    Tls,
    /// Reachable from other machines, through a proxy that does TLS.
    BehindProxy,
}

#[derive(Debug, thiserror::Error)]
pub enum ExposureError {
    #[error(
        "{0} can be reached from other machines, but no token is configured; create one with `node \
        token new`, or listen on 127.0.0.1; to receive only the courier's files, use \
        --courier-listen instead"
    )]
    NoTokens(SocketAddr),
    #[error(
        "--behind-proxy lets other machines reach this node, but no token is configured; create \
        one with `node token new`"
    )]
    NoTokensBehindProxy,
    #[error(
        "{0} can be reached from other machines, and tokens would be sent without encryption; set \
        `serve.tls_certificate` and `serve.tls_key`, add --behind-proxy if a proxy does TLS, or \
        listen on 127.0.0.1; to receive only the courier's files, use --courier-listen instead"
    )]
    NoTls(SocketAddr),
}

impl Exposure {
    /// Decides the exposure, or refuses to listen at these addresses. One address that is not
    /// loopback is enough to need protection.
    pub fn of(
        addresses: &[SocketAddr],
        tokens: &Tokens,
        has_tls: bool,
        is_behind_proxy: bool,
    ) -> Result<Self, ExposureError> {
        let reachable = addresses.iter().copied().find(|address| !address.ip().is_loopback());
        match (reachable, is_behind_proxy) {
            (_, true) if tokens.is_empty() => Err(ExposureError::NoTokensBehindProxy),
            (_, true) => Ok(Self::BehindProxy),
            (None, false) => Ok(Self::Loopback),
            (Some(listen), false) if tokens.is_empty() => Err(ExposureError::NoTokens(listen)),
            (Some(listen), false) if !has_tls => Err(ExposureError::NoTls(listen)),
            (Some(_), false) => Ok(Self::Tls),
        }
    }

    /// Returns true if the address of a connection identifies its client. On loopback and behind a
    /// proxy, all clients have the same address.
    pub const fn identifies_by_address(self) -> bool {
        matches!(self, Self::Tls)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Entry<'a> = (&'a str, &'a str, &'a [Permission]);

    /// Builds tokens, each from its name, secret and permissions.
    fn tokens(entries: &[Entry<'_>]) -> Result<Tokens, String> {
        let token = |(name, secret, permissions): &Entry<'_>| {
            let permissions = permissions.iter().copied().collect();
            Token::new(name, Secret::hash(secret), permissions, NonZeroU32::MAX)
        };
        let tokens = entries.iter().map(token).collect::<Result<Vec<_>, _>>();
        tokens.and_then(Tokens::of).map_err(|error| error.to_string())
    }

    #[test]
    fn a_token_is_found_by_its_secret_alone() {
        let (one, other) = (Secret::generate().unwrap(), Secret::generate().unwrap());
        assert_ne!(one.as_str(), other.as_str());
        let tokens = tokens(&[
            ("alice", one.as_str(), &[Permission::Run]),
            ("bob", other.as_str(), &[Permission::Admin]),
        ]);
        let tokens = tokens.unwrap();
        assert_eq!((tokens.find(one.as_str()), tokens.find(other.as_str())), (Some(0), Some(1)));
        let shorter = &one.as_str()[..one.as_str().len() - 1];
        for wrong in
            ["", shorter, &format!("{} ", one.as_str()), &Secret::hash(one.as_str()).to_string()]
        {
            assert_eq!(tokens.find(wrong), None);
        }
        let [alice, bob] = tokens.list() else { panic!("two tokens are expected") };
        assert!(
            alice.may(Permission::Run)
                && !alice.may(Permission::Upload)
                && !alice.may(Permission::Admin)
        );
        assert!(Permission::ALL.into_iter().all(|permission| bob.may(permission)));
    }

    #[test]
    fn an_error_names_the_invalid_token() {
        assert!(
            tokens(&[("Alice", "a", &[Permission::Run])])
                .unwrap_err()
                .starts_with("`tokens.Alice`: ")
        );
        assert!(
            tokens(&[("alice", "a", &[])])
                .unwrap_err()
                .contains("`tokens.alice.permissions` is empty")
        );
        assert!(tokens(&[("local", "a", &[Permission::Price])]).unwrap_err().contains("`local`"));
        let twice = tokens(&[("alice", "a", &[Permission::Run]), ("bob", "a", &[Permission::Run])]);
        assert!(twice.unwrap_err().contains("`tokens.alice` and `tokens.bob`"));
    }

    #[test]
    fn a_node_on_the_network_needs_tokens_and_tls() {
        let some = tokens(&[("alice", "a", &[Permission::Run])]).unwrap();
        let none = Tokens::default();
        let (loopback, everywhere) =
            (&["127.0.0.1:1".parse().unwrap()], &["0.0.0.0:1".parse().unwrap()]);
        assert_eq!(Exposure::of(loopback, &none, false, false).unwrap(), Exposure::Loopback);
        assert_eq!(
            Exposure::of(&["[::1]:1".parse().unwrap()], &none, false, false).unwrap(),
            Exposure::Loopback
        );
        assert!(matches!(
            Exposure::of(everywhere, &none, true, false),
            Err(ExposureError::NoTokens(_))
        ));
        assert!(matches!(
            Exposure::of(everywhere, &some, false, false),
            Err(ExposureError::NoTls(_))
        ));
        assert_eq!(Exposure::of(everywhere, &some, true, false).unwrap(), Exposure::Tls);
        let both = [loopback[0], everywhere[0]];
        assert!(matches!(
            Exposure::of(&both, &none, true, false),
            Err(ExposureError::NoTokens(address)) if address == both[1]
        ));
        assert_eq!(Exposure::of(everywhere, &some, false, true).unwrap(), Exposure::BehindProxy);
        assert!(matches!(
            Exposure::of(loopback, &none, false, true),
            Err(ExposureError::NoTokensBehindProxy)
        ));
        assert!(Exposure::Tls.identifies_by_address());
        assert!(
            !Exposure::Loopback.identifies_by_address()
                && !Exposure::BehindProxy.identifies_by_address()
        );
    }
}
