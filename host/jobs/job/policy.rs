//! Policy: which machines may run a guest, and how far their results are trusted.

use std::num::{NonZeroU8, NonZeroU64};

use clap::Args;
use compute_base::quantity::{NotAQuantity, count, counts};
use compute_proof::{OWNERS_MAX, OwnerName};
use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

/// Most owners that a policy can name.
const NAMED_MAX: usize = 32;

/// Machines that may run a guest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Placement {
    /// This node, or one machine of its cluster.
    #[default]
    Anywhere,
    /// This node only.
    Here,
    /// Machines of so many owners, whose results must agree.
    Quorum(NonZeroU8),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub placement: Placement,
    /// Owners whose machines may get the slice; all of them if there is none.
    pub owners: Vec<OwnerName>,
    /// One result in N is audited, or more if the node's config says so.
    pub audit_one_in: Option<NonZeroU64>,
    /// Highest price for 10^9 gas at which others may get the slice.
    pub price_max: Option<u64>,
}

impl Policy {
    /// Returns the number of owners that must agree.
    pub const fn quorum(&self) -> Option<NonZeroU8> {
        match self.placement {
            Placement::Quorum(owners) => Some(owners),
            Placement::Anywhere | Placement::Here => None,
        }
    }

    /// Returns whether the machines of `owner` may get the slice.
    pub fn allows(&self, owner: &OwnerName) -> bool {
        self.owners.is_empty() || self.owners.contains(owner)
    }
}

/// A policy as a client or the config writes it. Whatever is missing is up to the defaults.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct PolicyChoice {
    /// Run each slice on this node, and on no other machine of its cluster
    #[arg(long, num_args = 0, default_missing_value = "true")]
    pub here: Option<bool>,
    /// Let members of this many owners run each slice, and accept only a result on which they agree
    #[arg(long, value_name = "N", conflicts_with = "here")]
    #[arg(value_parser = quorum)]
    #[param(value_type = Option<u8>, minimum = 1, maximum = 7)]
    pub quorum: Option<NonZeroU8>,
    /// Let only this node and the members of these owners have the slices; commas separate them
    #[arg(long, value_name = "OWNER", value_delimiter = ',', conflicts_with = "here")]
    #[param(value_type = Option<Vec<String>>, style = Form, explode = false)]
    pub owners: Option<Vec<OwnerName>>,
    /// Audit one in this many slices that members ran, by running it on this node [default: from
    /// the config]
    #[arg(long, value_name = "N", value_parser = one_in)]
    #[param(value_type = Option<u64>, minimum = 1)]
    pub audit_one_in: Option<NonZeroU64>,
    /// Exclude members whose price for 10^9 gas is higher
    #[arg(long, value_name = "PRICE", value_parser = count)]
    pub price_max: Option<u64>,
}

fn quorum(text: &str) -> Result<NonZeroU8, NotAQuantity> {
    let owners = counts::<u8>(1..=OWNERS_MAX.into())(text)?;
    owners.try_into().map_err(|_| NotAQuantity::Count)
}

fn one_in(text: &str) -> Result<NonZeroU64, NotAQuantity> {
    counts::<u64>(1..=u64::MAX)(text)?.try_into().map_err(|_| NotAQuantity::Count)
}

/// The reason why a policy cannot be followed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyError {
    #[error("`quorum` is {0}; it must be from 1 to {OWNERS_MAX}")]
    Quorum(NonZeroU8),
    #[error("`owners` has {0} names; it must have from 1 to {NAMED_MAX}")]
    Owners(usize),
    #[error("`quorum` is {quorum}, but `owners` names {owners}")]
    TooFewNames { quorum: NonZeroU8, owners: usize },
    #[error("`here` keeps the slice on this node; leave out `quorum` and `owners`")]
    Here,
    #[error(
        "this node is in no cluster, so nobody else can run the slice; leave out `quorum`, or \
         start the node with `--cluster`"
    )]
    NoCluster,
}

impl PolicyError {
    /// Returns a stable name for programs.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::NoCluster => "no_cluster",
            _ => "malformed",
        }
    }
}

