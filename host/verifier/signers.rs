//! `Signers`: who owns a key, and whether it is the one that the user requires.

use anyhow::bail;

use crate::report::{CheckedPart, PartRole, PartStatus};
use compute_base::key::{KeyName, KeyOwner, KnownKeys, PublicKey};
use compute_remote::Session;

pub struct Signers {
    pub owners: KnownKeys,
    /// The user's name for the required signer, and its keys.
    required: Option<(String, Vec<PublicKey>)>,
}

impl Signers {
    /// `required` is a public key, the name of a trusted key, or `self`.
    pub fn new(session: &Session, required: Option<&str>) -> anyhow::Result<Self> {
        let owners = session.keyring().owners()?;
        let Some(name) = required else { return Ok(Self { owners, required: None }) };
        let trusted = name.parse::<KeyName>().ok().and_then(|name| owners.trusted.named(&name));
        let keys = match (name.parse::<PublicKey>(), trusted) {
            _ if name == "self" => owners.own.iter().chain(&owners.former).copied().collect(),
            (Ok(key), _) => vec![key],
            (_, Some(trusted)) => trusted.keys().copied().collect(),
            _ => bail!(
                "`{name}` is neither a public key (64 lowercase hexadecimal digits) nor the name \
                of a trusted one; `node key trust list` shows those that are"
            ),
        };
        Ok(Self { owners, required: Some((name.to_owned(), keys)) })
    }

    pub fn describe(&self, key: &PublicKey) -> String {
        format!("{key} ({})", describe_owner(&self.owners.of(key)))
    }

    /// Checks the keys of valid signatures. The first has signed the result.
    pub fn check(&self, keys: &[PublicKey]) -> CheckedPart {
        if let Some((name, required)) = &self.required
            && let Some(index) = keys.iter().position(|key| !required.contains(key))
        {
            let what = if index == 0 { "it" } else { "one of its jobs" };
            let signer = self.describe(&keys[index]);
            let why = format!("{what} is signed by {signer}, not by `{name}`");
            return CheckedPart::new(PartRole::Signature, PartStatus::Refuted, why);
        }
        let keys: Vec<String> = keys.iter().map(|key| self.describe(key)).collect();
        let detail = format!("signed by {}", keys.join(" and "));
        CheckedPart::new(PartRole::Signature, PartStatus::Confirmed, detail)
    }
}

pub fn describe_owner(owner: &KeyOwner) -> String {
    match owner {
        KeyOwner::ThisNode => "this node".to_owned(),
        KeyOwner::ThisNodeFormerly => "this node, with a former key".to_owned(),
        KeyOwner::Trusted(name) => format!("trusted as {name}"),
        KeyOwner::TrustedFormerly(name) => format!("trusted as {name}, with a former key"),
        KeyOwner::Unknown => "an unknown key".to_owned(),
    }
}
