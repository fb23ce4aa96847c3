//! The core module of a component.
//!
//! A tool that turns a command for WASI preview 1 into a component usually leaves it unchanged
//! inside, beside small modules that adapt its calls. Such a command is taken out. Any other
//! component is linked. Proofs name the result, so this choice must never change.

use std::borrow::Cow;

use compute_link::{link, restore_import_names};
use wasmparser::{BinaryReader, Parser, Payload};

use crate::interface::{COMMAND_START, known_import};

pub use compute_link::{ComponentSummary, LinkError, adapter_end, adapter_memory_end, library};

/// Begins a component, as [`PREAMBLE`](crate::format) begins a module.
pub const COMPONENT_PREAMBLE: &[u8; 8] = b"\0asm\x0d\0\x01\0";

/// Number of the section that holds a core module.
const CORE_MODULE: u8 = 1;

/// Returns the module that runs for a component.
///
/// # Errors
///
/// [`LinkError`] if the component needs linking, and cannot be linked.
pub fn module_of(component: &[u8]) -> Result<Cow<'_, [u8]>, LinkError> {
    let restored =
        |command| restore_import_names(command).map_or(Cow::Borrowed(command), Cow::Owned);
    match command_of(component).map(restored).filter(|command| has_only_known_imports(command)) {
        Some(command) => Ok(command),
        None => link(component).map(Cow::Owned),
    }
}

/// Returns the module in a component that exports `_start`. `None` if there is no such module, or
/// more than one. Reads each byte at most once.
fn command_of(component: &[u8]) -> Option<&[u8]> {
    let mut commands = core_modules(component).filter(|module| exports_start(module));
    let command = commands.next();
    command.filter(|_| commands.next().is_none())
}

/// Returns the core modules at the top of a component, up to the first damaged section.
fn core_modules(component: &[u8]) -> impl Iterator<Item = &[u8]> {
    let sections = component.get(COMPONENT_PREAMBLE.len()..).unwrap_or_default();
    let mut reader = BinaryReader::new(sections, 0);
    let next = move || {
        let kind = reader.read_u8().ok()?;
        let len = reader.read_var_u32().ok()?;
        Some((kind, reader.read_bytes(len as usize).ok()?))
    };
    std::iter::from_fn(next).filter(|(kind, _)| *kind == CORE_MODULE).map(|(_, module)| module)
}

fn has_only_known_imports(module: &[u8]) -> bool {
    let mut payloads = Parser::new(0).parse_all(module).map_while(Result::ok);
    payloads.all(|payload| match payload {
        Payload::ImportSection(imports) => (imports.into_imports().map_while(Result::ok))
            .all(|import| known_import(import.module, import.name).is_some()),
        _ => true,
    })
}

fn exports_start(module: &[u8]) -> bool {
    let mut payloads = Parser::new(0).parse_all(module).map_while(Result::ok);
    let exports = payloads.find_map(|payload| match payload {
        Payload::ExportSection(exports) => Some(exports),
        _ => None,
    });
    let mut exports = exports.into_iter().flatten().map_while(Result::ok);
    exports.any(|export| export.name == COMMAND_START)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_found_in_its_component() {
        let of = |modules: &str| wat::parse_str(format!("(component {modules})")).unwrap();
        let command = "(module (func (export \"_start\")))";
        let expected = wat::parse_str(command).unwrap();
        let inner = format!("(core {}", &command[1..]);
        let adapter = "(core module (func (export \"fd_write\")))";
        let component = of(&format!("{adapter} {inner} {adapter}"));
        assert!(component.starts_with(COMPONENT_PREAMBLE));
        assert_eq!(command_of(&component), Some(&*expected));
        for other in [String::new(), adapter.to_owned(), format!("{inner} {inner}")] {
            assert_eq!(command_of(&of(&other)), None, "{other}");
        }
        for end in 0..component.len() {
            // No part of a component is a reason to panic.
            command_of(&component[..end]);
        }
    }
}
