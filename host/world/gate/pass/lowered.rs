//! Part of the pass before all others, for modules with exceptions or atomic operators: the pass
//! reads the module without them. So all limits hold for the lowered code, which the meter and the
//! compiler get.

use compute_meter::{self as meter, ATOMIC_TRAP, EXCEPTION, MeterError};
use wasmparser::{Parser, Payload};

use crate::gate::limits::LimitName;
use crate::gate::pass::{Abort, GatePass, at_offset};
use crate::gate::refusal::{Position, Rule, shortened};
use crate::interface::is_reserved_export;

impl GatePass<'_> {
    /// Reads `wasm` in plain code.
    pub(super) fn plain(&mut self, wasm: &[u8]) -> Result<(), Abort> {
        self.lowered_exports.extend(meter::declares_tags(wasm).then_some(EXCEPTION));
        self.lowered_exports.extend(meter::has_atomics(wasm).then_some(ATOMIC_TRAP));
        if self.lowered_exports.is_empty() {
            return self.sections(wasm).and_then(|()| self.meter(wasm));
        }
        let lowered = self.lowered(wasm)?;
        let read = self.sections(&lowered).and_then(|()| self.meter(&lowered));
        // The author knows no offsets of the lowered module. Functions keep their indices.
        for refusal in &mut self.refusals {
            refusal.position.offset = None;
        }
        read
    }

    /// Lists an export in the report, unless the lowering added it.
    pub(super) fn list_export(&mut self, name: &str) {
        if !self.lowered_exports.contains(&name) {
            self.shape.exports.push(shortened(name));
        }
    }

    /// Returns whether the module may not export `name`. The lowering itself adds such exports.
    pub(super) fn is_reserved(&self, name: &str) -> bool {
        is_reserved_export(name) && !self.lowered_exports.contains(&name)
    }

    fn lowered(&mut self, wasm: &[u8]) -> Result<Vec<u8>, Abort> {
        self.check_size(wasm)?;
        let (rule, at) = match meter::lower(wasm) {
            Ok(lowered) => return Ok(lowered.unwrap_or_default()),
            Err(MeterError::Invalid(error)) => return self.or_refuse(Err(error)),
            Err(MeterError::Exceptions { part, offset }) => {
                (Rule::Exceptions { part: part.into() }, at_offset(offset))
            }
            Err(error) => (Rule::Invalid { message: error.to_string() }, Position::default()),
        };
        self.refuse_and_stop(rule, at).and(Err(Abort))
    }

    /// Checks the limits that bound the work of lowering. Reads no function.
    pub(super) fn check_size(&mut self, wasm: &[u8]) -> Result<(), Abort> {
        self.check_bytes(wasm)?;
        for payload in Parser::new(0).parse_all(wasm) {
            let payload = self.or_refuse(payload)?;
            self.check_counts(&payload)?;
            match payload {
                Payload::TypeSection(types) => self.signatures(types)?,
                Payload::CodeSectionEntry(body) => {
                    let (at, bytes) = (body.range().start, body.range().len() as u64);
                    self.count(LimitName::BodyBytes, bytes, at_offset(at))?;
                }
                _ => {}
            }
        }
        if self.refusals.is_empty() { Ok(()) } else { Err(Abort) }
    }
}
