//! Import names that `wasm-tools component new` has changed. A module in a component may import a
//! name only once, so Go's second import of `fd_write` becomes `fd_write [v2]`.

use wasm_encoder::reencode::{Reencode as _, RoundtripReencoder};
use wasm_encoder::{ImportSection, Module, Section as _};
use wasmparser::{Parser, Payload};

/// Returns `module` with its original import names; `None` if it has them, or cannot be read.
pub fn restore_import_names(module: &[u8]) -> Option<Vec<u8>> {
    let mut start = Module::HEADER.len();
    for payload in Parser::new(0).parse_all(module).map_while(Result::ok) {
        let end = payload.as_section().map_or(start, |(_, range)| range.end);
        let Payload::ImportSection(imports) = payload else {
            start = end;
            continue;
        };
        let (mut section, mut is_changed) = (ImportSection::new(), false);
        for import in imports.into_imports() {
            let import = import.ok()?;
            let name = import.name.split_once(" [v").map_or(import.name, |(name, _)| name);
            is_changed |= name != import.name;
            section.import(import.module, name, RoundtripReencoder.entity_type(import.ty).ok()?);
        }
        let mut restored = is_changed.then(|| module[..start].to_vec())?;
        section.append_to(&mut restored);
        restored.extend_from_slice(&module[end..]);
        return Some(restored);
    }
    None
}
