//! Refusals: the rule that a module breaks, the value and position found, and a remedy.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::limits::LimitName;
use crate::interface::{ABI_MODULE, WASI_MODULE};

/// A rule that a module breaks, and the position where it does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The broken rule.
    pub rule: Rule,
    /// The position in the module.
    pub position: Position,
}

/// A position in the module: its byte offset, and the function by index and by name, if it has one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// Offset in the binary format, in bytes.
    pub offset: Option<u64>,
    /// Index and name of the function.
    pub function: Option<(u32, Option<String>)>,
}

/// A rule of the gate, with the finding that breaks it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rule {
    /// The module exceeds a limit.
    Limit {
        /// The limit.
        name: LimitName,
        /// Its value.
        max: u64,
        /// The module's value.
        found: u64,
    },
    /// The bytes are not WebAssembly, or use features that are not allowed.
    Invalid {
        /// The validator's message.
        message: String,
    },
    /// The module's exceptions need a heap. The gate then lowers the module, and refuses none for
    /// this rule.
    Exceptions {
        /// The part of the module that breaks the rule, as a noun phrase.
        part: Cow<'static, str>,
    },
    /// The file is a component, and not the module that linking makes of one.
    Component {
        /// The linker's reason, as a verb phrase.
        reason: String,
    },
    /// An import that the host does not provide.
    UnknownImport {
        /// Module name of the import.
        module: String,
        /// Name of the import.
        name: String,
    },
    /// An import with other parameters or results than the host's function.
    ImportSignature {
        /// Name of the function.
        name: Cow<'static, str>,
        /// Its type on the host.
        expected: String,
        /// Its type in the module.
        found: String,
    },
    /// The module has no memory of its own.
    NoMemory,
    /// The memory is not exported as `memory`.
    NoMemoryExport,
    /// No function is exported as `run`.
    NoRunExport,
    /// `run` has other parameters or results than `() -> i32`.
    RunSignature {
        /// Its type in the module.
        found: String,
    },
    /// `_start` has parameters or results.
    StartSignature {
        /// Its type in the module.
        found: String,
    },
    /// `_initialize` has parameters or results.
    InitializeSignature {
        /// Its type in the module.
        found: String,
    },
    /// An export with a name that the host uses itself.
    ReservedExport {
        /// The export's name.
        name: String,
    },
    /// A segment that does not fit the declared size of its memory or table.
    SegmentRange {
        /// `data` or `element`.
        what: Cow<'static, str>,
    },
}

impl Rule {
    /// Returns the rule against exact function types. The validator accepts them as functions even
    /// if their proposal is off.
    pub(super) fn exact_function() -> Self {
        Self::Invalid {
            message: "exact function types require the custom descriptors proposal".to_owned(),
        }
    }
}

impl Refusal {
    /// Returns the stable name of the rule, for programs.
    pub fn code(&self) -> &'static str {
        match &self.rule {
            Rule::Limit { name, .. } => name.limit().key,
            Rule::Invalid { .. } => "invalid",
            Rule::Exceptions { .. } => "exceptions",
            Rule::Component { .. } => "component",
            Rule::UnknownImport { .. } => "unknown_import",
            Rule::ImportSignature { .. } => "import_signature",
            Rule::NoMemory => "no_memory",
            Rule::NoMemoryExport => "no_memory_export",
            Rule::NoRunExport => "no_run_export",
            Rule::RunSignature { .. } => "run_signature",
            Rule::StartSignature { .. } => "start_signature",
            Rule::InitializeSignature { .. } => "initialize_signature",
            Rule::ReservedExport { .. } => "reserved_export",
            Rule::SegmentRange { .. } => "segment_range",
        }
    }

    /// Returns advice for the module's author.
    pub fn hint(&self) -> &'static str {
        match &self.rule {
            Rule::Limit { name, .. } => name.limit().hint,
            Rule::Invalid { message } => feature_hint(message),
            Rule::Component { .. } => {
                "docs/components.md lists what a component may use; a module for WASI preview 1 \
                (`--target wasm32-wasip1`) runs too"
            }
            Rule::Exceptions { .. } => {
                "define each tag in the module, with no parameter or one i32, and keep each exnref in \
                locals of one function, as LLVM does for C++ and `setjmp`"
            }
            Rule::UnknownImport { module, name } => import_hint(module, name),
            Rule::ImportSignature { .. } => {
                "declare the function with the types of the ABI, or use the SDK in guest-workloads/"
            }
            Rule::NoMemory => "define a memory in the module (build without `--import-memory`)",
            Rule::NoMemoryExport => "export the memory under the name `memory`",
            Rule::NoRunExport => {
                "build a WASI command, or export a function `run` without parameters that returns \
                an i32; if `main` runs in `_initialize`, as with older Kotlin compilers, also \
                export an empty function `_start`"
            }
            Rule::RunSignature { .. } => {
                "`run` has no parameters and returns an i32: 0 for success, or a failure code"
            }
            Rule::StartSignature { .. } => "`_start` of a command has no parameters and no results",
            Rule::InitializeSignature { .. } => {
                "the host calls `_initialize` before `run`; it must have no parameters and no results"
            }
            Rule::ReservedExport { .. } => {
                "a module has one entry point, `run` or `_start`; rename other exports"
            }
            Rule::SegmentRange { .. } => {
                "place each segment at a constant offset, within its initial memory or table"
            }
        }
    }
}

