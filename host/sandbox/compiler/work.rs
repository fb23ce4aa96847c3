//! Work of the compiler: turns a module in text or binary format into native code, or into the
//! reasons why it cannot.

use std::borrow::Cow;
use std::io;

use super::code_bytes_max;
use super::pipe::{ChildFrame, CompileStage, PrepareGoal};
use crate::engine::CompileEngine;
use crate::error::SandboxError;
use crate::text::to_binary;
use compute_meter as meter;
use compute_world::format::{ModuleFormat, NotAModule, format_of};
use compute_world::gate::{Admitted, GateLimits, GateReport, LongestFunction};

/// Works on `bytes` up to `goal`, and passes each frame of the response to `send`.
pub fn respond(
    engine: &CompileEngine,
    goal: PrepareGoal,
    limits: &GateLimits,
    bytes: &[u8],
    mut send: impl FnMut(ChildFrame) -> io::Result<()>,
) -> io::Result<()> {
    send(ChildFrame::Stage(CompileStage::Text))?;
    let binary = match to_binary(bytes) {
        Ok(binary) => binary,
        Err(NotAModule::Text(message)) => return send(ChildFrame::NotText(message)),
        Err(error) => return send(ChildFrame::NotText(error.to_string())),
    };
    // Text can also stand for a component or for other bytes, which the gate refuses.
    if let Cow::Owned(binary) = &binary
        && format_of(binary) == Ok(ModuleFormat::Binary)
    {
        send(ChildFrame::Binary(binary.clone()))?;
    }
    send(ChildFrame::Stage(CompileStage::Gate))?;
    if goal == PrepareGoal::Report {
        return send(ChildFrame::Report(Box::new(GateReport::of(&binary, limits))));
    }
    let admitted = match Admitted::within(limits, &*binary) {
        Ok(admitted) => admitted,
        Err(refusal) => {
            send(ChildFrame::Refused(Box::new(GateReport::of_refusal(&binary, refusal))))?;
            return send(ChildFrame::Report(Box::new(GateReport::of(&binary, limits))));
        }
    };
    let metered = match goal {
        PrepareGoal::Metered => Some(admitted.metered().map(|metered| metered.to_vec())),
        PrepareGoal::MeteredWithCounters => Some(meter::rewrite_with_counters(admitted.wasm())),
        PrepareGoal::Code | PrepareGoal::Report => None,
    };
    if let Some(metered) = metered {
        return send(metered.map_or_else(
            |error| ChildFrame::NotCompilable(error.to_string()),
            ChildFrame::Metered,
        ));
    }
    // If compilation exceeds a bound, this process is killed, so the name must be sent first.
    if let Some(longest) = LongestFunction::of(admitted.wasm()) {
        send(ChildFrame::Longest(longest))?;
    }
    send(ChildFrame::Stage(CompileStage::Compile))?;
    match native_code(engine, &admitted) {
        Ok(code) => send(ChildFrame::Code(code)),
        Err(SandboxError::Compile(message)) => send(ChildFrame::NotCompilable(message)),
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Compiles `admitted` to native code in this process.
pub fn native_code(engine: &CompileEngine, admitted: &Admitted) -> Result<Vec<u8>, SandboxError> {
    let (metered, functions) =
        (admitted.metered().map_err(SandboxError::Meter)?, admitted.functions());
    let names = functions.iter().filter_map(|(index, name)| Some((*index, name.as_deref()?)));
    let metered = meter::with_function_names(&metered, names);
    let (code, max) = (engine.compile(&metered)?, code_bytes_max(metered.len()));
    if code.len() as u64 <= max {
        return Ok(code);
    }
    Err(SandboxError::Compile(format!(
        "its native code has {} bytes; the maximum is {max}",
        code.len()
    )))
}
