//! The guest's memory, behind the adapter's. Each load and store of the guest gets the adapter's
//! size added to its static offset, which costs no gas. So the guest can grow its memory, and
//! cannot reach the adapter's.

use std::collections::BTreeMap;

use wasm_encoder::ValType::I32;
use wasm_encoder::{FuncType, InstructionSink, MemoryType};

use super::error::{LinkError, LinkResult};
use super::output::LinkedModule;

const PAGE_BYTES: u32 = 65_536;
/// One page less than 4 GiB, so that the highest address is out of bounds. That address replaces
/// each one that would wrap around.
const PAGES_MAX: u64 = 65_535;

/// An operator whose operands or result depend on where the memory begins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShiftedOperator {
    Size,
    Grow,
    Copy,
    Fill,
    /// `memory.init` of this segment.
    Init(u32),
}

/// The only memory of the linked module.
#[derive(Default)]
pub struct MemoryLayout {
    /// Pages before the memory of the instance that is linked next: 0 for the adapter.
    base_pages: u32,
    /// The memory that an instance behind `base_pages` has defined.
    defined: Option<wasmparser::MemoryType>,
    functions: BTreeMap<ShiftedOperator, u32>,
}

impl MemoryLayout {
    pub fn define(&mut self, memory: wasmparser::MemoryType) -> LinkResult<()> {
        if self.defined.replace(memory).is_some() {
            return Err(LinkError::Unsupported("more than one memory"));
        }
        if memory.shared {
            return Err(LinkError::Unsupported("shared memory"));
        }
        if memory.initial + u64::from(self.base_pages) > PAGES_MAX {
            return Err(LinkError::Unsupported("an initial memory of 4 GiB"));
        }
        Ok(())
    }

    /// Puts the memory of all later instances behind the one that is defined.
    pub fn begin_guest(&mut self) {
        self.base_pages = self.defined.take().map_or(0, |memory| memory.initial as u32);
    }

    pub const fn is_shifted(&self) -> bool {
        self.base_pages > 0
    }

    /// Returns the linked module's address for one of the guest.
    pub const fn shift(&self, address: u32) -> u32 {
        address.saturating_add(self.base_pages * PAGE_BYTES)
    }

    /// Returns the function that replaces an operator of the guest.
    pub fn function(&mut self, operator: ShiftedOperator, output: &mut LinkedModule<'_>) -> u32 {
        let (pages, base) = (self.base_pages.cast_signed(), self.shift(0).cast_signed());
        let address = |code: &mut InstructionSink<'_>, local| {
            code.local_get(local).i32_const(base).i32_add().i32_const(-1);
            code.local_get(local).i32_const(-base).i32_lt_u().select();
        };
        let bulk = FuncType::new([I32; 3], []);
        *self.functions.entry(operator).or_insert_with(|| match operator {
            ShiftedOperator::Size => output.generate(&FuncType::new([], [I32]), |code| {
                code.memory_size(0).i32_const(pages).i32_sub();
            }),
            ShiftedOperator::Grow => output.generate(&FuncType::new([I32], [I32]), |code| {
                code.local_get(0).memory_grow(0).local_tee(0).i32_const(pages).i32_sub();
                code.i32_const(-1).local_get(0).i32_const(-1).i32_ne().select();
            }),
            ShiftedOperator::Copy => output.generate(&bulk, |code| {
                address(code, 0);
                address(code, 1);
                code.local_get(2).memory_copy(0, 0);
            }),
            ShiftedOperator::Fill => output.generate(&bulk, |code| {
                address(code, 0);
                code.local_get(1).local_get(2).memory_fill(0);
            }),
            ShiftedOperator::Init(segment) => output.generate(&bulk, |code| {
                address(code, 0);
                code.local_get(1).local_get(2).memory_init(0, segment);
            }),
        })
    }

    /// Returns the type of the memory that holds both.
    pub fn linked_type(&self) -> MemoryType {
        let (initial, maximum) =
            self.defined.map_or((0, Some(0)), |memory| (memory.initial, memory.maximum));
        let base = u64::from(self.base_pages);
        MemoryType {
            minimum: base + initial,
            maximum: Some(maximum.map_or(PAGES_MAX, |pages| PAGES_MAX.min(base + pages))),
            memory64: false,
            shared: false,
            page_size_log2: None,
        }
    }
}
