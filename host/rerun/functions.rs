//! The names of a guest's functions, and which of them its toolchain has added.

use compute_sandbox::examine::{adapter_end, demangle, functions};
use serde::{Deserialize, Serialize};

use super::symbols::source_places;

/// The crates of Rust's standard library, and the namespaces of that of C++.
const LIBRARY_ROOTS: [&str; 14] = [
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
    "wasip3",
    "wit_bindgen",
    "wit_bindgen_rt",
];

/// The beginnings of other names of runtimes: in C and AssemblyScript.
const LIBRARY_PREFIXES: [&str; 2] = ["__", "~lib/"];

/// The top packages of Go's standard library.
const GO_PACKAGES: &str = "archive bufio bytes cmp compress container context crypto database debug \
    embed encoding errors expvar flag fmt go hash html image index internal io iter log maps math \
    mime net os path reflect regexp runtime slices sort strconv strings sync syscall testing text \
    time type unicode unique vendor weak";

/// Parts of the paths of the standard libraries of C, C++ and Rust.
const LIBRARY_PATHS: [&str; 12] = [
    "wasisdk:",
    "libc-top-half",
    "libc-bottom-half",
    "/libc/",
    "/libcxx/",
    "/libcxxabi/",
    "/include/c++/",
    "/wasi-sysroot/",
    "/emscripten/system/",
    "/rustc/",
    "/rust/deps/",
    "/rustlib/src/",
];

/// Parts of the paths of Zig's libraries, which `zig cc` links too.
const ZIG_PATHS: [&str; 3] = ["/lib/std/", "/lib/c/", "/lib/compiler_rt"];

/// The names that toolchains give to the `main` of C.
const MAIN_NAMES: [&str; 3] = ["__main_void", "__main_argc_argv", "__original_main"];

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct NamedFunction {
    /// The name, or else the index.
    pub name: String,
    pub has_name: bool,
    /// The file and line of its beginning.
    pub source: Option<String>,
    pub is_authors: bool,
}

/// Returns each function with a body.
pub fn named_functions(wasm: &[u8]) -> Vec<NamedFunction> {
    let adapter_end = adapter_end(wasm).unwrap_or(0);
    let symbols = functions(wasm).into_iter();
    let names: Vec<_> = symbols.map(|(index, it)| (index, it.as_deref().map(demangle))).collect();
    let known = || names.iter().filter(|(index, _)| *index >= adapter_end).flat_map(|(_, it)| it);
    let has_names = known().count() > 1;
    // Rust's `std` brings a C library, whose names have no namespace.
    let has_rust_main = known().any(|name| name.starts_with("std::rt::"));
    let is_go = known().any(|name| name == "runtime.main");
    let mut named = Vec::new();
    for ((index, name), source) in names.into_iter().zip(source_places(wasm)) {
        let is_added = match name.as_deref().map(|name| (name, root_of(name))) {
            _ if index < adapter_end => true,
            None => adapter_end > 0 && has_names,
            Some((name, _)) if is_go => is_of_go_library(name),
            Some((_, Some(root))) => LIBRARY_ROOTS.contains(&root) || root.starts_with("__"),
            Some((name, None)) => {
                let has_prefix = LIBRARY_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
                let file = source.as_deref().unwrap_or_default();
                has_rust_main || has_prefix && !MAIN_NAMES.contains(&name) || is_library_file(file)
            }
        };
        let has_name = name.is_some();
        let name = name.unwrap_or_else(|| format!("function {index}"));
        named.push(NamedFunction { name, has_name, source, is_authors: !is_added });
    }
    named
}

pub fn is_library_file(file: &str) -> bool {
    LIBRARY_PATHS.iter().any(|path| file.contains(path))
        // The dependencies of Rust's `std`. Those of a program are below its author's `CARGO_HOME`.
        || file.starts_with("/cargo/registry/")
        || file.contains(".zig") && ZIG_PATHS.iter().any(|path| file.contains(path))
}

/// A name begins with the path of its package, as in `io_fs.ReadDir`. Assembly has no package.
fn is_of_go_library(name: &str) -> bool {
    let top = name.split(['.', '_']).next().unwrap_or_default();
    !name.contains('.') || GO_PACKAGES.split(' ').any(|package| package == top)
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
