//! Demangling of Rust and C++ symbols. Symbols are untrusted, so only confined processes do this.

use std::fmt::{self, Write as _};

use cpp_demangle::{DemangleOptions, Symbol};

/// Longest symbol that is parsed.
const SYMBOL_BYTES_MAX: usize = 4 << 10;

/// Longest name. Back references let a short symbol stand for gigabytes.
const NAME_BYTES_MAX: usize = 500;

/// Returns the name that `symbol` has in its source, or else `symbol`. A cut name ends in `...`.
pub fn demangle(symbol: &str) -> String {
    let mut name = BoundedName::default();
    let written = if symbol.len() > SYMBOL_BYTES_MAX {
        Err(fmt::Error)
    } else if let Ok(rust) = rustc_demangle::try_demangle(symbol) {
        write!(name, "{rust:#}")
    } else if symbol.starts_with("_Z")
        && let Ok(cpp) = Symbol::new(symbol)
    {
        // Without that prefix, a C function `f` would be the type `float`.
        cpp.structured_demangle(&mut name, &DemangleOptions::default())
    } else {
        Err(fmt::Error)
    };
    if written.is_err() && !name.is_cut {
        name.text.clear();
        let _ = name.write_str(symbol);
    }
    if name.is_cut { name.text + "..." } else { name.text }
}

#[derive(Default)]
struct BoundedName {
    text: String,
    is_cut: bool,
}

impl fmt::Write for BoundedName {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        let end = more.floor_char_boundary(NAME_BYTES_MAX - self.text.len());
        self.text.push_str(&more[..end]);
        self.is_cut |= end < more.len();
        if self.is_cut { Err(fmt::Error) } else { Ok(()) }
    }
}
