//! The guest's memory, behind the adapter's. Each load and store of the guest gets the adapter's
//! size added to its static offset, which costs no gas. So the guest can grow its memory, and
//! cannot reach the adapter's.
//!
//! If there are several, each stays a memory of its own, and the lowering merges them.

use std::collections::BTreeMap;

use wasm_encoder::ValType::I32;
use wasm_encoder::{BlockType, FuncType, InstructionSink, MemorySection, MemoryType};

use super::error::{LinkError, LinkResult, LinkStop};
use super::output::LinkedModule;

pub const PAGE_BYTES: u32 = 65_536;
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

/// The memories of the linked module.
#[derive(Default)]
pub struct MemoryLayout {
    /// Whether each defined memory is one of the linked module.
    is_separate: bool,
    /// Pages before the memory of the instance that is linked next: 0 for the adapter.
    base_pages: u32,
    /// The memories that instances behind `base_pages` have defined.
    defined: Vec<wasmparser::MemoryType>,
    functions: BTreeMap<ShiftedOperator, u32>,
}

impl MemoryLayout {
    pub fn new(is_separate: bool) -> Self {
        Self { is_separate, ..Self::default() }
    }

    /// Returns the index of the memory in the linked module.
    pub fn define(&mut self, memory: wasmparser::MemoryType) -> LinkResult<u32> {
        if !self.is_separate && !self.defined.is_empty() {
            return Err(LinkStop::NeedsMemories);
        }
        let unsupported = match memory {
            _ if memory.shared => "shared memory",
            _ if memory.memory64 => "memory64",
            _ if memory.initial + u64::from(self.base_pages) > PAGES_MAX => {
                "an initial memory of 4 GiB"
            }
            _ => {
                self.defined.push(memory);
                return Ok(self.defined.len() as u32 - 1);
            }
        };
        Err(LinkError::Unsupported(unsupported).into())
    }

    /// Puts the memory of all later instances behind the one that is defined.
    pub fn begin_guest(&mut self) {
        if !self.is_separate {
            self.base_pages = self.defined.pop().map_or(0, |memory| memory.initial as u32);
        }
    }

    /// Pushes the pages of the guest's memory whose index is the first local.
    pub fn pages(&self, code: &mut InstructionSink<'_>) {
        for memory in 1..self.defined.len() as u32 {
            code.local_get(0).i32_const(memory.cast_signed()).i32_eq().if_(BlockType::Empty);
            code.memory_size(memory).return_().end();
        }
        code.memory_size(0).i32_const(self.base_pages.cast_signed()).i32_sub();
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

    pub fn section(&self) -> MemorySection {
        let base = u64::from(self.base_pages);
        let linked = |(initial, maximum): (u64, Option<u64>)| MemoryType {
            minimum: base + initial,
            maximum: Some(maximum.map_or(PAGES_MAX, |pages| PAGES_MAX.min(base + pages))),
            memory64: false,
            shared: false,
            page_size_log2: None,
        };
        let defined = self.defined.iter().map(|memory| (memory.initial, memory.maximum));
        let mut section = MemorySection::new();
        for pages in defined.chain(self.defined.is_empty().then_some((0, Some(0)))) {
            section.memory(linked(pages));
        }
        section
    }
}
