//! Blocks, branches and exceptions of one body.
//!
//! An exception is an object in the heap, and its descriptor tells its tag. `throw` puts it into a
//! global and throws the only tag of the lowered module, which has no values. Each handler catches
//! all, and then compares descriptors. The meter lowers the control flow that remains.

use wasm_encoder::ValType::{self, I32};
use wasm_encoder::{BlockType, Catch};
use wasmparser::Operator;

use super::heap::{ModuleHeap, Nullness};
use super::layout::HeapField;
use super::roots::{RootHolder, ShadowFrame};
use crate::code::Code;
use crate::error::LowerError;
use crate::module::TypeList;

/// The only tag of the lowered module.
const TAG: u32 = 0;

/// A block of the original body.
struct OpenBlock {
    /// Number of lowered blocks up to the one that its label names.
    level: u32,
    kind: OpenBlockKind,
}

enum OpenBlockKind {
    Plain,
    TryTable(Vec<wasmparser::Catch>),
    /// The body of a legacy `try`. The type has its results alone.
    Try(BlockType),
    /// A handler of a legacy `try`. The local `caught` has the exception.
    Handler {
        results: BlockType,
        caught: u32,
        is_last: bool,
    },
}

/// The lowered body, as far as it is written.
pub struct ControlWriter<'a> {
    pub heap: &'a mut ModuleHeap,
    pub types: &'a mut TypeList,
    pub code: Code,
    /// `None` if the function has no safepoint.
    pub frame: Option<ShadowFrame>,
    /// Whether the body needs [`TAG`].
    pub throws: bool,
    blocks: Vec<OpenBlock>,
    /// Number of open blocks in the lowered body, the function included.
    open: u32,
    /// The local for the exception of a legacy handler, by the number of blocks around it.
    caught: Vec<Option<u32>>,
}

impl<'a> ControlWriter<'a> {
    pub fn new(heap: &'a mut ModuleHeap, types: &'a mut TypeList, code: Code) -> Self {
        let blocks = vec![OpenBlock { level: 1, kind: OpenBlockKind::Plain }];
        Self { heap, types, code, frame: None, throws: false, blocks, open: 1, caught: Vec::new() }
    }

    /// Opens a block with these lowered parameters and results.
    pub fn open(&mut self, operator: &Operator<'_>, params: &[ValType], results: &[ValType]) {
        let ty = self.block_type(params, results);
        let mut kind = OpenBlockKind::Plain;
        match operator {
            Operator::Loop { .. } => _ = self.code.sink().loop_(ty),
            Operator::If { .. } => _ = self.code.sink().if_(ty),
            Operator::Try { .. } => {
                self.code.sink().try_(ty);
                kind = OpenBlockKind::Try(self.block_type(&[], results));
                self.throws = true;
            }
            // The outer block is left with the results, and the inner one with an exception.
            Operator::TryTable { try_table } => {
                let landing = self.block_type(params, &[]);
                self.code.sink().block(ty).block(landing).try_table(ty, [Catch::All { label: 0 }]);
                self.open += 2;
                kind = OpenBlockKind::TryTable(try_table.catches.clone());
                self.throws = true;
            }
            _ => _ = self.code.sink().block(ty),
        }
        self.open += 1;
        self.blocks.push(OpenBlock { level: self.open, kind });
    }

