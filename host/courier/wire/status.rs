//! Status: what a destination says about a stored bundle beyond its acknowledgement. It is a
//! [`Statement`] that begins with `COURSTAT`, for the purpose `compute-host courier status v1`:
//!
//! | field  | type     |                                                  |
//! |--------|----------|--------------------------------------------------|
//! | flags  | u8       | 1: not in the inbox, 2: a report follows         |
//! | report | postcard | the [`FolderReport`] about an increment's folder |

use compute_folders::FolderReport;

use super::delivery::Delivery;
use super::statement::{Statement, StatementFields};
use crate::key::NodeKey;

const UNPUBLISHED: u8 = 1;
const HAS_REPORT: u8 = 2;

/// More than a status with the longest report has.
pub const STATUS_BYTES_MAX: usize = 2 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BundleStatus {
    pub is_unpublished: bool,
    pub report: Option<FolderReport>,
}

impl BundleStatus {
    /// Returns the statement, unless it would say nothing. `key` must be the destination's.
    pub fn sign(self, delivery: &Delivery, now_ms: u64, key: &NodeKey) -> Option<Vec<u8>> {
        let is_needed = self != Self::default();
        is_needed.then(|| Statement::of(delivery.clone(), now_ms, self, key).to_bytes())
    }

    /// Reads a statement, and checks that the destination of `sent` has signed it for that.
    pub fn read_signed(bytes: &[u8], sent: &Delivery) -> Result<Self, String> {
        match Statement::<Self>::from_bytes(bytes) {
            Ok(status) if status.answers(sent) => Ok(status.fields().clone()),
            Ok(_) => Err("its status belongs to a different delivery".to_owned()),
            Err(error) => Err(format!("in its status, {error}")),
        }
    }
}

impl StatementFields for BundleStatus {
    const MAGIC: &'static str = "COURSTAT";
    const CONTEXT: &'static str = "compute-host courier status v1";

    fn write(&self, bytes: &mut Vec<u8>) {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        bytes
            .push(flag(self.is_unpublished, UNPUBLISHED) | flag(self.report.is_some(), HAS_REPORT));
        bytes.extend(self.report.iter().flat_map(FolderReport::to_bytes));
    }

    fn read(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (&flags, rest) = bytes.split_first().filter(|_| bytes.len() <= STATUS_BYTES_MAX)?;
        let (report, rest) = match flags & !UNPUBLISHED {
            0 => (None, rest),
            HAS_REPORT => FolderReport::from_bytes(rest).map(|(it, rest)| (Some(it), rest))?,
            _ => return None,
        };
        Some((Self { is_unpublished: flags & UNPUBLISHED != 0, report }, rest))
    }
}
