//! Second attempt, for a module with features of WebAssembly 3.0: the pass reads its lowered form.
//! A module that passes without it is never lowered, so it costs nothing more and keeps its gas.

use compute_lower::{LowerError, lower};

use crate::gate::limits::LimitName;
use crate::gate::pass::{Abort, GatePass};
use crate::gate::refusal::{Position, Refusal, Rule, shortened};

impl GatePass<'_> {
    /// Replaces the findings about `wasm` with those about its lowered form, if a feature may be
    /// the reason for a refusal.
    pub(super) fn retry_lowered(&mut self, wasm: &[u8]) {
        // A pass that stops at a segment has not seen the code, and the lowering moves segments.
        let is_of_feature = |it: &Refusal| {
            matches!(
                it.rule,
                Rule::Invalid { .. } | Rule::Exceptions { .. } | Rule::SegmentRange { .. }
            )
        };
        if !self.refusals.iter().any(is_of_feature) {
            return;
        }
        let mut second = Self::new(self.limits, self.mode);
        if let Ok(Some(lowered)) = second.without_proposals(wasm) {
            let _ = second.plain(&lowered);
            // The author knows no offsets of the lowered module. Functions keep their indices.
            second.refusals.iter_mut().for_each(|refusal| refusal.position.offset = None);
            *self = Self { lowered: Some(lowered), ..second };
            return;
        }
        // If both attempts stop at the same byte, the first knows more about the module.
        let is_known = |new: &Refusal| {
            let is_same = |old: &Refusal| {
                old.position.offset == new.position.offset && old.code() == new.code()
            };
            self.refusals.iter().any(is_same)
        };
        if !second.refusals.iter().all(is_known) {
            *self = second;
        }
    }

    fn without_proposals(&mut self, wasm: &[u8]) -> Result<Option<Vec<u8>>, Abort> {
        self.check_size(wasm)?;
        let rule = match lower(wasm) {
            Ok(lowered) => return Ok(lowered),
            Err(LowerError::Invalid(error)) => return self.or_refuse(Err(error)),
            Err(LowerError::Import { module, name }) => {
                Rule::UnknownImport { module: shortened(&module), name: shortened(&name) }
            }
            Err(LowerError::CodeBytes { found }) => {
                Rule::Limit { name: LimitName::ModuleBytes, max: self.limits.module_bytes, found }
            }
            Err(LowerError::Pages { found, max }) => {
                Rule::Limit { name: LimitName::MemoryPages, max, found }
            }
            Err(error @ LowerError::Unsupported(_)) => Rule::Invalid { message: error.to_string() },
        };
        self.refuse_and_stop(rule, Position::default()).and(Err(Abort))
    }
}
