//! Refusals and limits.

use wasm_encoder::reencode;
use wasmparser::WasmFeatures;

/// Most core instances and component instances, summed. Python has 14, and one more for each native
/// extension module.
pub const INSTANCES_MAX: usize = 512;
/// Most levels of components inside a component. Toolchains use one, for exports.
pub const NESTING_MAX: usize = 8;
/// Most bytes by which all instances together exceed their component. Each instance is a copy of
/// its module, and toolchains instantiate a module once.
pub const REPEATED_BYTES_MAX: usize = 16 << 20;
/// Most bytes that describe the types of exported functions and of those between components.
pub const TABLE_BYTES_MAX: usize = 256 << 10;

/// The reason why a component cannot be linked. A message continues "the component".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The validator's message.
    #[error("is not valid, or uses a feature that components may not use: {}", quoted(.0))]
    Invalid(String),
    /// The name of an import or export of WASI 0.3.
    #[error("needs WASI 0.3 ({}), which is not supported; {FOR_WASI_02}", quoted(.0))]
    Wasi03(String),
    #[error("is async, and so needs WASI 0.3, which is not supported; {FOR_WASI_02}")]
    Async,
    /// The name of an import that is neither a function, nor a type, nor an interface of these.
    #[error("imports {}, which the node does not provide; remove it from its world", quoted(.0))]
    UnknownImport(String),
    /// The name of an imported or exported function.
    #[error("gives {} another type than WASI 0.2 does; use the standard WIT files", quoted(.0))]
    Signature(String),
    #[error(
        "exports neither `wasi:cli/run` nor `wasi:http/incoming-handler` of WASI 0.2, nor a \
        function without resources in its signature"
    )]
    NoEntry,
    /// A feature of the component model.
    #[error("uses {0}, which is not supported")]
    Unsupported(&'static str),
    #[error("has more than {INSTANCES_MAX} instances; link its modules statically")]
    Instances,
    #[error("nests components more than {NESTING_MAX} levels deep")]
    Nesting,
    #[error(
        "repeats more than {REPEATED_BYTES_MAX} bytes in its instances; instantiate each module \
        once"
    )]
    Repeated,
    #[error("has more than {TABLE_BYTES_MAX} bytes of types and names; remove some from its world")]
    Table,
}

const FOR_WASI_02: &str = "build it for WASI 0.2: with `--sync` in componentize-qjs, or with \
    `--backend-qjs-disable-async` in jco";

/// The ways to link a component. Each gets the first one that is enough for it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Linkage {
    /// Version 1: a command or a handler that needs only WASI.
    Wasi,
    /// Version 2, with one memory behind the adapter's.
    OneMemory,
    /// Version 2, with memories that the lowering merges.
    Memories,
}

/// The reason why an attempt to link has ended.
#[derive(Clone)]
pub enum LinkStop {
    Refused(LinkError),
    Needs(Linkage),
}

impl<E: Into<LinkError>> From<E> for LinkStop {
    fn from(error: E) -> Self {
        Self::Refused(error.into())
    }
}

pub type LinkResult<T> = Result<T, LinkStop>;

/// Quotes text of a module: bounded, on one line, and without control characters.
pub fn quoted(text: &str) -> String {
    const BYTES_MAX: usize = 160;
    let (shown, rest) = text.split_at(text.floor_char_boundary(BYTES_MAX));
    format!("`{}{}`", shown.escape_debug(), if rest.is_empty() { "" } else { "..." })
}

impl From<wasmparser::Error> for LinkError {
    fn from(error: wasmparser::Error) -> Self {
        match error.missing_wasm_feature() {
            Some(WasmFeatures::CM_ASYNC) => Self::Async,
            _ => Self::Invalid(error.to_string()),
        }
    }
}

impl From<reencode::Error> for LinkError {
    fn from(error: reencode::Error) -> Self {
        match error {
            reencode::Error::ParseError(error) => error.into(),
            error => Self::Invalid(error.to_string()),
        }
    }
}

impl From<compute_lower::LowerError> for LinkError {
    fn from(error: compute_lower::LowerError) -> Self {
        Self::Invalid(error.to_string())
    }
}
