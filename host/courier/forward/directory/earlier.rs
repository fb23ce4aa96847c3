//! Media that a release before 0.5.0 has written. In the place of a signed version, they have the
//! file `<carrier>-<id>.name`, with the carrier's statement of the name alone:
//!
//! | field     | type             |                                                              |
//! |-----------|------------------|--------------------------------------------------------------|
//! | magic     | 8 bytes          | `COURNAME`                                                   |
//! | version   | u16              | 1, little-endian                                             |
//! | name      | u8 length, bytes | UTF-8                                                        |
//! | signature | 64 bytes         | the carrier's, of the delivery with 0 as `expires`, and name |
//!
//! The purpose of the signature is `compute-host courier name v1`. Releases up to 0.7.0 wrote this
//! file beside each signed version, too.

use std::path::Path;

use super::{DirectoryError, ExportName, ExportedBundle, VERSION, read_optional};
use crate::key::Signature;
use crate::wire::{BundleName, Delivery};

pub(super) const NAME: &str = "name";

const HEAD: &[u8; 10] = b"COURNAME\x01\0";
const CONTEXT: &str = "compute-host courier name v1";
const BYTES_MAX: usize = HEAD.len() + 1 + BundleName::BYTES_MAX + Signature::BYTES;

impl ExportedBundle {
    /// Returns the name that the carrier has signed for this bundle, if the medium has one.
    pub fn earlier_name(&self) -> Result<Option<BundleName>, DirectoryError> {
        let path = self.bundle.with_extension(NAME);
        let Some(signed) = read_optional(&path, BYTES_MAX)? else { return Ok(None) };
        let reason = "it has no name that is signed for this delivery";
        name_in(&signed, &self.delivery).map(Some).ok_or(DirectoryError::Damaged { path, reason })
    }
}

/// Returns whether a bundle has travelled with its name alone, so that no version is confirmed.
pub fn is_earlier_export(directory: &Path, name: &ExportName) -> bool {
    name.path(directory, NAME).exists() && !name.path(directory, VERSION).exists()
}

fn name_in(signed: &[u8], delivery: &Delivery) -> Option<BundleName> {
    let (&[name_len], rest) = signed.strip_prefix(HEAD)?.split_first_chunk()?;
    let (name, signature) = rest.split_at_checked(usize::from(name_len))?;
    let signature = <[u8; Signature::BYTES]>::try_from(signature).ok()?.into();
    if !delivery.carrier.verifies(CONTEXT, &delivery.bytes_with(name), &signature) {
        return None;
    }
    str::from_utf8(name).ok()?.parse().ok()
}
