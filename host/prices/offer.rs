//! An offer, and the parsed types of its fields.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use compute_interface::schema::NameSchema;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::work_lane::WorkLane;
use crate::base::quantity::count;
use crate::base::tenant::Tenant;
use crate::base::text::{NAME_BYTES_MAX, is_name, name_type, serde_as_text};
use crate::digest::Digest;

/// An offer: a provider would do a lane's work at this price.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = CountedOffer)]
pub struct Offer {
    pub price: Price,
    #[schema(value_type = LaneSchema)]
    pub lane: Lane,
    #[schema(value_type = NameSchema)]
    pub provider: ProviderName,
    /// Time of arrival by this node's clock, in milliseconds since 1970. The provider cannot set
    /// it.
    pub time_ms: u64,
}

/// A price: from 1 to 2^53 - 1 whole units. Zero is not allowed, because a flood of free
/// offers would cost its author nothing.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(try_from = "u64")]
#[schema(minimum = 1, maximum = 9_007_199_254_740_991_u64)]
pub struct Price(u64);

impl Price {
    /// Largest integer that every JSON reader (RFC 7493, section 2.2) and a gauge (a binary64)
    /// represent exactly.
    pub const MAX: u64 = (1 << 53) - 1;

    pub const fn new(units: u64) -> Result<Self, NotAPrice> {
        if 1 <= units && units <= Self::MAX { Ok(Self(units)) } else { Err(NotAPrice) }
    }

    pub const fn units(self) -> u64 {
        self.0
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a price is a whole number of units from 1 to {max}", max = Price::MAX)]
pub struct NotAPrice;

impl TryFrom<u64> for Price {
    type Error = NotAPrice;

    fn try_from(units: u64) -> Result<Self, NotAPrice> {
        Self::new(units)
    }
}

impl FromStr for Price {
    type Err = NotAPrice;

    fn from_str(text: &str) -> Result<Self, NotAPrice> {
        count(text).map_err(|_| NotAPrice).and_then(Self::new)
    }
}

impl fmt::Display for Price {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// Lane of offers: `all`, a reference workload, the digest of a module, or `WORK@UNIT`.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(
    as = Lane,
    pattern = "^(all|transcode|inference|[0-9a-f]{64}|[a-z0-9._/-]{1,64}@[a-z0-9._/-]{1,31})$"
)]
pub struct LaneSchema(String);

/// The lane of an offer. Each lane has a window of its own. Every offer outside of
/// [`Lane::Work`] also counts in [`Lane::All`]; an offer made in that lane counts only there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    #[default]
    All,
    Transcode,
    Inference,
    Module(Digest),
    Work(WorkLane),
}

serde_as_text!(Lane);

impl Lane {
    /// Returns whether providers can create such lanes, so that their number needs a limit.
    pub(crate) const fn is_evictable(&self) -> bool {
        matches!(self, Self::Module(_) | Self::Work(_))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown lane; a lane is `all`, `transcode`, `inference`, or a module's digest of 64 lowercase \
    hexadecimal digits, as `node module list` prints it; or `WORK@UNIT` in lowercase, \
    such as `image@eur`"
)]
pub struct NotALane;

impl FromStr for Lane {
    type Err = NotALane;

    fn from_str(text: &str) -> Result<Self, NotALane> {
        match text {
            "all" => Ok(Self::All),
            "transcode" => Ok(Self::Transcode),
            "inference" => Ok(Self::Inference),
            other if other.contains('@') => WorkLane::parse(other).map(Self::Work).ok_or(NotALane),
            other => {
                let digest: Digest = other.parse().map_err(|_| NotALane)?;
                // A lane has exactly one name.
                if digest.to_string() == other { Ok(Self::Module(digest)) } else { Err(NotALane) }
            }
        }
    }
}

impl fmt::Display for Lane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("all"),
            Self::Transcode => f.write_str("transcode"),
            Self::Inference => f.write_str("inference"),
            Self::Module(digest) => fmt::Display::fmt(digest, f),
            Self::Work(lane) => fmt::Display::fmt(lane, f),
        }
    }
}

/// Name of a provider. The share of one provider in a window is counted by this name, so its bearer
/// must not be able to change it at will: it is the name of a token, or of a peer's key. If a
/// caller could choose names freely, it could act as any number of providers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProviderName(Arc<str>);

name_type!(ProviderName);

impl ProviderName {
    /// Length of a public key in text format.
    pub const BYTES_MAX: usize = NAME_BYTES_MAX;

    /// Name of the node's owner. No token may have it, because its offers would count as the
    /// owner's.
    pub const LOCAL: &str = Tenant::LOCAL;

    /// Returns the name of the node's owner when no other name is given.
    pub fn local() -> Self {
        Self(Self::LOCAL.into())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a provider's name has up to {max} of `a`-`z`, `0`-`9`, `.`, `_` and `-`, and begins with a \
    letter or a digit",
    max = ProviderName::BYTES_MAX
)]
pub struct NotAProviderName;

impl FromStr for ProviderName {
    type Err = NotAProviderName;

    fn from_str(text: &str) -> Result<Self, NotAProviderName> {
        if is_name(text) { Ok(Self(text.into())) } else { Err(NotAProviderName) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_price_is_a_whole_number_that_json_represents() {
        assert_eq!("1".parse(), Ok(Price(1)));
        assert_eq!("9007199254740991".parse(), Ok(Price(Price::MAX)));
        assert_eq!(" 1_500".parse(), Ok(Price(1_500)));
        for wrong in
            ["0", "9007199254740992", "18446744073709551616", "-1", "1.5", "", "1.000", "1,000"]
        {
            assert_eq!(wrong.parse::<Price>(), Err(NotAPrice), "{wrong}");
        }
    }

    #[test]
    fn a_lane_has_one_name() {
        let digest = Digest::of(b"module");
        for lane in [Lane::All, Lane::Transcode, Lane::Inference, Lane::Module(digest)] {
            assert_eq!(lane.to_string().parse(), Ok(lane));
        }
        for wrong in
            ["", "All", "transcode ", &digest.to_string()[1..], &digest.to_string().to_uppercase()]
        {
            assert_eq!(wrong.parse::<Lane>(), Err(NotALane), "{wrong}");
        }
    }

    #[test]
    fn a_provider_name_has_plain_characters() {
        let longest = "a".repeat(ProviderName::BYTES_MAX);
        for name in ["local", "0", "a.b_c-d", &longest] {
            assert_eq!(name.parse::<ProviderName>().unwrap().as_str(), name);
        }
        for wrong in ["", "-a", ".a", "A", "a b", "a\n", "ä", "a\u{202e}b", &format!("{longest}a")]
        {
            assert_eq!(wrong.parse::<ProviderName>(), Err(NotAProviderName), "{wrong}");
        }
    }
}
