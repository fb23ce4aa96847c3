//! The names of a guest's functions, and which of them its toolchain has added.

use compute_rerun::source_files;
use compute_sandbox::examine::{adapter_end, demangle, functions};

/// The crates of Rust's standard library, and the namespaces of that of C++.
const LIBRARY_ROOTS: [&str; 13] = [
    "std",
    "core",
    "alloc",
    "compiler_builtins",
    "dlmalloc",
    "hashbrown",
    "panic_abort",
    "rustc_demangle",
    "wasi",
    "wasip1",
    "wasip2",
    "wit_bindgen",
    "wit_bindgen_rt",
];

/// The beginnings of other names of runtimes: in C, AssemblyScript and Go.
const LIBRARY_PREFIXES: [&str; 5] = ["__", "~lib/", "runtime.", "internal_", "syscall."];

/// Parts of the paths of C libraries.
const LIBRARY_PATHS: [&str; 4] = ["wasisdk:", "libc-top-half", "libc-bottom-half", "/libc/"];

/// Returns the name of each function with a body, and whether it is the author's.
pub fn named_functions(wasm: &[u8]) -> Vec<(String, bool)> {
    let adapter_end = adapter_end(wasm).unwrap_or(0);
    let symbols = functions(wasm).into_iter();
    let names: Vec<_> = symbols.map(|(index, it)| (index, it.as_deref().map(demangle))).collect();
    let known = || names.iter().filter(|(index, _)| *index >= adapter_end).flat_map(|(_, it)| it);
    let has_names = known().count() > 1;
    // Rust's `std` brings a C library, whose names have no namespace.
    let has_rust_main = known().any(|name| name.starts_with("std::rt::"));
    let mut named = Vec::new();
    for ((index, name), file) in names.into_iter().zip(source_files(wasm)) {
        let is_added = match name.as_deref().map(|name| (name, root_of(name))) {
            _ if index < adapter_end => true,
            None => adapter_end > 0 && has_names,
            Some((_, Some(root))) => LIBRARY_ROOTS.contains(&root) || root.starts_with("__"),
            Some((name, None)) => {
                has_rust_main
                    || LIBRARY_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                    || file.is_some_and(|file| LIBRARY_PATHS.iter().any(|it| file.contains(it)))
            }
        };
        named.push((name.unwrap_or_else(|| format!("function {index}")), !is_added));
    }
    named
}

/// Returns `core` for `<&T as core::fmt::Debug>::fmt`, and for `<u32>::pow`.
fn root_of(name: &str) -> Option<&str> {
    let (before, _) = name.split_once("::")?;
    // A function of C++ has its parameters in its name.
    if before.contains('(') && !before.starts_with('<') {
        return None;
    }
    let root = before.rsplit(|it: char| !it.is_alphanumeric() && it != '_').next()?;
    Some(if root.is_empty() && before.starts_with('<') { "core" } else { root })
}
