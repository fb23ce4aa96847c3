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

/// The index of an import that is bound after its module is declared.
pub const UNBOUND: u32 = u32::MAX;

/// Instantiates `module`. Its `imports`, and the exports that are returned, are indices of the
/// linked module.
pub fn instantiate<'a: 'b, 'b>(
    output: &mut LinkedModule<'b>,
    memory: &mut MemoryLayout,
    module: &CoreModule<'a>,
    imports: &[u32],
) -> LinkResult<BTreeMap<&'a str, u32>> {
    let mut indices = InstanceIndices::declare(output, memory, module, imports)?;
    indices.define(output, memory, module)?;
    indices.add_start(output, module);
    let exports = module.exports.iter();
    Ok(exports.map(|export| (export.name, indices.at(export.kind, export.index))).collect())
}

/// Maps each index of a module to one of the linked module.
#[derive(Default)]
pub struct InstanceIndices {
    types: Vec<u32>,
    spaces: IndexSpaces<u32>,
    elements: Vec<u32>,
    data: Vec<u32>,
}

impl InstanceIndices {
    /// Adds all that `module` defines, except segments and bodies.
    pub fn declare(
        output: &mut LinkedModule<'_>,
        memory: &mut MemoryLayout,
        module: &CoreModule<'_>,
        imports: &[u32],
    ) -> LinkResult<Self> {
        let mut indices = Self::default();
        for (import, index) in module.imports.iter().zip(imports) {
            indices.spaces.push(kind_of(import.ty), *index);
        }
        let mut instance = CoreInstance { output, memory, indices: &mut indices };
        module.type_groups.iter().try_for_each(|group| instance.add_types(group))?;
        instance.declare(module)?;
        Ok(indices)
    }

    /// Replaces the indices of the imports.
    pub fn bind(&mut self, module: &CoreModule<'_>, imports: &[u32]) {
        let mut spaces = IndexSpaces::default();
        for (import, index) in module.imports.iter().zip(imports) {
            spaces.push(kind_of(import.ty), *index);
        }
        for (space, imported) in self.spaces.0.iter_mut().zip(spaces.0) {
            space[..imported.len()].copy_from_slice(&imported);
        }
    }

    /// Adds the segments, the bodies and their names.
    pub fn define<'a>(
        &mut self,
        output: &mut LinkedModule<'a>,
        memory: &mut MemoryLayout,
        module: &CoreModule<'a>,
    ) -> LinkResult<()> {
        let imported = self.spaces.0[0].len() - module.functions.len();
        let own = self.spaces.0[0][imported..].to_vec();
        let mut instance = CoreInstance { output, memory, indices: self };
        module.elements.iter().try_for_each(|element| instance.add_element(element))?;
        module.data.iter().try_for_each(|segment| instance.add_data(segment))?;
        for (function, body) in own.iter().zip(&module.bodies) {
            let body = instance.copy(body)?;
            instance.output.define(*function, body);
        }
        for naming in &module.function_names {
            let index = (naming.index as usize).checked_sub(imported);
            if let Some(function) = index.and_then(|index| own.get(index)) {
                output.function_names.insert(*function, naming.name);
            }
        }
        Ok(())
    }

    pub fn add_start(&self, output: &mut LinkedModule<'_>, module: &CoreModule<'_>) {
        if let Some(start) = module.start {
            output.start().call(self.at(ExternalKind::Func, start));
        }
    }

    pub fn at(&self, kind: ExternalKind, index: u32) -> u32 {
        self.spaces.at(kind, index)
    }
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

/// An instance while it is copied.
struct CoreInstance<'a, 'b> {
    output: &'b mut LinkedModule<'a>,
    memory: &'b mut MemoryLayout,
    indices: &'b mut InstanceIndices,
}

impl CoreInstance<'_, '_> {
    /// Adds a recursion group. A plain function type is shared with the other instances.
    fn add_types(&mut self, group: &RecGroup) -> LinkResult<()> {
        if let Some(signature) = plain_signature(group) {
            let signature = self.func_type(signature.clone())?;
            self.indices.types.push(self.output.type_index(&signature));
            return Ok(());
        }
        self.indices.types.extend((self.output.next_type()..).take(group.types().len()));
        let types = group.types().map(|ty| self.sub_type(ty.clone())).collect::<Result<_, _>>()?;
        self.output.add_types(types);
        Ok(())
    }

    fn declare(&mut self, module: &CoreModule<'_>) -> LinkResult<()> {
        for ty in &module.functions {
            let function = self.output.declare_by_index(self.indices.types[*ty as usize]);
            self.indices.spaces.push(ExternalKind::Func, function);
        }
        for table in &module.tables {
            let ty = self.table_type(table.ty)?;
            self.indices.spaces.push(ExternalKind::Table, self.output.tables.len());
            match &table.init {
                TableInit::RefNull => self.output.tables.table(ty),
                TableInit::Expr(value) => {
                    let value = self.const_expr(value.clone())?;
                    self.output.tables.table_with_init(ty, &value)
                }
            };
        }
        for memory in &module.memories {
            self.indices.spaces.push(ExternalKind::Memory, self.memory.define(*memory)?);
        }
        for tag in &module.tags {
            let ty = self.tag_type(*tag)?;
            self.indices.spaces.push(ExternalKind::Tag, self.output.tags.len());
            self.output.tags.tag(ty);
        }
        for global in &module.globals {
            let (ty, value) = (self.global_type(global.ty)?, self.fold(&global.init_expr)?);
            self.indices.spaces.push(ExternalKind::Global, self.output.global(ty, value));
        }
        Ok(())
    }

    /// Adds an element segment. A start function must not see the segments of a later instance, so
    /// the linked module's start function copies those in their turn.
    fn add_element(&mut self, element: &Element<'_>) -> LinkResult<()> {
        let (index, items) =
            (self.output.elements.len(), self.element_items(element.items.clone())?);
        self.indices.elements.push(index);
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
            self.indices.data.push(index);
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
        self.indices.data.push(self.output.data.len() - 1);
        Ok(())
    }

    fn copy(&mut self, body: &FunctionBody<'_>) -> LinkResult<Function> {
        let mut function = self.new_function_with_parsed_locals(body)?;
        for operator in body.get_operators_reader()? {
            let operator = operator?;
            if let Operator::Call { function_index } = operator
                && let callee = self.function_index(function_index)?
                && let Some(instruction) = self.output.inlined.get(&callee)
            {
                function.instruction(instruction);
                continue;
            }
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
                Operator::GlobalGet { global_index } => match self.global_index(global_index)? {
                    UNBOUND => return Err(Error::InvalidConstExpr),
                    global => self.output.initial_value(global),
                },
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
        Ok(self.indices.types[index as usize])
    }

    fn function_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.indices.at(ExternalKind::Func, index))
    }

    fn table_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.indices.at(ExternalKind::Table, index))
    }

    fn memory_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.indices.at(ExternalKind::Memory, index))
    }

    fn global_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.indices.at(ExternalKind::Global, index))
    }

    fn tag_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.indices.at(ExternalKind::Tag, index))
    }

    fn element_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.indices.elements[index as usize])
    }

    fn data_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.indices.data[index as usize])
    }

    fn const_expr(&mut self, expression: wasmparser::ConstExpr<'_>) -> Result<ConstExpr, Error> {
        Ok(self.fold(&expression)?.expression())
    }

    fn mem_arg(&mut self, argument: wasmparser::MemArg) -> Result<MemArg, Error> {
        let offset = self.memory.shift(argument.offset as u32).into();
        Ok(MemArg { offset, ..utils::mem_arg(self, argument)? })
    }
}
