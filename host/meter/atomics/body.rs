//! Lowered body of one function. It is a block whose end is the trap for unaligned addresses:
//!
//! ```text
//! block $unaligned
//!   ...                        the body, with a `br_if $unaligned` before each access
//!   return
//! end
//! ...                          the trap
//! ```

use wasm_encoder::{BlockType, Encode as _, Function, InstructionSink, MemArg, ValType};
use wasmparser::{FunctionBody, Operator};

use super::PREFIX;
use super::operator::{self, Arithmetic, AtomicAction, AtomicForm, AtomicOperator};
use crate::error::MeterError;
use crate::module::val_type;
use crate::names::{UNALIGNED_ATOMIC, UNSHARED_WAIT};

/// Locals that the lowering adds where the code needs them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AddedLocal {
    Address,
    /// The last operand. `true` means `i64`.
    Value(bool),
    /// The second operand of a comparison.
    Expected(bool),
    Loaded(bool),
}

impl AddedLocal {
    const fn ty(self) -> ValType {
        match self {
            Self::Value(true) | Self::Expected(true) | Self::Loaded(true) => ValType::I64,
            _ => ValType::I32,
        }
    }
}

struct AtomicLowering {
    bytes: Vec<u8>,
    /// Number of open blocks in the original body, the function included.
    open: u32,
    /// Number of locals in the original body, parameters included.
    locals: u32,
    added: Vec<AddedLocal>,
    /// The global that names the trap.
    trap: u32,
}

/// Lowers the valid body of a function with so many parameters and locals.
pub fn lowered(body: &FunctionBody<'_>, locals: u32, trap: u32) -> Result<Function, MeterError> {
    let mut declared = Vec::new();
    for local in body.get_locals_reader()? {
        let (count, ty) = local?;
        declared.push((count, val_type(ty)));
    }
    let bytes = Vec::with_capacity(2 * body.range().len());
    let mut lowering = AtomicLowering { bytes, open: 1, locals, added: Vec::new(), trap };
    lowering.sink().block(BlockType::Empty);
    let (source, base) = (body.as_bytes(), body.range().start);
    let mut operators = body.get_operators_reader()?;
    while !operators.eof() {
        let start = operators.original_position() - base;
        let operator = operators.read()?;
        lowering.operator(&operator, &source[start..operators.original_position() - base])?;
    }
    declared.extend(lowering.added.iter().map(|local| (1, local.ty())));
    let mut function = Function::new(declared);
    function.raw(lowering.bytes);
    Ok(function)
}

