//! Runner for the scripts of the official test suite. Reports the result of each assertion.

use std::collections::HashMap;

use wast::core::{NanPattern, V128Pattern, WastArgCore, WastRetCore};
use wast::lexer::Lexer;
use wast::parser::{self, ParseBuffer};
use wast::token::Id;
use wast::{QuoteWat, Wast, WastArg, WastDirective, WastExecute, WastInvoke, WastRet};

use crate::engines::{
    ALL, CallError, CallResult, Form, Kind, Machine, Value, is_admissible, on_a_deep_stack,
};
use crate::start_export;

/// A directive with a call, executed or skipped.
pub struct Step {
    pub line: usize,
    pub result: StepResult,
}

pub enum StepResult {
    /// Skipped, for this reason.
    Skipped(&'static str),
    /// Result, and the difference from the expected one.
    Called { result: CallResult, wrong: Option<String> },
}

/// Number of an instance, or the reason why there is none.
type InstanceOrReason = Result<usize, &'static str>;

const FEATURE: &str = "the module uses a feature that the gate refuses";
const COMPILER: &str = "the engine cannot compile the module";
const NO_MODULE: &str = "the module was not instantiated";
const NO_IMPORT: &str = "an import of the module does not exist";
const REFERENCE: &str = "an argument is a reference";

/// Returns the module that runs in the place of one in a script, or the reason for skipping it.
pub type Preparation = fn(Vec<u8>) -> Result<Vec<u8>, &'static str>;

struct ScriptRunner<'a> {
    machine: Machine,
    /// `None` if the modules run as they are. Otherwise they are lowered, and references are `i32`.
    lowering: Option<Preparation>,
    current: InstanceOrReason,
    named: HashMap<&'a str, InstanceOrReason>,
}

/// Runs `script` from its first line to its last.
pub fn run_script(script: &str, kind: Kind, form: Form) -> Vec<Step> {
    run_with(script, Machine::new(kind, form), None)
}

/// Runs `script` on `machine`, each module after `lowering`.
pub fn run_with(script: &str, machine: Machine, lowering: Option<Preparation>) -> Vec<Step> {
    let mut lexer = Lexer::new(script);
    lexer.allow_confusing_unicode(true);
    let buffer = ParseBuffer::new_with_lexer(lexer).expect("the script can be read");
    let Wast { directives } = parser::parse(&buffer).expect("the script is well-formed");
    let mut runner =
        ScriptRunner { machine, lowering, current: Err(NO_MODULE), named: HashMap::new() };
    // `Span::linecol_in` would read the script again for each directive.
    let line_ends: Vec<usize> = script.match_indices('\n').map(|(at, _)| at).collect();
    let line = |directive: &WastDirective<'_>| {
        1 + line_ends.partition_point(|end| *end < directive.span().offset())
    };
    let steps =
        directives.into_iter().map(|directive| (line(&directive), runner.directive(directive)));
    steps.filter_map(|(line, result)| Some(Step { line, result: result? })).collect()
}

/// Runs `script` on each engine. Asserts the expected results, and the same gas everywhere. Returns
/// the number of assertions.
pub fn assert_alike(script: &str) -> usize {
    let run = |kind: Kind| on_a_deep_stack(|| run_script(script, kind, Form::Metered));
    let results = |steps: &[Step]| -> Vec<_> {
        let called = steps.iter().filter_map(|step| match &step.result {
            StepResult::Skipped(_) => None,
            StepResult::Called { result, wrong } => {
                assert_eq!(*wrong, None, "line {}", step.line);
                Some((step.line, result.clone()))
            }
        });
        called.collect()
    };
    let first = results(&run(ALL[0]));
    for kind in &ALL[1..] {
        assert_eq!(results(&run(*kind)), first, "{kind:?}");
    }
    first.len()
}

impl<'a> ScriptRunner<'a> {
    fn directive(&mut self, directive: WastDirective<'a>) -> Option<StepResult> {
        match directive {
            WastDirective::Module(mut module) => {
                let name = module.name();
                self.current = match self.module(&mut module) {
                    Ok(known) => known.map_err(|_| NO_MODULE),
                    Err(reason) => Err(reason),
                };
                if let Some(name) = name {
                    self.named.insert(name.name(), self.current);
                }
                None
            }
            WastDirective::Register { name, module, .. } => {
                if let Ok(instance) = self.instance(module) {
                    self.machine.register(instance, name);
                }
                None
            }
            WastDirective::Invoke(invoke) => {
                Some(self.assert(WastExecute::Invoke(invoke), |_| None))
            }
            WastDirective::AssertReturn { exec, results, .. } => {
                Some(self.assert(exec, |outcome| match outcome {
                    Ok(values) => wrong_values(values, &results),
                    Err(error) => Some(format!("the call failed: {error}")),
                }))
            }
            WastDirective::AssertTrap { exec, message, .. } => {
                Some(self.assert(exec, |outcome| wrong_error(outcome, message)))
            }
            WastDirective::AssertExhaustion { call, message, .. } => Some(
                self.assert(WastExecute::Invoke(call), |outcome| wrong_error(outcome, message)),
            ),
            WastDirective::AssertException { exec, .. } => {
                Some(self.assert(exec, |outcome| match outcome {
                    Err(CallError::Exception) => None,
                    other => Some(format!("{other:x?}; expected: an exception")),
                }))
            }
            _ => None,
        }
    }

