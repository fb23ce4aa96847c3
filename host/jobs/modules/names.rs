//! Module names: aliases for the digests of modules.

use std::fmt;
use std::str::FromStr;

use compute_base::digest::Digest;
use compute_base::text::{NAME_BYTES_MAX, is_name, name_type, serde_as_text};

use crate::job::{Tenant, built_in};

/// Name of a module, by the rule of [`is_name`]. A digest is not a valid name. `NAME@TOKEN` is
/// a private name, which that token uses as `NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ModuleName(String);

name_type!(ModuleName);

impl ModuleName {
    /// Returns the token of a private name.
    pub fn token(&self) -> Option<&str> {
        self.0.split_once('@').map(|(_, token)| token)
    }

    /// Returns the name without its token.
    pub fn bare(&self) -> &str {
        self.0.split_once('@').map_or(&self.0, |(bare, _)| bare)
    }

    pub(super) fn private_to(&self, tenant: &Tenant) -> Self {
        match (tenant.token(), self.token()) {
            (Some(token), None) => Self(format!("{self}@{token}")),
            _ => self.clone(),
        }
    }

    pub(super) fn as_seen_by(&self, tenant: &Tenant) -> Self {
        if self.token() == tenant.token() { Self(self.bare().to_owned()) } else { self.clone() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a module's name has up to {NAME_BYTES_MAX} of `a`-`z`, `0`-`9`, `.`, `_` and `-`, begins with a \
    letter or a digit, and is not a digest"
)]
pub struct NotAName;

impl FromStr for ModuleName {
    type Err = NotAName;

    fn from_str(text: &str) -> Result<Self, NotAName> {
        let name = Self(text.to_owned());
        let is_valid = is_name(name.bare())
            && name.bare().parse::<Digest>().is_err()
            && name.token().is_none_or(is_name);
        if is_valid { Ok(name) } else { Err(NotAName) }
    }
}

/// Reference to a module, by its name or its digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModuleKey {
    Name(ModuleName),
    Digest(Digest),
}

serde_as_text!(ModuleKey);

impl ModuleKey {
    /// Returns the name that a run keeps if this key has led to `module`. The runs of a built-in
    /// workload have its released name instead.
    pub fn name_in_runs(&self, module: &Digest) -> Option<&str> {
        match self {
            Self::Name(name) if built_in(module).is_none() => Some(name.bare()),
            _ => None,
        }
    }
}

impl FromStr for ModuleKey {
    type Err = NotAName;

    fn from_str(text: &str) -> Result<Self, NotAName> {
        text.parse().map(Self::Digest).or_else(|_| text.parse().map(Self::Name))
    }
}

impl fmt::Display for ModuleKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => name.fmt(f),
            Self::Digest(digest) => digest.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_plain_characters_and_is_not_a_digest() {
        for name in ["a", "word-count", "v1.2_x", "0", "a@shop", &"x".repeat(64)] {
            assert!(name.parse::<ModuleName>().is_ok(), "{name}");
        }
        let digest = Digest::of(b"").to_string();
        for name in [
            "",
            ".",
            "..",
            "-a",
            ".a",
            "a/b",
            "../a",
            "A",
            "ä",
            "a b",
            "a@",
            "a@../b",
            "a\n",
            "\0",
            &"x".repeat(65),
            &digest,
        ] {
            assert_eq!(name.parse::<ModuleName>(), Err(NotAName), "{name}");
        }
        assert_eq!(digest.parse(), Ok(ModuleKey::Digest(Digest::of(b""))));
    }
}
