//! The linking of a library with its driver, as work of the compiler.

use std::borrow::Cow;

use compute_world::component::library::{DrivenLibrary, LibraryError, LinkerVersion, UsualDriver};
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::text::to_binary;

/// A request to link a library.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct LinkOrder {
    /// The driver, in any format; by default a built-in one.
    #[serde(skip)]
    pub driver: Option<Vec<u8>>,
    /// The name of the built-in driver; by default the library's usual one.
    pub built_in: Option<String>,
    /// The library's function that the driver invokes.
    pub function: Option<String>,
    /// The module that a proof names. It selects the linker's version, and a missing function.
    pub sought: Option<Digest>,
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
    /// No version and no function gives [`LinkOrder::sought`].
    #[error("it does not give this module")]
    NotSought,
    /// The library and the driver do not fit.
    #[error("{0}")]
    Refused(String),
    /// They fit only in an earlier version of the linker.
    #[error("{0}")]
    NoLongerLinked(String),
}

impl NotLinked {
    /// Returns whether the same order with [`LinkOrder::sought`] can succeed.
    pub const fn may_link_for_a_proof(&self) -> bool {
        matches!(self, Self::NeedsFunction(_) | Self::NoLongerLinked(_))
    }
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
        let Some(sought) = self.sought else {
            return match self.link_by(library, LinkerVersion::LATEST) {
                Err(NotLinked::Refused(why))
                    if self.link_by(library, LinkerVersion::One).is_ok() =>
                {
                    Err(NotLinked::NoLongerLinked(why))
                }
                linked => linked,
            };
        };
        for version in LinkerVersion::ALL {
            let driver = self.driver_for(library, version)?;
            let both = DrivenLibrary::read(library, &driver)?;
            let mut functions = vec![self.function.as_deref()];
            if self.function.is_none() {
                functions.extend(both.functions().map(Some));
            }
            let mut linked = functions.into_iter().filter_map(|it| both.link(version, it).ok());
            if let Some(module) = linked.find(|module| Digest::of(module) == sought) {
                return Ok(module);
            }
        }
        Err(NotLinked::NotSought)
    }

    fn link_by(&self, library: &[u8], version: LinkerVersion) -> Result<Vec<u8>, NotLinked> {
        let driver = self.driver_for(library, version)?;
        Ok(DrivenLibrary::read(library, &driver)?.link(version, self.function.as_deref())?)
    }

    /// Returns the driver in binary format.
    fn driver_for(
        &self,
        library: &[u8],
        version: LinkerVersion,
    ) -> Result<Cow<'_, [u8]>, NotLinked> {
        let driver = match (&self.driver, self.built_in.as_deref().and_then(UsualDriver::named)) {
            (Some(driver), _) => driver,
            (None, Some(built_in)) => built_in.text(version).as_bytes(),
            (None, None) => {
                let detected = UsualDriver::detect(library).ok_or(NotLinked::NoDriver)?;
                if detected.has_entry_point {
                    return Err(NotLinked::RunsWithout);
                }
                detected.driver.text(version).as_bytes()
            }
        };
        to_binary(driver).map_err(|error| NotLinked::Refused(format!("in the driver, {error}")))
    }
}
