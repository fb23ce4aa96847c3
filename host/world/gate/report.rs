//! Report on a module for its author: its properties, and all reasons against admitting it.

use std::borrow::Cow;

use compute_link::ComponentSummary;
use compute_meter::{declares_tags, has_atomics};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use wasmparser::{Validator, WasmFeatures};

use super::limits::GateLimits;
use super::pass::{GatePass, PassMode};
use super::refusal::{EXTISM, QuotedText, Refusal, Rule};
use crate::digest::Digest;

/// Properties of a module, as far as it could be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GateReport {
    /// Digest of the module's bytes.
    pub digest: Digest,
    /// Size of the module.
    pub bytes: u64,
    /// Kind of program, as far as the exports show it.
    pub kind: ProgramKind,
    /// Module and name of each import. Imports and exports are listed up to `NAMES_MAX`.
    pub imports: Vec<(String, String)>,
    /// Name of each export.
    pub exports: Vec<String>,
    /// Signatures of the functions of a linked component that a job can invoke. Of a library that
    /// lacks its driver, these are the names of its functions.
    #[serde(default)]
    pub functions: Vec<String>,
    /// Imports of a linked component or library that trap when they are called.
    #[serde(default)]
    pub missing_imports: Vec<String>,
    /// Bytes of all function bodies.
    pub code_bytes: u64,
    /// Bytes in data segments.
    pub data_bytes: u64,
    /// Initial pages of the memory (64 KiB each), and the maximum that its declaration allows.
    pub memory_pages: Option<(u64, Option<u64>)>,
    /// Features beyond the first version of WebAssembly, by the names of their proposals; `None` if
    /// the module is invalid.
    pub features: Option<Vec<Cow<'static, str>>>,
    /// Whether the module uses no floating-point numbers; `None` if the module is invalid.
    pub float_free: Option<bool>,
    /// The module's use of each limit.
    pub used: GateLimits,
    /// Empty if the module is admitted.
    pub refusals: Vec<Refusal>,
}

/// The kind of program that the module appears to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProgramKind {
    /// A guest of the `compute` ABI.
    Compute,
    /// A command of WASI preview 1.
    WasiCommand,
    /// Any other module.
    Other,
}

impl ProgramKind {
    /// Returns the stable name of the kind, for programs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Compute => "compute",
            Self::WasiCommand => "wasi",
            Self::Other => "other",
        }
    }
}

/// Maximum listed names of imports and of exports.
const NAMES_MAX: usize = 1_024;
/// Functions of a library that the advice names.
const ADVISED_MAX: usize = 20;

const PROPOSALS: &[(&str, WasmFeatures)] = &[
    ("mutable-globals", WasmFeatures::MUTABLE_GLOBAL),
    ("nontrapping-float-to-int", WasmFeatures::SATURATING_FLOAT_TO_INT),
    ("sign-extension-ops", WasmFeatures::SIGN_EXTENSION),
    ("multi-value", WasmFeatures::MULTI_VALUE),
    ("bulk-memory", WasmFeatures::BULK_MEMORY),
    ("reference-types", WasmFeatures::REFERENCE_TYPES),
    ("simd128", WasmFeatures::SIMD),
    ("exception-handling", WasmFeatures::EXCEPTIONS),
    ("legacy-exceptions", WasmFeatures::LEGACY_EXCEPTIONS),
    ("threads", WasmFeatures::THREADS),
    ("tail-call", WasmFeatures::TAIL_CALL),
    ("relaxed-simd", WasmFeatures::RELAXED_SIMD),
    ("multi-memory", WasmFeatures::MULTI_MEMORY),
    ("memory64", WasmFeatures::MEMORY64),
    ("function-references", WasmFeatures::FUNCTION_REFERENCES.union(WasmFeatures::GC)),
    ("gc", WasmFeatures::GC),
];

impl GateReport {
    /// Returns the whole report as JSON, for programs.
    pub fn to_json(&self) -> Value {
        json!({
            "admitted": self.refusals.is_empty(),
            "refusals": self.refusals.iter().map(|it| refusal(it, &self.remedy(it))).collect::<Vec<_>>(),
            "digest": self.digest,
            "kind": self.kind.name(),
            "bytes": self.bytes,
            "code_bytes": self.code_bytes,
            "data_bytes": self.data_bytes,
            "memory_pages": self.memory_pages.map(|(pages, _)| pages),
            "memory_pages_max": self.memory_pages.and_then(|(_, max)| max),
            "imports": self.imports.iter().map(|(module, name)| import(module, name)).collect::<Vec<_>>(),
            "exports": self.exports,
            "functions": self.functions,
            "missing_imports": self.missing_imports,
            "features": self.features,
            "float_free": self.float_free,
            "used": self.used,
        })
    }

    /// Returns the first broken rule and its remedy, in one line. It also tells of a library.
    pub fn reason(&self) -> Option<String> {
        let first = self.refusals.first()?;
        let library = self.library_advice().filter(|_| !is_of_library(first));
        let library = library.map(|advice| format!("; {advice}")).unwrap_or_default();
        Some(format!("{first}; {}{library}", self.remedy(first)))
    }

