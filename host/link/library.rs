//! Links a library with its *driver*, a module whose `run` passes the slice to the library's
//! functions. docs/drivers.md has the rules.
//!
//! The two import each other. So both are declared first, and then both are copied.

mod error;
mod side;
mod drivers;
mod linker;

use wasm_encoder::{CustomSection, Module, Section as _};
use wasmparser::{Parser, Payload};

pub use self::drivers::{DRIVER_SIGNS, UsualDriver};
pub use self::error::LibraryError;
use self::linker::{INVOKE, LIBRARY, LibraryLinker};
use self::side::LinkSide;

/// The section that marks a linked module. It has the name of the invoked function, if any.
const SECTION: &str = "driver";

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
    pub fn link(&self, function: Option<&str>) -> Result<Vec<u8>, LibraryError> {
        match (self.invoke(), function) {
            (Some(_), None) => return Err(LibraryError::needs_function(self.functions())),
            (None, Some(_)) => return Err(LibraryError::NoInvoke),
            _ => {}
        }
        let (mut module, summary) = LibraryLinker::link(&self.library, &self.driver, function)?;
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

/// Returns the invoked function of a library that has its driver: empty if the driver invokes none.
/// Reads only the first two sections.
pub fn linked_function(module: &[u8]) -> Option<&str> {
    Parser::new(0).parse_all(module).take(3).find_map(|payload| match payload {
        Ok(Payload::CustomSection(it)) if it.name() == SECTION => str::from_utf8(it.data()).ok(),
        _ => None,
    })
}
