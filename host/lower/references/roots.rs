//! A function's frame on the shadow stack, where the collector finds its references.
//!
//! Objects never move, so the frame is only written. Each write to a local is copied to its slot.
//! An operand is copied before the first *safepoint*, an operator that may collect, that it lies
//! below. The function sets the stack's top before each safepoint. So it needs no epilogue, and an
//! exception may leave it anywhere.

use std::collections::HashMap;

use wasm_encoder::ValType::{self, I32};
use wasm_encoder::{BlockType, StorageType};

use super::layout::{HeapField, lowered};
use super::runtime::HeapRuntime;
use crate::code::Code;

/// Maximum bytes of a frame that are cleared by stores, and not by `memory.fill`.
const STORED_BYTES_MAX: u32 = 64;

/// The holder of a reference.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum RootHolder {
    Local(u32),
    /// The operand at this height of the operand stack.
    Operand(u32),
}

pub struct ShadowFrame {
    runtime: HeapRuntime,
    /// Locals with the addresses of the frame's start and end.
    start: u32,
    end: u32,
    slots: HashMap<RootHolder, u32>,
    /// The operands below this height are in their slots.
    pub rooted: u32,
    /// The heights of the operands whose slots are in use, in ascending order.
    kept: Vec<u32>,
}

impl ShadowFrame {
    pub fn new(runtime: HeapRuntime, code: &mut Code) -> Self {
        let (start, end) = (code.local(I32), code.local(I32));
        Self { runtime, start, end, slots: HashMap::new(), rooted: 0, kept: Vec::new() }
    }

    /// Copies the value of `local` to the slot of `holder`.
    pub fn keep(&mut self, code: &mut Code, holder: RootHolder, local: u32) {
        let next = 4 * self.slots.len() as u32;
        let slot = HeapField::word(*self.slots.entry(holder).or_insert(next));
        slot.store(&mut code.push(&[self.start, local]), self.runtime.stack);
    }

    /// Copies the references below `height` to their slots. `operands` has the types from
    /// [`ShadowFrame::rooted`] to the top of the operand stack.
    pub fn keep_operands(&mut self, code: &mut Code, operands: &[ValType], height: u32) {
        let below = &operands[..height.saturating_sub(self.rooted) as usize];
        if let Some(deepest) = below.iter().position(|ty| ty.is_reference()) {
            let types: Vec<_> = operands[deepest..].iter().map(|ty| lowered(*ty)).collect();
            let locals = code.pop_all(&types);
            for (index, local) in (deepest..below.len()).zip(&locals) {
                if below[index].is_reference() {
                    let height = *self.kept.push_mut(self.rooted + index as u32);
                    self.keep(code, RootHolder::Operand(height), *local);
                }
            }
            code.push(&locals);
        }
        self.rooted = self.rooted.max(height);
    }

    /// Clears the slots of operands that are gone, which would keep their objects alive.
    pub fn forget_operands(&mut self, code: &mut Code) {
        while let Some(height) = self.kept.pop_if(|height| *height >= self.rooted) {
            let slot = HeapField::word(self.slots[&RootHolder::Operand(height)]);
            slot.store(code.push(&[self.start]).i32_const(0), self.runtime.stack);
        }
    }

    /// Lets the collector see this frame, and callees begin theirs behind it.
    pub fn publish(&self, code: &mut Code) {
        code.push(&[self.end]).global_set(self.runtime.stack_top);
    }

    /// Gives the frame's place to the callee of a tail call.
    pub fn leave(&self, code: &mut Code) {
        code.push(&[self.start]).global_set(self.runtime.stack_top);
    }

    /// Writes the prologue, which makes room for the frame and clears it. An old value could be the
    /// address of an object that was collected.
    pub fn enter(&self, code: &mut Code) {
        let HeapRuntime { stack, stack_top, stack_end, grow_stack, .. } = self.runtime;
        let bytes = (4 * self.slots.len() as u32).next_multiple_of(8);
        let sink = &mut code.sink();
        sink.global_get(stack_top).local_tee(self.start);
        if bytes == 0 {
            sink.local_set(self.end);
            return;
        }
        sink.i32_const(bytes as i32).i32_add().local_tee(self.end).global_get(stack_end).i32_gt_u();
        sink.if_(BlockType::Empty).local_get(self.end).call(grow_stack).end();
        if bytes > STORED_BYTES_MAX {
            sink.local_get(self.start).i32_const(0).i32_const(bytes as i32).memory_fill(stack);
            return;
        }
        for offset in (0..bytes).step_by(8) {
            let pair = HeapField { ty: StorageType::Val(ValType::I64), offset };
            pair.store(sink.local_get(self.start).i64_const(0), stack);
        }
    }
}
