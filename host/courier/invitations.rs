//! Invitations: each lets one carrier become a peer. A line of `state/courier/invitations` has the
//! peer's name, the invitation's public key, its expiry in Unix milliseconds, and the key of the
//! carrier that has redeemed it.

use std::path::Path;

use super::wire::JoinRequest;
use super::{Courier, CourierError, Peer, PeersError, directory_in};
use crate::base::line_file::{LineFile, LineFileError, LineList};
use crate::base::time::timestamp;
use crate::key::{KeyName, PublicKey, Signature};

/// Maximum number of stored invitations. Each join request reads them all, and needs no token.
const INVITATIONS_MAX: usize = 256;

#[derive(Default)]
pub struct IssuedInvitations(Vec<IssuedInvitation>);

struct IssuedInvitation {
    name: KeyName,
    key: PublicKey,
    expires_ms: u64,
    redeemed_by: Option<PublicKey>,
}

#[derive(Debug, thiserror::Error)]
pub enum InvitationError {
    #[error("the invitation is unknown, incomplete or withdrawn; ask for a new one")]
    Unknown,
    #[error("the invitation names a key that this node does not have; ask for a new one")]
    OtherKey,
    #[error("the invitation was already used, and works only once; ask for a new one")]
    Used,
    #[error("the invitation expired at {}; ask for a new one", timestamp(*.0))]
    Expired(u64),
    #[error("the invitation is for `{0}`, a peer with another key; ask for one with a new name")]
    NameTaken(KeyName),
    #[error(
        "{INVITATIONS_MAX} invitations are open, which is the maximum; withdraw one with `node \
        courier peer remove NAME`"
    )]
    TooMany,
    #[error(transparent)]
    File(#[from] LineFileError),
    #[error(transparent)]
    Courier(#[from] CourierError),
}

impl Courier {
    /// Stores an invitation in place of an earlier one for `name`.
    pub(crate) fn invite(
        &self,
        name: KeyName,
        key: PublicKey,
        expires_ms: u64,
    ) -> Result<(), InvitationError> {
        self.invitations.change(|IssuedInvitations(list)| {
            list.retain(|issued| issued.name != name);
            if list.len() >= INVITATIONS_MAX {
                let now_ms = self.now_ms();
                let oldest_closed = list
                    .iter()
                    .position(|issued| issued.redeemed_by.is_some() || issued.expires_ms <= now_ms);
                list.remove(oldest_closed.ok_or(InvitationError::TooMany)?);
            }
            list.push(IssuedInvitation { name, key, expires_ms, redeemed_by: None });
            Ok(())
        })
    }

    /// Deletes the invitation for `name`, and returns whether there was one.
    pub(crate) fn withdraw_invitation(&self, name: &KeyName) -> Result<bool, LineFileError> {
        self.invitations.change(|IssuedInvitations(list)| {
            Ok(list.extract_if(.., |issued| issued.name == *name).count() > 0)
        })
    }

    /// Adds the carrier as a peer, and returns the confirmation when that is on disk. The same
    /// carrier may repeat its request, because the response may be lost.
    pub(crate) fn redeem(
        &self,
        request: &JoinRequest,
        signature: &Signature,
    ) -> Result<Signature, InvitationError> {
        let JoinRequest { invitation, destination, carrier } = *request;
        if destination != self.public_key() {
            return Err(InvitationError::OtherKey);
        }
        if carrier == destination || !request.is_signed(signature) {
            return Err(InvitationError::Unknown);
        }
        self.invitations.change(|IssuedInvitations(list)| {
            let issued = list.iter_mut().find(|issued| issued.key == invitation);
            let issued = issued.ok_or(InvitationError::Unknown)?;
            let is_peer = self.peers().of_key(&carrier).is_some();
            match issued.redeemed_by {
                Some(first) if first == carrier && is_peer => {}
                Some(_) => return Err(InvitationError::Used),
                None if issued.expires_ms <= self.now_ms() => {
                    return Err(InvitationError::Expired(issued.expires_ms));
                }
                // A known peer keeps its name and its address.
                None if is_peer => {}
                // If the node stops between the two files, the name keeps other carriers out.
                None => self.add_invited(issued.name.clone(), carrier)?,
            }
            issued.redeemed_by = Some(carrier);
            Ok(())
        })?;
        Ok(request.confirm(&self.signer.key()))
    }

    fn add_invited(&self, name: KeyName, public_key: PublicKey) -> Result<(), InvitationError> {
        match self.change_peers(|peers| peers.add(Peer { name, public_key, address: None })) {
            Ok(_) => Ok(()),
            Err(CourierError::Peers(PeersError::NameTaken { name, .. })) => {
                Err(InvitationError::NameTaken(name))
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl IssuedInvitations {
    pub fn file_in(state: &Path) -> LineFile<Self> {
        let directory = directory_in(state);
        LineFile::new(directory.join("invitations"), directory.join("invitations.lock"))
    }
}

impl LineList for IssuedInvitations {
    const TITLE: &'static str = "compute-host courier invitations v1";
    /// Rounded up: a line has three fields of 64 bytes, and a number.
    const BYTES_MAX: u64 = 256 * INVITATIONS_MAX as u64;
    const ENTRIES: &'static str = "invitations";
    const LINE: &'static str = "an invitation's name, key, expiry and carrier";

    fn add_line(&mut self, line: &str) -> Option<()> {
        let mut words = line.split(' ');
        self.0.push(IssuedInvitation {
            name: words.next()?.parse().ok()?,
            key: words.next()?.parse().ok()?,
            expires_ms: words.next()?.parse().ok()?,
            redeemed_by: words.next().map(str::parse).transpose().ok()?,
        });
        words.next().is_none().then_some(())
    }

    fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|IssuedInvitation { name, key, expires_ms, redeemed_by }| {
            let carrier = redeemed_by.map(|carrier| format!(" {carrier}")).unwrap_or_default();
            format!("{name} {key} {expires_ms}{carrier}")
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Settings;
    use crate::key::{NodeKey, Signer};

    const NOW_MS: u64 = 2_000_000_000_000;

    fn key(seed: u8) -> NodeKey {
        NodeKey::from_secret([seed; 32])
    }

    /// Returns a courier with the key 1, which has issued the invitation with the key 2.
    fn inviting(state: &Path) -> Courier {
        let signer = Arc::new(Signer::new(key(1)));
        let courier = Courier::open(state, signer, Settings::default(), || NOW_MS).unwrap();
        courier.invite("anna".parse().unwrap(), key(2).public(), NOW_MS + 1).unwrap();
        courier
    }

    fn request_of(carrier: u8) -> JoinRequest {
        let [destination, invitation, carrier] = [1, 2, carrier].map(|seed| key(seed).public());
        JoinRequest { invitation, destination, carrier }
    }

    #[test]
    fn a_join_request_is_valid_for_one_carrier() {
        let state = tempfile::tempdir().unwrap();
        let courier = inviting(state.path());
        let signature = request_of(3).sign(&key(2));
        let other = courier.redeem(&request_of(4), &signature);
        assert!(matches!(other, Err(InvitationError::Unknown)));
        let confirmation = courier.redeem(&request_of(3), &signature).unwrap();
        assert!(request_of(3).is_confirmed(&confirmation));
        assert!(!request_of(4).is_confirmed(&confirmation));
    }

    #[test]
    fn a_crash_during_a_join_admits_no_second_carrier() {
        let state = tempfile::tempdir().unwrap();
        let courier = inviting(state.path());
        courier.add_invited("anna".parse().unwrap(), key(3).public()).unwrap();
        let redeem = |request: JoinRequest| courier.redeem(&request, &request.sign(&key(2)));
        assert!(matches!(redeem(request_of(4)), Err(InvitationError::NameTaken(_))));
        redeem(request_of(3)).unwrap();
    }

    #[test]
    fn a_full_list_evicts_only_closed_invitations() {
        let state = tempfile::tempdir().unwrap();
        let courier = inviting(state.path());
        let fill = |IssuedInvitations(list): &mut IssuedInvitations| {
            list.extend((1..INVITATIONS_MAX).map(|number| IssuedInvitation {
                name: format!("{number:x<64}").parse().unwrap(),
                key: courier.public_key(),
                expires_ms: if number == 7 { NOW_MS } else { u64::MAX },
                redeemed_by: None,
            }));
            Ok::<_, LineFileError>(())
        };
        courier.invitations.change(fill).unwrap();
        let invite = |name: &str| courier.invite(name.parse().unwrap(), key(5).public(), u64::MAX);
        invite("carol").unwrap();
        assert!(matches!(invite("dave"), Err(InvitationError::TooMany)));
    }
}
