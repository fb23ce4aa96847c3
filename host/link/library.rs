//! Links a library with its *driver*, a module whose `run` passes the slice to the library's
//! functions. docs/drivers.md has the rules.
//!
//! The two import each other. So both are declared first, and then both are copied.

mod error;
mod version;
mod function;
mod side;
mod drivers;
mod linker;

use wasm_encoder::{CustomSection, Module, Section as _};

pub use self::drivers::{DRIVER_SIGNS, DetectedDriver, UsualDriver};
pub use self::error::LibraryError;
use self::function::SECTION;
pub use self::function::{OtherFunction, linked_function, read_linked_function};
use self::linker::{INVOKE, LIBRARY, LibraryLinker};
use self::side::LinkSide;
pub use self::version::LinkerVersion;

/// A library and a driver that are valid.
pub struct DrivenLibrary<'a> {
    library: LinkSide<'a>,
    driver: LinkSide<'a>,
}

impl<'a> DrivenLibrary<'a> {
    /// Validates two modules in binary format.
    ///
    /// # Errors
    ///
    /// [`LibraryError::Invalid`] names the invalid one.
    pub fn read(library: &'a [u8], driver: &'a [u8]) -> Result<Self, LibraryError> {
        let library = LinkSide::read("library", library)?;
        Ok(Self { library, driver: LinkSide::read("driver", driver)? })
    }

    /// Returns the functions that the driver can invoke.
    pub fn functions(&self) -> impl Iterator<Item = &'a str> {
        let wanted = self.invoke().map(|import| self.driver.type_of_import(import));
        let fits = move |name: &&str| {
            let found = self.library.export(name).map(|it| self.library.type_of_export(it));
            wanted.as_ref().zip(found).is_some_and(|(wanted, found)| wanted.can_invoke(&found))
        };
        self.library.functions().filter(fits)
    }

    fn invoke(&self) -> Option<&wasmparser::Import<'a>> {
        self.driver.module.imports.iter().find(|it| (it.module, it.name) == (LIBRARY, INVOKE))
    }

    /// Returns one valid module, which is the same each time. The driver's import `invoke` becomes
    /// the library's `function`. Time and memory are linear in the input.
    ///
    /// # Errors
    ///
    /// [`LibraryError`] names the import or the export that does not fit.
    pub fn link(
        &self,
        version: LinkerVersion,
        function: Option<&str>,
    ) -> Result<Vec<u8>, LibraryError> {
        match (self.invoke(), function) {
            (Some(_), None) => return Err(LibraryError::needs_function(self.functions())),
            (None, Some(_)) => return Err(LibraryError::NoInvoke),
            _ => {}
        }
        let (mut module, summary) =
            LibraryLinker::link(version, &self.library, &self.driver, function)?;
        // Only the validator sees all mismatches, such as those of types that refer to others.
        LinkSide::validate("linked module", &module)?;
        let mut section = Vec::new();
        CustomSection { name: SECTION.into(), data: function.unwrap_or("").as_bytes().into() }
            .append_to(&mut section);
        module.splice(Module::HEADER.len()..Module::HEADER.len(), section);
        summary.insert_into(&mut module);
        Ok(module)
    }
}