    fn assert(
        &mut self,
        execute: WastExecute<'a>,
        wrong: impl FnOnce(&Result<Vec<Value>, CallError>) -> Option<String>,
    ) -> StepResult {
        match self.execute(execute) {
            Err(reason) => StepResult::Skipped(reason),
            Ok(result) => StepResult::Called { wrong: wrong(&result.outcome), result },
        }
    }

    fn execute(&mut self, execute: WastExecute<'a>) -> Result<CallResult, &'static str> {
        match execute {
            WastExecute::Invoke(WastInvoke { module, name, args, .. }) => {
                let instance = self.instance(module)?;
                let value = |it| self.lowering.and_then(|_| address(it)).or_else(|| argument(it));
                let arguments: Option<Vec<Value>> = args.iter().map(value).collect();
                Ok(self.machine.invoke(instance, name, &arguments.ok_or(REFERENCE)?))
            }
            WastExecute::Wat(module) => {
                let outcome = self.module(&mut QuoteWat::Wat(module))?.map(|_| Vec::new());
                Ok(CallResult { outcome, gas: 0 })
            }
            WastExecute::Get { module, global, .. } => {
                let instance = self.instance(module)?;
                let value = self.machine.global(instance, global).ok_or(NO_IMPORT)?;
                Ok(CallResult { outcome: Ok(vec![value]), gas: 0 })
            }
        }
    }

    fn instance(&self, name: Option<Id<'_>>) -> InstanceOrReason {
        match name {
            None => self.current,
            Some(name) => self.named.get(name.name()).copied().unwrap_or(Err(NO_MODULE)),
        }
    }

    /// Instantiates a module, or returns the reason for skipping it.
    fn module(
        &mut self,
        module: &mut QuoteWat<'_>,
    ) -> Result<Result<usize, CallError>, &'static str> {
        let wasm = module.encode().map_err(|_| FEATURE)?;
        // A module that is skipped would have changed those that it imports from.
        let wasm = self.lowering.unwrap_or(Ok)(wasm).inspect_err(|_| self.named.clear())?;
        if !is_admissible(&wasm) {
            return Err(FEATURE);
        }
        let (wasm, starts) = start_export::with_start_exported(&wasm);
        match self.machine.instantiate(&wasm) {
            Err(CallError::Uncompiled(_)) => Err(COMPILER),
            Err(CallError::Unlinked) => Err(NO_IMPORT),
            Ok(instance) if starts => Ok(self
                .machine
                .invoke(instance, start_export::EXPORT, &[])
                .outcome
                .map(|_| instance)),
            instantiated => Ok(instantiated),
        }
    }
}

fn argument(argument: &WastArg<'_>) -> Option<Value> {
    Some(match argument {
        WastArg::Core(WastArgCore::I32(value)) => Value::I32(*value as u32),
        WastArg::Core(WastArgCore::I64(value)) => Value::I64(*value as u64),
        WastArg::Core(WastArgCore::F32(value)) => Value::F32(value.bits),
        WastArg::Core(WastArgCore::F64(value)) => Value::F64(value.bits),
        WastArg::Core(WastArgCore::V128(value)) => {
            Value::V128(u128::from_le_bytes(value.to_le_bytes()))
        }
        WastArg::Core(WastArgCore::RefNull(_)) => Value::Null,
        _ => return None,
    })
}

/// Returns the lowered form of an argument that is a reference.
fn address(argument: &WastArg<'_>) -> Option<Value> {
    match argument {
        WastArg::Core(WastArgCore::RefNull(_)) => Some(Value::I32(0)),
        WastArg::Core(WastArgCore::RefExtern(number) | WastArgCore::RefHost(number)) => {
            Some(Value::I32(host_reference(*number)))
        }
        _ => None,
    }
}

/// Returns the lowered form of the suite's host object with this number. The first words of the
/// heap are 0, so they read as objects without a type. Higher numbers become an `i31`.
const fn host_reference(number: u32) -> u32 {
    if number < 15 { 8 * (number + 1) } else { 2 * number + 1 }
}

