//! Lowered body of one function. Each `try` becomes two blocks. The inner one ends where an
//! exception lands: there, tests of the tag select the handler. The outer one is the target of
//! branches to the `try`.
//!
//! ```text
//! block $try                   a branch to the `try` leads to the end of this block
//!   block $landing             an exception leads to the end of this one
//!     ...                      the body
//!     br $try
//!   end
//!   ...                        the tests of the tag, with a branch to each handler
//!   br $landing of the enclosing `try`
//! end
//! ```

use wasm_encoder::{BlockType, Function, InstructionSink, ValType};
use wasmparser::{Catch, FuncValidator, FunctionBody, Operator, RefType, ValidatorResources};

use super::{ExceptionLowering, is_exception, lowered_type};
use crate::error::MeterError;

/// Bits that the value of an exception is above its tag.
const VALUE_SHIFT: i64 = 32;

/// Lowers `body`, and adds it to the code of `module`.
pub fn lower(
    module: &mut ExceptionLowering,
    validator: &mut FuncValidator<ValidatorResources>,
    body: &FunctionBody<'_>,
) -> Result<(), MeterError> {
    let mut locals = Vec::new();
    let mut declared = body.get_locals_reader()?;
    for _ in 0..declared.get_count() {
        let offset = declared.original_position();
        let (count, ty) = declared.read()?;
        validator.define_locals(offset, count, ty)?;
        locals.push((count, lowered_type(ty)));
    }
    let throws = module.throwing[validator.index() as usize];
    let mut lowering = BodyLowering {
        module,
        bytes: Vec::with_capacity(body.range().len()),
        frames: Vec::new(),
        open: 1,
        throws,
        caught: Vec::new(),
        catching: 0,
        next_local: validator.len_locals(),
    };
    lowering.begin();
    let (source, base) = (body.as_bytes(), body.range().start);
    let mut operators = body.get_operators_reader()?;
    while !operators.eof() {
        let start = operators.original_position();
        let operator = operators.read()?;
        let top = validator.get_operand_type(0).flatten();
        validator.op(start, &operator)?;
        if !lowering.replace(&operator, top, start)? {
            lowering.bytes.extend(&source[start - base..operators.original_position() - base]);
        }
        if lowering.frames.is_empty() {
            lowering.end(validator.index());
        }
    }
    operators.finish()?;
    let BodyLowering { bytes, caught, .. } = lowering;
    locals.extend(caught.iter().map(|_| (1, ValType::I64)));
    let mut function = Function::new(locals);
    function.raw(bytes);
    module.sections.code.function(&function);
    Ok(())
}

/// A block of the original body. Blocks of the lowered body have numbers: the function is 0, and
/// each block inside another has the next number.
struct TryFrame {
    kind: TryPart,
    /// The block that a branch to this one leads to.
    target: u32,
    /// The block whose end handles exceptions from this one.
    handler: u32,
}

enum TryPart {
    /// Any other block.
    Plain,
    /// The body of a `try_table`, and its handlers.
    Table(Vec<Catch>),
    /// The body of a legacy `try`.
    Body,
    /// A legacy `catch`, and the local with the exception for `rethrow`.
    Catch(u32),
    /// A legacy `catch_all`, and the same local.
    CatchAll(u32),
}

struct BodyLowering<'a> {
    module: &'a mut ExceptionLowering,
    bytes: Vec<u8>,
    /// The open blocks of the original body.
    frames: Vec<TryFrame>,
    /// Number of open blocks in the lowered body, which is also the number of the next one.
    open: u32,
    /// Whether an exception can leave the function.
    throws: bool,
    /// Locals for `rethrow`. Each holds the exception that one level of legacy `catch` handles.
    caught: Vec<u32>,
    /// Number of open legacy handlers.
    catching: usize,
    next_local: u32,
}

