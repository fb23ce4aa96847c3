//! Work of the compiler: turns a module in text or binary format into native code, or into the
//! reasons why it cannot.

use std::borrow::Cow;
use std::io;

use super::pipe::{ChildFrame, CompileRequest, CompileStage, PrepareGoal};
use super::{PrepareError, code_bytes_max};
use crate::engine::CompileEngine;
use crate::error::SandboxError;
use crate::text::to_binary;
use compute_meter as meter;
use compute_world::format::{ModuleFormat, NotAModule, format_of};
use compute_world::gate::{Admitted, GateReport, LongestFunction, Position, Refusal, Rule};

/// Works on a request up to its goal, and passes each frame of the response to `send`.
pub fn respond(
    engine: &CompileEngine,
    &CompileRequest { goal, ref limits, ref bytes, ref order }: &CompileRequest,
    mut send: impl FnMut(ChildFrame) -> io::Result<()>,
) -> io::Result<()> {
    let format = format_of(bytes);
    let is_text = format == Ok(ModuleFormat::Text);
    send(ChildFrame::Stage(if is_text { CompileStage::Text } else { CompileStage::Link }))?;
    let mut binary = match binary_of(bytes) {
        Ok(binary) => binary,
        Err(PrepareError::Refused(report)) => return send(ChildFrame::Report(report)),
        Err(PrepareError::NotAModule(NotAModule::Text(message))) => {
            return send(ChildFrame::NotText(message));
        }
        Err(error) => return send(ChildFrame::NotText(error.to_string())),
    };
    if let Some(order) = order {
        send(ChildFrame::Stage(CompileStage::Link))?;
        match order.link(&binary) {
            Ok(linked) => binary = linked.into(),
            Err(reason) => return send(ChildFrame::NotLinked(reason)),
        }
    }
    // The gate refuses all else: text that stands for other bytes, and a module that is too long.
    if (format != Ok(ModuleFormat::Binary) || order.is_some())
        && format_of(&binary) == Ok(ModuleFormat::Binary)
        && binary.len() as u64 <= limits.file_bytes()
    {
        send(ChildFrame::Binary(binary.to_vec()))?;
        if goal == PrepareGoal::Binary {
            return Ok(());
        }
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
        PrepareGoal::MeteredWithCounters => Some(meter::rewrite_with_counters(&admitted.lowered())),
        PrepareGoal::Code | PrepareGoal::Report | PrepareGoal::Binary => None,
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

/// Returns a module in binary format. A component that cannot be linked is refused with a report,
/// like a module that breaks a rule of the gate.
pub fn binary_of(bytes: &[u8]) -> Result<Cow<'_, [u8]>, PrepareError> {
    to_binary(bytes).map_err(|error| match error {
        NotAModule::Component(error) => {
            let rule = Rule::Component { reason: error.to_string() };
            let refusal = Refusal { rule, position: Position::default() };
            PrepareError::Refused(Box::new(GateReport::of_refusal(bytes, refusal)))
        }
        error => error.into(),
    })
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
