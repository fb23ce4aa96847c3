//! Refusals and limits.

use wasm_encoder::reencode;

/// Most core instances and component instances, summed. Python has 14, and one more for each native
/// extension module.
pub const INSTANCES_MAX: usize = 512;
/// Most levels of components inside a component. Toolchains use one, for exports.
pub const NESTING_MAX: usize = 8;
/// Most bytes by which all instances together exceed their component. Each instance is a copy of
/// its module, and toolchains instantiate a module once.
pub const REPEATED_BYTES_MAX: usize = 16 << 20;

/// The reason why a component cannot be linked. A message continues "the component".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The validator's message.
    #[error("is not valid, or uses a feature that components may not use: {}", quoted(.0))]
    Invalid(String),
    /// The name of an import or export of WASI 0.3.
    #[error("needs WASI 0.3 ({}), which is not supported; build it for WASI 0.2", quoted(.0))]
    Wasi03(String),
    #[error(
        "is composed of several components, which is not supported; build all parts into one \
        component, or run each as a job of its own"
    )]
    Composed,
    /// The name of a function or of another import.
    #[error("imports {}, which the node does not provide; remove it from its world", quoted(.0))]
    UnknownImport(String),
    /// The name of an imported or exported function.
    #[error("gives {} another type than WASI 0.2 does; use the standard WIT files", quoted(.0))]
    Signature(String),
    #[error("exports neither `wasi:cli/run` nor `wasi:http/incoming-handler` of WASI 0.2")]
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
}

pub type LinkResult<T> = Result<T, LinkError>;

/// Quotes text of the component: bounded, on one line, and without control characters.
fn quoted(text: &str) -> String {
    const BYTES_MAX: usize = 160;
    let (shown, rest) = text.split_at(text.floor_char_boundary(BYTES_MAX));
    format!("`{}{}`", shown.escape_debug(), if rest.is_empty() { "" } else { "..." })
}

impl From<wasmparser::Error> for LinkError {
    fn from(error: wasmparser::Error) -> Self {
        Self::Invalid(error.to_string())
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