impl BodyLowering<'_> {
    /// Opens the function. Exceptions that leave it lead to the end of its first block.
    fn begin(&mut self) {
        self.frames.push(TryFrame { kind: TryPart::Plain, target: 0, handler: self.open });
        if self.throws {
            self.sink().block(BlockType::Empty);
            self.open += 1;
        }
    }

    /// Ends the function. After an exception, it returns zeros, which the caller ignores.
    fn end(&mut self, function: u32) {
        if self.throws {
            self.sink().return_().end();
            let ty = self.module.functions[function as usize] as usize;
            let results: Vec<ValType> =
                self.module.types[ty].results().iter().map(|ty| lowered_type(*ty)).collect();
            results.into_iter().for_each(|ty| zero(&mut self.sink(), ty));
        }
        self.sink().end();
    }

    fn sink(&mut self) -> InstructionSink<'_> {
        InstructionSink::new(&mut self.bytes)
    }

    /// Returns the depth for a branch to a block of the lowered body.
    const fn depth(&self, block: u32) -> u32 {
        self.open - 1 - block
    }

    /// Returns the block of the original body at this depth.
    fn frame(&self, depth: u32) -> &TryFrame {
        &self.frames[self.frames.len() - 1 - depth as usize]
    }

    /// Returns the depth in the lowered body of a branch in the original one.
    fn branch(&self, depth: u32) -> u32 {
        self.depth(self.frame(depth).target)
    }

    /// Returns the depth of the handler for an exception at this point.
    fn handler(&self) -> u32 {
        self.depth(self.frame(0).handler)
    }

    fn enter(&mut self, kind: TryPart, handler: u32) {
        self.frames.push(TryFrame { kind, target: self.open, handler });
        self.open += 1;
    }

    /// Opens the two blocks of a `try`.
    fn enter_try(&mut self, ty: wasmparser::BlockType, kind: TryPart) {
        let outer = self.block_type(ty);
        let inner = match ty {
            wasmparser::BlockType::FuncType(ty) => {
                let params = self.module.types[ty as usize].params();
                let params: Vec<ValType> = params.iter().map(|ty| lowered_type(*ty)).collect();
                match params.is_empty() {
                    true => BlockType::Empty,
                    false => BlockType::FunctionType(self.module.type_of_params(params)),
                }
            }
            _ => BlockType::Empty,
        };
        self.sink().block(outer).block(inner);
        self.enter(kind, self.open + 1);
        self.open += 1;
    }

    /// Ends a part of a `try` whose result leaves the `try`. `target` is the block of the `try`.
    fn leave_part(&mut self, target: u32) {
        let depth = self.depth(target);
        self.sink().br(depth).end();
        self.open -= 1;
    }

    /// Ends the innermost block.
    fn leave(&mut self) {
        let Some(TryFrame { kind, target, .. }) = self.frames.pop() else { return };
        match kind {
            // `BodyLowering::end` ends the function.
            TryPart::Plain if self.frames.is_empty() => return,
            TryPart::Plain => {}
            TryPart::Table(catches) => {
                self.leave_part(target);
                self.select(&catches);
            }
            TryPart::Body => {
                self.leave_part(target);
                self.raise();
            }
            TryPart::Catch(_) => {
                self.catching -= 1;
                self.leave_part(target);
                self.raise();
            }
            TryPart::CatchAll(_) => self.catching -= 1,
        }
        self.sink().end();
        self.open -= 1;
    }

    /// Branches to the handler for the pending exception.
    fn raise(&mut self) {
        self.raise_to(self.frame(0).handler);
    }

    fn raise_to(&mut self, handler: u32) {
        if self.throws {
            let handler = self.depth(handler);
            self.sink().br(handler);
        } else {
            // No exception lands in this function.
            self.sink().unreachable();
        }
    }

    /// Tests whether the last call threw.
    fn check(&mut self) {
        let (pending, handler) = (self.module.pending, self.handler());
        self.sink().global_get(pending).i32_wrap_i64().br_if(handler);
    }

    /// Branches to the first handler of a `try_table` that fits the pending exception.
    fn select(&mut self, catches: &[Catch]) {
        for catch in catches {
            let (tag, label, has_reference) = match *catch {
                Catch::One { tag, label } => (Some(tag), label, false),
                Catch::OneRef { tag, label } => (Some(tag), label, true),
                Catch::All { label } => (None, label, false),
                Catch::AllRef { label } => (None, label, true),
            };
            if let Some(tag) = tag {
                self.begin_if_caught(tag);
            }
            if has_reference {
                let pending = self.module.pending;
                self.sink().global_get(pending);
            }
            self.clear();
            let depth = self.branch(label);
            self.sink().br(depth);
            if tag.is_none() {
                return;
            }
            self.sink().end();
            self.open -= 1;
        }
        self.raise();
    }

    /// Begins an `if` that runs for a pending exception with this tag, and pushes its value.
    fn begin_if_caught(&mut self, tag: u32) {
        let (pending, has_value) = (self.module.pending, self.module.tags[tag as usize]);
        let mut sink = self.sink();
        sink.global_get(pending).i32_wrap_i64().i32_const(tag as i32 + 1).i32_eq();
        sink.if_(BlockType::Empty);
        if has_value {
            sink.global_get(pending).i64_const(VALUE_SHIFT).i64_shr_u().i32_wrap_i64();
        }
        self.open += 1;
    }

    fn clear(&mut self) {
        let pending = self.module.pending;
        self.sink().i64_const(0).global_set(pending);
    }

    /// Ends the part of a legacy `try` before a `catch` or `catch_all`. Returns the local for its
    /// `rethrow`.
    fn leave_before_catch(&mut self) -> u32 {
        let outer = self.frame(1).handler;
        let at = self.frames.len() - 1;
        self.frames[at].handler = outer;
        self.leave_part(self.frames[at].target);
        if let TryPart::Catch(local) = self.frames[at].kind {
            return local;
        }
        // A nested handler may clear the global before `rethrow`, so each level needs a local.
        if self.caught.len() == self.catching {
            self.caught.push(self.next_local);
            self.next_local += 1;
        }
        let (pending, local) = (self.module.pending, self.caught[self.catching]);
        self.sink().global_get(pending).local_set(local);
        self.catching += 1;
        local
    }

    fn block_type(&self, ty: wasmparser::BlockType) -> BlockType {
        match ty {
            wasmparser::BlockType::Empty => BlockType::Empty,
            wasmparser::BlockType::Type(ty) => BlockType::Result(lowered_type(ty)),
            wasmparser::BlockType::FuncType(ty) => BlockType::FunctionType(ty),
        }
    }

    fn set_kind(&mut self, kind: TryPart) {
        if let Some(frame) = self.frames.last_mut() {
            frame.kind = kind;
        }
    }

    /// Writes the replacement of `operator`. Returns `false` if the operator stays as it is. `top`
    /// is the type of the last operand, if there is one.
    fn replace(
        &mut self,
        operator: &Operator<'_>,
        top: Option<wasmparser::ValType>,
        offset: usize,
    ) -> Result<bool, MeterError> {
        let pending = self.module.pending;
        match operator {
            Operator::Block { blockty } => {
                let ty = self.block_type(*blockty);
                self.sink().block(ty);
                self.enter(TryPart::Plain, self.frame(0).handler);
            }
            Operator::Loop { blockty } => {
                let ty = self.block_type(*blockty);
                self.sink().loop_(ty);
                self.enter(TryPart::Plain, self.frame(0).handler);
            }
            Operator::If { blockty } => {
                let ty = self.block_type(*blockty);
                self.sink().if_(ty);
                self.enter(TryPart::Plain, self.frame(0).handler);
            }
            Operator::TryTable { try_table } => {
                self.enter_try(try_table.ty, TryPart::Table(try_table.catches.clone()));
            }
            Operator::Try { blockty } => self.enter_try(*blockty, TryPart::Body),
            Operator::Catch { tag_index } => {
                let local = self.leave_before_catch();
                self.set_kind(TryPart::Catch(local));
                self.begin_if_caught(*tag_index);
                self.clear();
            }
            Operator::CatchAll => {
                let local = self.leave_before_catch();
                self.set_kind(TryPart::CatchAll(local));
                self.clear();
            }
            Operator::Delegate { relative_depth } => {
                let Some(TryFrame { target, .. }) = self.frames.pop() else { return Ok(true) };
                self.leave_part(target);
                // The label names a block, whose own handler takes the exception.
                let handler = self.frame(*relative_depth).handler;
                self.raise_to(handler);
                self.sink().end();
                self.open -= 1;
            }
            Operator::End => self.leave(),
            Operator::Throw { tag_index } => {
                let (tag, has_value) =
                    (i64::from(*tag_index) + 1, self.module.tags[*tag_index as usize]);
                let mut sink = self.sink();
                if has_value {
                    sink.i64_extend_i32_u()
                        .i64_const(VALUE_SHIFT)
                        .i64_shl()
                        .i64_const(tag)
                        .i64_or();
                } else {
                    sink.i64_const(tag);
                }
                sink.global_set(pending);
                self.raise();
            }
            Operator::ThrowRef => {
                self.sink().global_set(pending);
                self.check();
                // A null reference is no exception: the standard demands a trap.
                self.sink().unreachable();
            }
            Operator::Rethrow { relative_depth } => {
                if let TryPart::Catch(local) | TryPart::CatchAll(local) =
                    self.frame(*relative_depth).kind
                {
                    self.sink().local_get(local).global_set(pending);
                }
                self.raise();
            }
            Operator::Call { function_index } => {
                self.sink().call(*function_index);
                if self.module.throwing[*function_index as usize] {
                    self.check();
                }
            }
            Operator::CallIndirect { type_index, table_index } => {
                self.module.signature_stays_local(*type_index, offset)?;
                self.sink().call_indirect(*table_index, *type_index);
                self.check();
            }
            Operator::Br { relative_depth } => {
                let depth = self.branch(*relative_depth);
                self.sink().br(depth);
            }
            Operator::BrIf { relative_depth } => {
                let depth = self.branch(*relative_depth);
                self.sink().br_if(depth);
            }
            Operator::BrTable { targets } => {
                let depths = targets.targets().collect::<Result<Vec<u32>, _>>()?;
                let depths: Vec<u32> = depths.into_iter().map(|depth| self.branch(depth)).collect();
                let default = self.branch(targets.default());
                self.sink().br_table(depths, default);
            }
            Operator::RefNull { hty }
                if RefType::new(true, *hty).is_some_and(|ty| is_exception(ty.into())) =>
            {
                self.sink().i64_const(0);
            }
            Operator::RefIsNull if top.is_some_and(is_exception) => {
                self.sink().i64_eqz();
            }
            Operator::TypedSelect { ty } => {
                self.sink().typed_select(lowered_type(*ty));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

fn zero(sink: &mut InstructionSink<'_>, ty: ValType) {
    match ty {
        ValType::I32 => sink.i32_const(0),
        ValType::I64 => sink.i64_const(0),
        ValType::F32 => sink.f32_const(0.0.into()),
        ValType::F64 => sink.f64_const(0.0.into()),
        ValType::V128 => sink.v128_const(0),
        ValType::Ref(ty) => sink.ref_null(ty.heap_type),
    };
}
