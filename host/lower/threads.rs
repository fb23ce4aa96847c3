//! Shared memory on one thread. No other thread can start, so no other can wake a waiting one.

use wasm_encoder::ValType::{I32, I64};
use wasm_encoder::{BlockType, ExportKind, FuncType};
use wasmparser::Operator;

use super::code::Code;
use super::error::LowerError;
use super::module::EditedModule;

/// The import of `wasi-threads`, which returns a thread's id or a negative error.
const THREAD_SPAWN: (&str, &str) = ("wasi", "thread-spawn");

/// WASI's error for a resource that is not available.
const EAGAIN: i32 = 6;

/// Results of `memory.atomic.wait`.
const NOT_EQUAL: i32 = 1;
const TIMED_OUT: i32 = 2;

pub fn lower(module: &mut EditedModule<'_>) -> Result<(), LowerError> {
    let memories = module.memories.iter_mut();
    let shared: Vec<bool> = memories.map(|memory| std::mem::take(&mut memory.shared)).collect();
    if !shared.contains(&true) {
        return Ok(());
    }
    module.rewrite(module.defined(), |code, operator| {
        let (memarg, ty, load, differs) = match operator {
            Operator::MemoryAtomicWait32 { memarg } => {
                (memarg, I32, Operator::I32AtomicLoad { memarg }, Operator::I32Ne)
            }
            Operator::MemoryAtomicWait64 { memarg } => {
                (memarg, I64, Operator::I64AtomicLoad { memarg }, Operator::I64Ne)
            }
            _ => return Ok(false),
        };
        if !shared[memarg.memory as usize] {
            return Ok(false);
        }
        let [address, expected, timeout] = code.pop([I32, ty, I64]);
        code.push(&[expected, address]);
        code.operator(load)?;
        code.operator(differs)?;
        code.sink().if_(BlockType::Result(I32)).i32_const(NOT_EQUAL).else_();
        // A wait without a timeout would never end. It stays, and traps on the unshared memory.
        code.push(&[timeout]).i64_const(0).i64_lt_s().if_(BlockType::Result(I32));
        code.push(&[address, expected, timeout]);
        code.operator(operator)?;
        code.sink().else_().i32_const(TIMED_OUT).end().end();
        Ok(true)
    })?;
    define_spawn(module)
}

/// Replaces the import [`THREAD_SPAWN`] with a function that fails. The import first changes places
/// with the last one, so that the functions with a body keep their indices.
fn define_spawn(module: &mut EditedModule<'_>) -> Result<(), LowerError> {
    let position = module.imports.iter().position(|import| *import == THREAD_SPAWN);
    let ty = FuncType::new([I32], [I32]);
    let Some(spawn) = position.filter(|spawn| *module.signature_of(*spawn as u32) == ty) else {
        return Ok(());
    };
    module.imports.swap_remove(spawn);
    let last = module.imports.len();
    module.functions.swap(spawn, last);
    let mut code = Code::new(1);
    code.sink().i32_const(-EAGAIN).end();
    module.bodies.insert(0, code.finish());

    let swap = |function: &mut u32| match *function as usize {
        index if index == spawn => *function = last as u32,
        index if index == last => *function = spawn as u32,
        _ => {}
    };
    let swap_in = |operator: &mut Operator<'_>| match operator {
        Operator::Call { function_index }
        | Operator::ReturnCall { function_index }
        | Operator::RefFunc { function_index } => {
            swap(function_index);
            true
        }
        _ => false,
    };
    let exported = module.exports.iter_mut().filter(|(_, kind, _)| *kind == ExportKind::Func);
    exported.map(|(.., function)| function).chain(&mut module.start).for_each(swap);
    let initializers = (module.elements.iter_mut().flat_map(|list| &mut list.items))
        .chain(module.globals.iter_mut().map(|(_, initial)| initial))
        .chain(module.tables.iter_mut().map(|(_, initial)| initial));
    initializers.flatten().for_each(|operator| _ = swap_in(operator));
    module.rewrite(module.defined(), |code, mut operator| {
        if swap_in(&mut operator) { code.operator(operator).map(|()| true) } else { Ok(false) }
    })
}
