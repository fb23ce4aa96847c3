//! Symbolication: turns the stack of a metered module into functions, files and lines of the
//! author's module. Names and DWARF are untrusted, so only the confined child does this.

use std::collections::HashMap;
use std::ops::Range;

use addr2line::gimli::{self, Dwarf, EndianSlice, LittleEndian};
use addr2line::{Context, Location};
use wasmparser::{Parser, Payload};

use super::varied_code::MeteredCode;
use crate::sandbox::examine::{MeteredFrame, adapter_end, demangle, functions};
use crate::sandbox::meter::{CodeOrigin, original_index};

/// Frames that are shown of a deep stack: the last calls, and the first ones.
const INNER_FRAMES_MAX: usize = 30;
const OUTER_FRAMES_MAX: usize = 10;

/// Most inlined functions that are shown of one frame.
const INLINED_MAX: usize = 16;

/// Longest path of a source file. A longer one loses its beginning.
const FILE_BYTES_MAX: usize = 300;

type DebugInfo<'a> = Context<EndianSlice<'a, LittleEndian>>;

pub struct ModuleSymbols<'a> {
    pub wasm: &'a [u8],
    pub metered: Vec<u8>,
    /// Index and symbol of each function with a body. Helpers of meter and lowering follow these.
    functions: Vec<(u32, Option<String>)>,
    /// For each body; empty if the lowering or the linker has moved the code.
    origins: Vec<Vec<CodeOrigin>>,
    metered_bodies: Vec<Range<usize>>,
    layout: CodeLayout<'a>,
    /// For a linked component, the index behind the functions of the WASI adapter.
    adapter_end: Option<u32>,
}

#[derive(Default)]
struct CodeLayout<'a> {
    /// Offset of the code section's content, from which the addresses of DWARF count.
    code_start: usize,
    bodies: Vec<Range<usize>>,
    custom_sections: HashMap<&'a str, &'a [u8]>,
}

/// A place in the author's module.
struct AuthorFrame<'a> {
    function: u32,
    symbol: Option<&'a str>,
    offset: Option<u32>,
}

/// A function of the source. A frame has several if the compiler has inlined some.
#[derive(Default)]
pub struct SourceFrame {
    pub name: Option<String>,
    pub location: Option<String>,
}

/// A running function of the author's module.
pub struct StackCall {
    /// The index among the functions with a body.
    pub body: usize,
    /// The innermost first. Empty without debug information.
    pub sources: Vec<SourceFrame>,
}

impl<'a> ModuleSymbols<'a> {
    pub fn new(wasm: &'a [u8], MeteredCode { metered, origins }: MeteredCode) -> Self {
        Self {
            wasm,
            functions: functions(wasm),
            metered_bodies: CodeLayout::of(&metered).bodies,
            layout: CodeLayout::of(wasm),
            metered,
            origins,
            adapter_end: adapter_end(wasm),
        }
    }

    /// Returns the lines of a backtrace; none if no function of the author was running.
    pub fn lines(&self, stack: &[MeteredFrame]) -> Vec<String> {
        let frames = self.frames_of_author(stack);
        let debug_info = self.layout.debug_info();
        let is_same = |one: &AuthorFrame<'_>, next: &AuthorFrame<'_>| {
            one.function == next.function && one.offset == next.offset
        };
        let groups: Vec<_> = frames.chunk_by(is_same).collect();
        let omitted = INNER_FRAMES_MAX..groups.len().saturating_sub(OUTER_FRAMES_MAX);
        let mut lines = BacktraceLines::default();
        let mut depth = 0;
        for (index, group) in groups.iter().enumerate() {
            if !omitted.contains(&index) {
                let sources = self.layout.sources(debug_info.as_ref(), group[0].offset);
                describe(depth, &group[0], sources.unwrap_or_default(), &mut lines);
                if group.len() > 1 {
                    lines.push(format!("      ... {} frames like this one", group.len()));
                }
            } else if index == omitted.start {
                let count: usize = groups[omitted.clone()].iter().map(|group| group.len()).sum();
                lines.push(format!("      ... frames omitted: {count}"));
            }
            depth += group.len();
        }
        let mut lines = lines.finish();
        lines.extend(self.hint(&frames).map(|hint| format!("  ({hint})")));
        lines
    }

