//! `FunctionCode`: a function in a form that shows whether two builds have the same one. A change
//! anywhere moves other functions and data, so a constant that names either may differ.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use compute_rerun::NamedFunction;
use compute_sandbox::digest::Digest;
use compute_sandbox::meter::constant::{Constant, evaluate};
use serde::{Deserialize, Serialize};
use wasmparser::{
    BinaryReader, ElementItems, ElementKind, FunctionBody, Global, Operator, Parser, Payload,
    TypeRef,
};

/// Limit on the functions of one shape with which a function is compared.
const CANDIDATES_MAX: usize = 1 << 10;

/// The opcodes of the loads and stores of numbers.
const ACCESSES: Range<u8> = 0x28..0x3f;

/// The opcodes that order two `i32`, and those from `i32.mul` on. Their operands are no addresses.
const NUMERIC: [Range<u8>; 2] = [0x48..0x50, 0x6c..0x79];

#[derive(Serialize, Deserialize)]
pub struct FunctionCode {
    name: Option<String>,
    /// A digest of the code without `constants`.
    shape: Digest,
    constants: Vec<(u64, Referent)>,
}

/// The thing that a constant may stand for.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Referent {
    Number,
    Data,
    /// The index among the functions with a body.
    Function(u32),
}

#[derive(Default)]
struct LinkedPlaces {
    imports: u32,
    /// The function at each index of the largest table. A linked component has small ones too.
    table: HashMap<u64, u32>,
    /// The value of each global that is a constant `i32`.
    globals: Vec<Option<i32>>,
    base: u64,
    data: Range<u64>,
}

impl FunctionCode {
    /// The guest's addresses count from `base`, and its data begin at `data_start`.
    pub fn all_of(
        wasm: &[u8],
        base: u32,
        data_start: u32,
        functions: &[NamedFunction],
    ) -> wasmparser::Result<Vec<Self>> {
        let mut places = LinkedPlaces { base: base.into(), ..LinkedPlaces::default() };
        let mut names = functions.iter().map(|it| it.has_name.then(|| it.name.clone()));
        let mut all = Vec::new();
        for payload in Parser::new(0).parse_all(wasm) {
            match payload? {
                Payload::ImportSection(section) => {
                    for import in section.into_imports() {
                        places.imports += u32::from(matches!(import?.ty, TypeRef::Func(_)));
                    }
                }
                Payload::MemorySection(section) => {
                    for memory in section {
                        places.data = data_start.into()..memory?.initial << 16;
                    }
                }
                Payload::GlobalSection(section) => {
                    for global in section {
                        let Global { ty, init_expr } = global?;
                        places.globals.push(match evaluate(&init_expr) {
                            Some(Constant::I32(value)) if !ty.mutable => Some(value),
                            _ => None,
                        });
                    }
                }
                Payload::ElementSection(section) => {
                    for segment in section {
                        places.add_elements(segment?)?;
                    }
                }
                Payload::CodeSectionEntry(body) => {
                    all.push(Self::of(wasm, &body, names.next().flatten(), &places)?);
                }
                _ => {}
            }
        }
        Ok(all)
    }