/// Advice for a module that needs more of threads than a shared memory.
const ONE_THREAD: &str = "build for one thread: for `wasm32-wasip1` and not `wasm32-wasip1-threads`, without `-pthread` and \
    `--shared-memory`; atomic operators may stay";

/// Returns the remedy for the validator's `message`.
fn feature_hint(message: &str) -> &'static str {
    const HINTS: &[(&str, &str)] = &[
        ("unexpected end", "the file is incomplete: copy, build or download it again"),
        ("shared", ONE_THREAD),
        (
            "constant expression required",
            "initialise with constants, their sums, differences and products",
        ),
    ];
    let hint = HINTS.iter().find(|(word, _)| message.contains(word));
    hint.map_or(
        "build the module again for wasm32-unknown-unknown; `wasm-tools validate` shows more",
        |(_, hint)| hint,
    )
}

/// Returns the usual cause of such an import, and its remedy.
fn import_hint(module: &str, name: &str) -> &'static str {
    const EMSCRIPTEN_NAMES: [&str; 4] = ["emscripten_", "_emscripten_", "__syscall_", "__cxa_"];
    match (module, name) {
        ("env", "memory") => "define a memory in the module (build without `--import-memory`)",
        ("env", "__indirect_function_table") => {
            "define the table in the module (build without `--import-table`, and no side module)"
        }
        ("env", "abort") => "in AssemblyScript, build with `--runtime stub --use abort=`",
        ("env", "seed" | "trace" | "console.log" | "Date.now" | "performance.now") => {
            "in AssemblyScript, build with `@assemblyscript/wasi-shim`"
        }
        // Names of exceptions and `setjmp` by JavaScript.
        ("env", name) if name.starts_with("invoke_") || name.contains("_longjmp") => {
            "build with WebAssembly's own exceptions: `-fwasm-exceptions -sSUPPORT_LONGJMP=wasm` \
            for emcc"
        }
        ("env", name)
            if name.ends_with("_js")
                || EMSCRIPTEN_NAMES.iter().any(|own| name.starts_with(own)) =>
        {
            "the function is a part of Emscripten's JavaScript: build with `emcc -sPURE_WASI`, or \
            with the WASI SDK"
        }
        ("env", _) => {
            "the function is declared but not defined: define it, or import it from `compute`"
        }
        // Emscripten shortens all names in a module for its own JavaScript.
        ("a", _) => {
            "the module is built for JavaScript: build with `emcc -sPURE_WASI -o NAME.wasm`"
        }
        (WASI_MODULE, _) => "WASI preview 1 has no function of this name",
        ("wasi_unstable", _) => "build for WASI preview 1 (wasm32-wasip1)",
        ("wasi", _) => ONE_THREAD,
        (module, _) if module.starts_with("wasi:") || module.starts_with("wasix_") => {
            "the module is built for another version of WASI: build for WASI preview 1 \
            (wasm32-wasip1)"
        }
        (module, _) if module.starts_with("__wbindgen_") || module.starts_with("./") => {
            WITHOUT_WASM_BINDGEN
        }
        ("wbg", _) => WITHOUT_WASM_BINDGEN,
        ("go" | "gojs", _) => {
            "the module is built for JavaScript: build with `GOOS=wasip1 GOARCH=wasm`, in TinyGo \
            with `-target=wasip1`"
        }
        ("javascript_kit" | "bjs", _) => {
            "the module is built for JavaScript: build without JavaScriptKit"
        }
        (module, _) if module.starts_with(EXTISM) => {
            "the module is a plugin for Extism; `run` and `module upload` link it with \
            `--invoke FUNCTION`, and its `main` is the function `_start`"
        }
        (module, _) if module == ABI_MODULE => "the compute ABI has no function of this name",
        _ => "import only functions of the compute ABI and of WASI preview 1",
    }
}

