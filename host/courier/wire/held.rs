//! The answer to a repeat: the destination still has the bytes of an earlier delivery, as the
//! newest version of their file. It is a [`Statement`] about the delivery of the repeat that begins
//! with `COURHELD`, for the purpose `compute-host courier held v1`:
//!
//! | field   | type     |                                    |
//! |---------|----------|------------------------------------|
//! | earlier | 16 bytes | id of the receipt that is repeated |

use super::delivery::Delivery;
use super::receipt::ReceiptId;
use super::statement::{Statement, StatementFields};
use crate::key::NodeKey;

/// The header of the question, with the earlier id, and that of the answer.
pub const REPEATS_HEADER: &str = "courier-repeats";
pub const HELD_HEADER: &str = "courier-held";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldBundle(pub ReceiptId);

impl HeldBundle {
    /// `key` must be the destination's.
    pub fn sign(self, repeat: &Delivery, now_ms: u64, key: &NodeKey) -> Vec<u8> {
        Statement::of(repeat.clone(), now_ms, self, key).to_bytes()
    }

    /// Returns whether the destination of `repeat` has signed this. The expiry counts too, because
    /// the repeats of a bundle without a name share their id.
    pub fn is_stated(self, bytes: &[u8], repeat: &Delivery) -> bool {
        let statement = Statement::<Self>::from_bytes(bytes);
        statement.is_ok_and(|it| it.delivery() == repeat && *it.fields() == self)
    }
}

impl StatementFields for HeldBundle {
    const MAGIC: &'static str = "COURHELD";
    const CONTEXT: &'static str = "compute-host courier held v1";

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.extend(self.0.as_bytes());
    }

    fn read(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (id, rest) = bytes.split_first_chunk()?;
        Some((Self((*id).into()), rest))
    }
}
