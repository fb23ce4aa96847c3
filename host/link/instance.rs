//! One core instance, copied into the linked module with the indices that it has there.

use std::collections::BTreeMap;
use std::convert::Infallible;

use wasm_encoder::reencode::{Error, Reencode, utils};
use wasm_encoder::{ConstExpr, Elements, Function, MemArg};
use wasmparser::{
    CompositeInnerType, Data, DataKind, Element, ElementKind, ExternalKind, FunctionBody, Operator,
    RecGroup, TableInit, TypeRef,
};

use super::core_module::CoreModule;
use super::error::LinkResult;
use super::memory::{MemoryLayout, ShiftedOperator};
use super::output::{FoldedConstant, LinkedModule};

/// One list for each kind of item that a core module can import or export.
pub struct IndexSpaces<T>([Vec<T>; 5]);

impl<T> Default for IndexSpaces<T> {
    fn default() -> Self {
        Self(Default::default())
    }
}

impl<T: Clone> IndexSpaces<T> {
    const fn position(kind: ExternalKind) -> usize {
        match kind {
            ExternalKind::Func | ExternalKind::FuncExact => 0,
            ExternalKind::Table => 1,
            ExternalKind::Memory => 2,
            ExternalKind::Global => 3,
            ExternalKind::Tag => 4,
        }
    }

    pub fn push(&mut self, kind: ExternalKind, item: T) {
        self.0[Self::position(kind)].push(item);
    }

    /// Returns an item whose index the validator has checked.
    pub fn at(&self, kind: ExternalKind, index: u32) -> T {
        self.0[Self::position(kind)][index as usize].clone()
    }
}

/// Instantiates `module`. Its `imports`, and the exports that are returned, are indices of the
/// linked module.
pub fn instantiate<'a: 'b, 'b>(
    output: &mut LinkedModule<'b>,
    memory: &mut MemoryLayout,
    module: &CoreModule<'a>,
    imports: &[u32],
) -> LinkResult<BTreeMap<&'a str, u32>> {
    let (types, spaces, elements, data) = Default::default();
    let mut instance = CoreInstance { output, memory, types, spaces, elements, data };
    for group in &module.type_groups {
        instance.add_types(group)?;
    }
    for (import, index) in module.imports.iter().zip(imports) {
        instance.spaces.push(kind_of(import.ty), *index);
    }
    let functions = instance.declare(module)?;
    for element in &module.elements {
        instance.add_element(element)?;
    }
    for segment in &module.data {
        instance.add_data(segment)?;
    }
    for (function, body) in functions.into_iter().zip(&module.bodies) {
        let body = instance.copy(body)?;
        instance.output.define(function, body);
    }
    let CoreInstance { output, spaces, .. } = instance;
    if let Some(start) = module.start {
        output.start().call(spaces.at(ExternalKind::Func, start));
    }
    let all = &spaces.0[0];
    for naming in &module.function_names {
        let is_own = naming.index as usize >= all.len() - module.functions.len();
        if let Some(function) = all.get(naming.index as usize).filter(|_| is_own) {
            output.function_names.insert(*function, naming.name);
        }
    }
    let exports = module.exports.iter();
    Ok(exports.map(|export| (export.name, spaces.at(export.kind, export.index))).collect())
}

const fn kind_of(ty: TypeRef) -> ExternalKind {
    match ty {
        TypeRef::Func(_) | TypeRef::FuncExact(_) => ExternalKind::Func,
        TypeRef::Table(_) => ExternalKind::Table,
        TypeRef::Memory(_) => ExternalKind::Memory,
        TypeRef::Global(_) => ExternalKind::Global,
        TypeRef::Tag(_) => ExternalKind::Tag,
    }
}

/// Maps each index of a module to one of the linked module.
struct CoreInstance<'a, 'b> {
    output: &'b mut LinkedModule<'a>,
    memory: &'b mut MemoryLayout,
    types: Vec<u32>,
    spaces: IndexSpaces<u32>,
    elements: Vec<u32>,
    data: Vec<u32>,
}

impl CoreInstance<'_, '_> {
    /// Adds a recursion group. A plain function type is shared with the other instances.
    fn add_types(&mut self, group: &RecGroup) -> LinkResult<()> {
        if let Some(signature) = plain_signature(group) {
            let signature = self.func_type(signature.clone())?;
            self.types.push(self.output.type_index(&signature));
            return Ok(());
        }
        self.types.extend((self.output.next_type()..).take(group.types().len()));
        let types = group.types().map(|ty| self.sub_type(ty.clone())).collect::<Result<_, _>>()?;
        self.output.add_types(types);
        Ok(())
    }

