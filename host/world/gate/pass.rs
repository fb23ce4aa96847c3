//! Validation pass over a module. The count of a section is checked before the section.

mod metered;
mod refuse;
mod lowered;
mod proposals;

use wasmparser::types::TypesRef;
use wasmparser::{
    BinaryReaderError, CompositeInnerType, ConstExpr, Data, DataKind, Element, ElementItems,
    ElementKind, Encoding, Export, ExternalKind, FuncToValidate, FuncType,
    FuncValidatorAllocations, FunctionBody, Import, Parser, Payload, TypeRef, TypeSectionReader,
    ValType, ValidPayload, Validator, ValidatorResources,
};

use super::limits::{GateLimits, LimitName};
use super::refusal::{Position, Refusal, Rule, shortened};
use super::section_bytes::SectionBytes;
use crate::interface::{AbiFunction, COMMAND_START, RUN, known_import};
use compute_meter::constant::{Constant, evaluate};

/// The point at which a pass stops.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PassMode {
    /// At the first broken rule. So an untrusted module costs little.
    UpToFirst,
    /// At the end of the module, as far as it is readable. So its author sees all broken rules.
    All,
}

const PAGE_BYTES: u64 = 65_536;

pub struct GatePass<'a> {
    limits: &'a GateLimits,
    mode: PassMode,
    /// The highest value found for each limit.
    pub used: GateLimits,
    pub refusals: Vec<Refusal>,
    pub shape: ModuleShape,
    allocations: FuncValidatorAllocations,
    /// Names of the exports that the lowering added to the module that is read.
    lowered_exports: Vec<&'static str>,
    /// The metered module; `None` if the module was not read to its end.
    pub metered: Option<Vec<u8>>,
    /// The module that was read in the place of one with features of WebAssembly 3.0.
    pub lowered: Option<Vec<u8>>,
}

/// Structure of the module, for the rules about the whole module and the report.
#[derive(Default)]
pub struct ModuleShape {
    pub imports: Vec<(String, String)>,
    /// The ABI function of each imported function; these come first in the index space.
    abi: Vec<Option<&'static AbiFunction>>,
    pub exports: Vec<String>,
    /// The exported functions, without those whose names begin with an underscore.
    pub functions: Vec<String>,
    /// Whether a memory, a table or a global is imported. The places of segments are then unknown.
    has_unknown_places: bool,
    pub memory_pages: Option<(u64, Option<u64>)>,
    table_elements: Vec<u64>,
    exports_memory: bool,
    run: Option<(u32, u64)>,
    command: Option<(u32, u64)>,
    initialize: Option<(u32, u64)>,
    pub code_bytes: u64,
    pub data_bytes: u64,
}

/// The pass cannot continue.
pub struct Abort;

impl From<BinaryReaderError> for Rule {
    fn from(error: BinaryReaderError) -> Self {
        Self::Invalid { message: shortened(error.message()) }
    }
}

impl<'a> GatePass<'a> {
    pub fn new(limits: &'a GateLimits, mode: PassMode) -> Self {
        Self {
            limits,
            mode,
            used: GateLimits::NONE,
            refusals: Vec::new(),
            shape: ModuleShape::default(),
            allocations: FuncValidatorAllocations::default(),
            lowered_exports: Vec::new(),
            metered: None,
            lowered: None,
        }
    }

    /// Reads `wasm`, and stores the findings in this pass.
    pub fn read(&mut self, wasm: &[u8]) {
        let _ = self.plain(wasm);
        self.retry_lowered(wasm);
        super::names::fill_in(wasm, &mut self.refusals);
    }

    pub const fn memory_bytes_min(&self) -> u64 {
        match self.shape.memory_pages {
            Some((pages, _)) => pages.saturating_mul(PAGE_BYTES),
            None => 0,
        }
    }