impl AtomicLowering {
    fn sink(&mut self) -> InstructionSink<'_> {
        InstructionSink::new(&mut self.bytes)
    }

    /// Adds `operator`, whose encoding is `bytes`.
    fn operator(&mut self, operator: &Operator<'_>, bytes: &[u8]) -> Result<(), MeterError> {
        match operator {
            _ if bytes[0] == PREFIX => {
                if let Some(operator) = operator::read(bytes)? {
                    self.atomic(&operator);
                }
                return Ok(());
            }
            Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => self.open += 1,
            Operator::End => {
                self.open -= 1;
                if self.open == 0 {
                    self.sink().return_().end();
                    self.trap(UNALIGNED_ATOMIC);
                }
            }
            Operator::Br { relative_depth } => {
                let depth = self.depth(*relative_depth);
                self.sink().br(depth);
                return Ok(());
            }
            Operator::BrIf { relative_depth } => {
                let depth = self.depth(*relative_depth);
                self.sink().br_if(depth);
                return Ok(());
            }
            Operator::BrTable { targets } => {
                let depths = targets.targets().collect::<Result<Vec<u32>, _>>()?;
                let depths: Vec<u32> = depths.into_iter().map(|depth| self.depth(depth)).collect();
                let default = self.depth(targets.default());
                self.sink().br_table(depths, default);
                return Ok(());
            }
            _ => {}
        }
        self.bytes.extend(bytes);
        Ok(())
    }

    /// Returns the depth in the lowered body of a branch in the original one. The added block is
    /// between the function and all other blocks.
    fn depth(&self, depth: u32) -> u32 {
        depth + u32::from(depth + 1 == self.open)
    }

    /// Ends the guest with a trap that the engines do not have.
    fn trap(&mut self, trap: i64) {
        let global = self.trap;
        self.sink().i64_const(trap).global_set(global).unreachable();
    }

    fn local(&mut self, local: AddedLocal) -> u32 {
        let at = self.added.iter().position(|added| *added == local).unwrap_or_else(|| {
            self.added.push(local);
            self.added.len() - 1
        });
        self.locals + at as u32
    }

    fn get(&mut self, local: AddedLocal) {
        let local = self.local(local);
        self.sink().local_get(local);
    }

    fn set(&mut self, local: AddedLocal) {
        let local = self.local(local);
        self.sink().local_set(local);
    }

    fn load(&mut self, operator: &AtomicOperator) {
        (operator.form.load)(operator.access()).encode(&mut self.bytes);
    }

    fn store(&mut self, operator: &AtomicOperator) {
        (operator.form.store)(operator.access()).encode(&mut self.bytes);
    }

    /// Pops the address, and traps unless it is a multiple of the width. That is so even if the
    /// address is out of bounds, as in wasmtime.
    fn set_address(&mut self, operator: &AtomicOperator) {
        let address = self.local(AddedLocal::Address);
        let AtomicOperator { form: AtomicForm { bytes, .. }, offset, .. } = operator;
        let (mask, unaligned) = (*bytes as i32 - 1, self.open - 1);
        let mut sink = self.sink();
        if mask == 0 {
            sink.local_set(address);
            return;
        }
        sink.local_tee(address);
        let offset = *offset as i32 & mask;
        if offset != 0 {
            sink.i32_const(offset).i32_add();
        }
        sink.i32_const(mask).i32_and().br_if(unaligned);
    }

    /// Adds the code of an operator. Its operands are on the stack.
    fn atomic(&mut self, operator: &AtomicOperator) {
        use AddedLocal::{Address, Expected, Loaded, Value};
        let is_long = operator.form.is_long;
        match operator.action {
            // No thread waits at an unshared memory.
            AtomicAction::Notify => {
                self.sink().drop();
                self.set_address(operator);
                self.get(Address);
                self.load(operator);
                self.sink().drop().i32_const(0);
            }
            AtomicAction::Wait => {
                self.sink().drop().drop();
                self.set_address(operator);
                self.get(Address);
                self.load(operator);
                self.trap(UNSHARED_WAIT);
            }
            AtomicAction::Load => {
                self.set_address(operator);
                self.get(Address);
                self.load(operator);
            }
            AtomicAction::Store => {
                self.set(Value(is_long));
                self.set_address(operator);
                self.get(Address);
                self.get(Value(is_long));
                self.store(operator);
            }
            AtomicAction::Modify(arithmetic) => {
                self.set(Value(is_long));
                self.set_address(operator);
                self.get(Address);
                self.get(Address);
                self.load(operator);
                let loaded = self.local(Loaded(is_long));
                self.sink().local_tee(loaded);
                self.get(Value(is_long));
                self.modify(arithmetic, is_long);
                self.store(operator);
                self.sink().local_get(loaded);
            }
            AtomicAction::Exchange => {
                self.set(Value(is_long));
                self.set_address(operator);
                self.get(Address);
                self.load(operator);
                self.get(Address);
                self.get(Value(is_long));
                self.store(operator);
            }
            AtomicAction::CompareExchange => {
                self.set(Value(is_long));
                self.set(Expected(is_long));
                self.set_address(operator);
                self.get(Address);
                self.get(Value(is_long));
                self.get(Address);
                self.load(operator);
                let loaded = self.local(Loaded(is_long));
                self.sink().local_tee(loaded).local_get(loaded);
                self.get(Expected(is_long));
                self.is_equal(operator.form);
                // Without a match, the store changes nothing.
                self.sink().select();
                self.store(operator);
                self.sink().local_get(loaded);
            }
        }
    }

    fn modify(&mut self, arithmetic: Arithmetic, is_long: bool) {
        let mut sink = self.sink();
        match (arithmetic, is_long) {
            (Arithmetic::Add, false) => sink.i32_add(),
            (Arithmetic::Add, true) => sink.i64_add(),
            (Arithmetic::Subtract, false) => sink.i32_sub(),
            (Arithmetic::Subtract, true) => sink.i64_sub(),
            (Arithmetic::And, false) => sink.i32_and(),
            (Arithmetic::And, true) => sink.i64_and(),
            (Arithmetic::Or, false) => sink.i32_or(),
            (Arithmetic::Or, true) => sink.i64_or(),
            (Arithmetic::Xor, false) => sink.i32_xor(),
            (Arithmetic::Xor, true) => sink.i64_xor(),
        };
    }

    /// Compares a loaded value with an expected one, of which only the width of `form` counts.
    fn is_equal(&mut self, form: &AtomicForm) {
        let mask = u64::MAX >> (64 - 8 * form.bytes);
        let mut sink = self.sink();
        match (form.is_long, form.bytes) {
            (true, 8) => sink.i64_eq(),
            (true, _) => sink.i64_const(mask as i64).i64_and().i64_eq(),
            (false, 4) => sink.i32_eq(),
            (false, _) => sink.i32_const(mask as i32).i32_and().i32_eq(),
        };
    }
}

impl AtomicOperator {
    fn access(&self) -> MemArg {
        let align = self.form.bytes.trailing_zeros();
        MemArg { offset: self.offset.into(), align, memory_index: 0 }
    }
}
