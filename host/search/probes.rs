//! Probes: code that records the basic blocks and the comparisons of a run, in a second memory.
//! They are inserted after metering, so they cost no gas.
//!
//! The memory begins with three hash tables of pairs of operands. Records of two `u32` follow:
//! record `n` has the count of block `n`, and 1 plus the `n`th distinct block that the run has
//! reached.

use anyhow::Context as _;
use compute_sandbox::examine::PROBE_MEMORY;
use compute_sandbox::meter::{CodeOrigin, rewrite_with_origins};
use wasm_encoder::reencode::{Reencode as _, RoundtripReencoder};
use wasm_encoder::{
    CodeSection, ConstExpr, ExportKind, ExportSection, Function, GlobalSection, GlobalType,
    InstructionSink, MemArg, MemorySection, MemoryType, Module, RawSection, ValType,
};
use wasmparser::{BinaryReader, FunctionBody, Operator, OperatorsReader, Parser, Payload};

use crate::branches::{BranchCases, CaseReader};

const PAGE_BYTES: u64 = 1 << 16;
const PAIR_BYTES: usize = 16;
const RECORDS_START: usize = OperandTable::TESTS.end();
const RECORD_BYTES: usize = 8;

/// The multiplier of Fibonacci hashing.
const GOLDEN: i64 = 0x9e37_79b9_7f4a_7c15_u64.cast_signed();

#[derive(Clone, Copy)]
pub struct OperandTable {
    start: usize,
    slot_bits: u32,
}

impl OperandTable {
    /// Those of `xor`, by which compilers compare the words of a string without a branch.
    pub const WORDS: Self = Self { start: 0, slot_bits: 8 };
    /// The index of a `br_table`, and the complement of its block.
    pub const BRANCHES: Self = Self { start: Self::WORDS.end(), slot_bits: 7 };
    pub const TESTS: Self = Self { start: Self::BRANCHES.end(), slot_bits: 10 };

    const fn end(self) -> usize {
        self.start + (PAIR_BYTES << self.slot_bits)
    }
}

/// The state of the probes after a run.
#[derive(Clone, Copy)]
pub struct ProbeMemory<'a>(pub &'a [u8]);

impl ProbeMemory<'_> {
    /// Returns each reached block with its count, in the order of the first visits. The block in
    /// which the run has ended is the last, and may come twice.
    pub fn visits(self) -> impl Iterator<Item = (u32, u32)> {
        let (records, _) = self.0[RECORDS_START..].as_chunks::<RECORD_BYTES>();
        records.iter().map_while(|record| {
            let block = ((u64::from_le_bytes(*record) >> 32) as u32).checked_sub(1)?;
            Some((block, u64::from_le_bytes(*records.get(block as usize)?) as u32))
        })
    }

    /// Returns pairs of unequal integers that were compared.
    pub fn operands(self, table: OperandTable) -> impl Iterator<Item = [u64; 2]> {
        let (pairs, _) = self.0[table.start..table.end()].as_chunks::<PAIR_BYTES>();
        let pairs = pairs.iter().map(|pair| u128::from_le_bytes(*pair));
        pairs.map(|pair| [pair as u64, (pair >> 64) as u64]).filter(|[one, other]| one != other)
    }
}

#[derive(Default)]
pub struct ProbedBlock {
    /// The index among the functions with a body.
    pub body: u32,
    /// That of its first operator, in the module before the meter.
    pub offset: u32,
    pub constants: Vec<u32>,
    pub cases: BranchCases,
}

