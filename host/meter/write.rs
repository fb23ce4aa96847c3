//! Writer of the rewritten body: the module's own operators, with the meter's code between them.

mod canonical;
mod charge;
mod inner_loop;

use wasm_encoder::reencode::Reencode as _;
use wasm_encoder::{
    BlockType, BranchHint, CodeSection, Encode as _, Function, Instruction, InstructionSink,
    ValType,
};
use wasmparser::{FunctionBody, Operator};

use self::inner_loop::{InnerLoop, is_inner_loop};
use super::bulk::{self, Bulk};
use super::error::MeterError;
use super::gas::Charge;
use super::live_across_call::{Lookahead, Preserved};
use super::module::{CodeOrigin, Meter, val_type};
use super::schedule::{BYTES_SHIFT, ELEMENT, ELEMENTS_SHIFT, PAGE};
use super::stack::measured_frame_bytes;
use super::walk::{BodyFindings, BodyWalk};

/// Writes one body of a function of type `ty`.
pub fn body(
    meter: &mut Meter,
    ty: u32,
    body: &FunctionBody<'_>,
    to: &mut CodeSection,
) -> Result<(), MeterError> {
    let mut locals = Vec::new();
    for declared in body.get_locals_reader()? {
        let (count, ty) = declared?;
        locals.push((count, val_type(ty)));
    }
    let declared: usize = locals.iter().map(|(count, _)| *count as usize).sum();
    let mut reader = body.get_operators_reader()?;
    let (mut operators, mut starts) = (Vec::new(), Vec::new());
    while !reader.eof() {
        starts.push(reader.original_position());
        operators.push(reader.read()?);
    }
    starts.push(reader.original_position());
    let mut types: Vec<ValType> =
        meter.signature(ty)?.params().iter().map(|ty| val_type(*ty)).collect();
    let params = types.len() as u32;
    types.extend(locals.iter().flat_map(|(count, ty)| std::iter::repeat_n(*ty, *count as usize)));
    let mut walked = BodyWalk::over(meter, ty, &types, &operators)?;
    walked.frame_bytes = measured_frame_bytes(body.as_bytes()).unwrap_or(walked.frame_bytes);
    let mut writer = BodyWriter {
        refill: meter.refill(),
        counter: meter.counter(meter.bodies - 1),
        meter,
        state: params,
        bytes: Vec::with_capacity(2 * body.range().len()),
        temporaries: [None; TEMPORARIES],
        next_local: params + 1 + declared as u32,
        added: Vec::new(),
        hints: Vec::new(),
        depth: 1,
        inner_loop: None,
        types,
    };
    writer.operators(ty, &walked, &operators, &starts, body)?;
    let BodyWriter { bytes, added, hints, .. } = writer;
    locals.extend(added.into_iter().map(|ty| (1, ty)));
    let mut function = Function::new(locals);
    let before = function.byte_len();
    let hint = |(at, value)| BranchHint {
        branch_func_offset: (before + at) as u32,
        branch_hint_value: value,
    };
    meter.hints.push(hints.into_iter().map(hint).collect());
    function.raw(bytes);
    to.function(&function);
    Ok(())
}

struct BodyWriter<'a> {
    meter: &'a mut Meter,
    refill: u32,
    /// The local that holds the state: the last parameter.
    state: u32,
    bytes: Vec<u8>,
    /// The global that counts this function's gas, for a profile.
    counter: Option<u32>,
    /// Locals of the meter, created on first use.
    temporaries: [Option<u32>; TEMPORARIES],
    next_local: u32,
    added: Vec<ValType>,
    /// Types of the module's own locals.
    types: Vec<ValType>,
    /// Offsets in `bytes` of a branch that is nearly always (1) or almost never (0) taken.
    hints: Vec<(usize, u32)>,
    /// Open blocks of the module's own code. The function is one, too.
    depth: u32,
    inner_loop: Option<InnerLoop>,
}

const TEMPORARIES: usize = Temporary::IsNumber as usize + 1;

/// The meter's temporary locals.
#[derive(Clone, Copy)]
enum Temporary {
    To,
    From,
    Amount,
    Result,
    F32,
    F64,
    V128,
    IsNumber,
}