    /// Returns the calls of a stack, the last one first.
    pub fn calls(&self, stack: &[MeteredFrame]) -> Vec<StackCall> {
        let debug_info = self.layout.debug_info();
        let first = self.functions.first().map_or(0, |(index, _)| *index);
        let call = |frame: AuthorFrame<'_>| StackCall {
            body: (frame.function - first) as usize,
            sources: self.layout.sources(debug_info.as_ref(), frame.offset).unwrap_or_default(),
        };
        self.frames_of_author(stack).into_iter().map(call).collect()
    }

    fn frames_of_author(&self, stack: &[MeteredFrame]) -> Vec<AuthorFrame<'_>> {
        let mut frames: Vec<_> = stack.iter().filter_map(|frame| self.unmetered(frame)).collect();
        let Some(adapter_end) = self.adapter_end else { return frames };
        // The linked module's entry may be a function that the linker has written.
        frames.pop_if(|frame| frame.symbol == Some("_start"));
        // The linker lowers a component with several memories, which adds names such as `<heap>`.
        let is_helper = |symbol: &str| symbol.starts_with('<') && !symbol.contains("::");
        frames.retain(|it| it.function >= adapter_end && !it.symbol.is_some_and(is_helper));
        // Only the lack of a name distinguishes the linker's wrappers of imports.
        if frames.iter().any(|frame| frame.symbol.is_some()) {
            frames.retain(|frame| frame.symbol.is_some());
        }
        frames
    }

    /// Returns `None` for a helper of the meter or the lowering.
    fn unmetered(&self, frame: &MeteredFrame) -> Option<AuthorFrame<'_>> {
        let function = original_index(frame.function);
        let body = function.checked_sub(self.functions.first()?.0)? as usize;
        let symbol = self.functions.get(body)?.1.as_deref();
        let offset = frame.module_offset.and_then(|offset| self.original_offset(body, offset));
        Some(AuthorFrame { function, symbol, offset })
    }

    fn original_offset(&self, body: usize, metered_offset: usize) -> Option<u32> {
        let origins = self.origins.get(body)?;
        let bytes_to_end = self.metered_bodies.get(body)?.end.checked_sub(metered_offset)?;
        let begun = origins.partition_point(|it| it.bytes_to_end as usize >= bytes_to_end);
        Some(origins.get(begun.saturating_sub(1))?.offset)
    }

    /// Says what the backtrace lacks, and why.
    fn hint(&self, frames: &[AuthorFrame<'_>]) -> Option<&'static str> {
        let has_dwarf = self.layout.custom_sections.contains_key(".debug_info");
        let lacks_names = frames.iter().any(|frame| frame.symbol.is_none());
        if lacks_names && self.adapter_end.is_some() {
            Some(
                "the indices are those of the linked module; for names, do not strip the component",
            )
        } else if lacks_names && !has_dwarf {
            Some("for names, build the module with debug information, and do not strip it")
        } else if has_dwarf && self.origins.is_empty() && !frames.is_empty() {
            Some("no lines, because the module uses exceptions, atomics or WebAssembly 3.0")
        } else {
            None
        }
    }
}

impl<'a> CodeLayout<'a> {
    fn of(wasm: &'a [u8]) -> Self {
        let mut layout = Self::default();
        for payload in Parser::new(0).parse_all(wasm).map_while(Result::ok) {
            match payload {
                Payload::CodeSectionStart { range, .. } => layout.code_start = range.start,
                Payload::CodeSectionEntry(body) => layout.bodies.push(body.range()),
                Payload::CustomSection(section) => {
                    layout.custom_sections.insert(section.name(), section.data());
                }
                _ => {}
            }
        }
        layout
    }

    /// Returns the functions at an offset, the innermost first; `None` if DWARF has no valid entry.
    fn sources(
        &self,
        info: Option<&DebugInfo<'_>>,
        offset: Option<u32>,
    ) -> Option<Vec<SourceFrame>> {
        let address = u64::from(offset?).checked_sub(self.code_start as u64)?;
        let mut found = info?.find_frames(address).skip_all_loads().ok()?;
        let mut sources = Vec::new();
        while let Some(source) = found.next().ok()? {
            if sources.len() > INLINED_MAX {
                sources.truncate(INLINED_MAX - 1);
                sources.push(SourceFrame { name: Some("...".to_owned()), location: None });
            }
            let symbol = source.function.as_ref().and_then(|function| function.raw_name().ok());
            let name = symbol.as_deref().map(demangle);
            sources.push(SourceFrame { name, location: source.location.and_then(location_text) });
        }
        Some(sources)
    }

    fn debug_info(&self) -> Option<DebugInfo<'a>> {
        let dwarf = Dwarf::load(|section| {
            let bytes = self.custom_sections.get(section.name()).copied().unwrap_or_default();
            gimli::Result::Ok(EndianSlice::new(bytes, LittleEndian))
        });
        Context::from_dwarf(dwarf.ok()?).ok()
    }
}

