//! Tail calls as a trampoline.
//!
//! A tail call stores its arguments in globals, and names a *thunk*, which loads them and makes the
//! call. The first function of a chain then calls a *driver*, which runs thunks until none is
//! pending. Each later function returns to that driver instead. So a chain of any length needs four
//! frames. A thunk sets the flag `is_driven` to tell its callee that a driver is below it, and the
//! callee clears the flag on entry.

use std::collections::{HashMap, HashSet};

use wasm_encoder::ValType::{self, I32};
use wasm_encoder::{BlockType, Encode as _, ExportKind, FuncType};
use wasmparser::Operator;

use super::code::{Code, each_operator, parse_body, zero};
use super::error::{LowerError, check_code};
use super::module::{EditedModule, ElementList, SegmentMode};

const NAME: &str = "<tail call>";

pub fn lower(module: &mut EditedModule<'_>) -> Result<(), LowerError> {
    let (mut callers, mut indirect) = (HashSet::new(), HashSet::new());
    for (function, body) in module.defined().zip(&module.bodies) {
        each_operator(&parse_body(body), |operator, _| {
            if let Some(target) = TailTarget::of(&operator) {
                callers.insert(function);
                if let TailTarget::Indirect { ty, .. } = target {
                    indirect.insert(ty);
                }
            }
            Ok(())
        })?;
    }
    if callers.is_empty() {
        return Ok(());
    }
    let indirect: HashSet<FuncType> =
        indirect.into_iter().map(|ty| module.types.signature(ty).clone()).collect();
    let mut trampoline = Trampoline {
        pending: module.add_global(I32, Vec::new()),
        is_driven: module.add_global(I32, Vec::new()),
        table: module.tables.len() as u32,
        arguments: HashMap::new(),
        thunks: Vec::new(),
        slots: HashMap::new(),
        drivers: HashMap::new(),
        written: 0,
        callers,
        module,
    };
    for function in trampoline.module.defined() {
        if trampoline.callers.contains(&function) {
            trampoline.rewrite_caller(function)?;
        } else if indirect.contains(trampoline.module.signature_of(function)) {
            trampoline.clear_flag_in(function)?;
        }
    }
    trampoline.wrap_exports();
    trampoline.module.add_table(&trampoline.thunks);
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum TailTarget {
    Direct(u32),
    Indirect { ty: u32, table: u32 },
}

impl TailTarget {
    const fn of(operator: &Operator<'_>) -> Option<Self> {
        match *operator {
            Operator::ReturnCall { function_index } => Some(Self::Direct(function_index)),
            Operator::ReturnCallIndirect { type_index: ty, table_index: table } => {
                Some(Self::Indirect { ty, table })
            }
            _ => None,
        }
    }
}

struct Trampoline<'a, 'b> {
    module: &'a mut EditedModule<'b>,
    /// The functions that make tail calls.
    callers: HashSet<u32>,
    /// The global with the pending thunk's slot in `table`, or 0.
    pending: u32,
    is_driven: u32,
    table: u32,
    /// The global for each type and position of an argument.
    arguments: HashMap<(ValType, usize), u32>,
    thunks: Vec<u32>,
    /// The slot of each target's thunk, and the globals that it reads.
    slots: HashMap<TailTarget, (i32, Vec<u32>)>,
    /// The driver for each list of results.
    drivers: HashMap<Vec<ValType>, u32>,
    written: usize,
}

impl Trampoline<'_, '_> {
    /// Rewrites a function with tail calls. They branch out of its body, and so out of its
    /// exception handlers:
    ///
    /// ```text
    /// block $tail
    ///   block (result ...)  the body  end
    ///   return
    /// end
    /// ...                   a return to the driver, or a call of one
    /// ```
    fn rewrite_caller(&mut self, function: u32) -> Result<(), LowerError> {
        let ty = self.module.signature_of(function).clone();
        let bytes = std::mem::take(self.module.body_mut(function));
        let body = parse_body(&bytes);
        let mut code = Code::with_locals_of(ty.params().len(), &body, |ty| ty)?;
        let was_driven = code.local(I32);
        let whole = BlockType::FunctionType(self.module.types.function(&[], ty.results()));
        code.sink().global_get(self.is_driven).local_set(was_driven);
        code.sink().i32_const(0).global_set(self.is_driven).block(BlockType::Empty).block(whole);
        let mut open = 1;
        each_operator(&body, |operator, encoded| {
            use Operator::{Block, Delegate, End, If, Loop, Try, TryTable};
            match operator {
                Block { .. } | Loop { .. } | If { .. } | Try { .. } | TryTable { .. } => open += 1,
                End | Delegate { .. } => open -= 1,
                _ => {}
            }
            match TailTarget::of(&operator) {
                None => code.bytes.extend(encoded),
                // A callee without tail calls ends the chain, so this frame may stay.
                Some(TailTarget::Direct(callee))
                    if !self.callers.contains(&callee) && self.module.tags.is_empty() =>
                {
                    code.sink().call(callee).return_();
                }
                Some(target) => {
                    let (slot, globals) = self.thunk(target);
                    globals.iter().rev().for_each(|global| _ = code.sink().global_set(*global));
                    code.sink().i32_const(slot).global_set(self.pending).br(open);
                }
            }
            check_code(self.written + code.bytes.len())
        })?;
        code.sink().return_().end().local_get(was_driven).if_(whole);
        ty.results().iter().for_each(|ty| zero(*ty).encode(&mut code.bytes));
        code.sink().else_().call(self.driver(ty.results())).end().end();
        self.written += code.bytes.len();
        *self.module.body_mut(function) = code.finish();
        Ok(())
    }

    /// Clears the flag in a function that an indirect tail call may reach. The function's own
    /// callees must not take the flag for theirs.
    fn clear_flag_in(&mut self, function: u32) -> Result<(), LowerError> {
        self.module.rewrite(function..function + 1, |code, _| {
            if code.bytes.is_empty() {
                code.sink().i32_const(0).global_set(self.is_driven);
            }
            Ok(false)
        })
    }

    /// Makes each call from the host clear the flag, which an indirect call leaves set if it traps.
    fn wrap_exports(&mut self) {
        for index in 0..self.module.exports.len() {
            let (_, ExportKind::Func, function) = self.module.exports[index] else { continue };
            let ty = self.module.signature_of(function).clone();
            let mut code = Code::new(ty.params().len());
            code.sink().i32_const(0).global_set(self.is_driven);
            code.push(&Vec::from_iter(0..ty.params().len() as u32)).call(function).end();
            let wrapper = self.module.add_function(NAME, ty.params(), ty.results(), code);
            self.module.exports[index].2 = wrapper;
            // The export may be what has allowed `ref.func` for the function.
            let items = vec![vec![Operator::RefFunc { function_index: function }]];
            let mode = SegmentMode::Declared;
            self.module.elements.push(ElementList { mode, ty: None, items });
        }
    }

    /// Returns the slot of the thunk for `target`, and the globals for the operands of the call.
    fn thunk(&mut self, target: TailTarget) -> (i32, Vec<u32>) {
        if let Some(known) = self.slots.get(&target) {
            return known.clone();
        }
        let (ty, index) = match target {
            TailTarget::Direct(callee) => (self.module.signature_of(callee).clone(), None),
            TailTarget::Indirect { ty, .. } => (self.module.types.signature(ty).clone(), Some(I32)),
        };
        let mut code = Code::new(0);
        let mut globals = Vec::new();
        for (position, ty) in ty.params().iter().copied().chain(index).enumerate() {
            let global = self.arguments.entry((ty, position));
            let global = *global.or_insert_with(|| self.module.add_global(ty, Vec::new()));
            code.sink().global_get(global);
            globals.push(global);
        }
        let mut sink = code.sink();
        match target {
            TailTarget::Direct(callee) if !self.callers.contains(&callee) => sink.call(callee),
            TailTarget::Direct(callee) => sink.i32_const(1).global_set(self.is_driven).call(callee),
            TailTarget::Indirect { ty, table } => {
                sink.i32_const(1).global_set(self.is_driven).call_indirect(table, ty);
                // An imported function does not clear the flag.
                sink.i32_const(0).global_set(self.is_driven)
            }
        }
        .end();
        self.written += code.bytes.len();
        self.thunks.push(self.module.add_function(NAME, &[], ty.results(), code));
        self.slots.entry(target).or_insert((self.thunks.len() as i32, globals)).clone()
    }

    /// Returns the driver for chains with these results.
    fn driver(&mut self, results: &[ValType]) -> u32 {
        *self.drivers.entry(results.to_vec()).or_insert_with(|| {
            let ty = self.module.types.function(&[], results);
            let mut code = Code::new(0);
            let mut sink = code.sink();
            sink.loop_(BlockType::FunctionType(ty));
            sink.global_get(self.pending).i32_const(0).global_set(self.pending);
            sink.call_indirect(self.table, ty).global_get(self.pending).br_if(0).end().end();
            self.module.add_function(NAME, &[], results, code)
        })
    }
}
