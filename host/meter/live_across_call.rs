//! Choice of locals to pass through a refill call. Otherwise the compiler would spill them to the
//! stack on the hot path, because they must survive the call.

use wasm_encoder::ValType;
use wasmparser::Operator;

use super::added_functions::{LocalTypes, PRESERVED_TYPES};

/// Maximum operators of one lookahead. A local that is read later costs little to reload from the
/// stack.
const OPERATORS_MAX: usize = 256;

/// Lookahead budget for each operator of a body. So a body with a poll point every few operators is
/// not read again and again.
const OPERATORS_EACH: usize = 16;

/// Maximum locals to preserve: about the number of registers.
const LOCALS_MAX: usize = 16;

/// Maximum floats and vectors to preserve if some of them are only read: half of the registers for
/// them. With more, some are on the stack in any case. There, one that is only read is written
/// once; but what a call returns is a new value, which a loop writes at each iteration.
const FLOATS_MAX: usize = 8;

/// Locals that pass through a refill call, in the order of their types.
#[derive(Default)]
pub struct Preserved {
    /// The number of each type.
    pub types: LocalTypes,
    pub locals: Vec<u32>,
}

/// Lookahead from poll points in one body.
pub struct Lookahead {
    /// For each local, the number of the last lookahead that found it.
    found_in: Vec<u32>,
    /// For each local, the number of the last lookahead that found a write to it.
    written_in: Vec<u32>,
    /// Number of the current lookahead.
    number: u32,
    /// Operators that lookaheads may still read.
    budget: usize,
    /// Operators that lookaheads have read.
    pub steps: usize,
}

impl Lookahead {
    /// Creates a lookahead for a body with these numbers of locals and operators.
    pub fn new(locals: usize, operators: usize) -> Self {
        let budget = OPERATORS_MAX + OPERATORS_EACH * operators;
        Self { found_in: vec![0; locals], written_in: vec![0; locals], number: 0, budget, steps: 0 }
    }

    /// Returns the locals that the next operators read before they write them. The lookahead
    /// stops at the end of the enclosing block. Returns none if that block has a call itself,
    /// because its locals must survive one in any case.
    pub fn locals(&mut self, operators: &[Operator<'_>], types: &[ValType]) -> Preserved {
        self.number += 1;
        let (mut found, mut depth) = (Vec::new(), 0);
        for operator in operators.iter().take(OPERATORS_MAX.min(self.budget)) {
            self.budget -= 1;
            self.steps += 1;
            let (local, is_read) = match operator {
                Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => {
                    depth += 1;
                    continue;
                }
                Operator::End if depth == 0 => break,
                Operator::End => {
                    depth -= 1;
                    continue;
                }
                Operator::Call { .. } | Operator::CallIndirect { .. } if depth == 0 => {
                    return Preserved::default();
                }
                Operator::LocalGet { local_index } => (*local_index, true),
                Operator::LocalSet { local_index } | Operator::LocalTee { local_index } => {
                    (*local_index, false)
                }
                _ => continue,
            };
            if !is_read {
                self.written_in[local as usize] = self.number;
            }
            let last = std::mem::replace(&mut self.found_in[local as usize], self.number);
            if last == self.number || !is_read || found.len() == LOCALS_MAX {
                continue;
            }
            if let Some(class) = PRESERVED_TYPES.iter().position(|ty| *ty == types[local as usize])
            {
                found.push((class, local));
            }
        }
        let is_float =
            |class: usize| !matches!(PRESERVED_TYPES[class], ValType::I32 | ValType::I64);
        if found.iter().filter(|(class, _)| is_float(*class)).count() > FLOATS_MAX {
            found.retain(|(class, local)| {
                !is_float(*class) || self.written_in[*local as usize] == self.number
            });
        }
        found.sort_by_key(|(class, _)| *class);
        let mut counts = LocalTypes::default();
        for (class, _) in &found {
            counts[*class] += 1;
        }
        Preserved { types: counts, locals: found.into_iter().map(|(_, local)| local).collect() }
    }
}
