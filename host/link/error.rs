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
    /// A feature of the component model that is still gated.
    #[error("uses {0}, which WASI 0.3 does not include; {WITH_DEFAULTS}")]
    Gated(&'static str),
    #[error(
        "calls an async function of another component; remove `async` from that function in the \
        WIT file, or {AS_ONE}"
    )]
    AsyncCall,
    #[error("passes a stream or a future to another component; pass a list instead, or {AS_ONE}")]
    SharedStream,
    /// The name of an import that is neither a function, nor a type, nor an interface of these.
    #[error("imports {}, which the node does not provide; remove it from its world", quoted(.0))]
    UnknownImport(String),
    /// The name of an imported or exported function.
    #[error("gives {} another type than WASI does; use the standard WIT files", quoted(.0))]
    Signature(String),
    #[error(
        "exports neither `wasi:cli/run` nor an HTTP handler of WASI 0.2.x or 0.3.x, nor a function \
        without resources, streams and futures in its signature"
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

const WITH_DEFAULTS: &str = "build it without threads and experimental options: in Rust with the \
    crate `wasip3` for `wasm32-wasip2`, in Python with componentize-py, and in JavaScript with \
    `--backend qjs` in jco";
const AS_ONE: &str = "build both parts as one component: as crates of one Rust program, or as \
    modules of one in Python or JavaScript";

/// The features of the component model that the validator names, and that no release of WASI has.
const GATED: [(WasmFeatures, &str); 4] = [
    (WasmFeatures::CM_THREADING, "cooperative threads"),
    (WasmFeatures::CM_ASYNC_STACKFUL, "an async function without a callback"),
    (WasmFeatures::CM_MORE_ASYNC_BUILTINS, "a synchronous read or write, or an async cancellation"),
    (WasmFeatures::CM_ERROR_CONTEXT, "`error-context`"),
];

/// The versions of the linker and of its adapter. A component gets the first one that is enough.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AdapterVersion {
    /// For a command or a handler with one memory that needs only WASI 0.2.
    One,
    /// Adds composed components, their resources and memories, and exported functions.
    Two,
    /// Adds WASI 0.3, async functions, and maps.
    Three,
}

/// The reason why an attempt to link has ended.
#[derive(Clone)]
pub enum LinkStop {
    Refused(LinkError),
    NeedsVersion2,
    /// The component has several memories, which the lowering must merge.
    NeedsMemories,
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
        match GATED.iter().find(|(feature, _)| error.missing_wasm_feature() == Some(*feature)) {
            Some((_, name)) => Self::Gated(name),
            None if error.message().ends_with("for canonical function") => {
                Self::Gated("a later built-in, such as `stream.forward`")
            }
            None => Self::Invalid(error.to_string()),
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
