//! The call of an exported function. The job's first argument names it, the slice has its
//! arguments, and the output is its result.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use crate::cli::{BAD_INPUT, arguments};
use crate::json::{parse_arguments, print_result};
use crate::log::fail;
use crate::table::{Export, Function, List};
use crate::task::{self, ExitCode};

/// The entry point of a component with a world of its own.
#[unsafe(export_name = "invoke")]
extern "C" fn invoke(exports: &'static List<Export>) {
    let function = chosen(exports, arguments().get(1).map(|name| &**name));
    let store = |to| parse_arguments(function.parameters, to);
    task::run(function, store, |result, from| {
        print_result(result, from);
        Box::new(ExitCode(0))
    });
}

/// Finds a function by its full name, or by a name without the interface that only it has.
fn chosen(exports: &'static [Export], name: Option<&str>) -> &'static Function {
    let callable = || exports.iter().filter_map(|export| Some((export.name.as_str(), export.function?)));
    if let Some((_, function)) = callable().find(|(full, _)| Some(*full) == name) {
        return function;
    }
    let is_meant = |full: &str| name.is_none_or(|name| full == name || full.rsplit('#').next() == Some(name));
    let mut meant = callable().filter(|(full, _)| is_meant(full));
    let problem = match (meant.next(), meant.next()) {
        (Some((_, only)), None) => return only,
        (None, _) if exports.iter().any(|export| is_meant(export.name.as_str())) => {
            "takes or returns a resource, a stream or a future, which JSON cannot express"
        }
        _ => "does not name one function",
    };
    let names = callable().map(|(full, _)| full).collect::<Vec<_>>().join(", ");
    let given = name.map(|name| format!("`{name}` {problem}; ")).unwrap_or_default();
    fail(BAD_INPUT, &format!("{given}invoke one of: {names}"))
}
