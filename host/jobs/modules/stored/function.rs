//! The function that a stored library invokes.

use std::fs::File;
use std::io::{BufReader, ErrorKind};

use compute_base::digest::Digest;
use compute_sandbox::library::read_linked_function;

use super::{StoredError, StoredModules};

impl StoredModules {
    /// Returns `None` for a module without a driver, and for one that is not stored.
    pub fn linked_function(&self, digest: &Digest) -> Result<Option<String>, StoredError> {
        let path = self.wasm_path(digest);
        match File::open(&path).and_then(|file| read_linked_function(BufReader::new(file))) {
            Err(cause) if cause.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map_err(|cause| StoredError::Io { path, cause }),
        }
    }
}