    fn sections(&mut self, wasm: &[u8]) -> Result<(), Abort> {
        self.check_bytes(wasm)?;
        let (mut validator, mut parser) =
            (Validator::new_with_features(super::features()), Parser::new(0));
        // Some encodings are refused by the parser, and not by the validator.
        parser.set_features(super::features());
        for payload in parser.parse_all(wasm) {
            let payload = self.or_refuse(payload)?;
            if let Payload::Version { encoding: Encoding::Component, .. } = payload {
                let reason = "is not linked".to_owned();
                return self.refuse_and_stop(Rule::Component { reason }, Position::default());
            }
            self.check_counts(&payload)?;
            let valid = validator.payload(&payload);
            match self.or_refuse(valid)? {
                ValidPayload::Func(function, body) => self.function(function, &body)?,
                ValidPayload::End(types) => self.module(types.as_ref())?,
                ValidPayload::Ok | ValidPayload::Parser(_) => self.section(payload)?,
            }
        }
        Ok(())
    }

    /// Checks the size of the module. Reads only the headers of sections.
    fn check_bytes(&mut self, wasm: &[u8]) -> Result<(), Abort> {
        let found = SectionBytes::of(wasm);
        let names = [LimitName::ModuleBytes, LimitName::DataBytes, LimitName::CustomBytes];
        let counts = names.into_iter().zip([found.code, found.data, found.custom]);
        for (name, bytes) in counts.clone() {
            self.count(name, bytes, Position::default())?;
        }
        // Reading an oversized module could take any time.
        let fits = counts.clone().all(|(name, bytes)| bytes <= self.limits.of(name));
        if fits { Ok(()) } else { Err(Abort) }
    }

    /// Checks the counts in a section's header.
    fn check_counts(&mut self, payload: &Payload<'_>) -> Result<(), Abort> {
        let (name, found) = match payload {
            Payload::TypeSection(section) => (LimitName::Types, section.count()),
            Payload::ImportSection(section) => (LimitName::Imports, section.count()),
            Payload::ExportSection(section) => (LimitName::Exports, section.count()),
            Payload::FunctionSection(section) => (LimitName::Functions, section.count()),
            Payload::GlobalSection(section) => (LimitName::Globals, section.count()),
            Payload::TableSection(section) => (LimitName::Tables, section.count()),
            Payload::DataSection(section) => (LimitName::DataSegments, section.count()),
            _ => return Ok(()),
        };
        let start = payload.as_section().map_or(0, |(_, range)| range.start);
        self.count(name, found.into(), at_offset(start))
    }

    /// Checks the content of a valid section.
    fn section(&mut self, payload: Payload<'_>) -> Result<(), Abort> {
        match payload {
            Payload::TypeSection(types) => {
                self.signatures(types)?;
                // The validator itself is slow on code with such types.
                let wide = self.used.params > self.limits.params
                    || self.used.results > self.limits.results;
                if wide { Err(Abort) } else { Ok(()) }
            }
            Payload::ImportSection(imports) => {
                imports.into_imports_with_offsets().try_for_each(|import| {
                    let (at, import) = self.or_refuse(import)?;
                    self.import(&import, at_offset(at))
                })
            }
            Payload::TableSection(tables) => {
                tables.into_iter_with_offsets().try_for_each(|table| {
                    let (at, table) = self.or_refuse(table)?;
                    self.shape.table_elements.push(table.ty.initial);
                    self.add(LimitName::TableElements, table.ty.initial, at_offset(at))
                })
            }
            Payload::MemorySection(memories) => {
                memories.into_iter_with_offsets().try_for_each(|memory| {
                    let (at, memory) = self.or_refuse(memory)?;
                    self.shape.memory_pages = Some((memory.initial, memory.maximum));
                    self.count(LimitName::MemoryPages, memory.initial, at_offset(at))
                })
            }
            Payload::ExportSection(exports) => {
                exports.into_iter_with_offsets().try_for_each(|export| {
                    let (at, export) = self.or_refuse(export)?;
                    self.export(&export, at as u64)
                })
            }
            Payload::ElementSection(elements) => {
                elements.into_iter_with_offsets().try_for_each(|element| {
                    let (at, element) = self.or_refuse(element)?;
                    self.element(&element, at_offset(at))
                })
            }
            Payload::DataSection(data) => data.into_iter_with_offsets().try_for_each(|data| {
                let (at, data) = self.or_refuse(data)?;
                self.data(&data, at_offset(at))
            }),
            Payload::CustomSection(custom) => {
                let at = at_offset(custom.range().start);
                self.add(LimitName::CustomSections, 1, at.clone())?;
                self.count(LimitName::NameBytes, custom.name().len() as u64, at)
            }
            _ => Ok(()),
        }
    }

