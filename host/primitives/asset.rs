//! `Asset`: a blob that a guest reads by its index.

use std::any::Any;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use crate::digest::Digest;
use crate::settings::{ROOT_TREE, SCRIPT_ASSET};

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
    name: Option<Arc<str>>,
}

impl Asset {
    /// Hashes `bytes`.
    pub fn new(bytes: impl Into<Arc<[u8]>>) -> Self {
        let bytes = SharedBytes::of(bytes.into());
        Self { digest: Digest::of(&bytes), bytes, name: None }
    }

    /// Creates an asset from bytes whose digest is known.
    pub const fn known(bytes: SharedBytes, digest: Digest) -> Self {
        Self { bytes, digest, name: None }
    }

    /// Returns the asset as the file `name` in `/assets`. The name `/` makes it the *root tree*: a
    /// tar archive with the files that a WASI program finds below `/`.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// Replaces or removes the name.
    pub fn set_name(&mut self, name: Option<&str>) {
        self.name = name.map(Arc::from);
    }

    /// Returns the name, if the asset has one.
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns the name in `/assets` of the asset at `index`. Without a name, that is the index.
    pub fn file_name(&self, index: usize) -> String {
        self.name().map_or_else(|| index.to_string(), str::to_owned)
    }

    /// Returns whether this is the root tree.
    pub fn is_root_tree(&self) -> bool {
        self.name() == Some(ROOT_TREE)
    }

    /// Returns whether this is the script of a runtime, which no snapshot may depend on.
    pub fn is_script(&self) -> bool {
        self.name() == Some(SCRIPT_ASSET)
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

/// Returns the root tree among the assets of a job.
pub fn root_tree_of(assets: &[Asset]) -> Option<&Asset> {
    assets.iter().find(|asset| asset.is_root_tree())
}

/// Returns the assets up to the last one with a name. An encoding names each of them.
pub fn named_assets(assets: &[Asset]) -> &[Asset] {
    &assets[..assets.iter().rposition(|it| it.name.is_some()).map_or(0, |last| last + 1)]
}
