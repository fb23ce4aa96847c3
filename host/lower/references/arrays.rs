//! The code for arrays, and for tables and element segments, which are arrays in globals.

use wasm_encoder::ValType::I32;
use wasm_encoder::{BlockType, InstructionSink};
use wasmparser::Operator;

use super::heap::{HeapTable, ModuleHeap, Nullness};
use super::layout::{ELEMENTS, HeapField, LENGTH, ObjectLayout};
use crate::code::Code;

impl ModuleHeap {
    /// Writes the replacement of an operator that is no call and no control operator. Returns
    /// `false` if it needs none. `object` describes the operand that it reads or writes.
    pub fn operator(&mut self, code: &mut Code, operator: &Operator<'_>, object: Nullness) -> bool {
        self.object(code, operator, object)
            || self.array(code, operator, object)
            || self.new_array(code, operator)
            || self.table(code, operator)
    }

    fn array(&self, code: &mut Code, operator: &Operator<'_>, array: Nullness) -> bool {
        use Operator::*;
        let heap = self.runtime.heap;
        match *operator {
            ArrayLen => {
                self.check_top(code, array);
                HeapField::word(LENGTH).load(&mut code.sink(), heap);
            }
            ArrayGet { array_type_index: ty }
            | ArrayGetU { array_type_index: ty }
            | ArrayGetS { array_type_index: ty } => {
                let [array, index] = code.pop([I32; 2]);
                self.index(code, ty, array, index);
                self.element(ty).load(&mut code.sink(), heap);
                if matches!(operator, ArrayGetS { .. }) {
                    self.element(ty).extend_sign(&mut code.sink());
                }
            }
            ArraySet { array_type_index: ty } => {
                let [array, index, value] = code.pop([I32, I32, self.element(ty).value_type()]);
                self.index(code, ty, array, index);
                self.element(ty).store(&mut code.push(&[value]), heap);
            }
            ArrayFill { array_type_index: ty } => {
                let element = self.element(ty);
                let [array, first, value, count] = code.pop([I32, I32, element.value_type(), I32]);
                self.range(code, ty, [array, first, count]).local_set(first);
                self.fill(code, element, [first, value, count]);
            }
            ArrayCopy { array_type_index_dst: ty, .. } => {
                let [to, to_first, from, from_first, count] = code.pop([I32; 5]);
                self.range(code, ty, [to, to_first, count]);
                self.range(code, ty, [from, from_first, count]);
                bytes(code, self.element(ty), count).memory_copy(heap, heap);
            }
            ArrayInitData { array_type_index: ty, array_data_index } => {
                let [array, first, offset, count] = code.pop([I32; 4]);
                self.range(code, ty, [array, first, count]).local_get(offset);
                bytes(code, self.element(ty), count).memory_init(heap, array_data_index);
            }
            ArrayInitElem { array_type_index: ty, array_elem_index } => {
                let [array, first, offset, count] = code.pop([I32; 4]);
                self.range(code, ty, [array, first, count]);
                self.copy_from(code, self.segments[array_elem_index as usize], offset, count);
            }
            _ => return false,
        }
        true
    }