    /// Writes the replacement of any other control operator. Returns `false` if there is none.
    pub fn control(&mut self, operator: &Operator<'_>) -> Result<bool, LowerError> {
        use Operator::*;
        match *operator {
            End => self.end(),
            Delegate { relative_depth } => {
                self.blocks.pop();
                self.open -= 1;
                let depth = self.depth(relative_depth);
                self.code.sink().delegate(depth);
            }
            Catch { tag_index } => self.handler(Some(tag_index)),
            CatchAll => self.handler(None),
            Throw { tag_index } => {
                self.heap.new_struct(&mut self.code, &self.heap.layout.tags[tag_index as usize]);
                self.throw();
            }
            ThrowRef => {
                self.heap.check_top(&mut self.code, Nullness::Nullable);
                self.throw();
            }
            Rethrow { relative_depth } => {
                let block = &self.blocks[self.blocks.len() - 1 - relative_depth as usize];
                if let OpenBlockKind::Handler { caught, .. } = block.kind {
                    self.code.push(&[caught]);
                }
                self.throw();
            }
            BrTable { ref targets } => {
                let depths = targets.targets().map(|target| Ok(self.depth(target?)));
                let depths = depths.collect::<Result<Vec<_>, LowerError>>()?;
                let default = self.depth(targets.default());
                self.code.sink().br_table(depths, default);
            }
            Br { relative_depth }
            | BrIf { relative_depth }
            | BrOnNull { relative_depth }
            | BrOnNonNull { relative_depth }
            | BrOnCast { relative_depth, .. }
            | BrOnCastFail { relative_depth, .. } => {
                self.branch(operator, self.depth(relative_depth));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn branch(&mut self, operator: &Operator<'_>, depth: u32) {
        let code = &mut self.code;
        match operator {
            Operator::BrIf { .. } => _ = code.sink().br_if(depth),
            Operator::BrOnNull { .. } => {
                let [top] = code.pop([I32]);
                code.push(&[top]).i32_eqz().br_if(depth).local_get(top);
            }
            Operator::BrOnNonNull { .. } => {
                let [top] = code.pop([I32]);
                code.push(&[top, top]).br_if(depth).drop();
            }
            Operator::BrOnCast { to_ref_type: ty, .. }
            | Operator::BrOnCastFail { to_ref_type: ty, .. } => {
                let [top] = code.pop([I32]);
                code.push(&[top, top]);
                self.heap.test(code, ty.heap_type(), Nullness::of(*ty));
                if matches!(operator, Operator::BrOnCastFail { .. }) {
                    code.sink().i32_eqz();
                }
                code.sink().br_if(depth);
            }
            _ => _ = code.sink().br(depth),
        }
    }

    fn end(&mut self) {
        let Some(OpenBlock { level, kind }) = self.blocks.pop() else { return };
        if let OpenBlockKind::Handler { is_last: false, .. } = kind {
            self.code.sink().else_().throw(TAG);
        }
        while self.open >= level {
            self.code.sink().end();
            self.open -= 1;
        }
        if let OpenBlockKind::TryTable(catches) = kind {
            self.code.sink().br(1).end();
            self.open -= 1;
            catches.into_iter().for_each(|catch| self.catch(catch));
            self.code.sink().throw(TAG).end();
            self.open -= 1;
        }
    }

    /// Writes one clause of a `try_table`.
    fn catch(&mut self, catch: wasmparser::Catch) {
        use wasmparser::Catch::{All, AllRef, One, OneRef};
        let (tag, label) = match catch {
            One { tag, label } | OneRef { tag, label } => (Some(tag), label),
            All { label } | AllRef { label } => (None, label),
        };
        if let Some(tag) = tag {
            self.unpack_if(tag, BlockType::Empty);
        }
        if matches!(catch, OneRef { .. } | AllRef { .. }) {
            self.code.sink().global_get(self.heap.thrown);
        }
        let depth = self.depth(label);
        self.code.sink().br(depth);
        if tag.is_some() {
            self.code.sink().end();
            self.open -= 1;
        }
    }

    /// Begins a handler of a legacy `try`. The handlers become a chain of `if` and `else`.
    fn handler(&mut self, tag: Option<u32>) {
        let around = self.blocks.len() - 1;
        let (results, caught) = match self.blocks[around].kind {
            OpenBlockKind::Try(results) => {
                self.caught.resize(self.caught.len().max(around + 1), None);
                let caught = *self.caught[around].get_or_insert_with(|| self.code.local(I32));
                self.code.sink().catch_all().global_get(self.heap.thrown).local_set(caught);
                if let Some(frame) = &mut self.frame {
                    frame.keep(&mut self.code, RootHolder::Local(caught), caught);
                }
                (results, caught)
            }
            OpenBlockKind::Handler { results, caught, .. } => {
                self.code.sink().else_();
                (results, caught)
            }
            OpenBlockKind::Plain | OpenBlockKind::TryTable(_) => return,
        };
        self.blocks[around].kind =
            OpenBlockKind::Handler { results, caught, is_last: tag.is_none() };
        if let Some(tag) = tag {
            self.unpack_if(tag, results);
        }
    }

    /// Opens an `if` for an exception with this tag, and pushes the exception's values.
    fn unpack_if(&mut self, tag: u32, ty: BlockType) {
        let (layout, heap) = (&self.heap.layout.tags[tag as usize], self.heap.runtime.heap);
        let sink = &mut self.code.sink();
        HeapField::word(0).load(sink.global_get(self.heap.thrown), heap);
        sink.i32_const(layout.descriptor()).i32_eq().if_(ty);
        self.open += 1;
        layout.fields.iter().for_each(|field| field.load(sink.global_get(self.heap.thrown), heap));
    }

    /// Throws the exception on the operand stack.
    fn throw(&mut self) {
        self.code.sink().global_set(self.heap.thrown).throw(TAG);
        self.throws = true;
    }

    /// Returns the depth in the lowered body of a label in the original one.
    fn depth(&self, depth: u32) -> u32 {
        self.open - self.blocks[self.blocks.len() - 1 - depth as usize].level
    }

    fn block_type(&mut self, params: &[ValType], results: &[ValType]) -> BlockType {
        match (params, results) {
            ([], []) => BlockType::Empty,
            ([], [one]) => BlockType::Result(*one),
            _ => BlockType::FunctionType(self.types.function(params, results)),
        }
    }
}
