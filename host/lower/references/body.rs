//! Lowering of one body. A validator walks along, and tells the types of the operands.

use wasm_encoder::reencode::{Reencode as _, RoundtripReencoder};
use wasm_encoder::{FuncType, ValType};
use wasmparser::{BlockType, FuncValidator, FunctionBody, Operator, ValidatorResources};

use super::control::ControlWriter;
use super::heap::{ModuleHeap, Nullness};
use super::layout::{HeapField, SLOT, lowered, lowered_signature};
use super::roots::{RootHolder, ShadowFrame};
use super::runtime::FUNCTIONS;
use crate::code::{Code, each_operator};
use crate::error::{LowerError, check_code};
use crate::module::TypeList;

/// The parts of the module that all bodies share.
pub struct BodyContext<'a> {
    pub heap: &'a mut ModuleHeap,
    pub original_types: &'a TypeList,
    pub types: &'a mut TypeList,
    pub imports: u32,
    /// Whether a body has thrown or caught an exception.
    pub throws: bool,
    pub written: usize,
}

impl BodyContext<'_> {
    /// Returns the lowered form of a valid body.
    pub fn lower(
        &mut self,
        mut validator: FuncValidator<ValidatorResources>,
        body: &FunctionBody<'_>,
    ) -> Result<Vec<u8>, LowerError> {
        let ty = self.heap.function_types[validator.index() as usize];
        let params = self.original_types.signature(ty).params();
        validator.read_locals(&mut body.get_binary_reader())?;
        let (runtime, imports) = (self.heap.runtime, self.imports);
        let code = Code::with_locals_of(params.len(), body, lowered)?;
        let mut out = ControlWriter::new(self.heap, self.types, code);
        each_operator(body, |operator, _| {
            if out.frame.is_none() && safepoint(&operator, imports).is_some() {
                out.frame = Some(ShadowFrame::new(runtime, &mut out.code));
            }
            Ok(())
        })?;
        if let Some(frame) = &mut out.frame {
            for (local, _) in (0..).zip(params).filter(|(_, ty)| ty.is_reference()) {
                frame.keep(&mut out.code, RootHolder::Local(local), local);
            }
        }
        let types = self.original_types;
        let mut walk = ReferenceWalk { out, validator, types, imports, skipped: 0 };
        each_operator(body, |operator, encoded| {
            if walk.is_reachable(&operator) {
                walk.operator(&operator, encoded)?;
                walk.validator.op(body.range().start, &operator)?;
                walk.forget_operands();
            }
            check_code(self.written + walk.out.code.bytes.len())
        })?;
        let ControlWriter { mut code, frame, throws, .. } = walk.out;
        if let Some(frame) = frame {
            code.prepend(|code| frame.enter(code));
        }
        self.throws |= throws;
        self.written += code.bytes.len();
        Ok(code.finish())
    }
}

/// An operator during which the collector may run.
enum Safepoint {
    /// The callee keeps its arguments itself.
    Call,
    /// The operands are stored after the allocation, so they must outlive it.
    Allocation,
}

const fn safepoint(operator: &Operator<'_>, imports: u32) -> Option<Safepoint> {
    use Operator::*;
    match operator {
        Call { function_index } if *function_index < imports => None,
        Call { .. } | CallIndirect { .. } | CallRef { .. } => Some(Safepoint::Call),
        StructNew { .. }
        | StructNewDefault { .. }
        | ArrayNew { .. }
        | ArrayNewDefault { .. }
        | ArrayNewFixed { .. }
        | ArrayNewData { .. }
        | ArrayNewElem { .. }
        | TableGrow { .. }
        | Throw { .. } => Some(Safepoint::Allocation),
        _ => None,
    }
}

/// Returns the type of the block that `operator` opens.
const fn opened(operator: &Operator<'_>) -> Option<BlockType> {
    use Operator::{Block, If, Loop, Try, TryTable};
    match operator {
        Block { blockty } | Loop { blockty } | If { blockty } | Try { blockty } => Some(*blockty),
        TryTable { try_table } => Some(try_table.ty),
        _ => None,
    }
}

/// Returns whether `operator` ends a block, or one of its arms.
const fn ends_arm(operator: &Operator<'_>) -> bool {
    use Operator::{Catch, CatchAll, Delegate, Else, End};
    matches!(operator, End | Delegate { .. } | Else | Catch { .. } | CatchAll)
}

struct ReferenceWalk<'a> {
    out: ControlWriter<'a>,
    /// The state before the current operator.
    validator: FuncValidator<ValidatorResources>,
    types: &'a TypeList,
    imports: u32,
    /// Open blocks within unreachable code.
    skipped: u32,
}