/// Meters a module that needs no lowering, and adds the probes.
pub fn instrument(wasm: &[u8]) -> anyhow::Result<(Vec<u8>, Vec<ProbedBlock>)> {
    let (metered, origins) = rewrite_with_origins(wasm)?;
    let payloads = Parser::new(0).parse_all(&metered).collect::<Result<Vec<_>, _>>()?;
    let mut writer = ProbeWriter { wasm, ..ProbeWriter::default() };
    let code = writer.code(&payloads, &origins)?;
    let mut module = Module::new();
    for payload in payloads {
        match payload {
            Payload::MemorySection(own) => {
                let mut memories = MemorySection::new();
                RoundtripReencoder.parse_memory_section(&mut memories, own)?;
                module.section(memories.memory(memory_for(writer.blocks.len())));
            }
            Payload::GlobalSection(own) => {
                let mut globals = GlobalSection::new();
                RoundtripReencoder.parse_global_section(&mut globals, own)?;
                let cursor = GlobalType { val_type: ValType::I32, mutable: true, shared: false };
                module.section(globals.global(cursor, &ConstExpr::i32_const(0)));
            }
            Payload::ExportSection(own) => {
                let mut exports = ExportSection::new();
                RoundtripReencoder.parse_export_section(&mut exports, own)?;
                module.section(exports.export(PROBE_MEMORY, ExportKind::Memory, 1));
            }
            Payload::CodeSectionStart { .. } => _ = module.section(&code),
            // The offsets of the branch hints have changed.
            Payload::CustomSection(_) => {}
            other => {
                if let Some((id, range)) = other.as_section() {
                    module.section(&RawSection { id, data: &metered[range] });
                }
            }
        }
    }
    Ok((module.finish(), writer.blocks))
}

/// A block is listed again whenever its count wraps, so there is a spare page.
pub const fn memory_bytes(blocks: usize) -> u64 {
    ((RECORDS_START + blocks * RECORD_BYTES) as u64).next_multiple_of(PAGE_BYTES) + PAGE_BYTES
}

const fn memory_for(blocks: usize) -> MemoryType {
    let minimum = memory_bytes(blocks) / PAGE_BYTES;
    MemoryType { minimum, maximum: None, memory64: false, shared: false, page_size_log2: None }
}

#[derive(Default)]
struct ProbeWriter<'a> {
    wasm: &'a [u8],
    blocks: Vec<ProbedBlock>,
    /// The global with the offset of the next record.
    cursor: u32,
    /// The first of the locals that the probes add to a body: one `i32` and two `i64`.
    scratch: u32,
}