impl From<Policy> for PolicyChoice {
    fn from(policy: Policy) -> Self {
        if policy.placement == Placement::Here {
            return Self::HERE;
        }
        Self {
            here: None,
            quorum: policy.quorum(),
            owners: Some(policy.owners).filter(|owners| !owners.is_empty()),
            audit_one_in: policy.audit_one_in,
            price_max: policy.price_max,
        }
    }
}

impl PolicyChoice {
    /// The choice of `--here`.
    pub const HERE: Self =
        Self { here: Some(true), quorum: None, owners: None, audit_one_in: None, price_max: None };

    /// Checks that a cluster can follow the policy.
    pub fn check(&self) -> Result<(), PolicyError> {
        let named = self.owners.as_ref().map(Vec::len);
        if self.here == Some(true) && (self.quorum.is_some() || named.is_some()) {
            return Err(PolicyError::Here);
        }
        if let Some(owners) = named.filter(|named| !(1..=NAMED_MAX).contains(named)) {
            return Err(PolicyError::Owners(owners));
        }
        match (self.quorum, named) {
            (Some(quorum), _) if quorum.get() > OWNERS_MAX => Err(PolicyError::Quorum(quorum)),
            (Some(quorum), Some(owners)) if usize::from(quorum.get()) > owners => {
                Err(PolicyError::TooFewNames { quorum, owners })
            }
            _ => Ok(()),
        }
    }

    /// Returns the policy. `defaults` decides whatever is missing.
    #[must_use]
    pub fn or(&self, defaults: Policy) -> Policy {
        let placement = match (self.quorum, self.here) {
            (Some(owners), _) => Placement::Quorum(owners),
            (None, Some(true)) => Placement::Here,
            (None, Some(false)) if defaults.placement == Placement::Here => Placement::Anywhere,
            (None, _) => defaults.placement,
        };
        let owners = self.owners.clone().unwrap_or(defaults.owners);
        Policy {
            placement,
            owners,
            audit_one_in: self.audit_one_in.into_iter().chain(defaults.audit_one_in).min(),
            price_max: self.price_max.or(defaults.price_max),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses the fields of an object.
    fn choice(text: &str) -> PolicyChoice {
        serde_json::from_str(&format!("{{{text}}}")).unwrap()
    }

    #[test]
    fn a_choice_overrides_the_defaults_one_by_one() {
        let defaults = choice(r#""quorum": 2, "owners": ["anna", "bob"]"#).or(Policy::default());
        assert_eq!(choice("").or(defaults.clone()), defaults);
        for (text, placement) in [
            (r#""here": true"#, Placement::Here),
            (r#""here": false"#, defaults.placement),
            (r#""quorum": 1"#, Placement::Quorum(NonZeroU8::MIN)),
            (r#""audit_one_in": 9"#, defaults.placement),
        ] {
            let policy = choice(text).or(defaults.clone());
            assert_eq!((policy.placement, &policy.owners), (placement, &defaults.owners), "{text}");
        }
        let only = choice(r#""owners": ["carla"]"#).or(defaults);
        let allows = ["anna", "carla"].map(|owner| only.allows(&owner.parse().unwrap()));
        assert_eq!(allows, [false, true]);
        assert!(Policy::default().allows(&OwnerName::local()));
    }

    #[test]
    fn an_impossible_choice_is_refused() {
        for text in [
            "",
            r#""here": true"#,
            r#""here": false, "quorum": 7"#,
            r#""quorum": 1, "owners": ["a"]"#,
        ] {
            assert_eq!(choice(text).check(), Ok(()), "{text}");
        }
        for (text, expected) in [
            (r#""quorum": 8"#, "from 1 to 7"),
            (r#""owners": []"#, "has 0 names"),
            (r#""quorum": 2, "owners": ["a"]"#, "`quorum` is 2, but `owners` names 1"),
            (r#""here": true, "quorum": 1"#, "`here` keeps"),
            (r#""here": true, "owners": ["a"]"#, "`here` keeps"),
        ] {
            let error = choice(text).check().unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
