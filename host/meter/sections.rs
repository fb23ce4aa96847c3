//! Sections: reads a module section by section, and writes the metered module.

use wasm_encoder::reencode::{self, Reencode};
use wasm_encoder::{
    BranchHints, CodeSection, ConstExpr, DataCountSection, DataSection, ElementSection, EntityType,
    ExportKind, ExportSection, FunctionSection, GlobalSection, ImportSection, MemorySection,
    Module, TableSection, TypeSection, ValType,
};
use wasmparser::{CompositeInnerType, Parser, Payload, TypeRef};

use super::added_functions::{Helper, local_preserver, preserved_types};
use super::bulk::{Bulk, memory_mover};
use super::calls::deep_functions;
use super::constant::{Constant, evaluate};
use super::data::JoinedData;
use super::error::MeterError;
use super::module::{Meter, val_type};
use super::names::{IMPORT_MODULE, REFILL, counter_names, global_names};
use super::write;

/// Sections of the metered module, as far as they are written.
#[derive(Default)]
struct Sections {
    imports: ImportSection,
    functions: FunctionSection,
    tables: TableSection,
    memories: MemorySection,
    globals: GlobalSection,
    exports: ExportSection,
    elements: ElementSection,
    data_count: Option<u32>,
    code: CodeSection,
    data: DataSection,
}

/// Returns the metered form of `wasm`.
pub fn rewrite(wasm: &[u8], meter: &mut Meter) -> Result<Vec<u8>, MeterError> {
    let mut out = Sections::default();
    meter.read(wasm, &mut out)?;
    meter.add_helpers(&mut out);
    Ok(meter.module(&out))
}

impl Reencode for Meter {
    type Error = MeterError;

    /// Shifts the module's own functions by one, because the meter's import precedes them.
    fn function_index(&mut self, function: u32) -> Result<u32, reencode::Error<MeterError>> {
        Ok(self.function_at(function))
    }

    fn data_index(&mut self, data: u32) -> Result<u32, reencode::Error<MeterError>> {
        let joined = self.data.as_ref().and_then(|joined| joined.indices.get(data as usize));
        Ok(joined.copied().unwrap_or(data))
    }

    fn const_expr(
        &mut self,
        expression: wasmparser::ConstExpr<'_>,
    ) -> Result<ConstExpr, reencode::Error<MeterError>> {
        match evaluate(&expression) {
            Some(Constant::I32(value)) => Ok(ConstExpr::i32_const(value)),
            Some(Constant::I64(value)) => Ok(ConstExpr::i64_const(value)),
            None => reencode::utils::const_expr(self, expression),
        }
    }
}

impl Meter {
    fn read(&mut self, wasm: &[u8], out: &mut Sections) -> Result<(), MeterError> {
        self.deep = deep_functions(wasm)?;
        self.data = JoinedData::of(wasm)?;
        Parser::new(0).parse_all(wasm).try_for_each(|payload| self.section(payload?, out))
    }

    /// Reads one section, and adds its metered form to `out`.
    fn section(&mut self, payload: Payload<'_>, out: &mut Sections) -> Result<(), MeterError> {
        self.start.read(&payload)?;
        self.state.read(&payload)?;
        match payload {
            Payload::TypeSection(section) => {
                for group in section {
                    self.types.extend(group?.into_types());
                }
            }
            Payload::ImportSection(section) => {
                for import in section.into_imports() {
                    let import = import?;
                    if let TypeRef::Func(ty) = import.ty {
                        self.functions.push(ty);
                        self.imported_functions += 1;
                    }
                    if let TypeRef::Global(ty) = import.ty {
                        self.globals.push(ty);
                    }
                    out.imports.import(import.module, import.name, self.entity_type(import.ty)?);
                }
            }
            Payload::FunctionSection(section) => {
                for ty in section {
                    let ty = ty?;
                    self.functions.push(ty);
                    out.functions.function(ty);
                }
            }
            Payload::TableSection(section) => self.parse_table_section(&mut out.tables, section)?,
            Payload::MemorySection(section) => {
                self.parse_memory_section(&mut out.memories, section)?
            }
            Payload::GlobalSection(section) => {
                for global in section.clone() {
                    self.globals.push(global?.ty);
                }
                self.parse_global_section(&mut out.globals, section)?;
            }
            Payload::ExportSection(section) => {
                self.parse_export_section(&mut out.exports, section)?
            }
            Payload::ElementSection(section) => {
                self.parse_element_section(&mut out.elements, section)?
            }
            Payload::DataCountSection { count, .. } => {
                let joined = self.data.as_ref().map(|joined| joined.section.len());
                out.data_count = Some(joined.unwrap_or(count));
            }
            Payload::DataSection(section) => match self.data.take() {
                Some(joined) => out.data = joined.section,
                None => self.parse_data_section(&mut out.data, section)?,
            },
            Payload::CodeSectionEntry(body) => {
                let index = (self.imported_functions + self.bodies) as usize;
                self.bodies += 1;
                let ty = *self
                    .functions
                    .get(index)
                    .ok_or(MeterError::Unsupported("a body without a function"))?;
                write::body(self, ty, &body, &mut out.code)?;
            }
            Payload::TagSection(_) => return Err(MeterError::Unsupported("a tag")),
            _ => {}
        }
        Ok(())
    }

