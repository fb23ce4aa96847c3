//! The start function, which evaluates the constant expressions that allocate or read globals, and
//! creates the tables.

use wasm_encoder::{GlobalType, TableType};
use wasmparser::Operator;

use super::heap::{ModuleHeap, Nullness};
use super::layout::{ELEMENTS, HeapField, lowered};
use crate::code::Code;
use crate::error::{LowerError, check_code};
use crate::module::{EditedModule, ElementList, Initializer, SegmentMode};

/// Bytes of code after which a new function begins. Compilers are slow on long functions.
const PART_BYTES: usize = 4_096;

const NAME: &str = "<start>";

/// Writer of the start function and its parts.
pub struct StartWriter<'a, 'b> {
    module: &'a mut EditedModule<'b>,
    heap: &'a mut ModuleHeap,
    code: Code,
    parts: Vec<u32>,
}

impl<'a, 'b> StartWriter<'a, 'b> {
    pub fn new(module: &'a mut EditedModule<'b>, heap: &'a mut ModuleHeap) -> Self {
        Self { module, heap, code: Code::new(0), parts: Vec::new() }
    }

    /// Lowers the type and the initial value of a global.
    pub fn global(&mut self, index: u32) -> Result<(), LowerError> {
        use Operator::{F32Const, F64Const, I32Const, I64Const, RefFunc, RefNull, V128Const};
        let (ty, initial) = self.module.globals[index as usize].clone();
        let mut ty = GlobalType { val_type: lowered(ty.val_type), ..ty };
        let initial = match initial[..] {
            [I32Const { .. } | I64Const { .. } | F32Const { .. } | F64Const { .. }]
            | [V128Const { .. }] => initial,
            [RefNull { .. }] => Vec::new(),
            [RefFunc { function_index }] => {
                vec![I32Const { value: self.heap.function(function_index) }]
            }
            _ => {
                self.evaluate(&initial)?;
                self.code.sink().global_set(index);
                self.split()?;
                ty.mutable = true;
                Vec::new()
            }
        };
        self.module.globals[index as usize] = (ty, initial);
        Ok(())
    }

    /// Creates the array of a table in `global`.
    pub fn table(
        &mut self,
        global: u32,
        ty: &TableType,
        initial: &Initializer<'_>,
    ) -> Result<(), LowerError> {
        self.evaluate(initial)?;
        self.code.sink().i32_const(ty.minimum as i32);
        match initial[..] {
            [] => self.heap.zeroed(&mut self.code, &self.heap.layout.table),
            _ => self.heap.filled(&mut self.code, &self.heap.layout.table),
        }
        self.code.sink().global_set(global);
        self.split()
    }

    /// Creates the array of an element segment. Moves an active segment to its table.
    pub fn segment(&mut self, elem_index: u32, list: &ElementList<'_>) -> Result<(), LowerError> {
        if list.mode == SegmentMode::Declared {
            return Ok(());
        }
        let (global, count) = (self.heap.segments[elem_index as usize], list.items.len() as i32);
        self.code.sink().i32_const(count);
        self.heap.zeroed(&mut self.code, &self.heap.layout.table);
        self.code.sink().global_set(global);
        for (item, offset) in list.items.iter().zip((ELEMENTS..).step_by(4)) {
            self.code.sink().global_get(global);
            self.evaluate(item)?;
            HeapField::word(offset).store(&mut self.code.sink(), self.heap.runtime.heap);
            self.split()?;
        }
        if let SegmentMode::Active { target: table, offset } = list.mode {
            self.code.sink().i32_const(offset as i32).i32_const(0).i32_const(count);
            self.evaluate(&[
                Operator::TableInit { elem_index, table },
                Operator::ElemDrop { elem_index },
            ])?;
        }
        self.split()
    }

    /// Adds the start function, which calls the module's own last. The heap has no static object
    /// after this.
    pub fn finish(mut self) {
        self.end_part();
        let (runtime, mut code) = (self.heap.runtime, Code::new(0));
        let mut sink = code.sink();
        sink.i32_const(4 * self.heap.words.len() as i32).call(runtime.open);
        self.parts.iter().for_each(|part| _ = sink.call(*part));
        sink.i32_const(1).global_set(runtime.may_collect);
        if let Some(own) = self.module.start {
            sink.call(own).i32_const(0).global_set(runtime.stack_top);
        }
        sink.end();
        self.module.start = Some(self.module.add_function(NAME, &[], &[], code));
    }

    fn evaluate(&mut self, expression: &[Operator<'_>]) -> Result<(), LowerError> {
        for operator in expression {
            if !self.heap.operator(&mut self.code, operator, Nullness::Nullable) {
                self.code.operator(operator.clone())?;
            }
            check_code(self.parts.len() * PART_BYTES + self.code.bytes.len())?;
        }
        Ok(())
    }

    /// Ends the current part if it is long enough. The operand stack must be empty.
    fn split(&mut self) -> Result<(), LowerError> {
        if self.code.bytes.len() >= PART_BYTES {
            self.end_part();
        }
        check_code(self.parts.len() * PART_BYTES)
    }

    fn end_part(&mut self) {
        let mut code = std::mem::replace(&mut self.code, Code::new(0));
        code.sink().end();
        self.parts.push(self.module.add_function(NAME, &[], &[], code));
    }
}