fn wrong_values(values: &[Value], expected: &[WastRet<'_>]) -> Option<String> {
    let is_right = |(value, expected): (&Value, &WastRet<'_>)| match expected {
        WastRet::Core(expected) => is_as_expected(*value, expected),
        _ => false,
    };
    let are_right = values.len() == expected.len() && values.iter().zip(expected).all(is_right);
    (!are_right).then(|| format!("{values:x?}; expected: {expected:x?}"))
}

fn is_as_expected(value: Value, expected: &WastRetCore<'_>) -> bool {
    match (value, expected) {
        (Value::I32(bits), WastRetCore::I32(expected)) => bits == *expected as u32,
        (Value::I64(bits), WastRetCore::I64(expected)) => bits == *expected as u64,
        (Value::F32(bits), WastRetCore::F32(expected)) => is_f32(bits, expected),
        (Value::F64(bits), WastRetCore::F64(expected)) => is_f64(bits, expected),
        (Value::V128(bits), WastRetCore::V128(expected)) => is_v128(bits.to_le_bytes(), expected),
        (Value::Null, WastRetCore::RefNull(_)) | (Value::Reference, WastRetCore::RefFunc(_)) => {
            true
        }
        (Value::I32(address), WastRetCore::RefNull(_)) => address == 0,
        (Value::I32(address), WastRetCore::RefI31) => address % 2 == 1,
        (
            Value::I32(address),
            WastRetCore::RefExtern(Some(number)) | WastRetCore::RefHost(number),
        ) => address == host_reference(*number),
        (Value::I32(address), WastRetCore::RefExtern(None) | WastRetCore::RefEq) => address != 0,
        (
            Value::I32(address),
            WastRetCore::RefFunc(_) | WastRetCore::RefStruct | WastRetCore::RefArray,
        ) => address != 0 && address % 8 == 0,
        (_, WastRetCore::Either(cases)) => cases.iter().any(|case| is_as_expected(value, case)),
        _ => false,
    }
}

fn is_f32(bits: u32, expected: &NanPattern<wast::token::F32>) -> bool {
    match expected {
        NanPattern::Value(value) => bits == value.bits,
        NanPattern::CanonicalNan => bits & 0x7fff_ffff == 0x7fc0_0000,
        NanPattern::ArithmeticNan => bits & 0x7fc0_0000 == 0x7fc0_0000,
    }
}

fn is_f64(bits: u64, expected: &NanPattern<wast::token::F64>) -> bool {
    const QUIET: u64 = 0x7ff8_0000_0000_0000;
    match expected {
        NanPattern::Value(value) => bits == value.bits,
        NanPattern::CanonicalNan => bits & (u64::MAX >> 1) == QUIET,
        NanPattern::ArithmeticNan => bits & QUIET == QUIET,
    }
}

fn is_v128(bytes: [u8; 16], expected: &V128Pattern) -> bool {
    let singles = bytes.as_chunks::<4>().0.iter().map(|lane| u32::from_le_bytes(*lane));
    let doubles = bytes.as_chunks::<8>().0.iter().map(|lane| u64::from_le_bytes(*lane));
    let shorts = bytes.as_chunks::<2>().0.iter().map(|lane| i16::from_le_bytes(*lane));
    match expected {
        V128Pattern::I8x16(lanes) => {
            bytes.iter().zip(lanes).all(|(byte, lane)| *byte == *lane as u8)
        }
        V128Pattern::I16x8(lanes) => shorts.zip(lanes).all(|(bits, lane)| bits == *lane),
        V128Pattern::I32x4(lanes) => singles.zip(lanes).all(|(bits, lane)| bits == *lane as u32),
        V128Pattern::I64x2(lanes) => doubles.zip(lanes).all(|(bits, lane)| bits == *lane as u64),
        V128Pattern::F32x4(lanes) => singles.zip(lanes).all(|(bits, lane)| is_f32(bits, lane)),
        V128Pattern::F64x2(lanes) => doubles.zip(lanes).all(|(bits, lane)| is_f64(bits, lane)),
    }
}

/// Compares the error of a call with the suite's message for it.
fn wrong_error(outcome: &Result<Vec<Value>, CallError>, message: &str) -> Option<String> {
    let is_expected = |error: &CallError| match error {
        CallError::Unreachable => ["unreachable", "cast failure", "cast"].contains(&message),
        CallError::DivideByZero => message == "integer divide by zero",
        CallError::IntegerOverflow => message == "integer overflow",
        CallError::InvalidConversion => message == "invalid conversion to integer",
        CallError::MemoryOutOfBounds => {
            ["out of bounds memory access", "out of bounds array access"].contains(&message)
                || message.starts_with("null") && !message.starts_with("null function")
        }
        CallError::TableOutOfBounds => {
            ["out of bounds table access", "out of bounds", "undefined element"].contains(&message)
        }
        CallError::NullFunction => {
            message.starts_with("uninitialized element") || message.starts_with("null function")
        }
        CallError::WrongSignature => "indirect call type mismatch".starts_with(message),
        CallError::UnalignedAtomic => message == "unaligned atomic",
        CallError::UnsharedWait => message == "expected shared memory",
        CallError::OutOfStack => message == "call stack exhausted",
        _ => false,
    };
    match outcome {
        Err(error) if is_expected(error) => None,
        Err(error) => Some(format!("{error}; expected: {message}")),
        Ok(values) => Some(format!("{values:x?}; expected: {message}")),
    }
}
