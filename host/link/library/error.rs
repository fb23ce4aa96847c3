//! The reasons why a library and a driver cannot be linked.

use crate::error::{LinkError, LinkStop, quoted};

/// Functions that a message names.
const NAMED_MAX: usize = 20;

/// Names and lists are quoted already. `side` is `library` or `driver`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LibraryError {
    #[error("the {side} is not valid: {message}")]
    Invalid { side: &'static str, message: String },
    #[error("the {side} {error}")]
    Unsupported { side: &'static str, error: LinkError },
    #[error("the driver must export `run`, a function without parameters that returns an i32")]
    NoRun,
    #[error("name the function to call with --invoke; the library has {0}")]
    NeedsFunction(String),
    #[error("the driver does not import `invoke` from `library`; omit --invoke")]
    NoInvoke,
    #[error(
        "the library runs its constructors only in `_start`; link it with \
        `--export=__wasm_call_ctors`, which is `-Clink-arg=--export=__wasm_call_ctors` for rustc"
    )]
    HiddenConstructors,
    #[error("the library does not export {name}; it has {functions}")]
    NoExport { name: String, functions: String },
    #[error(
        "the driver imports {0}; it may import only from `library`, `optional`, `compute` and WASI"
    )]
    DriverImport(String),
    #[error("the library imports {name} as {ty}; define that in the driver, and export it")]
    LibraryImport { name: String, ty: String },
    #[error("the {side} imports {name} as {wanted}, but its type is {found}; correct the driver")]
    Type { side: &'static str, name: String, wanted: String, found: String },
}

impl LibraryError {
    pub(super) fn needs_function<'a>(functions: impl Iterator<Item = &'a str>) -> Self {
        Self::NeedsFunction(listed(functions))
    }

    pub(super) fn no_export<'a>(name: &str, functions: impl Iterator<Item = &'a str>) -> Self {
        Self::NoExport { name: quoted(name), functions: listed(functions) }
    }

    pub(super) fn of_stop(side: &'static str) -> impl Fn(LinkStop) -> Self {
        move |stop| match stop {
            LinkStop::Refused(LinkError::Invalid(message)) => {
                Self::Invalid { side, message: quoted(&message) }
            }
            LinkStop::Refused(error) => Self::Unsupported { side, error },
            LinkStop::NeedsVersion2 | LinkStop::NeedsMemories => {
                unreachable!("each memory stays a memory of its own")
            }
        }
    }
}

fn listed<'a>(functions: impl Iterator<Item = &'a str>) -> String {
    // This hides `_initialize` and the like. A plugin in Go's `main` has only `_start`.
    let mut functions = functions.filter(|name| *name == "_start" || !name.starts_with('_'));
    let named = Vec::from_iter(functions.by_ref().take(NAMED_MAX).map(quoted)).join(", ");
    match functions.count() {
        0 if named.is_empty() => "no function that fits".to_owned(),
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