impl ReferenceWalk<'_> {
    /// Returns whether `operator` is lowered. Unreachable code is left out: its operands have no
    /// types.
    fn is_reachable(&mut self, operator: &Operator<'_>) -> bool {
        let is_dead = self.validator.get_control_frame(0).is_some_and(|frame| frame.unreachable);
        if !is_dead || (self.skipped == 0 && ends_arm(operator)) {
            return true;
        }
        match operator {
            Operator::End | Operator::Delegate { .. } => self.skipped -= 1,
            _ => self.skipped += u32::from(opened(operator).is_some()),
        }
        false
    }

    fn operator(&mut self, operator: &Operator<'_>, encoded: &[u8]) -> Result<(), LowerError> {
        use Operator::{LocalSet, LocalTee};
        self.keep_operands(operator)?;
        if let Some(ty) = opened(operator) {
            let ty = match ty {
                BlockType::Empty => FuncType::new([], []),
                BlockType::Type(ty) => {
                    FuncType::new([], [lowered(RoundtripReencoder.val_type(ty)?)])
                }
                BlockType::FuncType(ty) => lowered_signature(self.types.signature(ty)),
            };
            self.out.open(operator, ty.params(), ty.results());
            return Ok(());
        }
        let depth = usize::from(matches!(operator, Operator::StructSet { .. }));
        let object = match self.validator.get_operand_type(depth) {
            Some(Some(wasmparser::ValType::Ref(ty))) => Nullness::of(ty),
            _ => Nullness::Nullable,
        };
        let is_replaced = self.call(operator)
            || self.out.control(operator)?
            || self.out.heap.operator(&mut self.out.code, operator, object);
        if !is_replaced {
            self.out.code.bytes.extend(encoded);
        }
        if let LocalSet { local_index: local } | LocalTee { local_index: local } = *operator
            && self.validator.get_local_type(local).is_some_and(|ty| ty.is_reference_type())
            && let Some(frame) = &mut self.out.frame
        {
            frame.keep(&mut self.out.code, RootHolder::Local(local), local);
        }
        Ok(())
    }

    /// Copies the references that must outlive `operator` to the frame. Code in a block cannot
    /// reach the operands below it, so these are copied where the block opens.
    fn keep_operands(&mut self, operator: &Operator<'_>) -> Result<(), LowerError> {
        let Some(frame) = &mut self.out.frame else { return Ok(()) };
        let (validator, code) = (&self.validator, &mut self.out.code);
        let height = validator.operand_stack_height();
        let untouched = match validator.get_control_frame(0) {
            Some(block) if ends_arm(operator) => block.height as u32,
            _ => height - operator.operator_arity(validator).map_or(0, |(pops, _)| pops),
        };
        let safepoint = safepoint(operator, self.imports);
        if safepoint.is_some() || opened(operator).is_some() {
            let mut operands: Vec<ValType> = Vec::new();
            for depth in (0..height - frame.rooted).rev() {
                let ty = validator.get_operand_type(depth as usize).flatten();
                operands.push(match ty {
                    None | Some(wasmparser::ValType::Ref(_)) => ValType::FUNCREF,
                    Some(number) => RoundtripReencoder.val_type(number)?,
                });
            }
            let kept =
                if matches!(safepoint, Some(Safepoint::Allocation)) { height } else { untouched };
            frame.keep_operands(code, &operands, kept);
        }
        frame.rooted = frame.rooted.min(untouched);
        match operator {
            _ if safepoint.is_some() => frame.publish(code),
            Operator::ReturnCall { .. }
            | Operator::ReturnCallIndirect { .. }
            | Operator::ReturnCallRef { .. } => frame.leave(code),
            _ => {}
        }
        Ok(())
    }

    fn forget_operands(&mut self) {
        if let Some(frame) = &mut self.out.frame
            && self.validator.get_control_frame(0).is_some_and(|block| !block.unreachable)
        {
            frame.forget_operands(&mut self.out.code);
        }
    }

    /// Writes a call by a table or a reference. Returns `false` for other operators.
    fn call(&mut self, operator: &Operator<'_>) -> bool {
        use Operator::{CallIndirect, CallRef, ReturnCallIndirect, ReturnCallRef};
        let (heap, sink) = (&self.out.heap, &mut self.out.code.sink());
        let ty = match *operator {
            CallRef { type_index } | ReturnCallRef { type_index } => {
                HeapField::word(SLOT).load(sink, heap.runtime.heap);
                type_index
            }
            CallIndirect { type_index, table_index }
            | ReturnCallIndirect { type_index, table_index } => {
                let descriptors = &heap.layout_of(type_index).descriptors;
                sink.global_get(heap.tables[table_index as usize].global);
                sink.i32_const(descriptors.start as i32).i32_const(descriptors.len() as i32);
                sink.call(heap.runtime.callee);
                type_index
            }
            _ => return false,
        };
        let ty = lowered_signature(self.types.signature(ty));
        let ty = self.out.types.function(ty.params(), ty.results());
        match operator {
            CallRef { .. } | CallIndirect { .. } => sink.call_indirect(FUNCTIONS, ty),
            _ => sink.return_call_indirect(FUNCTIONS, ty),
        };
        true
    }
}