    /// Adds all that the module defines, except segments and bodies. Returns its functions.
    fn declare(&mut self, module: &CoreModule<'_>) -> LinkResult<Vec<u32>> {
        let declare = |ty: &u32| self.output.declare_by_index(self.types[*ty as usize]);
        let functions: Vec<u32> = module.functions.iter().map(declare).collect();
        functions.iter().for_each(|function| self.spaces.push(ExternalKind::Func, *function));
        for table in &module.tables {
            let ty = self.table_type(table.ty)?;
            self.spaces.push(ExternalKind::Table, self.output.tables.len());
            match &table.init {
                TableInit::RefNull => self.output.tables.table(ty),
                TableInit::Expr(value) => {
                    let value = self.const_expr(value.clone())?;
                    self.output.tables.table_with_init(ty, &value)
                }
            };
        }
        for memory in &module.memories {
            self.spaces.push(ExternalKind::Memory, self.memory.define(*memory)?);
        }
        for tag in &module.tags {
            let ty = self.tag_type(*tag)?;
            self.spaces.push(ExternalKind::Tag, self.output.tags.len());
            self.output.tags.tag(ty);
        }
        for global in &module.globals {
            let (ty, value) = (self.global_type(global.ty)?, self.fold(&global.init_expr)?);
            self.spaces.push(ExternalKind::Global, self.output.global(ty, value));
        }
        Ok(functions)
    }

    /// Adds an element segment. A start function must not see the segments of a later instance, so
    /// the linked module's start function copies those in their turn.
    fn add_element(&mut self, element: &Element<'_>) -> LinkResult<()> {
        let (index, items) =
            (self.output.elements.len(), self.element_items(element.items.clone())?);
        self.elements.push(index);
        match &element.kind {
            ElementKind::Passive => _ = self.output.elements.passive(items),
            ElementKind::Declared => _ = self.output.elements.declared(items),
            ElementKind::Active { table_index, offset_expr } => {
                let table = self.table_index(table_index.unwrap_or(0))?;
                let offset = self.offset(offset_expr)?.cast_signed();
                if !self.output.has_start() {
                    self.output.elements.active(Some(table), &ConstExpr::i32_const(offset), items);
                    return Ok(());
                }
                let count = match &items {
                    Elements::Functions(items) => items.len(),
                    Elements::Expressions(_, items) => items.len(),
                };
                self.output.elements.passive(items);
                let mut code = self.output.start();
                code.i32_const(offset).i32_const(0).i32_const(count as i32);
                code.table_init(table, index).elem_drop(index);
            }
        }
        Ok(())
    }

    /// Adds a data segment, in the same way.
    fn add_data(&mut self, segment: &Data<'_>) -> LinkResult<()> {
        let (index, bytes) = (self.output.data.len(), segment.data.iter().copied());
        let DataKind::Active { memory_index, offset_expr } = &segment.kind else {
            self.output.data.passive(bytes);
            self.data.push(index);
            return Ok(());
        };
        let (memory, offset) = (self.memory_index(*memory_index)?, self.offset(offset_expr)?);
        let address = self.memory.shift(offset).cast_signed();
        if self.output.has_start() {
            let mut code = self.output.start();
            code.i32_const(address).i32_const(0).i32_const(bytes.len() as i32);
            code.memory_init(memory, index);
            // The guest gets an empty segment, because `data.drop` would rule out a snapshot.
            self.output.data.passive(bytes).passive([]);
        } else {
            self.output.data.active(memory, &ConstExpr::i32_const(address), bytes);
        }
        self.data.push(self.output.data.len() - 1);
        Ok(())
    }

    fn copy(&mut self, body: &FunctionBody<'_>) -> LinkResult<Function> {
        let mut function = self.new_function_with_parsed_locals(body)?;
        for operator in body.get_operators_reader()? {
            let operator = operator?;
            let shifted = match operator {
                Operator::MemorySize { .. } => Some(ShiftedOperator::Size),
                Operator::MemoryGrow { .. } => Some(ShiftedOperator::Grow),
                Operator::MemoryCopy { .. } => Some(ShiftedOperator::Copy),
                Operator::MemoryFill { .. } => Some(ShiftedOperator::Fill),
                Operator::MemoryInit { data_index, .. } => {
                    Some(ShiftedOperator::Init(self.data_index(data_index)?))
                }
                Operator::RefFunc { function_index } => {
                    let function = self.function_index(function_index)?;
                    self.output.referenced.insert(function);
                    None
                }
                _ => None,
            };
            match shifted.filter(|_| self.memory.is_shifted()) {
                Some(shifted) => {
                    function.instructions().call(self.memory.function(shifted, self.output));
                }
                None => _ = function.instruction(&self.instruction(operator)?),
            }
        }
        Ok(function)
    }

