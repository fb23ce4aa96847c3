//! `Asset`: a blob that a guest reads by its index.

use std::any::Any;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use crate::digest::Digest;

/// Bytes that several owners share, in memory or in a mapped file. A clone is cheap.
#[derive(Clone)]
pub struct SharedBytes(Arc<dyn BytesOwner>);

trait BytesOwner: AsRef<[u8]> + Any + Send + Sync {}

impl<T: AsRef<[u8]> + Any + Send + Sync> BytesOwner for T {}

impl SharedBytes {
    /// Shares the bytes of `owner`, which must always be the same.
    pub fn of(owner: impl AsRef<[u8]> + Send + Sync + 'static) -> Self {
        Self(Arc::new(owner))
    }

    /// Returns the owner of the bytes, if it is a `T`.
    pub fn owner<T: Any>(&self) -> Option<&T> {
        (&*self.0 as &dyn Any).downcast_ref()
    }
}

impl Deref for SharedBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        (*self.0).as_ref()
    }
}

impl fmt::Debug for SharedBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.len())
    }
}

/// A blob that a job provides in addition to its input, such as a model's weights. A clone is
/// cheap.
#[derive(Clone, Debug)]
pub struct Asset {
    bytes: SharedBytes,
    digest: Digest,
}

impl Asset {
    /// Hashes `bytes`.
    pub fn new(bytes: impl Into<Arc<[u8]>>) -> Self {
        let bytes = SharedBytes::of(bytes.into());
        Self { digest: Digest::of(&bytes), bytes }
    }

    /// Creates an asset from bytes whose digest is known.
    pub const fn known(bytes: SharedBytes, digest: Digest) -> Self {
        Self { bytes, digest }
    }

    /// Returns the bytes.
    pub const fn bytes(&self) -> &SharedBytes {
        &self.bytes
    }

    /// Returns the BLAKE3 digest of the bytes.
    pub const fn digest(&self) -> Digest {
        self.digest
    }
}