    fn new_array(&self, code: &mut Code, operator: &Operator<'_>) -> bool {
        use Operator::*;
        let heap = self.runtime.heap;
        match *operator {
            ArrayNew { array_type_index: ty } => self.filled(code, self.layout_of(ty)),
            ArrayNewDefault { array_type_index: ty } => self.zeroed(code, self.layout_of(ty)),
            ArrayNewFixed { array_type_index: ty, array_size } => {
                let first = self.element(ty);
                let at = |index| HeapField { offset: ELEMENTS + (index << first.shift()), ..first };
                code.sink().i32_const(array_size as i32);
                self.allocate_array(&mut code.sink(), self.layout_of(ty));
                self.initialize(code, &(0..array_size).map(at).collect::<Vec<_>>());
            }
            // The segment's bounds come first: a length beyond them is no lack of memory.
            ArrayNewData { array_type_index: ty, array_data_index } => {
                code.sink().i32_const(0);
                let [offset, count, new] = code.pop([I32; 3]);
                code.sink().i32_const(0);
                let mut sink = code.push(&[offset, count]);
                sink.i32_const(self.element(ty).shift()).call(self.runtime.data_end);
                sink.i32_const(0).memory_init(heap, array_data_index);
                self.elements_of_new(code, self.layout_of(ty), count, new).local_get(offset);
                bytes(code, self.element(ty), count).memory_init(heap, array_data_index);
                code.push(&[new]);
            }
            ArrayNewElem { array_type_index: ty, array_elem_index } => {
                let segment = self.segments[array_elem_index as usize];
                code.sink().i32_const(0);
                let [offset, count, new] = code.pop([I32; 3]);
                self.table_range(code, segment, offset, count).drop();
                self.elements_of_new(code, self.layout_of(ty), count, new);
                self.copy_from(code, segment, offset, count);
                code.push(&[new]);
            }
            _ => return false,
        }
        true
    }

    fn table(&self, code: &mut Code, operator: &Operator<'_>) -> bool {
        use Operator::*;
        let (heap, table_range) = (self.runtime.heap, self.runtime.table_range);
        let global = |table: u32| self.tables[table as usize].global;
        match *operator {
            TableSize { table } => {
                HeapField::word(LENGTH).load(code.sink().global_get(global(table)), heap);
            }
            TableGet { table } => {
                let [index] = code.pop([I32]);
                let sink = &mut code.sink();
                sink.global_get(global(table)).local_get(index).i32_const(1).call(table_range);
                HeapField::word(0).load(sink, heap);
            }
            TableSet { table } => {
                let [index, value] = code.pop([I32; 2]);
                let sink = &mut code.sink();
                sink.global_get(global(table)).local_get(index).i32_const(1).call(table_range);
                HeapField::word(0).store(sink.local_get(value), heap);
            }
            TableFill { table } => {
                let [first, value, count] = code.pop([I32; 3]);
                self.table_range(code, global(table), first, count).local_set(first);
                self.fill(code, HeapField::word(0), [first, value, count]);
            }
            TableCopy { dst_table, src_table } => {
                let [to, from, count] = code.pop([I32; 3]);
                self.table_range(code, global(dst_table), to, count);
                self.copy_from(code, global(src_table), from, count);
            }
            TableInit { elem_index, table } => {
                let [to, from, count] = code.pop([I32; 3]);
                self.table_range(code, global(table), to, count);
                self.copy_from(code, self.segments[elem_index as usize], from, count);
            }
            ElemDrop { elem_index } => {
                code.sink().i32_const(0).global_set(self.segments[elem_index as usize]);
            }
            TableGrow { table } => self.grow(code, self.tables[table as usize]),
            _ => return false,
        }
        true
    }

    /// Replaces the array of a table with a longer one.
    fn grow(&self, code: &mut Code, table: HeapTable) {
        let heap = self.runtime.heap;
        HeapField::word(LENGTH).load(code.sink().global_get(table.global), heap);
        code.sink().i32_const(0).i32_const(0);
        let [value, added, old, new, at] = code.pop([I32; 5]);
        let mut sink = code.push(&[added]);
        sink.i32_const(table.maximum as i32).local_get(old).i32_sub().i32_gt_u();
        sink.if_(BlockType::Result(I32)).i32_const(-1).else_();
        sink.local_get(old).local_get(added).i32_add().local_set(at);
        self.elements_of_new(code, &self.layout.table, at, new);
        code.sink().i32_const(0).local_set(at);
        self.copy_from(code, table.global, at, old);
        code.push(&[new]).global_set(table.global);
        self.table_range(code, table.global, old, added).local_set(at);
        self.fill(code, HeapField::word(0), [at, value, added]);
        code.push(&[old]).end();
    }

