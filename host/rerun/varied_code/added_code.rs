//! `CodeHelpers`: the functions and globals that varied code adds to a module.

use wasm_encoder::ValType::{F32, F64, I32, I64, V128};
use wasm_encoder::{
    BlockType, CodeSection, ConstExpr, ExportKind, ExportSection, Function, FunctionSection,
    GlobalSection, GlobalType, InstructionSink, MemArg, TypeSection, ValType,
};

use crate::sandbox::examine::{Choice, Choices};
use crate::sandbox::meter;

/// Each byte of unused memory. As a number it is large, and as a pointer it traps.
const PATTERN: u8 = 0xa5;

/// Bytes of a frame or a block that are filled. A guest may reserve far more than it uses, and the
/// fill costs no gas.
const FRAME_BYTES_MAX: i32 = 64 << 10;
const BLOCK_BYTES_MAX: i32 = 1 << 20;

/// Up to so many bytes, a loop is faster than `memory.fill`.
const LOOP_BYTES_MAX: i32 = 256;

/// Blocks up to this size are handed out in reverse. Each class has the sizes of one step.
const REVERSED_BYTES_MAX: i32 = 4_096;
const CLASS_BYTES: i32 = 16;
/// The table has the first spare block of each class. A spare block begins with the next.
const TABLE_BYTES: i32 = 4 * (REVERSED_BYTES_MAX / CLASS_BYTES + 1);

/// Limits on the blocks that are allocated at once. So at most 4 MiB are spare.
const BATCH_BLOCKS_MAX: i32 = 64;
const BATCH_BYTES_MAX: i32 = 16 << 10;

/// The word before a block of dlmalloc has the bytes of both, and three flags.
const HEADER_BYTES: i32 = 4;
const HEADER_FLAGS: i32 = 7;

const WORD: MemArg = MemArg { offset: 0, align: 0, memory_index: 0 };

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CodeHelper {
    /// Takes the bytes of the frame that begins at the stack pointer.
    FillFrame,
    /// Takes and returns a value of one of the meter's shapes.
    NegateNan(u8),
    /// The guest's own `malloc`.
    Malloc,
    /// A `malloc` that returns the blocks of each batch from the last to the first.
    ReversedMalloc,
    /// The guest's own `realloc`.
    Realloc,
}

impl CodeHelper {
    /// Returns the parameters and the results. An allocator also passes the meter's state.
    const fn signature(self) -> [&'static [ValType]; 2] {
        match self {
            Self::FillFrame => [&[I32], &[]],
            Self::NegateNan(meter::F32) => [&[F32], &[F32]],
            Self::NegateNan(meter::F64) => [&[F64], &[F64]],
            Self::NegateNan(_) => [&[V128], &[V128]],
            Self::Malloc | Self::ReversedMalloc => [&[I32, I64], &[I32, I64]],
            Self::Realloc => [&[I32, I32, I64], &[I32, I64]],
        }
    }

    fn choices(self) -> Choices {
        match self {
            Self::FillFrame => Choice::Stack.into(),
            Self::NegateNan(_) => Choice::Nan.into(),
            Self::Malloc | Self::Realloc => Choice::Heap.into(),
            Self::ReversedMalloc => Choice::Addresses.into(),
        }
    }
}

#[derive(Default)]
pub struct CodeHelpers {
    pub first_type: u32,
    pub first_function: u32,
    /// The address of the table of spare blocks. Three globals for each choice follow.
    pub first_global: u32,
    stack_pointer: u32,
    used: Vec<CodeHelper>,
    malloc_body: Vec<u8>,
    realloc_body: Vec<u8>,
}

impl CodeHelpers {
    pub fn new(stack_pointer: Option<u32>) -> Self {
        Self { stack_pointer: stack_pointer.unwrap_or(0), ..Self::default() }
    }

    /// Returns the function index of a helper, and adds it if it is new.
    pub fn index(&mut self, helper: CodeHelper) -> u32 {
        if !self.used.contains(&helper) {
            self.used.push(helper);
        }
        self.index_of_used(helper)
    }

    fn index_of_used(&self, helper: CodeHelper) -> u32 {
        self.first_function + self.used.iter().take_while(|used| **used != helper).count() as u32
    }

