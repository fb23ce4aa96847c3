//! Reader of a valid module.

use wasm_encoder::ExportKind;
use wasm_encoder::reencode::{Reencode as _, RoundtripReencoder};
use wasmparser::{
    ConstExpr, DataKind, Element, ElementItems, ElementKind, Import, Operator, Parser, Payload,
    TableInit, TypeRef,
};

use super::{EditedModule, ElementList, Initializer, SegmentMode};
use crate::error::LowerError;

impl<'a> EditedModule<'a> {
    /// Reads a valid module. An imported shared memory becomes a memory of the module itself.
    pub fn read(wasm: &'a [u8]) -> Result<Self, LowerError> {
        let mut reader = SectionReader::default();
        Parser::new(0).parse_all(wasm).try_for_each(|payload| reader.section(payload?))?;
        let SectionReader { mut module, imports_memory, .. } = reader;
        if imports_memory && module.exports.iter().all(|(name, ..)| *name != "memory") {
            module.exports.push(("memory", ExportKind::Memory, 0));
        }
        Ok(module)
    }
}

#[derive(Default)]
struct SectionReader<'a> {
    module: EditedModule<'a>,
    imports_memory: bool,
    /// The initial value of each global; 0 if it is no integer.
    integers: Vec<i64>,
}

impl<'a> SectionReader<'a> {
    fn section(&mut self, payload: Payload<'a>) -> Result<(), LowerError> {
        let (module, same) = (&mut self.module, &mut RoundtripReencoder);
        match payload {
            Payload::TypeSection(groups) => {
                for group in groups {
                    let types = group?.into_types();
                    module.types.groups.push(types.len());
                    for ty in types {
                        module.types.all.push(same.sub_type(ty)?);
                    }
                }
            }
            Payload::ImportSection(imports) => {
                imports.into_imports().try_for_each(|import| self.import(import?))?;
            }
            Payload::FunctionSection(types) => {
                module.functions.extend(types.into_iter().collect::<Result<Vec<_>, _>>()?);
            }
            Payload::TableSection(tables) => {
                for table in tables {
                    let table = table?;
                    let initial = match table.init {
                        TableInit::RefNull => Vec::new(),
                        TableInit::Expr(expression) => initializer(&expression)?,
                    };
                    module.tables.push((same.table_type(table.ty)?, initial));
                }
            }
            Payload::MemorySection(memories) => {
                for memory in memories {
                    module.memories.push(same.memory_type(memory?)?);
                }
            }
            Payload::TagSection(tags) => {
                for tag in tags {
                    module.tags.push(tag?.func_type_idx);
                }
            }
            Payload::GlobalSection(globals) => {
                for global in globals {
                    let global = global?;
                    let initial = initializer(&global.init_expr)?;
                    self.integers.push(integer(&initial, &self.integers));
                    module.globals.push((same.global_type(global.ty)?, initial));
                }
            }
            Payload::ExportSection(exports) => {
                for export in exports {
                    let export = export?;
                    module.exports.push((
                        export.name,
                        same.export_kind(export.kind)?,
                        export.index,
                    ));
                }
            }
            Payload::StartSection { func, .. } => module.start = Some(func),
            Payload::ElementSection(elements) => {
                elements.into_iter().try_for_each(|element| self.element(element?))?;
            }
            Payload::CodeSectionEntry(body) => module.bodies.push(body.as_bytes().to_vec()),
            Payload::DataSection(segments) => {
                segments.into_iter().try_for_each(|segment| self.data(segment?))?;
            }
            Payload::CustomSection(custom) => module.customs.push((custom.name(), custom.data())),
            _ => {}
        }
        Ok(())
    }

    fn import(&mut self, import: Import<'a>) -> Result<(), LowerError> {
        let module = &mut self.module;
        let has_references = |ty| {
            let ty = module.types.signature(ty);
            ty.params().iter().chain(ty.results()).any(|ty| ty.is_reference())
        };
        match import.ty {
            TypeRef::Func(ty) if !has_references(ty) => {
                module.imports.push((import.module, import.name));
                module.functions.push(ty);
            }
            TypeRef::Memory(ty) if ty.shared => {
                module.memories.push(RoundtripReencoder.memory_type(ty)?);
                self.imports_memory = true;
            }
            _ => {
                let (module, name) = (import.module.to_owned(), import.name.to_owned());
                return Err(LowerError::Import { module, name });
            }
        }
        Ok(())
    }

    fn element(&mut self, element: Element<'a>) -> Result<(), LowerError> {
        let mode = match element.kind {
            ElementKind::Active { table_index, offset_expr } => {
                let target = table_index.unwrap_or(0);
                let is_wide = self.module.tables[target as usize].0.table64;
                let offset = integer(&initializer(&offset_expr)?, &self.integers);
                active(target, if is_wide { offset } else { (offset as u32).into() })
            }
            ElementKind::Passive => SegmentMode::Passive,
            ElementKind::Declared => SegmentMode::Declared,
        };
        let (ty, items): (_, Result<_, LowerError>) = match element.items {
            ElementItems::Functions(functions) => {
                let item = |function_index| vec![Operator::RefFunc { function_index }];
                (None, functions.into_iter().map(|function| Ok(item(function?))).collect())
            }
            ElementItems::Expressions(ty, items) => (
                Some(RoundtripReencoder.ref_type(ty)?),
                items.into_iter().map(|item| initializer(&item?)).collect(),
            ),
        };
        self.module.elements.push(ElementList { mode, ty, items: items? });
        Ok(())
    }

    fn data(&mut self, segment: wasmparser::Data<'a>) -> Result<(), LowerError> {
        let mode = match segment.kind {
            DataKind::Active { memory_index, offset_expr } => {
                let is_wide = self.module.memories[memory_index as usize].memory64;
                let offset = integer(&initializer(&offset_expr)?, &self.integers);
                active(memory_index, if is_wide { offset } else { (offset as u32).into() })
            }
            DataKind::Passive => SegmentMode::Passive,
        };
        self.module.data.push((mode, segment.data.into()));
        Ok(())
    }
}

/// Returns the mode of an active segment. An offset beyond 32 bits stays out of bounds.
fn active(target: u32, offset: i64) -> SegmentMode {
    SegmentMode::Active { target, offset: offset.try_into().unwrap_or(u32::MAX) }
}

fn initializer<'a>(expression: &ConstExpr<'a>) -> Result<Initializer<'a>, LowerError> {
    let operators = expression.get_operators_reader().into_iter();
    let mut operators = operators.collect::<Result<Vec<_>, _>>()?;
    operators.pop();
    Ok(operators)
}

/// Evaluates an integer expression with these values of globals. An `i32` is in the low half.
fn integer(expression: &[Operator<'_>], globals: &[i64]) -> i64 {
    let mut operands = Vec::new();
    for operator in expression {
        let mut apply = |operation: fn(i64, i64) -> i64| {
            let right = operands.pop().unwrap_or(0);
            operation(operands.pop().unwrap_or(0), right)
        };
        let value = match *operator {
            Operator::I32Const { value } => value.into(),
            Operator::I64Const { value } => value,
            Operator::GlobalGet { global_index } => globals[global_index as usize],
            Operator::I32Add | Operator::I64Add => apply(i64::wrapping_add),
            Operator::I32Sub | Operator::I64Sub => apply(i64::wrapping_sub),
            Operator::I32Mul | Operator::I64Mul => apply(i64::wrapping_mul),
            _ => return 0,
        };
        operands.push(value);
    }
    operands.pop().unwrap_or(0)
}