impl BodyWriter<'_> {
    /// Writes all operators of a body, and the return of the state.
    fn operators(
        &mut self,
        ty: u32,
        walked: &BodyFindings,
        operators: &[Operator<'_>],
        starts: &[usize],
        body: &FunctionBody<'_>,
    ) -> Result<(), MeterError> {
        let results: Vec<ValType> =
            self.meter.signature(ty)?.results().iter().map(|ty| val_type(*ty)).collect();
        let whole = match &*results {
            [] => BlockType::Empty,
            [one] => BlockType::Result(*one),
            _ => BlockType::FunctionType(self.meter.added_type(vec![], results)),
        };
        let (mut charges, mut canonical) =
            (walked.charges.iter().peekable(), walked.canonical.iter().peekable());
        let (source, base) = (body.as_bytes(), body.range().start);
        let mut lookahead = Lookahead::new(self.types.len(), operators.len());
        let mut written = Vec::new();
        for (at, operator) in operators.iter().enumerate() {
            if self.meter.origins.is_some() {
                written.push(self.bytes.len());
            }
            while let Some(charge) = charges.next_if(|charge| charge.at == at) {
                let preserved = if charge.is_poll_point {
                    lookahead.locals(&operators[at..], &self.types)
                } else {
                    Preserved::default()
                };
                self.charge(*charge, if at == 0 { walked.frame_bytes } else { 0 }, preserved);
            }
            if at == 0 {
                // Every exit of the function branches to the end of this block.
                self.sink().block(whole);
            }
            if !walked.reachable[at] {
                continue;
            }
            match operator {
                Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => {
                    self.depth += 1
                }
                Operator::End => self.depth -= 1,
                _ => {}
            }
            let is_head = |charge: &&Charge| charge.at == at + 1 && charge.is_poll_point;
            if is_inner_loop(&operators[at..])
                && let Some(head) = charges.next_if(is_head)
            {
                let preserved = lookahead.locals(&operators[at + 1..], &self.types);
                self.begin_inner_loop(head.cost, preserved);
            } else if !self.replace(operator, bulk::short(operators, at))? {
                self.bytes.extend(&source[starts[at] - base..starts[at + 1] - base]);
            }
            self.end_inner_loop();
            if let Some((_, shape)) = canonical.next_if(|(site, _)| *site == at) {
                self.canonicalise(*shape, walked.canonical.len());
            }
            if matches!(operator, Operator::End) && walked.reachable.get(at + 1) == Some(&false) {
                self.sink().unreachable();
            }
        }
        self.meter.steps += lookahead.steps as u64;
        let (state, frame) = (self.state, walked.frame_bytes);
        let mut sink = self.sink();
        sink.local_get(state);
        if frame > 0 {
            sink.i64_const((frame as i64) << 32).i64_add();
        }
        sink.end();
        if let Some(origins) = &mut self.meter.origins {
            let of_body = written.iter().zip(starts).map(|(written, start)| CodeOrigin {
                bytes_to_end: (self.bytes.len() - written) as u32,
                offset: *start as u32,
                canonical_shape: 0,
            });
            let mut of_body: Vec<_> = of_body.collect();
            for (site, shape) in &walked.canonical {
                of_body[*site].canonical_shape = *shape;
            }
            origins.push(of_body);
        }
        Ok(())
    }

    fn sink(&mut self) -> InstructionSink<'_> {
        InstructionSink::new(&mut self.bytes)
    }

    fn temporary(&mut self, which: Temporary) -> u32 {
        let ty = match which {
            Temporary::To
            | Temporary::From
            | Temporary::Amount
            | Temporary::Result
            | Temporary::IsNumber => ValType::I32,
            Temporary::F32 => ValType::F32,
            Temporary::F64 => ValType::F64,
            Temporary::V128 => ValType::V128,
        };
        *self.temporaries[which as usize].get_or_insert_with(|| {
            self.added.push(ty);
            self.next_local += 1;
            self.next_local - 1
        })
    }

    /// Writes the replacement of `operator`. Returns `false` if the operator stays as it is.
    /// `short` is the result of [`bulk::short`].
    fn replace(&mut self, operator: &Operator<'_>, short: Option<u64>) -> Result<bool, MeterError> {
        let state = self.state;
        // The state comes before the locals that the module declares.
        let shifted = |local: u32| if local < state { local } else { local + 1 };
        match operator {
            Operator::LocalGet { local_index } if *local_index >= state => {
                self.sink().local_get(shifted(*local_index));
            }
            Operator::LocalSet { local_index } if *local_index >= state => {
                self.sink().local_set(shifted(*local_index));
            }
            Operator::LocalTee { local_index } if *local_index >= state => {
                self.sink().local_tee(shifted(*local_index));
            }
            Operator::Block { blockty: wasmparser::BlockType::FuncType(ty) } => {
                let ty = self.block_type(*ty)?;
                self.sink().block(ty);
            }
            Operator::Loop { blockty: wasmparser::BlockType::FuncType(ty) } => {
                let ty = self.block_type(*ty)?;
                self.sink().loop_(ty);
            }
            Operator::If { blockty: wasmparser::BlockType::FuncType(ty) } => {
                let ty = self.block_type(*ty)?;
                self.sink().if_(ty);
            }
            Operator::Return => {
                let label = self.label(self.depth - 1);
                self.sink().br(label);
            }
            Operator::Br { .. } | Operator::BrIf { .. } | Operator::BrTable { .. } => {
                return self.relabel(operator);
            }
            Operator::RefFunc { .. } | Operator::DataDrop { .. } => {
                Instruction::encode(&self.meter.instruction(operator.clone())?, &mut self.bytes)
            }
            Operator::Call { function_index } => {
                let function = self.meter.function_at(*function_index);
                self.sink().local_get(state).call(function).local_set(state);
            }
            Operator::CallIndirect { type_index, table_index } => {
                let callee = self.temporary(Temporary::Amount);
                let mut sink = self.sink();
                sink.local_set(callee).local_get(state).local_get(callee);
                sink.call_indirect(*table_index, *type_index).local_set(state);
            }
            // The cost of a short constant length is already part of the charge for the surrounding
            // operators.
            Operator::MemoryFill { .. } | Operator::MemoryCopy { .. } if short.is_some() => {
                return Ok(false);
            }
            Operator::MemoryFill { .. } => self.bulk_move(Bulk::Fill),
            Operator::MemoryCopy { .. } => self.bulk_move(Bulk::Copy),
            Operator::MemoryInit { .. } => {
                self.charge_amount(BYTES_SHIFT);
                Instruction::encode(&self.meter.instruction(operator.clone())?, &mut self.bytes);
            }
            Operator::TableFill { .. }
            | Operator::TableCopy { .. }
            | Operator::TableInit { .. } => {
                return Ok(self.charge_amount(ELEMENTS_SHIFT));
            }
            Operator::MemoryGrow { .. } => self.grow(operator, PAGE),
            Operator::TableGrow { .. } => self.grow(operator, ELEMENT),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns a block type without the state. The module's own type includes the state, because
    /// functions use it.
    fn block_type(&mut self, ty: u32) -> Result<BlockType, MeterError> {
        let ty = self.meter.signature(ty)?;
        let own = |types: &[wasmparser::ValType]| {
            types.iter().map(|ty| val_type(*ty)).collect::<Vec<_>>()
        };
        let (params, results) = (own(ty.params()), own(ty.results()));
        Ok(BlockType::FunctionType(self.meter.added_type(params, results)))
    }

    /// Bulk: writes `memory.fill` or `memory.copy`. A short one acts in place; a longer one acts in
    /// a helper.
    fn bulk_move(&mut self, bulk: Bulk) {
        let (state, counter, function) = (self.state, self.counter, self.meter.memory_mover(bulk));
        let [to, from, len] =
            [Temporary::To, Temporary::From, Temporary::Amount].map(|which| self.temporary(which));
        let mut sink = self.sink();
        sink.local_set(len).local_set(from).local_set(to);
        sink.local_get(len).i32_const(bulk::SHORT_BYTES as i32).i32_le_u();
        self.hints.push((self.bytes.len(), 1));
        let mut sink = self.sink();
        sink.if_(BlockType::Empty);
        bulk::charge(&mut sink, state, len, BYTES_SHIFT, counter);
        bulk::emit_short(&mut sink, bulk, [to, from, len]);
        sink.else_()
            .local_get(to)
            .local_get(from)
            .local_get(len)
            .local_get(state)
            .call(function)
            .local_set(state)
            .end();
    }

    /// Bulk: charges for the pages or elements that `memory.grow` or `table.grow` added.
    fn grow(&mut self, operator: &Operator<'_>, price: i64) {
        let (state, refill, counter) = (self.state, self.refill, self.counter);
        let (amount, result) =
            (self.temporary(Temporary::Amount), self.temporary(Temporary::Result));
        let mut sink = self.sink();
        sink.local_tee(amount);
        match operator {
            Operator::TableGrow { table } => sink.table_grow(*table),
            _ => sink.memory_grow(0),
        };
        sink.local_tee(result).i32_const(-1).i32_ne().if_(BlockType::Empty);
        sink.local_get(state)
            .local_get(amount)
            .i64_extend_i32_u()
            .i64_const(price)
            .i64_mul()
            .i64_sub()
            .local_set(state);
        bulk::count(&mut sink, counter, |sink| {
            sink.local_get(amount).i64_extend_i32_u().i64_const(price).i64_mul();
        });
        bulk::emit_poll(&mut sink, state, refill);
        sink.end().local_get(result);
    }

    /// Bulk: charges by the `i32` on top of the operand stack, and leaves it there.
    fn charge_amount(&mut self, shift: i64) -> bool {
        let (state, refill, counter) = (self.state, self.refill, self.counter);
        let amount = self.temporary(Temporary::Amount);
        let mut sink = self.sink();
        sink.local_set(amount);
        bulk::charge(&mut sink, state, amount, shift, counter);
        bulk::emit_poll(&mut sink, state, refill);
        sink.local_get(amount);
        false
    }
}
