//! The place in the author's code at which a run has stopped.

use super::functions::{is_library_file, named_functions};
use super::symbols::{ModuleSymbols, SourceFrame, sources_at};
use crate::sandbox::examine::MeteredFrame;

/// Frames that are searched for one of the author.
const FRAMES_MAX: usize = 256;

/// Without lines, a function of the C library looks like the author's. So its callers are named.
const NAMED_CALLS_MAX: usize = 3;

/// Returns the innermost frame outside the standard library, such as `at main.rs:12, in collect`.
/// Each inlined function counts as a frame.
pub fn place_of(symbols: &ModuleSymbols<'_>, stack: &[MeteredFrame]) -> Option<String> {
    let calls = symbols.calls(&stack[..stack.len().min(FRAMES_MAX)]);
    let mut sources = calls.iter().flat_map(|call| &call.sources);
    if let Some((line, name)) = sources.find_map(|it| Some((authors_line(it)?, &it.name))) {
        let function = name.iter().map(|name| format!(", in {name}")).collect::<String>();
        return Some(format!("at {line}{function}"));
    }
    let functions = named_functions(symbols.wasm);
    let called = calls.iter().filter_map(|call| functions.get(call.body));
    // A stripped module has only the names of its exports, which are far from the place.
    let named = called.filter(|it| it.is_authors).take_while(|it| it.has_name);
    let names: Vec<_> = named.map(|it| &*it.name).take(NAMED_CALLS_MAX).collect();
    (!names.is_empty()).then(|| format!("in {}", names.join(", called by ")))
}

/// Returns the author's file and line for each offset in the code of `wasm`, if DWARF has them.
pub fn source_lines(wasm: &[u8], offsets: impl Iterator<Item = u32>) -> Vec<Option<String>> {
    sources_at(wasm, offsets, |sources| sources.iter().find_map(authors_line))
}

/// Returns `FILE:LINE`, without the column.
fn authors_line(source: &SourceFrame) -> Option<String> {
    let location = source.location.as_deref().filter(|it| !is_library_file(it))?;
    let line = without_number(location).filter(|rest| without_number(rest).is_some());
    Some(line.unwrap_or(location).to_owned())
}

fn without_number(location: &str) -> Option<&str> {
    let (rest, number) = location.rsplit_once(':')?;
    number.parse::<u32>().is_ok().then_some(rest)
}