    fn offset(&mut self, expression: &wasmparser::ConstExpr<'_>) -> Result<u32, Error> {
        match self.fold(expression)? {
            FoldedConstant::I32(offset) => Ok(offset.cast_unsigned()),
            _ => Err(Error::InvalidConstExpr),
        }
    }

    fn fold(&mut self, expression: &wasmparser::ConstExpr<'_>) -> Result<FoldedConstant, Error> {
        let mut stack = Vec::new();
        for operator in expression.get_operators_reader() {
            let value = match operator? {
                Operator::End => break,
                Operator::I32Const { value } => FoldedConstant::I32(value),
                Operator::I64Const { value } => FoldedConstant::I64(value),
                Operator::I32Add | Operator::I64Add => combine(&mut stack, i64::wrapping_add)?,
                Operator::I32Sub | Operator::I64Sub => combine(&mut stack, i64::wrapping_sub)?,
                Operator::I32Mul | Operator::I64Mul => combine(&mut stack, i64::wrapping_mul)?,
                Operator::GlobalGet { global_index } => {
                    self.output.initial_value(self.spaces.at(ExternalKind::Global, global_index))
                }
                Operator::StructNew { .. }
                | Operator::StructNewDefault { .. }
                | Operator::ArrayNew { .. }
                | Operator::ArrayNewDefault { .. }
                | Operator::ArrayNewFixed { .. }
                | Operator::RefI31
                | Operator::AnyConvertExtern
                | Operator::ExternConvertAny => {
                    return utils::const_expr(self, expression.clone()).map(FoldedConstant::Object);
                }
                other => FoldedConstant::Other(ConstExpr::extended([self.instruction(other)?])),
            };
            stack.push(value);
        }
        stack.pop().ok_or(Error::InvalidConstExpr)
    }
}

/// Returns the only type of a group, if it is a final function type that refers to no other type.
fn plain_signature(group: &RecGroup) -> Option<&wasmparser::FuncType> {
    let ty = group.types().next().filter(|_| group.types().len() == 1)?;
    let CompositeInnerType::Func(signature) = &ty.composite_type.inner else { return None };
    let mut values = signature.params().iter().chain(signature.results());
    let refers =
        values.any(|it| it.as_reference_type().is_some_and(|it| it.is_concrete_type_ref()));
    (ty.is_final && ty.supertype_idx.is_none() && !refers).then_some(signature)
}

/// Applies `operation` to the two integers on top of the stack.
fn combine(
    stack: &mut Vec<FoldedConstant>,
    operation: fn(i64, i64) -> i64,
) -> Result<FoldedConstant, Error> {
    use FoldedConstant::{I32, I64};
    match (stack.pop(), stack.pop()) {
        (Some(I32(right)), Some(I32(left))) => Ok(I32(operation(left.into(), right.into()) as i32)),
        (Some(I64(right)), Some(I64(left))) => Ok(I64(operation(left, right))),
        _ => Err(Error::InvalidConstExpr),
    }
}

impl Reencode for CoreInstance<'_, '_> {
    type Error = Infallible;

    fn type_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.types[index as usize])
    }

    fn function_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.spaces.at(ExternalKind::Func, index))
    }

    fn table_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.spaces.at(ExternalKind::Table, index))
    }

    fn memory_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.spaces.at(ExternalKind::Memory, index))
    }

    fn global_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.spaces.at(ExternalKind::Global, index))
    }

    fn tag_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.spaces.at(ExternalKind::Tag, index))
    }

    fn element_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.elements[index as usize])
    }

    fn data_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.data[index as usize])
    }

    fn const_expr(&mut self, expression: wasmparser::ConstExpr<'_>) -> Result<ConstExpr, Error> {
        Ok(self.fold(&expression)?.expression())
    }

    fn mem_arg(&mut self, argument: wasmparser::MemArg) -> Result<MemArg, Error> {
        let offset = self.memory.shift(argument.offset as u32).into();
        Ok(MemArg { offset, ..utils::mem_arg(self, argument)? })
    }
}