    /// Counts the parameters and the results of each type.
    fn signatures(&mut self, types: TypeSectionReader<'_>) -> Result<(), Abort> {
        let at = types.range().start;
        for group in types {
            for ty in self.or_refuse(group)?.types() {
                let CompositeInnerType::Func(ty) = &ty.composite_type.inner else { continue };
                self.count(LimitName::Params, ty.params().len() as u64, at_offset(at))?;
                self.count(LimitName::Results, ty.results().len() as u64, at_offset(at))?;
            }
        }
        Ok(())
    }

    fn import(&mut self, import: &Import<'_>, at: Position) -> Result<(), Abort> {
        self.count(
            LimitName::NameBytes,
            import.module.len().max(import.name.len()) as u64,
            at.clone(),
        )?;
        self.shape.imports.push((shortened(import.module), shortened(import.name)));
        if let TypeRef::FuncExact(_) = import.ty {
            return self.refuse_and_stop(Rule::exact_function(), at);
        }
        if let TypeRef::Func(_) = import.ty {
            let known = known_import(import.module, import.name);
            self.shape.abi.push(known);
            if known.is_some() {
                return Ok(());
            }
        } else {
            self.shape.has_unknown_places = true;
        }
        self.refuse(
            Rule::UnknownImport { module: shortened(import.module), name: shortened(import.name) },
            at,
        )
    }

