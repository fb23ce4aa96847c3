//! Statements that nodes exchange about bundles. A `Receipt` is a bundle that is to be delivered. A
//! `Delivery` is signed by its carrier and says what is delivered. An `Acknowledgement` is signed
//! by the destination and says that it has stored the bundle durably. A `SignedRefusal` is signed
//! by the destination and says that it will not store the bundle. A `BundleVersion` travels beside
//! a delivery, and a `BundleStatus` beside an acknowledgement. A `HeldBundle` answers a repeat. A
//! `JoinRequest` redeems an invitation. A `group` has several deliveries.

mod name;
mod version;
mod receipt;
mod delivery;
mod statement;
mod acknowledgement;
mod signed_version;
mod status;
mod held;
mod refusal;
mod join;
pub(crate) mod group;

use axum::http::HeaderMap;
use data_encoding::BASE64;

pub(crate) use self::acknowledgement::ACKNOWLEDGEMENT_BYTES_MAX;
pub use self::acknowledgement::Acknowledgement;
pub use self::delivery::Delivery;
pub(crate) use self::held::{HELD_HEADER, HeldBundle, REPEATS_HEADER};
pub(crate) use self::join::{JoinRequest, invitation_key};
pub use self::name::BundleName;
pub(crate) use self::receipt::{CLOCK_SET_MS, IdPrefix};
pub use self::receipt::{Receipt, ReceiptId, ReceiptState, Sender};
pub use self::refusal::SignedRefusal;
pub(crate) use self::refusal::{REFUSAL_BYTES_MAX, is_refusal_code};
pub use self::signed_version::BundleVersion;
pub(crate) use self::signed_version::{CONFIRMATION_BYTES_MAX, SIGNED_VERSION_BYTES_MAX};
pub(crate) use self::statement::{NotAStatement, Statement};
pub(crate) use self::status::{BundleStatus, STATUS_BYTES_MAX};
pub use self::version::{CourierFileId, FileAttributes, SentVersion};

/// Returns the statement in a header, if there is one. Other text than base64 gives no bytes, which
/// are not a valid statement.
pub(crate) fn statement_in(headers: &HeaderMap, name: &str) -> Option<Vec<u8>> {
    Some(BASE64.decode(headers.get(name)?.as_bytes()).unwrap_or_default())
}
