//! `Account`: one side of a ledger entry.

use std::fmt;
use std::str::FromStr;

use compute_base::text::{NAME_BYTES_MAX, is_name, serde_as_text};
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Account {
    /// A customer, whose tokens pay for their runs.
    Buyer(String),
    /// The owner of cluster members, who earns for their runs.
    Owner(String),
    /// The seller, who gets the charges and pays the earnings.
    House,
    /// The source of deposits, and the destination of payouts.
    Outside,
}

serde_as_text!(Account);

#[derive(Debug, thiserror::Error)]
#[error(
    "an account is `NAME`, `buyer:NAME`, `owner:NAME`, `house` or `outside`; a name has up to \
    {NAME_BYTES_MAX} of a-z, 0-9, `.`, `_` and `-`"
)]
pub struct NotAnAccount;

impl FromStr for Account {
    type Err = NotAnAccount;

    fn from_str(text: &str) -> Result<Self, NotAnAccount> {
        match text.split_once(':') {
            None if text == "house" => Ok(Self::House),
            None if text == "outside" => Ok(Self::Outside),
            None if is_name(text) => Ok(Self::Buyer(text.to_owned())),
            Some(("buyer", name)) if is_name(name) => Ok(Self::Buyer(name.to_owned())),
            // The name of an owner may begin with a hyphen.
            Some(("owner", name)) if is_name(&name.replace('-', "0")) => {
                Ok(Self::Owner(name.to_owned()))
            }
            _ => Err(NotAnAccount),
        }
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Buyer(name) => f.pad(&format!("buyer:{name}")),
            Self::Owner(name) => f.pad(&format!("owner:{name}")),
            Self::House => f.pad("house"),
            Self::Outside => f.pad("outside"),
        }
    }
}

impl PartialSchema for Account {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(Type::String)
            .description(Some("An account: `buyer:NAME`, `owner:NAME`, `house` or `outside`."))
            .pattern(Some("^((buyer:)?[a-z0-9]|owner:[a-z0-9-])[a-z0-9._-]{0,63}$"))
            .into()
    }
}

impl ToSchema for Account {}
