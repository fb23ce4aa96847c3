//! Facts about a component, in the first section of its linked module.

use wasm_encoder::{CustomSection, Module, Section as _};
use wasmparser::{Parser, Payload};

const SECTION: &str = "component-summary";
/// Prefixes of the section's lines.
const FUNCTION: &str = "function ";
const MISSING: &str = "missing ";

/// Most lines of each kind that are read, and most bytes of one. Any module can have the section.
const LINES_MAX: usize = 512;
const LINE_BYTES_MAX: usize = 2_048;

/// Facts about a component that its core module does not show. They have no effect on a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComponentSummary {
    /// The signature of each function that a job can invoke.
    pub functions: Vec<String>,
    /// The full name of each imported function that traps, because the node lacks it.
    pub missing_imports: Vec<String>,
}

impl ComponentSummary {
    /// Reads the first section of a module. The summary of any other module is empty.
    pub fn of(module: &[u8]) -> Self {
        let text = match Parser::new(0).parse_all(module).nth(1) {
            Some(Ok(Payload::CustomSection(it))) if it.name() == SECTION => it.data(),
            _ => &[],
        };
        let lines = |prefix: &str| {
            let lines = str::from_utf8(text).unwrap_or_default().lines();
            let lines = lines.filter_map(|line| line.strip_prefix(prefix)).take(LINES_MAX);
            lines.map(|line| line[..line.floor_char_boundary(LINE_BYTES_MAX)].to_owned()).collect()
        };
        Self { functions: lines(FUNCTION), missing_imports: lines(MISSING) }
    }

    /// Puts the section into `module`, unless it would be empty.
    pub(crate) fn insert_into(&self, module: &mut Vec<u8>) {
        let functions = self.functions.iter().map(|it| format!("{FUNCTION}{it}\n"));
        let missing = self.missing_imports.iter().map(|it| format!("{MISSING}{it}\n"));
        let (text, mut section) = (functions.chain(missing).collect::<String>(), Vec::new());
        if !text.is_empty() {
            CustomSection { name: SECTION.into(), data: text.as_bytes().into() }
                .append_to(&mut section);
        }
        module.splice(Module::HEADER.len()..Module::HEADER.len(), section);
    }
}