    /// Replaces a value and a length on the operand stack with an array of that value.
    pub fn filled(&self, code: &mut Code, layout: &ObjectLayout) {
        code.sink().i32_const(0).i32_const(0);
        let [value, count, new, at] = code.pop([layout.fields[0].value_type(), I32, I32, I32]);
        self.elements_of_new(code, layout, count, new).local_set(at);
        self.fill(code, layout.fields[0], [at, value, count]);
        code.push(&[new]);
    }

    /// Replaces a length on the operand stack with an array of default values.
    pub fn zeroed(&self, code: &mut Code, layout: &ObjectLayout) {
        code.sink().i32_const(0);
        let [count, new] = code.pop([I32; 2]);
        self.elements_of_new(code, layout, count, new).i32_const(0);
        bytes(code, layout.fields[0], count).memory_fill(self.runtime.heap).local_get(new);
    }

    fn element(&self, ty: u32) -> HeapField {
        self.layout_of(ty).fields[0]
    }

    fn allocate_array(&self, sink: &mut InstructionSink<'_>, layout: &ObjectLayout) {
        sink.i32_const(layout.descriptor()).call(self.runtime.array);
    }

    // The parameters `array`, `index`, `first`, `count`, `new`, `at` and `value` below are locals.

    /// Sets `new` to a new array, and pushes the address of its elements.
    fn elements_of_new<'a>(
        &self,
        code: &'a mut Code,
        layout: &ObjectLayout,
        count: u32,
        new: u32,
    ) -> InstructionSink<'a> {
        let mut sink = code.push(&[count]);
        self.allocate_array(&mut sink, layout);
        sink.local_tee(new).i32_const(ELEMENTS as i32).i32_add();
        sink
    }

    /// Checks an index, and pushes the address of its element less [`ELEMENTS`].
    fn index(&self, code: &mut Code, ty: u32, array: u32, index: u32) {
        let sink = &mut code.push(&[index, array]);
        HeapField::word(LENGTH).load(sink, self.runtime.heap);
        self.trap_if(sink.i32_ge_u());
        bytes(code, self.element(ty), index).local_get(array).i32_add();
    }

    /// Checks a range of an array, and pushes its address.
    fn range<'a>(&self, code: &'a mut Code, ty: u32, operands: [u32; 3]) -> InstructionSink<'a> {
        code.push(&operands).i32_const(self.element(ty).shift()).call(self.runtime.array_range);
        code.sink()
    }

    /// Checks a range of the table or segment in `global`, and pushes its address.
    fn table_range<'a>(
        &self,
        code: &'a mut Code,
        global: u32,
        first: u32,
        count: u32,
    ) -> InstructionSink<'a> {
        code.sink().global_get(global);
        code.push(&[first, count]).call(self.runtime.table_range);
        code.sink()
    }

    /// Pops an address, and copies a range of the table or segment in `global` there.
    fn copy_from(&self, code: &mut Code, global: u32, first: u32, count: u32) {
        self.table_range(code, global, first, count);
        bytes(code, HeapField::word(0), count).memory_copy(self.runtime.heap, self.runtime.heap);
    }

    fn fill(&self, code: &mut Code, element: HeapField, [at, value, count]: [u32; 3]) {
        code.push(&[count]).if_(BlockType::Empty);
        HeapField { offset: 0, ..element }.store(&mut code.push(&[at, value]), self.runtime.heap);
        code.push(&[at]);
        bytes(code, element, count).i32_const(1 << element.shift()).call(self.runtime.repeat).end();
    }
}

/// Pushes the bytes of as many elements as the local `count` says.
fn bytes(code: &mut Code, element: HeapField, count: u32) -> InstructionSink<'_> {
    let mut sink = code.push(&[count]);
    if element.shift() > 0 {
        sink.i32_const(element.shift()).i32_shl();
    }
    sink
}
