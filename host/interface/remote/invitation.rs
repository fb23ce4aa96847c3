//! `Invitation`: one link for a new customer, which a browser and `remote add` both take.

use std::fmt;

use crate::base::key::PublicKey;
use crate::credentials::SIGN_IN;

/// The key and the token are in the fragment, which a browser sends to no server.
#[derive(Debug, PartialEq, Eq)]
pub struct Invitation {
    pub url: String,
    pub key: PublicKey,
    pub token: String,
}

impl Invitation {
    pub fn read(link: &str) -> Option<Self> {
        let (url, rest) = link.trim().split_once(&format!("{SIGN_IN}#key="))?;
        let (key, token) = rest.split_once("&token=").filter(|(_, token)| !token.is_empty())?;
        Some(Self { url: url.to_owned(), key: key.parse().ok()?, token: token.to_owned() })
    }
}

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { url, key, token } = self;
        write!(f, "{}{SIGN_IN}#key={key}&token={token}", url.trim_end_matches('/'))
    }
}
