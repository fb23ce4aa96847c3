//! BLAKE3 digests: each identifies some bytes.

use std::fmt;
use std::str::FromStr;

/// A BLAKE3 digest of 32 bytes. Human-readable formats use 64 lowercase hexadecimal digits; binary
/// formats use the bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest([u8; 32]);

impl Digest {
    /// Returns the digest of `bytes`, as `b3sum` prints it.
    pub fn of(bytes: &[u8]) -> Self {
        blake3::hash(bytes).into()
    }

    /// Returns a digest in its own domain (the `derive_key` mode of BLAKE3). Equal bytes in two
    /// contexts have unrelated digests.
    pub fn in_domain(context: &'static str, bytes: &[u8]) -> Self {
        blake3::derive_key(context, bytes).into()
    }

    /// Returns the bytes of the digest.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Compares with `other` in a time that does not depend on either.
    pub fn equals_in_constant_time(&self, other: &Self) -> bool {
        blake3::Hash::from_bytes(self.0) == blake3::Hash::from_bytes(other.0)
    }
}

impl From<blake3::Hash> for Digest {
    fn from(hash: blake3::Hash) -> Self {
        Self(*hash.as_bytes())
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&blake3::Hash::from_bytes(self.0).to_hex())
    }
}

/// The text is not a digest.
#[derive(Debug, thiserror::Error)]
#[error("`{0}` is not a BLAKE3 digest: 64 hexadecimal digits are expected")]
pub struct NotADigest(String);

impl FromStr for Digest {
    type Err = NotADigest;

    fn from_str(text: &str) -> Result<Self, NotADigest> {
        blake3::Hash::from_hex(text).map(Self::from).map_err(|_| NotADigest(text.to_owned()))
    }
}

/// Implements `From`, `Debug` and serde's traits for a newtype of bytes that has `Display` and
/// `FromStr`. Human-readable formats use the text; binary formats use the bytes.
#[macro_export]
macro_rules! byte_id {
    ($type:ty, $bytes:expr) => {
        impl From<[u8; $bytes]> for $type {
            fn from(bytes: [u8; $bytes]) -> Self {
                Self(bytes)
            }
        }

        impl std::fmt::Debug for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }

        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if serializer.is_human_readable() {
                    serializer.collect_str(self)
                } else {
                    serde::Serialize::serialize(&self.0, serializer)
                }
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                if !deserializer.is_human_readable() {
                    return serde::Deserialize::deserialize(deserializer).map(Self);
                }
                let text: String = serde::Deserialize::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}
pub use byte_id;

byte_id!(Digest, 32);

/// Incremental hasher for bytes that arrive in pieces.
#[derive(Clone, Default)]
pub struct Hasher(blake3::Hasher);

impl Hasher {
    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the digest of all bytes so far. More bytes can follow.
    pub fn finish(&self) -> Digest {
        self.0.finalize().into()
    }
}

/// A secret that authenticates files of this host (the keyed mode of BLAKE3).
pub struct MacKey([u8; 32]);

impl MacKey {
    /// Length of the secret.
    pub const BYTES: usize = 32;

    /// Creates a key from a secret, which must be random.
    pub const fn new(secret: [u8; Self::BYTES]) -> Self {
        Self(secret)
    }

    /// Returns the authentication code of `name` and `bytes` together.
    pub fn mac(&self, name: &Digest, bytes: &[u8]) -> [u8; 32] {
        *self.hash(name, bytes).as_bytes()
    }

    /// Returns whether `mac` is the authentication code of `name` and `bytes`. Compares in constant
    /// time.
    pub fn verifies(&self, name: &Digest, bytes: &[u8], mac: [u8; 32]) -> bool {
        self.hash(name, bytes) == blake3::Hash::from_bytes(mac)
    }

    /// Begins to check `name` and bytes that come in pieces.
    pub fn verifier(&self, name: &Digest) -> MacVerifier {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        hasher.update(name.as_bytes());
        MacVerifier(hasher)
    }

    fn hash(&self, name: &Digest, bytes: &[u8]) -> blake3::Hash {
        self.verifier(name).0.update(bytes).finalize()
    }
}

/// A check of an authentication code whose bytes come in pieces.
pub struct MacVerifier(blake3::Hasher);

impl MacVerifier {
    pub fn update(&mut self, piece: &[u8]) {
        self.0.update(piece);
    }

    /// Returns the same as [`MacKey::verifies`] for all pieces together.
    pub fn verifies(&self, mac: [u8; 32]) -> bool {
        self.0.finalize() == blake3::Hash::from_bytes(mac)
    }
}
