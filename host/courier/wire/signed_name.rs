//! Signed name: the carrier's statement that a bundle's file has this name. A delivery has no field
//! for it. So the statement travels beside the delivery, and former nodes ignore it. Integers are
//! little-endian:
//!
//! | field     | type             |                                                              |
//! |-----------|------------------|--------------------------------------------------------------|
//! | magic     | 8 bytes          | `COURNAME`                                                   |
//! | version   | u16              | 1                                                            |
//! | name      | u8 length, bytes | UTF-8                                                        |
//! | signature | 64 bytes         | the carrier's, of the delivery with 0 as `expires`, and name |
//!
//! The purpose of the signature is `compute-host courier name v1`. The expiry time may change
//! between two attempts, and the name stays valid.

use super::delivery::Delivery;
use super::name::{BundleName, NotABundleName};
use crate::key::{NodeKey, Signature};

const MAGIC: &[u8; 8] = b"COURNAME";
const VERSION: u16 = 1;
const CONTEXT: &str = "compute-host courier name v1";

/// Longest statement.
pub const SIGNED_NAME_BYTES_MAX: usize = 8 + 2 + 1 + BundleName::BYTES_MAX + Signature::BYTES;

/// Reason why bytes do not name the file of a delivery's bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotASignedName {
    #[error("its statement is damaged, or has a version that this program does not read")]
    Damaged,
    #[error(transparent)]
    Name(#[from] NotABundleName),
    #[error("the bundle's carrier has not signed it for this delivery")]
    Signature,
}

impl BundleName {
    /// Returns the statement that the bundle of `delivery` has this name. `key` must be the
    /// carrier's.
    pub fn sign(&self, delivery: &Delivery, key: &NodeKey) -> Vec<u8> {
        statement(self.as_str(), delivery, key)
    }

    /// Reads a statement, and checks that the carrier of `delivery` has signed it for this bundle.
    pub(crate) fn read_signed(bytes: &[u8], delivery: &Delivery) -> Result<Self, NotASignedName> {
        let (name, signature) = split(bytes).ok_or(NotASignedName::Damaged)?;
        if !delivery.carrier.verifies(CONTEXT, &signed_bytes(name, delivery), &signature) {
            return Err(NotASignedName::Signature);
        }
        Ok(std::str::from_utf8(name).map_err(|_| NotABundleName)?.parse()?)
    }
}

fn statement(name: &str, delivery: &Delivery, key: &NodeKey) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend(VERSION.to_le_bytes());
    bytes.push(u8::try_from(name.len()).expect("the name of a file has at most 255 bytes"));
    bytes.extend(name.as_bytes());
    bytes.extend(key.sign(CONTEXT, &signed_bytes(name.as_bytes(), delivery)).as_bytes());
    bytes
}

pub(super) fn signed_bytes(fields: &[u8], delivery: &Delivery) -> Vec<u8> {
    let mut bytes = Delivery { expires_ms: 0, ..delivery.clone() }.to_bytes();
    bytes.extend(fields);
    bytes
}

/// Returns the bytes of the name, and the signature.
fn split(bytes: &[u8]) -> Option<(&[u8], Signature)> {
    let (version, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
    let (&[name_len], rest) = rest.split_first_chunk()?;
    let (name, signature) = rest.split_at_checked(usize::from(name_len))?;
    let signature = <[u8; Signature::BYTES]>::try_from(signature).ok()?.into();
    (u16::from_le_bytes(*version) == VERSION).then_some((name, signature))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::Digest;
    use crate::proof::Blob;

    fn key() -> NodeKey {
        NodeKey::from_secret([1; 32])
    }

    fn delivery() -> Delivery {
        Delivery {
            receipt: [7; 16].into(),
            bundle: Blob { blake3: Digest::of(b"bundle"), bytes: 6 },
            sender: "alice".parse().unwrap(),
            destination: NodeKey::from_secret([2; 32]).public(),
            carrier: key().public(),
            hops: 1,
            expires_ms: 2_000_000_000_000,
        }
    }

    #[test]
    fn a_signed_name_is_valid_for_one_bundle() {
        let (sent, name) = (delivery(), "x".repeat(255).parse::<BundleName>().unwrap());
        let bytes = name.sign(&sent, &key());
        assert_eq!(bytes.len(), SIGNED_NAME_BYTES_MAX);
        assert_eq!(BundleName::read_signed(&bytes, &sent), Ok(name.clone()));
        let later = Delivery { expires_ms: 1, ..sent.clone() };
        assert_eq!(BundleName::read_signed(&bytes, &later), Ok(name.clone()));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(BundleName::read_signed(&flipped, &sent).is_err(), "bit {bit}");
        }
        for len in 0..bytes.len() {
            assert!(BundleName::read_signed(&bytes[..len], &sent).is_err(), "{len} bytes");
        }
        assert!(BundleName::read_signed(&[&bytes[..], &[0]].concat(), &sent).is_err());
        let other = Delivery { receipt: [8; 16].into(), ..sent.clone() };
        let stranger = name.sign(&sent, &NodeKey::from_secret([3; 32]));
        for (bytes, delivery) in [(&bytes, &other), (&stranger, &sent)] {
            let read = BundleName::read_signed(bytes, delivery);
            assert_eq!(read, Err(NotASignedName::Signature));
        }
    }

    #[test]
    fn a_signature_makes_no_path_a_name() {
        for name in ["", "..", "../a", "/etc/passwd", "a\nb"] {
            let read = BundleName::read_signed(&statement(name, &delivery(), &key()), &delivery());
            assert_eq!(read, Err(NotABundleName.into()), "{name:?}");
        }
    }
}
