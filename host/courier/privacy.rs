//! Decides whether other users may read an exported bundle.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use compute_folders::IncrementManifest;

use super::Courier;
use super::sealed::SealedHeader;
use super::wire::{BundleName, ReceiptId};

impl Courier {
    /// Returns whether a bundle is sealed, or has only files that all users could read.
    pub(crate) fn is_public(&self, id: &ReceiptId) -> anyhow::Result<bool> {
        let Some(receipt) = self.store.receipt(id)? else { return Ok(false) };
        let Some(file) = self.store.bundle(&receipt.bundle)? else { return Ok(false) };
        let mut start = [0; SealedHeader::BYTES];
        if file.read_exact_at(&mut start, 0).is_ok() && SealedHeader::read(&start)?.is_some() {
            return Ok(true);
        }
        if receipt.version.is_none_or(|version| version.attributes.is_private) {
            return Ok(false);
        }
        if receipt.increment.is_some() {
            let manifest = IncrementManifest::read(&self.store.bundle_path(&receipt.bundle))?;
            return Ok(manifest.is_public());
        }
        Ok(!receipt.name.as_ref().is_some_and(BundleName::is_folder) || is_public_archive(file)?)
    }
}

fn is_public_archive(archive: File) -> io::Result<bool> {
    for entry in tar::Archive::new(archive).entries_with_seek()?.raw(true) {
        if entry?.header().mode()? & 0o004 == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}
