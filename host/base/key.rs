//! Keys: the node's ed25519 key, its rotation, and the trusted keys of others.

mod text;
mod key_file;
mod rotation;
mod trust;
mod ring;
mod signer;

use std::io;

pub use compute_proof::key::{NodeKey, NotAPublicKey, NotASignature, PublicKey, Signature};

pub use self::ring::{KeyError, KeyOwner, Keyring, KnownKeys, RetiredKey, read_rotation};
pub use self::rotation::{NotARotation, Rotation};
pub use self::signer::Signer;
pub use self::text::KeyTextError;
pub use self::trust::{KeyName, NotAKeyName, TRUSTED_MAX, TrustError, Trusted, TrustedKeys};
use crate::random::random_bytes;
use crate::shares::Owner;

/// A peer, as the owner of what it stores here.
impl Owner for PublicKey {}

/// Generates a key from the system's randomness.
pub fn random_key() -> io::Result<NodeKey> {
    random_bytes().map(NodeKey::from_secret)
}