    /// Adds the functions that the bodies call.
    fn add_helpers(&mut self, out: &mut Sections) {
        let refill = self.refill();
        for helper in std::mem::take(&mut self.helpers).into_list() {
            let (params, results, function) = match helper {
                Helper::PreserveLocals(locals) => {
                    let types = preserved_types(locals);
                    (types.clone(), types.clone(), local_preserver(types.len() as u32, refill))
                }
                Helper::Move(bulk) => {
                    let params = vec![ValType::I32, ValType::I32, ValType::I32, ValType::I64];
                    let counter = self.counter(self.bodies + u32::from(bulk == Bulk::Copy));
                    (params, vec![ValType::I64], memory_mover(bulk, refill, counter))
                }
            };
            out.functions.function(self.added_type(params, results));
            out.code.function(&function);
        }
    }

    /// Writes the metered module.
    fn module(&mut self, out: &Sections) -> Vec<u8> {
        let refill_index = self.refill();
        let refill = self.added_type(vec![ValType::I64], vec![ValType::I64]);
        let mut imports = out.imports.clone();
        imports.import(IMPORT_MODULE, REFILL, EntityType::Function(refill));
        let mut exports = out.exports.clone();
        let numbers = self
            .globals
            .iter()
            .enumerate()
            .filter(|(_, ty)| ty.mutable && !ty.content_type.is_reference_type());
        for (name, (index, _)) in global_names().zip(numbers) {
            exports.export(&name, ExportKind::Global, index as u32);
        }
        self.start.export(&mut exports, |function| self.function_at(function));
        self.state.export(&mut exports);
        let mut globals = out.globals.clone();
        if self.counts {
            for (name, body) in counter_names().zip(0..self.bodies + 2) {
                let ty = wasm_encoder::GlobalType {
                    val_type: ValType::I64,
                    mutable: true,
                    shared: false,
                };
                globals.global(ty, &ConstExpr::i64_const(0));
                exports.export(&name, ExportKind::Global, self.globals.len() as u32 + body);
            }
        }
        let mut module = Module::new();
        module.section(&self.type_section()).section(&imports).section(&out.functions);
        if !out.tables.is_empty() {
            module.section(&out.tables);
        }
        if !out.memories.is_empty() {
            module.section(&out.memories);
        }
        module.section(&globals).section(&exports).section(&out.elements);
        if let Some(count) = out.data_count {
            module.section(&DataCountSection { count });
        }
        let mut hints = BranchHints::new();
        for (function, hints_of_body) in (refill_index + 1..).zip(self.hints.drain(..)) {
            if !hints_of_body.is_empty() {
                hints.function_hints(function, hints_of_body);
            }
        }
        module.section(&hints).section(&out.code).section(&out.data);
        module.finish()
    }

    /// Writes each function type with the state after its parameters and its results, then the
    /// types that the rewriting added.
    fn type_section(&self) -> TypeSection {
        let mut section = TypeSection::new();
        for ty in &self.types {
            let CompositeInnerType::Func(ty) = &ty.composite_type.inner else { continue };
            let with_state = |types: &[wasmparser::ValType]| {
                types.iter().map(|ty| val_type(*ty)).chain([ValType::I64]).collect::<Vec<_>>()
            };
            section.ty().function(with_state(ty.params()), with_state(ty.results()));
        }
        for (params, results) in &self.added_types {
            section.ty().function(params.iter().copied(), results.iter().copied());
        }
        section
    }
}

#[cfg(test)]
mod tests;
