//! Signed version: the carrier's statement that a bundle is this version of a file. It travels
//! beside the delivery. Integers are little-endian:
//!
//! | field     | type             |                                                               |
//! |-----------|------------------|---------------------------------------------------------------|
//! | magic     | 8 bytes          | `COURVERS`                                                    |
//! | version   | u16              | 1                                                             |
//! | order     | u64              | greater for a later version                                   |
//! | newest    | u64              | greatest order that is known to have arrived, or else `order` |
//! | flags     | u8               | 1: has a time, 2: executable, 4: private, 8: an increment     |
//! | modified  | i64              | nanoseconds since 1970-01-01 UTC; 0 without a time            |
//! | name      | u8 length, bytes | UTF-8                                                         |
//! | span      | 2 u64            | only of an increment                                          |
//! | signature | 64 bytes         | of the delivery with 0 as `expires`, and `order` to `span`    |
//!
//! The purpose of the signature is `compute-host courier version v1`.
//!
//! The destination replies with a confirmation: a [`Statement`] that begins with `COURCONF`, for
//! the purpose `compute-host courier confirmation v1`. It has the fields from `order` to `span`,
//! with the destination's `newest`.

use compute_folders::IncrementSpan;

use super::delivery::Delivery;
use super::name::BundleName;
use super::statement::{FRAME_BYTES, Statement, StatementFields};
use super::version::FileAttributes;
use crate::key::{NodeKey, Signature};

const HEAD: &[u8; 10] = b"COURVERS\x01\0";
const CONTEXT: &str = "compute-host courier version v1";

const HAS_TIME: u8 = 1;
const EXECUTABLE: u8 = 2;
const PRIVATE: u8 = 4;
const INCREMENT: u8 = 8;

const FIELDS_BYTES_MAX: usize = 8 + 8 + 1 + 8 + 1 + BundleName::BYTES_MAX + 16;
pub const SIGNED_VERSION_BYTES_MAX: usize = HEAD.len() + FIELDS_BYTES_MAX + Signature::BYTES;
pub const CONFIRMATION_BYTES_MAX: usize = FRAME_BYTES + Delivery::BYTES_MAX + FIELDS_BYTES_MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BundleVersion {
    pub name: BundleName,
    pub order: u64,
    pub newest: u64,
    pub attributes: FileAttributes,
    pub increment: Option<IncrementSpan>,
}

impl BundleVersion {
    /// Returns the statement that the bundle of `delivery` is this version. `key` must be the
    /// carrier's.
    pub fn sign(&self, delivery: &Delivery, key: &NodeKey) -> Vec<u8> {
        let mut bytes = HEAD.to_vec();
        self.write(&mut bytes);
        let signature = key.sign(CONTEXT, &delivery.bytes_with(&bytes[HEAD.len()..]));
        bytes.extend(signature.as_bytes());
        bytes
    }

    /// Reads a statement, and checks that the carrier of `delivery` has signed it for this bundle.
    pub(crate) fn read_signed(bytes: &[u8], delivery: &Delivery) -> Result<Self, &'static str> {
        const DAMAGED: &str = "its statement is damaged, or is that of a later release";
        let rest = bytes.strip_prefix(HEAD).ok_or(DAMAGED)?;
        let (fields, signature) = rest.split_last_chunk::<{ Signature::BYTES }>().ok_or(DAMAGED)?;
        let signature = Signature::from(*signature);
        if !delivery.carrier.verifies(CONTEXT, &delivery.bytes_with(fields), &signature) {
            return Err("the bundle's carrier has not signed it for this delivery");
        }
        match Self::read(fields) {
            Some((version, [])) => Ok(version),
            _ => Err(DAMAGED),
        }
    }

    /// Returns the confirmation of a version that is on disk. `key` must be the destination's.
    pub(crate) fn confirm(self, delivery: Delivery, now_ms: u64, key: &NodeKey) -> Vec<u8> {
        Statement::of(delivery, now_ms, self, key).to_bytes()
    }

    /// Checks that the destination of `sent` has confirmed this version. Returns the order of the
    /// newest version there.
    pub(crate) fn read_confirmation(&self, bytes: &[u8], sent: &Delivery) -> Result<u64, String> {
        let confirmation = Statement::<Self>::from_bytes(bytes)
            .map_err(|error| format!("in its confirmation, {error}"))?;
        let newest = confirmation.fields().newest;
        let is_same = *confirmation.fields() == Self { newest, ..self.clone() };
        if !is_same || !confirmation.answers(sent) {
            return Err("its confirmation belongs to a different delivery or version".to_owned());
        }
        Ok(newest)
    }
}