impl ProbeWriter<'_> {
    fn code(
        &mut self,
        payloads: &[Payload<'_>],
        origins: &[Vec<CodeOrigin>],
    ) -> anyhow::Result<CodeSection> {
        let mut types = Vec::new();
        let mut functions: Vec<u32> = Vec::new();
        let mut code = CodeSection::new();
        for payload in payloads {
            match payload {
                Payload::TypeSection(all) => {
                    types = all.clone().into_iter_err_on_gc_types().collect::<Result<_, _>>()?;
                }
                Payload::FunctionSection(all) => {
                    functions = all.clone().into_iter().collect::<Result<_, _>>()?;
                }
                Payload::GlobalSection(all) => self.cursor = all.count(),
                Payload::CodeSectionEntry(body) => {
                    let index = code.len() as usize;
                    self.scratch = types[functions[index] as usize].params().len() as u32;
                    // The meter's helpers have no origins.
                    let origins = origins.get(index).map_or(&[][..], Vec::as_slice);
                    code.function(&self.function(code.len(), body, origins)?);
                }
                _ => {}
            }
        }
        Ok(code)
    }

    fn function(
        &mut self,
        index: u32,
        body: &FunctionBody<'_>,
        origins: &[CodeOrigin],
    ) -> anyhow::Result<Function> {
        let mut locals = Vec::new();
        for declared in body.get_locals_reader()? {
            let (count, ty) = declared?;
            locals.push((count, RoundtripReencoder.val_type(ty)?));
            self.scratch += count;
        }
        locals.extend([(1, ValType::I32), (2, ValType::I64)]);
        let mut function = Function::new(locals);
        let locals_bytes = body.get_operators_reader()?.original_position() - body.range().start;
        let mut rest = &body.as_bytes()[locals_bytes..];
        let start = origins.first().map_or(0, |first| first.offset as usize);
        let mut operators = OperatorsReader::new(BinaryReader::new(&self.wasm[start..], start));
        let mut previous = None;
        let mut case_reader = CaseReader::default();
        for at in 0..origins.len() {
            let operator = operators.read()?;
            let metered;
            (metered, rest) = rest.split_at(
                rest.len() - origins.get(at + 1).map_or(0, |next| next.bytes_to_end as usize),
            );
            // The meter leaves out dead code.
            if !metered.is_empty() {
                if begins_block(previous.as_ref(), &operator) {
                    self.count_block(&mut function.instructions());
                    let offset = origins[at].offset;
                    self.blocks.push(ProbedBlock { body: index, offset, ..ProbedBlock::default() });
                }
                if let Some(ty) = compared_type(previous.as_ref(), &operator) {
                    let is_xor = matches!(operator, Operator::I32Xor | Operator::I64Xor);
                    let table = if is_xor { OperandTable::WORDS } else { OperandTable::TESTS };
                    self.record_operands(&mut function.instructions(), table, ty);
                }
                if matches!(operator, Operator::BrTable { .. }) {
                    let mut to = function.instructions();
                    to.i32_const(!(self.blocks.len() as i32 - 1));
                    self.record_operands(&mut to, OperandTable::BRANCHES, ValType::I32);
                    to.drop();
                }
                let block = self.blocks.last_mut().context("a body begins with dead code")?;
                if let Some(cases) = case_reader.read(previous.as_ref(), &operator)? {
                    block.cases = cases;
                }
                if let Operator::I32Const { value } = operator {
                    block.constants.push(value.cast_unsigned());
                }
            }
            function.raw(metered.iter().copied());
            previous = Some(operator);
        }
        function.raw(rest.iter().copied());
        Ok(function)
    }

    /// Writes the block at the cursor, which moves on only at its first visit.
    fn count_block(&self, to: &mut InstructionSink<'_>) {
        let block = self.blocks.len();
        let count = probe_at(RECORDS_START + block * RECORD_BYTES);
        to.global_get(self.cursor)
            .i32_const(block as i32 + 1)
            .i32_store(probe_at(RECORDS_START + 4));
        to.i32_const(0).i32_load(count).local_set(self.scratch);
        to.i32_const(0).local_get(self.scratch).i32_const(1).i32_add().i32_store(count);
        to.local_get(self.scratch).i32_eqz().i32_const(RECORD_BYTES as i32).i32_mul();
        to.global_get(self.cursor).i32_add().global_set(self.cursor);
    }

    /// Stores the two top operands in the slot of their hash, and leaves them on the stack.
    fn record_operands(&self, to: &mut InstructionSink<'_>, table: OperandTable, ty: ValType) {
        let [slot, left, right] = [0, 1, 2].map(|local| self.scratch + local);
        for operand in [right, left] {
            if ty == ValType::I32 {
                to.i64_extend_i32_s();
            }
            to.local_set(operand);
        }
        to.local_get(right).i64_const(GOLDEN).i64_mul().local_get(left).i64_add();
        to.i64_const(GOLDEN).i64_mul().i64_const((64 - table.slot_bits).into()).i64_shr_u();
        to.i32_wrap_i64().i32_const(PAIR_BYTES as i32).i32_mul().local_set(slot);
        for (operand, offset) in [(left, table.start), (right, table.start + 8)] {
            to.local_get(slot).local_get(operand).i64_store(probe_at(offset)).local_get(operand);
            if ty == ValType::I32 {
                to.i32_wrap_i64();
            }
        }
    }
}

const fn probe_at(offset: usize) -> MemArg {
    MemArg { offset: offset as u64, align: 2, memory_index: 1 }
}

const fn begins_block(previous: Option<&Operator<'_>>, operator: &Operator<'_>) -> bool {
    use Operator::{BrIf, Else, End, If, Loop};
    match previous {
        None | Some(Loop { .. } | If { .. } | Else | BrIf { .. }) => true,
        Some(End) => !matches!(operator, End | Else),
        Some(_) => false,
    }
}

/// An order counts only against a constant, because most others are bounds checks.
const fn compared_type(
    previous: Option<&Operator<'_>>,
    operator: &Operator<'_>,
) -> Option<ValType> {
    use Operator::*;
    match operator {
        I32Eq | I32Ne | I32Xor => Some(ValType::I32),
        I64Eq | I64Ne | I64Xor => Some(ValType::I64),
        _ if !matches!(previous, Some(I32Const { .. } | I64Const { .. })) => None,
        I32LtS | I32LtU | I32GtS | I32GtU | I32LeS | I32LeU | I32GeS | I32GeU => Some(ValType::I32),
        I64LtS | I64LtU | I64GtS | I64GtU | I64LeS | I64LeU | I64GeS | I64GeU => Some(ValType::I64),
        _ => None,
    }
}
