//! `GivenLibrary`: a library. The digest in a proof selects the linker's version, and the function
//! if none is named.

use std::collections::HashMap;
use std::path::PathBuf;

use parking_lot::Mutex;

use compute_base::digest::Digest;
use compute_rerun::GuestReader;
use compute_sandbox::PrepareError;
use compute_sandbox::library::LinkOrder;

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

    /// Links the module with this digest, if the library gives it.
    pub(crate) fn link(&self, digest: &Digest, reader: &GuestReader) -> Result<(), PrepareError> {
        let mut linked = self.linked.lock();
        if !linked.contains_key(digest) {
            let order = LinkOrder { sought: Some(*digest), ..self.order.clone() };
            linked.insert(*digest, reader.link(&self.bytes, &order)?.ok());
        }
        Ok(())
    }

    /// Returns a module that [`Self::link`] has found.
    pub(crate) fn module(&self, digest: &Digest) -> Option<Vec<u8>> {
        self.linked.lock().get(digest)?.clone()
    }

    /// Says that the library does not give the module of a proof.
    pub(crate) fn mismatch(&self) -> String {
        let name = self.name.display();
        match &self.order.function {
            Some(function) => format!("the function `{function}` of `{name}` does not give it"),
            None => format!("no function of `{name}` gives it"),
        }
    }

    pub(crate) fn gives(&self, digest: &Digest) -> bool {
        self.linked.lock().get(digest).is_some_and(Option::is_some)
    }
}
