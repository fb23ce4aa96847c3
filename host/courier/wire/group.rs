//! Group: several small deliveries of one carrier in one request, and the replies to them.
//!
//! Both bodies are lists of *fields*, each a little-endian `u32` length and that many bytes. An
//! absent field is empty.
//!
//! | body     | fields of each delivery, in the order of the request                     |
//! |----------|--------------------------------------------------------------------------|
//! | request  | delivery, its signature, the signed version, the repeated id, the bundle |
//! | response | acknowledgement, confirmation, status, the answer to a repeat            |
//!
//! A repeat comes without its bundle. A destination that gives neither an acknowledgement nor an
//! answer gives no reason either. The carrier then delivers that bundle alone.

use super::acknowledgement::ACKNOWLEDGEMENT_BYTES_MAX;
use super::delivery::Delivery;
use super::receipt::ReceiptId;
use super::signed_version::{CONFIRMATION_BYTES_MAX, SIGNED_VERSION_BYTES_MAX};
use super::status::STATUS_BYTES_MAX;
use crate::key::Signature;

/// The media type of both bodies.
pub const GROUP_TYPE: &str = "application/vnd.compute-host.group.v1";

/// A destination that takes groups sends this header with each acknowledgement, and each answer to
/// a repeat.
pub const GROUPS_HEADER: &str = "courier-groups";

/// Limits of a group. Both nodes have it in memory, and a broken connection loses all of it.
pub const GROUP_BUNDLES_MAX: usize = 128;
pub const GROUP_BYTES_MAX: u64 = 192 << 10;

const LENGTH_BYTES: usize = 4;

/// The fields of one delivery, without the bytes of its bundle.
const DELIVERY_BYTES_MAX: usize = 5 * LENGTH_BYTES
    + Delivery::BYTES_MAX
    + Signature::BYTES
    + SIGNED_VERSION_BYTES_MAX
    + ReceiptId::BYTES;

pub const GROUP_REQUEST_BYTES_MAX: u64 =
    GROUP_BYTES_MAX + (GROUP_BUNDLES_MAX * DELIVERY_BYTES_MAX) as u64;

/// The answer to a repeat is shorter than the three statements in whose place it comes.
pub const GROUP_RESPONSE_BYTES_MAX: usize = GROUP_BUNDLES_MAX
    * (4 * LENGTH_BYTES + ACKNOWLEDGEMENT_BYTES_MAX + CONFIRMATION_BYTES_MAX + STATUS_BYTES_MAX);

/// One delivery of a request. Nothing of it is verified.
#[derive(Debug, PartialEq, Eq)]
pub struct GroupedDelivery<'a> {
    pub delivery: Delivery,
    pub signature: Signature,
    pub version: Option<&'a [u8]>,
    pub repeated: Option<ReceiptId>,
    pub bundle: &'a [u8],
}

impl<'a> GroupedDelivery<'a> {
    pub fn write(&self, body: &mut Vec<u8>) {
        let (delivery, version) = (self.delivery.to_bytes(), self.version.unwrap_or_default());
        let repeated = self.repeated.as_ref().map_or(&[][..], |id| id.as_bytes());
        write_fields(body, &[&delivery, self.signature.as_bytes(), version, repeated, self.bundle]);
    }

    pub fn read_all(body: &'a [u8]) -> Option<Vec<Self>> {
        let read = |[delivery, signature, version, repeated, bundle]: [&'a [u8]; 5]| {
            Some(Self {
                delivery: Delivery::from_bytes(delivery).ok()?,
                signature: Signature::from(*signature.as_array()?),
                version: Some(version).filter(|version| !version.is_empty()),
                repeated: match repeated {
                    [] => None,
                    id => Some(ReceiptId::from(*id.as_array()?)),
                },
                bundle,
            })
        };
        read_fields(body)?.into_iter().map(read).collect()
    }
}

pub fn write_fields(body: &mut Vec<u8>, fields: &[&[u8]]) {
    for field in fields {
        body.extend((field.len() as u32).to_le_bytes());
        body.extend_from_slice(field);
    }
}

/// Returns the `N` fields of each delivery, unless the body is cut or has too many.
pub fn read_fields<const N: usize>(mut body: &[u8]) -> Option<Vec<[&[u8]; N]>> {
    let mut deliveries = Vec::new();
    while !body.is_empty() && deliveries.len() < GROUP_BUNDLES_MAX {
        let mut fields = [&[][..]; N];
        for field in &mut fields {
            let length = u32::from_le_bytes(*body.split_off(..LENGTH_BYTES)?.as_array()?);
            *field = body.split_off(..length as usize)?;
        }
        deliveries.push(fields);
    }
    body.is_empty().then_some(deliveries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_has_only_whole_deliveries_up_to_the_limit() {
        let mut body = Vec::new();
        write_fields(&mut body, &[b"ab", b""]);
        assert_eq!(body, b"\x02\0\0\0ab\0\0\0\0");
        let many = body.repeat(GROUP_BUNDLES_MAX + 1);
        for length in 0..=many.len() {
            let count = length / body.len();
            let is_valid = length % body.len() == 0 && count <= GROUP_BUNDLES_MAX;
            let expected = is_valid.then(|| vec![[&b"ab"[..], b""]; count]);
            assert_eq!(read_fields(&many[..length]), expected, "{length} bytes");
        }
        assert_eq!(read_fields::<1>(&[0xff; 9]), None);
    }
}
