//! `Invitation`: one link with the address of a node, its key and a secret.

use crate::base::key::PublicKey;
use crate::credentials::SIGN_IN;

/// The key and the token are in the fragment, which a browser sends to no server.
#[derive(Debug, PartialEq, Eq)]
pub struct Invitation {
    pub url: String,
    pub key: PublicKey,
    pub token: String,
}

/// The holder of an invitation. The links differ, so that no command takes the wrong kind.
#[derive(Clone, Copy)]
pub enum Invitee {
    /// Passes the link to a browser, or to `remote add`.
    Customer,
    /// Passes the link to `courier peer add`. It needs no quotes in a shell.
    Peer,
}

impl Invitee {
    const fn path_and_separator(self) -> (&'static str, char) {
        match self {
            Self::Customer => (SIGN_IN, '&'),
            Self::Peer => ("/courier", ','),
        }
    }
}

impl Invitation {
    pub fn read(link: &str, invitee: Invitee) -> Option<Self> {
        let (path, separator) = invitee.path_and_separator();
        let (url, rest) = link.trim().split_once(&format!("{path}#key="))?;
        let fields = rest.split_once(&format!("{separator}token="));
        let (key, token) = fields.filter(|(_, token)| !token.is_empty())?;
        Some(Self { url: url.to_owned(), key: key.parse().ok()?, token: token.to_owned() })
    }

    pub fn link(&self, invitee: Invitee) -> String {
        let Self { url, key, token } = self;
        let (path, separator) = invitee.path_and_separator();
        format!("{}{path}#key={key}{separator}token={token}", url.trim_end_matches('/'))
    }
}
