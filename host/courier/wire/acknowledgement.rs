//! Acknowledgement: the destination's signed statement that it has stored a delivered bundle. The
//! [`Statement`] begins with `COURIACK`, for the purpose `compute-host courier acknowledgement v1`.
//! It contains the delivery, and the time at which the bundle was on disk.

use super::delivery::Delivery;
use super::receipt::Sender;
use super::statement::{FRAME_BYTES, Statement, StatementFields};
use crate::key::NodeKey;

/// Longest acknowledgement.
pub const ACKNOWLEDGEMENT_BYTES_MAX: usize = FRAME_BYTES + 130 + Sender::CHARS_MAX;

pub type Acknowledgement = Statement<StoredStatement>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredStatement;

impl StatementFields for StoredStatement {
    const MAGIC: &'static str = "COURIACK";
    const CONTEXT: &'static str = "compute-host courier acknowledgement v1";

    fn write(&self, _: &mut Vec<u8>) {}

    fn read(bytes: &[u8]) -> Option<(Self, &[u8])> {
        Some((Self, bytes))
    }
}

impl Acknowledgement {
    /// Signs an acknowledgement. Call it when `delivery` is on disk. `key` is the key of its
    /// destination.
    pub fn sign(delivery: Delivery, stored_ms: u64, key: &NodeKey) -> Self {
        Self::of(delivery, stored_ms, StoredStatement, key)
    }

    /// Returns the time at which the bundle was on disk, by the destination's clock.
    pub(crate) const fn stored_ms(&self) -> u64 {
        self.at_ms()
    }

    /// Splits stored bytes behind the acknowledgement at their start.
    pub(crate) fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let fields = bytes.get(StoredStatement::MAGIC.len() + 2..)?;
        let (_, rest) = Delivery::read(fields)?;
        bytes.split_at_checked(FRAME_BYTES + fields.len() - rest.len())
    }
}
