//! The linking of a library with its driver, as work of the compiler.

use compute_world::component::library::{DrivenLibrary, LibraryError, UsualDriver};
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::text::to_binary;

/// A request to link a library.
#[derive(Clone, Default)]
pub struct LinkOrder {
    /// The driver, in any format; by default the library's usual one.
    pub driver: Option<Vec<u8>>,
    /// The library's function that the driver invokes.
    pub function: InvokedFunction,
}

/// The function that a driver invokes.
#[derive(Clone, Default, Serialize, Deserialize)]
pub enum InvokedFunction {
    /// The driver names the functions that it calls.
    #[default]
    None,
    /// The one with this name.
    Named(String),
    /// The one that gives the linked module this digest, as a proof names it.
    Giving(Digest),
}

/// The reason why there is no linked module.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub enum NotLinked {
    /// The module is neither a plugin nor a fuzz target, and the order has no driver.
    #[error("it has no usual driver")]
    NoDriver,
    /// A fuzz target with an entry point gets its driver only on request.
    #[error("it is a fuzz target that also runs without a driver")]
    RunsWithout,
    /// The driver invokes a function, and the order names none.
    #[error("{0}")]
    NeedsFunction(String),
    /// [`InvokedFunction::Giving`] has found no function.
    #[error("none of its functions gives this module")]
    NoSuchFunction,
    /// The library and the driver do not fit.
    #[error("{0}")]
    Refused(String),
}

impl From<LibraryError> for NotLinked {
    fn from(error: LibraryError) -> Self {
        match error {
            LibraryError::NeedsFunction(_) => Self::NeedsFunction(error.to_string()),
            _ => Self::Refused(error.to_string()),
        }
    }
}

impl LinkOrder {
    /// Links a library in binary format, in this process.
    pub(super) fn link(&self, library: &[u8]) -> Result<Vec<u8>, NotLinked> {
        let driver = match &self.driver {
            Some(driver) => driver,
            None => match UsualDriver::of(library).ok_or(NotLinked::NoDriver)? {
                (_, true) => return Err(NotLinked::RunsWithout),
                (usual, false) => usual.text().as_bytes(),
            },
        };
        let driver = to_binary(driver);
        let driver = driver.map_err(|it| NotLinked::Refused(format!("in the driver, {it}")))?;
        let both = DrivenLibrary::read(library, &driver)?;
        match &self.function {
            InvokedFunction::None => Ok(both.link(None)?),
            InvokedFunction::Named(name) => Ok(both.link(Some(name))?),
            InvokedFunction::Giving(digest) => {
                let mut linked = both.functions().filter_map(|name| both.link(Some(name)).ok());
                linked.find(|module| Digest::of(module) == *digest).ok_or(NotLinked::NoSuchFunction)
            }
        }
    }
}