impl StatementFields for BundleVersion {
    const MAGIC: &'static str = "COURCONF";
    const CONTEXT: &'static str = "compute-host courier confirmation v1";

    fn write(&self, bytes: &mut Vec<u8>) {
        let FileAttributes { modified_ns, is_executable, is_private } = self.attributes;
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let name = self.name.as_str().as_bytes();
        bytes.extend(self.order.to_le_bytes());
        bytes.extend(self.newest.to_le_bytes());
        bytes.push(
            flag(modified_ns.is_some(), HAS_TIME)
                | flag(is_executable, EXECUTABLE)
                | flag(is_private, PRIVATE)
                | flag(self.increment.is_some(), INCREMENT),
        );
        bytes.extend(modified_ns.unwrap_or_default().to_le_bytes());
        bytes.push(u8::try_from(name.len()).expect("the name of a file has at most 255 bytes"));
        bytes.extend(name);
        if let Some(IncrementSpan { first, last }) = self.increment {
            bytes.extend([first, last].map(u64::to_le_bytes).concat());
        }
    }

    fn read(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (order, rest) = bytes.split_first_chunk()?;
        let (newest, rest) = rest.split_first_chunk()?;
        let (&[flags], rest) = rest.split_first_chunk()?;
        let (modified_ns, rest) = rest.split_first_chunk()?;
        let (&[name_len], rest) = rest.split_first_chunk()?;
        let (name, mut rest) = rest.split_at_checked(usize::from(name_len))?;
        let mut number = || Some(u64::from_le_bytes(*rest.split_off(..8)?.as_array()?));
        let increment = match flags & INCREMENT {
            0 => None,
            _ => Some(IncrementSpan { first: number()?, last: number()? }),
        };
        let version = Self {
            name: std::str::from_utf8(name).ok()?.parse().ok()?,
            order: u64::from_le_bytes(*order),
            newest: u64::from_le_bytes(*newest),
            attributes: FileAttributes {
                modified_ns: (flags & HAS_TIME != 0).then_some(i64::from_le_bytes(*modified_ns)),
                is_executable: flags & EXECUTABLE != 0,
                is_private: flags & PRIVATE != 0,
            },
            increment,
        };
        let has_known_flags = flags & !(HAS_TIME | EXECUTABLE | PRIVATE | INCREMENT) == 0;
        (has_known_flags && version.newest >= version.order).then_some((version, rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::Digest;
    use crate::proof::Blob;

    #[test]
    fn a_version_and_its_confirmation_fit_one_delivery() {
        let (carrier, destination) = (NodeKey::from_secret([1; 32]), NodeKey::from_secret([2; 32]));
        let delivery = Delivery {
            receipt: [7; 16].into(),
            bundle: Blob { blake3: Digest::of(b"bundle"), bytes: 6 },
            sender: "alice".parse().unwrap(),
            destination: destination.public(),
            carrier: carrier.public(),
            hops: 1,
            expires_ms: 5,
        };
        let attributes =
            FileAttributes { modified_ns: Some(-1), is_executable: false, is_private: true };
        let version = BundleVersion {
            name: "a".parse().unwrap(),
            order: 3,
            newest: 4,
            attributes,
            increment: None,
        };
        let signed = version.sign(&delivery, &carrier);
        let confirmed = version.clone().confirm(delivery.clone(), 9, &destination);

        let extended = Delivery { expires_ms: 6, ..delivery.clone() };
        assert_eq!(BundleVersion::read_signed(&signed, &extended).as_ref(), Ok(&version));
        assert_eq!(version.read_confirmation(&confirmed, &extended), Ok(4));

        let other = Delivery { receipt: [8; 16].into(), ..delivery.clone() };
        assert!(BundleVersion::read_signed(&signed, &other).is_err());
        assert!(version.read_confirmation(&confirmed, &other).is_err());
        let earlier = BundleVersion { order: 2, ..version.clone() };
        assert!(earlier.read_confirmation(&confirmed, &delivery).is_err());
        let forged = version.clone().confirm(delivery.clone(), 9, &carrier);
        assert!(version.read_confirmation(&forged, &delivery).is_err());
        for at in 0..signed.len() {
            let mut flipped = signed.clone();
            flipped[at] ^= 1;
            assert!(BundleVersion::read_signed(&flipped, &delivery).is_err(), "byte {at}");
            assert!(BundleVersion::read_signed(&signed[..at], &delivery).is_err(), "{at} bytes");
        }
    }
}
