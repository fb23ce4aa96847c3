//! 64-bit memories and tables as 32-bit ones, since a job has at most 4 GiB. Each address, length
//! and index saturates at [`NOWHERE`], so one with high bits traps, or makes a growth fail.

use wasm_encoder::ValType::{self, I32, I64};
use wasmparser::Operator;

use super::access::memory_access;
use super::code::Code;
use super::error::{LowerError, NOWHERE, PAGES_MAX, check_pages};
use super::module::EditedModule;

pub fn lower(module: &mut EditedModule<'_>) -> Result<(), LowerError> {
    let mut widths = AddressWidths::default();
    for memory in &mut module.memories {
        widths.memories.push(memory.memory64);
        if std::mem::take(&mut memory.memory64) {
            check_pages(memory.minimum)?;
            memory.maximum = Some(memory.maximum.unwrap_or(PAGES_MAX).min(PAGES_MAX));
        }
    }
    for (table, _) in &mut module.tables {
        widths.tables.push((std::mem::take(&mut table.table64), ValType::Ref(table.element_type)));
        table.minimum = table.minimum.min(u32::MAX.into());
        table.maximum = table.maximum.map(|maximum| maximum.min(u32::MAX.into()));
    }
    module.rewrite(module.defined(), |code, operator| widths.replace(code, operator))
}

#[derive(Default)]
struct AddressWidths {
    /// Whether each memory is 64-bit.
    memories: Vec<bool>,
    /// Whether each table is 64-bit, and the type of its elements.
    tables: Vec<(bool, ValType)>,
}

/// An operand of an operator on a memory or table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AddressOperand {
    /// A 64-bit address, length or index.
    Wide,
    Kept(ValType),
}

use AddressOperand::{Kept, Wide};

impl AddressWidths {
    fn replace(&self, code: &mut Code, mut operator: Operator<'_>) -> Result<bool, LowerError> {
        use Operator::*;
        let (operands, result) = match memory_access(&mut operator) {
            Some(access) if self.memory(access.memarg.memory) == Wide => {
                access.memarg.offset = access.memarg.offset.min(NOWHERE.into());
                let values = access.operands(I64).into_iter().skip(1).map(Kept);
                ([Wide].into_iter().chain(values).collect(), None)
            }
            _ => match operator {
                MemorySize { mem } => (vec![], Some(self.memory(mem))),
                MemoryGrow { mem } => (vec![self.memory(mem)], Some(self.memory(mem))),
                MemoryFill { mem } => (vec![self.memory(mem), Kept(I32), self.memory(mem)], None),
                MemoryCopy { dst_mem, src_mem } => {
                    (copy(self.memory(dst_mem), self.memory(src_mem)), None)
                }
                MemoryInit { mem, .. } => (vec![self.memory(mem), Kept(I32), Kept(I32)], None),
                TableSize { table } => (vec![], Some(self.table(table))),
                TableGrow { table } => (vec![self.table(table)], Some(self.table(table))),
                TableGet { table }
                | CallIndirect { table_index: table, .. }
                | ReturnCallIndirect { table_index: table, .. } => (vec![self.table(table)], None),
                TableSet { table } => (vec![self.table(table), self.element(table)], None),
                TableFill { table } => {
                    (vec![self.table(table), self.element(table), self.table(table)], None)
                }
                TableCopy { dst_table, src_table } => {
                    (copy(self.table(dst_table), self.table(src_table)), None)
                }
                TableInit { table, .. } => (vec![self.table(table), Kept(I32), Kept(I32)], None),
                _ => return Ok(false),
            },
        };
        if operands.contains(&Wide) {
            narrow(code, &operands);
        }
        code.operator(operator)?;
        if result == Some(Wide) {
            // Sizes are below 2^31, and a failed growth returns -1.
            code.sink().i64_extend_i32_s();
        }
        Ok(true)
    }

    fn memory(&self, index: u32) -> AddressOperand {
        if self.memories[index as usize] { Wide } else { Kept(I32) }
    }

    fn table(&self, index: u32) -> AddressOperand {
        if self.tables[index as usize].0 { Wide } else { Kept(I32) }
    }

    fn element(&self, table: u32) -> AddressOperand {
        Kept(self.tables[table as usize].1)
    }
}

/// Returns the operands of a copy. Its length has the narrower of the two types.
fn copy(to: AddressOperand, from: AddressOperand) -> Vec<AddressOperand> {
    vec![to, from, if to == Wide { from } else { to }]
}

/// Converts the wide ones of the top operands to `i32`.
fn narrow(code: &mut Code, operands: &[AddressOperand]) {
    let types: Vec<_> =
        operands.iter().map(|it| if let Kept(ty) = it { *ty } else { I64 }).collect();
    for (local, operand) in code.pop_all(&types).into_iter().zip(operands) {
        let mut sink = code.push(&[local]);
        if *operand == Wide {
            sink.i32_wrap_i64().i32_const(NOWHERE as i32);
            sink.local_get(local).i64_const(NOWHERE.into()).i64_lt_u().select();
        }
    }
}