/// Returns what `read` finds in the functions at each offset.
pub fn sources_at<T>(
    wasm: &[u8],
    offsets: impl Iterator<Item = u32>,
    read: impl Fn(&[SourceFrame]) -> Option<T>,
) -> Vec<Option<T>> {
    let layout = CodeLayout::of(wasm);
    let info = layout.debug_info();
    offsets.map(|offset| read(&layout.sources(info.as_ref(), Some(offset))?)).collect()
}

/// Returns the file and line at which each function with a body begins, if DWARF has them.
pub fn source_places(wasm: &[u8]) -> Vec<Option<String>> {
    let layout = CodeLayout::of(wasm);
    let info = layout.debug_info();
    let place = |body: &Range<usize>| {
        let [start, end] = [body.start, body.end].map(|it| (it - layout.code_start) as u64);
        let (first, ..) = info.as_ref()?.find_location_range(start, end).ok()?.next()?;
        // The first code may be of an inlined function.
        let mut frames = info.as_ref()?.find_frames(first.max(start)).skip_all_loads().ok()?;
        location_text(std::iter::from_fn(|| frames.next().ok()?).last()?.location?)
    };
    layout.bodies.iter().map(place).collect()
}

/// The lines of a backtrace, in which each stretch of Rust's standard library is one.
#[derive(Default)]
struct BacktraceLines {
    lines: Vec<String>,
    /// The number of functions in the current stretch, and the last one.
    folded: Option<(usize, String)>,
}

impl BacktraceLines {
    fn add_function(&mut self, depth: usize, name: &str, location: Option<String>) {
        // The names begin with the crate, and rustc remaps the paths of its library.
        let is_standard = match &location {
            Some(location) => location.starts_with("/rustc/"),
            None => {
                let path = name.trim_start_matches('<');
                ["std::", "core::", "alloc::", "__rustc::"].iter().any(|it| path.starts_with(it))
            }
        };
        if is_standard {
            let count = self.folded.take().map_or(0, |(count, _)| count);
            self.folded = Some((count + 1, name.to_owned()));
        } else {
            self.push(format!("{depth:>4}: {name}"));
            self.lines.extend(location.map(|location| format!("        at {location}")));
        }
    }

    fn push(&mut self, line: String) {
        self.end_stretch();
        self.lines.push(line);
    }

    fn end_stretch(&mut self) {
        let line =
            |(count, last)| format!("      ... {count} in the standard library, from {last}");
        self.lines.extend(self.folded.take().map(line));
    }

    fn finish(mut self) -> Vec<String> {
        self.end_stretch();
        self.lines
    }
}

/// Appends the lines of one frame.
fn describe(
    depth: usize,
    frame: &AuthorFrame<'_>,
    mut inlined: Vec<SourceFrame>,
    lines: &mut BacktraceLines,
) {
    let own = inlined.pop().unwrap_or_default();
    let mut add = |name: String, location| lines.add_function(depth, &name, location);
    for SourceFrame { name, location } in inlined {
        add(format!("{} (inlined)", name.as_deref().unwrap_or("a function")), location);
    }
    // With line tables alone, DWARF has a name without its namespace.
    let name = frame.symbol.map(demangle).or(own.name);
    let mut name = name.unwrap_or_else(|| format!("function {}", frame.function));
    if let (None, Some(offset)) = (&own.location, frame.offset) {
        name += &format!(" (offset {offset:#x})");
    }
    add(name, own.location);
}

fn location_text(location: Location<'_>) -> Option<String> {
    let file = location.file?;
    // The paths of wasi-libc look relative, so addr2line has put a directory before them.
    let file = &file[file.rfind("wasisdk://").unwrap_or(0)..];
    let start = file.ceil_char_boundary(file.len().saturating_sub(FILE_BYTES_MAX));
    let file = if start > 0 { format!("...{}", &file[start..]) } else { file.to_owned() };
    Some(match (location.line, location.column) {
        (Some(line), Some(column @ 1..)) => format!("{file}:{line}:{column}"),
        (Some(line), _) => format!("{file}:{line}"),
        (None, _) => file,
    })
}
