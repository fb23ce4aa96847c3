//! `GivenLibrary`: a library without a named function. The digest in a proof selects one.

use std::collections::HashMap;
use std::path::PathBuf;

use parking_lot::Mutex;

use compute_base::digest::Digest;
use compute_rerun::GuestReader;
use compute_sandbox::PrepareError;
use compute_sandbox::library::{InvokedFunction, LinkOrder};

pub struct GivenLibrary {
    /// The library as the command line spells it.
    pub(crate) name: PathBuf,
    bytes: Vec<u8>,
    order: LinkOrder,
    /// The modules that were sought.
    linked: Mutex<HashMap<Digest, Option<Vec<u8>>>>,
}

impl GivenLibrary {
    pub fn new(name: PathBuf, bytes: Vec<u8>, order: LinkOrder) -> Self {
        Self { name, bytes, order, linked: Mutex::default() }
    }

    /// Links the module with this digest, if one of the library's functions gives it.
    pub(crate) fn link(&self, digest: &Digest, reader: &GuestReader) -> Result<(), PrepareError> {
        let mut linked = self.linked.lock();
        if !linked.contains_key(digest) {
            let function = InvokedFunction::Giving(*digest);
            let order = LinkOrder { function, ..self.order.clone() };
            linked.insert(*digest, reader.link(&self.bytes, &order)?.ok());
        }
        Ok(())
    }

    /// Returns a module that [`Self::link`] has found.
    pub(crate) fn module(&self, digest: &Digest) -> Option<Vec<u8>> {
        self.linked.lock().get(digest)?.clone()
    }

    pub(crate) fn gives(&self, digest: &Digest) -> bool {
        self.linked.lock().get(digest).is_some_and(Option::is_some)
    }
}
