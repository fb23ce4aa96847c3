//! The call of an exported function. The job's first argument names it, the slice has its
//! arguments, and the output is its result.

use alloc::format;
use alloc::vec::Vec;

use crate::call::call;
use crate::cli::{BAD_INPUT, arguments};
use crate::json::{parse_arguments, print_result};
use crate::log::fail;
use crate::table::{Export, Function, List};

/// The entry point of a component with a world of its own.
#[unsafe(export_name = "invoke")]
extern "C" fn invoke(exports: &'static List<Export>) {
    let function = chosen(exports, arguments().get(1).map(|name| &**name));
    call(function, |to| parse_arguments(function.parameters, to), |from| print_result(function.result, from));
}

/// Finds a function by its full name, or by a name without the interface that only it has.
fn chosen(exports: &'static [Export], name: Option<&str>) -> &'static Function {
    if let Some(export) = exports.iter().find(|export| Some(export.name.as_str()) == name) {
        return export.function;
    }
    let is_meant = |export: &&Export| name.is_none() || export.name.as_str().rsplit('#').next() == name;
    let mut meant = exports.iter().filter(is_meant);
    if let (Some(only), None) = (meant.next(), meant.next()) {
        return only.function;
    }
    let names = exports.iter().map(|export| export.name.as_str()).collect::<Vec<_>>().join(", ");
    let given = name.map(|name| format!("`{name}` does not name one function; ")).unwrap_or_default();
    fail(BAD_INPUT, &format!("{given}invoke one of: {names}"))
}