    fn export(&mut self, export: &Export<'_>, offset: u64) -> Result<(), Abort> {
        let at = Position { offset: Some(offset), function: None };
        self.count(LimitName::NameBytes, export.name.len() as u64, at.clone())?;
        self.list_export(export.name);
        if export.kind == ExternalKind::FuncExact {
            return self.refuse_and_stop(Rule::exact_function(), at);
        }
        if export.kind == ExternalKind::Func && !export.name.starts_with('_') {
            self.shape.functions.push(shortened(export.name));
        }
        match (export.name, export.kind) {
            ("memory", ExternalKind::Memory) => self.shape.exports_memory = true,
            (RUN, ExternalKind::Func) => self.shape.run = Some((export.index, offset)),
            (COMMAND_START, ExternalKind::Func) => {
                self.shape.command = Some((export.index, offset))
            }
            ("_initialize", ExternalKind::Func) => {
                self.shape.initialize = Some((export.index, offset))
            }
            (name, _) if self.is_reserved(name) => {
                self.refuse(Rule::ReservedExport { name: shortened(name) }, at)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn element(&mut self, element: &Element<'_>, at: Position) -> Result<(), Abort> {
        let items: u64 = match &element.items {
            ElementItems::Functions(items) => items.count(),
            ElementItems::Expressions(_, items) => items.count(),
        }
        .into();
        self.add(LimitName::ElementItems, items, at.clone())?;
        match &element.kind {
            ElementKind::Active { table_index, offset_expr } => {
                let table = table_index.unwrap_or(0) as usize;
                let size = self.shape.table_elements.get(table).copied().unwrap_or(0);
                self.segment("element", offset_expr, items, size, at)
            }
            ElementKind::Passive | ElementKind::Declared => Ok(()),
        }
    }

    fn data(&mut self, data: &Data<'_>, at: Position) -> Result<(), Abort> {
        self.shape.data_bytes += data.data.len() as u64;
        match &data.kind {
            DataKind::Active { offset_expr, .. } => {
                let size = self.memory_bytes_min();
                self.segment("data", offset_expr, data.data.len() as u64, size, at)
            }
            DataKind::Passive => Ok(()),
        }
    }

    /// Checks an active segment, whose offset must be a constant.
    fn segment(
        &mut self,
        what: &'static str,
        offset: &ConstExpr<'_>,
        len: u64,
        size: u64,
        at: Position,
    ) -> Result<(), Abort> {
        let offset = match evaluate(offset) {
            Some(Constant::I32(value)) => Some(u64::from(value.cast_unsigned())),
            _ => None,
        };
        match offset {
            _ if self.shape.has_unknown_places => Ok(()),
            Some(offset) if offset + len <= size => Ok(()),
            _ => self.refuse(Rule::SegmentRange { what: what.into() }, at),
        }
    }

    fn function(
        &mut self,
        function: FuncToValidate<ValidatorResources>,
        body: &FunctionBody<'_>,
    ) -> Result<(), Abort> {
        let index = function.index;
        let at =
            |offset: usize| Position { offset: Some(offset as u64), function: Some((index, None)) };
        let start = body.range().start;
        self.shape.code_bytes += body.range().len() as u64;
        self.count(LimitName::BodyBytes, body.range().len() as u64, at(start))?;
        let mut validator = function.into_validator(std::mem::take(&mut self.allocations));
        // Other functions may still be valid.
        if let Err(error) = validator.validate(body) {
            return self.refuse(error.clone().into(), at(error.offset()));
        }
        let locals = validator.len_locals().into();
        self.allocations = validator.into_allocations();
        self.count(LimitName::Locals, locals, at(start))
    }

    /// Checks the rules about the whole module: required exports and their types.
    fn module(&mut self, types: TypesRef<'_>) -> Result<(), Abort> {
        let signature = |function| types[types.core_function_at(function)].unwrap_func();
        for (index, known) in (0..).zip(std::mem::take(&mut self.shape.abi)) {
            let Some((name, params, results)) = known else { continue };
            let expected = FuncType::new(params.iter().copied(), results.iter().copied());
            if signature(index) != &expected {
                let (expected, found) = (expected.to_string(), signature(index).to_string());
                self.refuse(
                    Rule::ImportSignature { name: (*name).into(), expected, found },
                    Position::default(),
                )?;
            }
        }
        match self.shape.memory_pages {
            None => self.refuse(Rule::NoMemory, Position::default())?,
            Some(_) if !self.shape.exports_memory => {
                self.refuse(Rule::NoMemoryExport, Position::default())?
            }
            Some(_) => {}
        }
        if let Some((function, offset)) = self.shape.initialize
            && signature(function) != &FuncType::new([], [])
        {
            let rule = Rule::InitializeSignature { found: signature(function).to_string() };
            self.refuse(rule, Position { offset: Some(offset), function: Some((function, None)) })?;
        }
        if let Some((start, offset)) = self.shape.command {
            let at = Position { offset: Some(offset), function: Some((start, None)) };
            if self.shape.run.is_some() {
                return self.refuse(Rule::ReservedExport { name: COMMAND_START.to_owned() }, at);
            }
            return match signature(start) {
                ty if ty == &FuncType::new([], []) => Ok(()),
                ty => self.refuse(Rule::StartSignature { found: ty.to_string() }, at),
            };
        }
        let Some((run, offset)) = self.shape.run else {
            return self.refuse(Rule::NoRunExport, Position::default());
        };
        if signature(run) == &FuncType::new([], [ValType::I32]) {
            return Ok(());
        }
        let at = Position { offset: Some(offset), function: Some((run, None)) };
        self.refuse(Rule::RunSignature { found: signature(run).to_string() }, at)
    }
}

const fn at_offset(offset: usize) -> Position {
    Position { offset: Some(offset as u64), function: None }
}