/// Begins the names of the modules from which a plugin for Extism imports.
pub(super) const EXTISM: &str = "extism:host/";

const WITHOUT_WASM_BINDGEN: &str = "the module is built for JavaScript: build a program with \
    a `main` for `wasm32-wasip1`, without wasm-bindgen";

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.position.function {
            Some((index, Some(name))) => write!(f, "function {index} ({})", QuotedText(name))?,
            Some((index, None)) => write!(f, "function {index}")?,
            None => f.write_str("the module")?,
        }
        match &self.rule {
            Rule::Limit { name, max, found } => {
                write!(f, " has {found} {}; at most {max} are admitted", name.limit().what)
            }
            Rule::Invalid { message } => write!(f, " is not valid: {}", QuotedText(message)),
            Rule::Component { reason } => write!(f, " is a component that {reason}"),
            Rule::Exceptions { part } => {
                write!(f, " has {part}, which is not admitted")
            }
            Rule::UnknownImport { module, name } => {
                write!(
                    f,
                    " imports {} from {}, which this host does not provide",
                    QuotedText(name),
                    QuotedText(module)
                )
            }
            Rule::ImportSignature { name, expected, found } => {
                write!(f, " imports the function `{name}` as {found}; its type is {expected}")
            }
            Rule::NoMemory => f.write_str(" has no memory"),
            Rule::NoMemoryExport => f.write_str(" does not export its memory as `memory`"),
            Rule::NoRunExport => f.write_str(" exports no function `run` or `_start`"),
            Rule::RunSignature { found } => {
                write!(f, " exports `run` as {found}; (func (result i32)) is expected")
            }
            Rule::StartSignature { found } => {
                write!(f, " exports `_start` as {found}; (func) is expected")
            }
            Rule::InitializeSignature { found } => {
                write!(f, " exports `_initialize` as {found}; (func) is expected")
            }
            Rule::ReservedExport { name } => {
                write!(f, " exports {}, a reserved name", QuotedText(name))
            }
            Rule::SegmentRange { what } => {
                write!(f, " has a {what} segment that does not fit at its offset")
            }
        }?;
        self.position.offset.map_or(Ok(()), |offset| write!(f, " (at byte {offset})"))
    }
}

impl std::error::Error for Refusal {}

/// Maximum bytes of a name in a report. Longer names are truncated.
const NAME_BYTES_MAX: usize = 256;

/// Returns a name from an untrusted module, truncated to [`NAME_BYTES_MAX`].
pub fn shortened(name: &str) -> String {
    match name.len() {
        0..=NAME_BYTES_MAX => name.to_owned(),
        _ => format!("{}...", &name[..name.floor_char_boundary(NAME_BYTES_MAX)]),
    }
}

/// Untrusted text inside our message: in quotes, on one line, bounded, and without control
/// sequences for a terminal.
pub(super) struct QuotedText<'a>(pub(super) &'a str);

/// Maximum characters of a displayed name; longer names are truncated.
const DISPLAYED_CHARS_MAX: usize = 80;

impl fmt::Display for QuotedText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut chars = self.0.chars();
        f.write_str("`")?;
        for c in chars.by_ref().take(DISPLAYED_CHARS_MAX) {
            // Quotation marks are harmless. Invisible characters and those that change the writing
            // direction are escaped.
            if matches!(c, '\'' | '"') {
                write!(f, "{c}")?
            } else {
                write!(f, "{}", c.escape_debug())?
            }
        }
        f.write_str(if chars.next().is_some() { "...`" } else { "`" })
    }
}