    pub fn add_types<'a>(&self, types: &'a mut TypeSection) -> &'a TypeSection {
        for [params, results] in self.used.iter().map(|helper| helper.signature()) {
            types.ty().function(params.iter().copied(), results.iter().copied());
        }
        types
    }

    pub fn add_functions<'a>(&self, functions: &'a mut FunctionSection) -> &'a FunctionSection {
        for ty in (self.first_type..).take(self.used.len()) {
            functions.function(ty);
        }
        functions
    }

    pub fn add_globals<'a>(&self, globals: &'a mut GlobalSection) -> &'a GlobalSection {
        let of = |val_type| GlobalType { val_type, mutable: true, shared: false };
        globals.global(of(I32), &ConstExpr::i32_const(0));
        for _ in Choices::OF_CODE.iter() {
            // No event has passed, none is varied, and none traps.
            for value in [0, -1, -1] {
                globals.global(of(I64), &ConstExpr::i64_const(value));
            }
        }
        globals
    }

    /// Exports the globals of the choices that the code can vary.
    pub fn add_exports<'a>(&self, exports: &'a mut ExportSection) -> &'a ExportSection {
        let choices: Choices =
            self.used.iter().flat_map(|helper| helper.choices().iter()).collect();
        for choice in choices.iter() {
            for (name, global) in choice.global_names().iter().zip(self.globals_of(choice)) {
                exports.export(name, ExportKind::Global, global);
            }
        }
        exports
    }

    pub fn add_bodies<'a>(&self, code: &'a mut CodeSection) -> &'a CodeSection {
        for helper in &self.used {
            match helper {
                CodeHelper::FillFrame => code.function(&self.fill_frame()),
                CodeHelper::NegateNan(shape) => code.function(&self.negate_nan(*shape)),
                CodeHelper::Malloc => code.raw(&self.malloc_body),
                CodeHelper::ReversedMalloc => code.function(&self.reversed_malloc()),
                CodeHelper::Realloc => code.raw(&self.realloc_body),
            };
        }
        code
    }

    /// Returns the globals in the order of [`Choice::global_names`].
    fn globals_of(&self, choice: Choice) -> [u32; 3] {
        let earlier = Choices::OF_CODE.iter().take_while(|other| *other != choice).count() as u32;
        [1, 2, 3].map(|role| self.first_global + 3 * earlier + role)
    }

    /// Counts an event, and pushes whether it is varied.
    fn meet(&self, choice: Choice, to: &mut InstructionSink<'_>) {
        let [events, first, stop] = self.globals_of(choice);
        to.global_get(events).global_get(stop).i64_eq().if_(BlockType::Empty).unreachable().end();
        to.global_get(events).global_get(first).i64_ge_u();
        to.global_get(events).i64_const(1).i64_add().global_set(events);
    }

    fn fill_frame(&self) -> Function {
        let [bytes, at] = [0, 1];
        let mut function = Function::new([(1, I32)]);
        let to = &mut function.instructions();
        self.meet(Choice::Stack, to);
        to.i32_eqz().br_if(0);
        at_most(to, bytes, FRAME_BYTES_MAX);
        to.local_set(bytes).global_get(self.stack_pointer).local_get(bytes).i32_sub().local_set(at);
        to.local_get(bytes).i32_const(LOOP_BYTES_MAX).i32_gt_u().if_(BlockType::Empty);
        to.local_get(at).i32_const(PATTERN.into()).local_get(bytes).memory_fill(0).return_().end();
        to.loop_(BlockType::Empty);
        for offset in [0, 8] {
            let pattern = i64::from_le_bytes([PATTERN; 8]);
            to.local_get(at).i64_const(pattern).i64_store(MemArg { offset, ..WORD });
        }
        to.local_get(at).i32_const(16).i32_add().local_tee(at);
        to.global_get(self.stack_pointer).i32_ne().br_if(0).end().end();
        function
    }

    fn negate_nan(&self, shape: u8) -> Function {
        let mut function = Function::new([]);
        let to = &mut function.instructions();
        // A number is returned as it is, and so is a NaN that is not varied.
        to.local_get(0).local_get(0).local_get(0);
        match shape {
            meter::F32 => to.f32_eq(),
            meter::F64 => to.f64_eq(),
            meter::F32X4 => to.f32x4_eq().i32x4_all_true(),
            _ => to.f64x2_eq().i64x2_all_true(),
        };
        to.br_if(0);
        self.meet(Choice::Nan, to);
        to.i32_eqz().br_if(0);
        match shape {
            meter::F32 => to.f32_neg(),
            meter::F64 => to.f64_neg(),
            meter::F32X4 => {
                to.f32x4_neg().local_get(0).local_get(0).local_get(0).f32x4_ne().v128_bitselect()
            }
            _ => to.f64x2_neg().local_get(0).local_get(0).local_get(0).f64x2_ne().v128_bitselect(),
        };
        to.end();
        function
    }

    /// Keeps the `body` of `malloc`, and returns the function that takes its place.
    pub fn wrap_malloc(&mut self, body: Vec<u8>) -> Function {
        self.malloc_body = body;
        let malloc = self.index(CodeHelper::Malloc);
        let reversed = self.index(CodeHelper::ReversedMalloc);
        let [bytes, state, block] = [0, 1, 2];
        let mut function = Function::new([(1, I32)]);
        let to = &mut function.instructions();
        self.meet(Choice::Addresses, to);
        to.if_(BlockType::Empty);
        to.local_get(bytes).local_get(state).call(reversed).local_set(state).local_set(block).end();
        to.local_get(block).i32_eqz().if_(BlockType::Empty);
        to.local_get(bytes).local_get(state).call(malloc).local_set(state).local_set(block).end();
        self.meet(Choice::Heap, to);
        to.local_get(block).i32_const(0).i32_ne().i32_and().if_(BlockType::Empty);
        to.local_get(block).i32_const(PATTERN.into());
        at_most(to, bytes, BLOCK_BYTES_MAX);
        to.memory_fill(0).end();
        to.local_get(block).local_get(state).end();
        function
    }

    /// Does the same for `realloc`, which grows a block without a call of `malloc`.
    pub fn wrap_realloc(&mut self, body: Vec<u8>) -> Function {
        self.realloc_body = body;
        let realloc = self.index(CodeHelper::Realloc);
        let [block, bytes, state, kept] = [0, 1, 2, 3];
        let mut function = Function::new([(1, I32)]);
        let to = &mut function.instructions();
        to.local_get(block).if_(BlockType::Empty);
        to.local_get(block).i32_const(HEADER_BYTES).i32_sub().i32_load(WORD);
        to.i32_const(!HEADER_FLAGS).i32_and().i32_const(HEADER_BYTES).i32_sub();
        to.local_set(kept).end();
        to.local_get(block).local_get(bytes).local_get(state).call(realloc);
        to.local_set(state).local_set(block);

        self.meet(Choice::Heap, to);
        to.local_get(block).i32_const(0).i32_ne().i32_and();
        to.local_get(bytes).local_get(kept).i32_gt_u().i32_and().if_(BlockType::Empty);
        to.local_get(bytes).local_get(kept).i32_sub().local_set(bytes);
        to.local_get(block).local_get(kept).i32_add().i32_const(PATTERN.into());
        at_most(to, bytes, BLOCK_BYTES_MAX);
        to.memory_fill(0).end();
        to.local_get(block).local_get(state).end();
        function
    }

    /// Returns 0 if it has no block. Each block comes from `malloc`, so `free` needs no change.
    fn reversed_malloc(&self) -> Function {
        let malloc = self.index_of_used(CodeHelper::Malloc);
        let table = self.first_global;
        let [bytes, state, block, slot, blocks] = [0, 1, 2, 3, 4];
        let mut function = Function::new([(3, I32)]);
        let to = &mut function.instructions();
        to.block(BlockType::Empty);

        // The table moves all later blocks, also the large ones.
        to.global_get(table).i32_eqz().if_(BlockType::Empty);
        to.i32_const(TABLE_BYTES).local_get(state).call(malloc).local_set(state).global_set(table);
        to.global_get(table).i32_eqz().br_if(1);
        to.global_get(table).i32_const(0).i32_const(TABLE_BYTES).memory_fill(0).end();

        to.local_get(bytes)
            .i32_const(1)
            .i32_sub()
            .i32_const(REVERSED_BYTES_MAX)
            .i32_ge_u()
            .br_if(0);
        to.local_get(bytes).i32_const(CLASS_BYTES - 1).i32_add().i32_const(-CLASS_BYTES).i32_and();
        to.local_tee(bytes).i32_const(CLASS_BYTES / 4).i32_div_u();
        to.global_get(table).i32_add().local_tee(slot);

        // A class without a spare block gets a batch.
        to.i32_load(WORD).i32_eqz().if_(BlockType::Empty);
        to.i32_const(BATCH_BYTES_MAX).local_get(bytes).i32_div_u().local_set(blocks);
        at_most(to, blocks, BATCH_BLOCKS_MAX);
        to.local_set(blocks).loop_(BlockType::Empty);
        to.local_get(bytes).local_get(state).call(malloc).local_set(state);
        to.local_tee(block).i32_eqz().br_if(1);
        to.local_get(block).local_get(slot).i32_load(WORD).i32_store(WORD);
        to.local_get(slot).local_get(block).i32_store(WORD);
        to.local_get(blocks).i32_const(1).i32_sub().local_tee(blocks).br_if(0).end().end();

        to.local_get(slot).i32_load(WORD).local_tee(block).i32_eqz().br_if(0);
        to.local_get(slot).local_get(block).i32_load(WORD).i32_store(WORD);
        to.local_get(block).i32_const(0).i32_store(WORD);
        to.end().local_get(block).local_get(state).end();
        function
    }
}

/// Pushes the lesser of a local and `max`.
fn at_most(to: &mut InstructionSink<'_>, local: u32, max: i32) {
    to.local_get(local).i32_const(max).local_get(local).i32_const(max).i32_lt_u().select();
}
