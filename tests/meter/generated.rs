//! Generated programs, unlike any that a person writes. The meter does not change their results,
//! and they cost the same on every engine.

mod program;
mod spread;

use crate::engines::{ALL, CallError, CallResult, Form, Kind, Machine, Value, on_a_deep_stack};
use crate::size::size;
use program::Program;

const PROGRAMS: u64 = 40;

/// Enough gas for most programs. wasmi built with debug assertions leaves some bytes on the native
/// stack for some operators, such as those that read a global. That bounds how long a program can
/// run there.
const GAS: u64 = (1 << 20) + (1 << 18);

/// Returns everything that is observable of a program after each of its calls.
fn observe(
    kind: Kind,
    form: Form,
    program: &Program,
) -> Vec<(CallResult, Option<blake3::Hash>, Vec<Option<Value>>)> {
    let mut machine = Machine::new(kind, form);
    let instance = machine.instantiate(&program.wasm).unwrap();
    let calls = program.calls.iter().map(|(export, arguments)| {
        let result = machine.invoke_within(GAS, instance, export, arguments);
        let memory = machine.memory(instance, "memory").map(|memory| blake3::hash(&memory));
        (
            result,
            memory,
            program.globals.iter().map(|global| machine.global(instance, global)).collect(),
        )
    });
    calls.collect()
}

#[test]
fn generated_programs_agree_on_every_engine() {
    let (mut returned, mut failed, mut exhausted) = (0, 0, 0);
    for seed in 0..PROGRAMS {
        let program = Program::new(seed);
        on_a_deep_stack(|| {
            let metered = observe(Kind::Cranelift, Form::Metered, &program);
            let cases =
                ALL.into_iter().flat_map(|kind| [(kind, Form::Metered), (kind, Form::Scrambled)]);
            let step = size(10, 1);
            for (kind, form) in cases.skip(seed as usize % step).step_by(step) {
                assert_eq!(
                    observe(kind, form, &program),
                    metered,
                    "program {seed} on {kind:?}, {form:?}"
                );
            }
            let is_exhausted = |result: &CallResult| {
                matches!(result.outcome, Err(CallError::OutOfGas | CallError::OutOfStack))
            };
            if metered.iter().any(|(result, ..)| is_exhausted(result)) {
                exhausted += 1;
                return;
            }
            let plain = observe(Kind::Cranelift, Form::Plain, &program);
            for ((metered, memory, globals), plain) in metered.into_iter().zip(plain) {
                *(if metered.outcome.is_ok() { &mut returned } else { &mut failed }) += 1;
                let expected = (plain.0.outcome, plain.1, plain.2);
                assert_eq!(
                    (metered.outcome, memory, globals),
                    expected,
                    "program {seed}, without the meter"
                );
            }
        });
    }
    println!(
        "{returned} calls returned, {failed} failed; {exhausted} programs ran out of gas or stack"
    );
    assert!(returned > 50 && failed > 20 && exhausted > 0, "the programs are too similar");
}

/// Gas is the sum over the executed operators, wherever it is charged. A branch in front of each
/// operator charges each operator by itself. Then the program uses the same gas and the gas of the
/// branches. With two such branches the increase doubles.
#[test]
fn gas_is_the_sum_over_executed_operators() {
    let mut compared = 0;
    for seed in 0..PROGRAMS / 2 {
        let program = Program::new(seed);
        let used = |branches: usize| {
            let wasm = spread::spread(&program.wasm, branches);
            on_a_deep_stack(|| {
                let mut machine = Machine::new(Kind::CraneliftUnoptimised, Form::Metered);
                let instance = machine.instantiate(&wasm).unwrap();
                let calls = program.calls.iter();
                let run = |(export, arguments): &(String, Vec<Value>)| {
                    machine.invoke_within(16 * GAS, instance, export, arguments)
                };
                calls.map(run).collect::<Vec<CallResult>>()
            })
        };
        for (export, [none, one, two]) in (0..).zip(zipped([used(0), used(1), used(2)])) {
            if [&none, &one, &two].iter().any(|result| result.outcome.is_err()) {
                // The next call would find a different memory, because this one was interrupted.
                break;
            }
            assert_eq!(
                one.gas - none.gas,
                two.gas - one.gas,
                "f{export} of program {seed}: {none:?} {one:?} {two:?}"
            );
            assert!(one.gas > none.gas);
            compared += 1;
        }
    }
    assert!(compared > 20, "only {compared} calls were compared");
}

fn zipped<T: Clone>([one, two, three]: [Vec<T>; 3]) -> Vec<[T; 3]> {
    one.into_iter().zip(two).zip(three).map(|((one, two), three)| [one, two, three]).collect()
}
