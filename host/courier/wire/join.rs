//! Join request: a carrier redeems an invitation, and becomes a peer of the destination.
//!
//! The hash of the invitation's secret is the seed of an ed25519 key. That key signs the request,
//! so the secret never crosses the network, and an eavesdropper cannot substitute another carrier.
//! The destination signs its confirmation. Both signatures cover the public keys of the invitation,
//! the destination and the carrier, in this order.

use compute_interface::access::Secret;

use crate::key::{NodeKey, PublicKey, Signature};

const REQUEST_CONTEXT: &str = "compute-host courier join request v1";
const CONFIRMATION_CONTEXT: &str = "compute-host courier join confirmation v1";

#[derive(Clone, Copy, Debug)]
pub struct JoinRequest {
    pub invitation: PublicKey,
    pub destination: PublicKey,
    pub carrier: PublicKey,
}

pub fn invitation_key(secret: &str) -> NodeKey {
    NodeKey::from_secret(*Secret::hash(secret).as_bytes())
}

impl JoinRequest {
    pub const PATH: &str = "/v1/courier/peers";

    pub fn sign(&self, invitation: &NodeKey) -> Signature {
        invitation.sign(REQUEST_CONTEXT, &self.signed_bytes())
    }

    pub fn is_signed(&self, signature: &Signature) -> bool {
        self.invitation.verifies(REQUEST_CONTEXT, &self.signed_bytes(), signature)
    }

    pub fn confirm(&self, destination: &NodeKey) -> Signature {
        destination.sign(CONFIRMATION_CONTEXT, &self.signed_bytes())
    }

    pub fn is_confirmed(&self, signature: &Signature) -> bool {
        self.destination.verifies(CONFIRMATION_CONTEXT, &self.signed_bytes(), signature)
    }

    fn signed_bytes(&self) -> Vec<u8> {
        [self.invitation, self.destination, self.carrier].map(|key| *key.as_bytes()).concat()
    }
}