    /// Returns the advice for one of the refusals.
    pub fn remedy(&self, refusal: &Refusal) -> String {
        let library = is_of_library(refusal).then(|| self.library_advice()).flatten();
        library.unwrap_or_else(|| refusal.hint().to_owned())
    }

    fn library_advice(&self) -> Option<String> {
        if self.functions.is_empty() || !self.refusals.iter().any(is_of_library) {
            return None;
        }
        let named = self.functions.iter().take(ADVISED_MAX).map(|it| QuotedText(it).to_string());
        let mut functions = Vec::from_iter(named).join(", ");
        if let more @ 1.. = self.functions.len().saturating_sub(ADVISED_MAX) {
            functions += &format!(" and {more} more");
        }
        let is_plugin = self.imports.iter().any(|(module, _)| module.starts_with(EXTISM));
        let option = if is_plugin { "--invoke FUNCTION" } else { "--driver FILE" };
        let mut advice = format!(
            "it is a library with the functions {functions}; `run` and `module upload` link it \
            with `{option}`, as docs/drivers.md shows"
        );
        if !is_plugin && self.exports.iter().any(|export| export == "_initialize") {
            advice += "; if it is a program whose `main` runs in `_initialize`, as with older \
                Kotlin compilers, export an empty function `_start` instead";
        }
        Some(advice)
    }

    /// Creates a report with one refusal, without reading more of the module.
    pub fn of_refusal(wasm: &[u8], refusal: Refusal) -> Self {
        Self {
            digest: Digest::of(wasm),
            bytes: wasm.len() as u64,
            kind: ProgramKind::Other,
            imports: Vec::new(),
            exports: Vec::new(),
            functions: Vec::new(),
            missing_imports: Vec::new(),
            code_bytes: 0,
            data_bytes: 0,
            memory_pages: None,
            features: None,
            float_free: None,
            used: GateLimits::NONE,
            refusals: vec![refusal],
        }
    }

    /// Reads as much of `wasm` as possible. A module with more bytes than `limits` admits is not
    /// read.
    pub fn of(wasm: &[u8], limits: &GateLimits) -> Self {
        let mut pass = GatePass::new(limits, PassMode::All);
        pass.read(wasm);
        let GatePass { used, refusals, shape, lowered, .. } = pass;
        let is_read = wasm.len() as u64 <= limits.file_bytes();
        let mut all = if lowered.is_some() { compute_lower::features() } else { super::features() };
        if declares_tags(wasm) {
            all |= WasmFeatures::EXCEPTIONS | WasmFeatures::LEGACY_EXCEPTIONS;
        }
        if has_atomics(wasm) {
            all |= WasmFeatures::THREADS;
        }
        // A feature is in use if the module is invalid without it.
        let needs = |feature| {
            Validator::new_with_features(all.difference(feature)).validate_all(wasm).is_err()
        };
        let is_valid = is_read && !needs(WasmFeatures::empty());
        let exports = |name: &str| shape.exports.iter().any(|export| export == name);
        let kind = match () {
            () if exports("run") => ProgramKind::Compute,
            () if exports("_start") => ProgramKind::WasiCommand,
            () => ProgramKind::Other,
        };
        let used_of = || {
            PROPOSALS
                .iter()
                .filter(|(_, feature)| all.contains(*feature) && needs(*feature))
                .map(|(name, _)| Cow::Borrowed(*name))
                .collect()
        };
        let ComponentSummary { mut functions, missing_imports } = ComponentSummary::of(wasm);
        if refusals.iter().any(is_of_library) {
            functions = listed(shape.functions);
        }
        Self {
            digest: Digest::of(wasm),
            bytes: wasm.len() as u64,
            kind,
            functions,
            missing_imports,
            features: is_valid.then(used_of),
            float_free: is_valid.then(|| !needs(WasmFeatures::FLOATS)),
            imports: listed(shape.imports),
            exports: listed(shape.exports),
            code_bytes: shape.code_bytes,
            data_bytes: shape.data_bytes,
            memory_pages: shape.memory_pages,
            used,
            refusals,
        }
    }
}

fn is_of_library(refusal: &Refusal) -> bool {
    refusal.rule == Rule::NoRunExport
}

fn listed<T>(mut names: Vec<T>) -> Vec<T> {
    names.truncate(NAMES_MAX);
    names
}

fn import(module: &str, name: &str) -> Value {
    json!({ "module": module, "name": name })
}

fn refusal(refusal: &Refusal, remedy: &str) -> Value {
    let mut object = json!({
        "code": refusal.code(),
        "message": refusal.to_string(),
        "hint": remedy,
        "offset": refusal.position.offset,
    });
    if let Some((index, name)) = &refusal.position.function {
        object["function"] = json!({ "index": index, "name": name });
    }
    if let Rule::Limit { max, found, .. } = refusal.rule {
        object["limit"] = json!(max);
        object["found"] = json!(found);
    }
    object
}