    fn of(
        wasm: &[u8],
        body: &FunctionBody<'_>,
        name: Option<String>,
        places: &LinkedPlaces,
    ) -> wasmparser::Result<Self> {
        let mut shape = Vec::new();
        let mut constants = Vec::new();
        let mut operators = body.get_operators_reader()?;
        let mut global = None;
        while !operators.eof() {
            let (operator, start) = operators.read_with_offset()?;
            let end = operators.original_position();
            shape.push(wasm[start]);
            // Position-independent code adds a constant to a global.
            let addend = global.take().unwrap_or(0);
            match operator {
                Operator::I32Const { value } => {
                    let is_number = |next: &u8| NUMERIC.iter().any(|it| it.contains(next));
                    constants.push(match wasm.get(end).is_some_and(is_number) {
                        true => (value as u64, Referent::Number),
                        false => (value as u64, places.of_constant(value.wrapping_add(addend))),
                    });
                }
                Operator::GlobalGet { global_index }
                    if let Some(&Some(value)) = places.globals.get(global_index as usize) =>
                {
                    global = Some(value);
                    constants.push((value as u64, places.of_constant(value)));
                }
                Operator::Call { function_index: index }
                | Operator::ReturnCall { function_index: index }
                | Operator::RefFunc { function_index: index } => {
                    constants.push((index.into(), places.of_function(index)));
                }
                Operator::V128Load { memarg } | Operator::V128Store { memarg } => {
                    constants.push(places.of_offset(memarg.offset));
                }
                _ if ACCESSES.contains(&wasm[start]) => {
                    let mut immediates = BinaryReader::new(&wasm[start + 1..end], start);
                    let _alignment = immediates.read_u8()?;
                    let offset = immediates.read_var_u64()?;
                    constants.push(places.of_offset(offset));
                }
                // The linker numbers the types too.
                Operator::CallIndirect { .. } | Operator::ReturnCallIndirect { .. } => {}
                _ => shape.extend(&wasm[start + 1..end]),
            }
        }
        Ok(Self { name, shape: Digest::of(&shape), constants })
    }
}

impl LinkedPlaces {
    fn add_elements(&mut self, segment: wasmparser::Element<'_>) -> wasmparser::Result<()> {
        if let ElementKind::Active { offset_expr, .. } = segment.kind
            && let Some(Constant::I32(start)) = evaluate(&offset_expr)
            && let ElementItems::Functions(functions) = segment.items
            && functions.count() as usize > self.table.len()
        {
            let entries = (u64::from(start.cast_unsigned())..).zip(functions);
            self.table =
                entries.map(|(index, it)| Ok((index, it?))).collect::<wasmparser::Result<_>>()?;
        }
        Ok(())
    }

    fn of_function(&self, index: u32) -> Referent {
        index.checked_sub(self.imports).map_or(Referent::Number, Referent::Function)
    }

    fn of_address(&self, value: u64) -> Referent {
        if self.data.contains(&value) { Referent::Data } else { Referent::Number }
    }

    /// The linker has added the base to the offset of each access.
    fn of_offset(&self, offset: u64) -> (u64, Referent) {
        (offset, self.of_address(offset.saturating_sub(self.base)))
    }

    fn of_constant(&self, value: i32) -> Referent {
        let value = value.cast_unsigned().into();
        self.table.get(&value).map_or_else(|| self.of_address(value), |it| self.of_function(*it))
    }
}

/// Returns for each function of `own` whether `other` has it too. Its counterpart has its name, or
/// any name if `other` lacks that.
pub fn shared_functions(own: &[FunctionCode], other: &[FunctionCode]) -> Vec<bool> {
    let names: HashSet<&str> = other.iter().filter_map(|it| it.name.as_deref()).collect();
    let shared_name = |of: &FunctionCode| names.get(of.name.as_deref()?).copied();
    let mut candidates: HashMap<_, Vec<&FunctionCode>> = HashMap::new();
    for function in other {
        for name in [None].into_iter().chain(shared_name(function).map(Some)) {
            candidates.entry((function.shape, name)).or_default().push(function);
        }
    }
    let is_counterpart = |(here, there): (&FunctionCode, &FunctionCode)| match shared_name(here) {
        Some(_) => here.name == there.name,
        None => here.shape == there.shape,
    };
    let is_same = |(here, there): (&(u64, Referent), &(u64, Referent))| match (here.1, there.1) {
        _ if here.0 == there.0 => true,
        (Referent::Data, Referent::Data) => true,
        (Referent::Function(here), Referent::Function(there)) => {
            own.get(here as usize).zip(other.get(there as usize)).is_some_and(is_counterpart)
        }
        _ => false,
    };
    let is_shared = |function: &FunctionCode| {
        let alike = candidates.get(&(function.shape, shared_name(function)));
        let mut alike = alike.into_iter().flatten().take(CANDIDATES_MAX);
        alike.any(|it| function.constants.iter().zip(&it.constants).all(is_same))
    };
    own.iter().map(is_shared).collect()
}
