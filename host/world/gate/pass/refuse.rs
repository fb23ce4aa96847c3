//! Counting against limits, and refusing.

use wasmparser::BinaryReaderError;

use crate::gate::limits::LimitName;
use crate::gate::pass::{Abort, GatePass, PassMode, at_offset};
use crate::gate::refusal::{Position, Refusal, Rule};

/// Maximum refusals in one report; later ones are dropped.
const REFUSALS_MAX: usize = 100;
/// Unknown imports have their own maximum, so that the pass reaches the exports of a library.
const UNKNOWN_IMPORTS_MAX: usize = 1_024;

impl GatePass<'_> {
    /// Compares `found`, the amount in one item, with the limit `name`.
    pub(super) fn count(&mut self, name: LimitName, found: u64, at: Position) -> Result<(), Abort> {
        let used = self.used.of_mut(name);
        *used = found.max(*used);
        let max = self.limits.of(name);
        if found > max { self.refuse(Rule::Limit { name, max, found }, at) } else { Ok(()) }
    }

    /// Adds `more` to a sum over the module. The sum is refused once, when it exceeds its limit.
    pub(super) fn add(&mut self, name: LimitName, more: u64, at: Position) -> Result<(), Abort> {
        let max = self.limits.of(name);
        let used = self.used.of_mut(name);
        let before = *used;
        *used += more;
        let found = *used;
        if found > max && before <= max {
            self.refuse(Rule::Limit { name, max, found }, at)
        } else {
            Ok(())
        }
    }

    /// Adds a refusal. Stops the pass if it needs no other.
    pub(super) fn refuse(&mut self, rule: Rule, position: Position) -> Result<(), Abort> {
        self.refusals.push(Refusal { rule, position });
        let is_import = |it: &&Refusal| matches!(it.rule, Rule::UnknownImport { .. });
        let imports = self.refusals.iter().filter(is_import).count();
        let is_full =
            imports == UNKNOWN_IMPORTS_MAX || self.refusals.len() - imports == REFUSALS_MAX;
        if self.mode == PassMode::UpToFirst || is_full { Err(Abort) } else { Ok(()) }
    }

    /// Adds a refusal after which the module cannot be read further.
    pub(super) fn refuse_and_stop(&mut self, rule: Rule, position: Position) -> Result<(), Abort> {
        self.refuse(rule, position).and(Err(Abort))
    }

    /// Returns the value that was read, or refuses the module as invalid.
    pub(super) fn or_refuse<T>(&mut self, read: Result<T, BinaryReaderError>) -> Result<T, Abort> {
        read.or_else(|error| {
            self.refuse_and_stop(error.clone().into(), at_offset(error.offset())).and(Err(Abort))
        })
    }
}
