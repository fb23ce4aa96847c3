//! The place of a dependence. The events from the `k`th on are varied, and a bisection finds the
//! last `k` that still changes the result. Varying the first `k` instead would blame bystanders,
//! such as an earlier frame that has left its pattern on the stack.

use compute_rerun::backtrace_of_job;
use compute_sandbox::examine::{Choice, Variation, VariationFocus, VariationStop};

use crate::choices::{ChoiceWords, OF_BUILD};
use crate::comparison::{Comparison, Trial};
use crate::result::{GuestResult, SideResult};
use crate::variations::Dependence;

/// Gas of all runs of one bisection: about a minute.
const BISECTION_GAS_MAX: u64 = 100_000_000_000;

impl Comparison<'_> {
    /// Returns the lines that say where a dependence arises. `results` are those of the usual
    /// trial and of the varied one, with their contents.
    pub(crate) fn places(&self, dependence: Dependence, results: &[SideResult]) -> Vec<String> {
        let mut lines = Vec::new();
        let [first @ Ok(usual), Ok(varied)] = results else { return lines };
        let ChoiceWords { verb, call, .. } = ChoiceWords::of(dependence.on);
        if let Some(event) = self.last_event(dependence, first) {
            let place = self.place(dependence, event, VariationStop::FirstEvent);
            let place = place.unwrap_or_else(|| match call {
                Some(call) => format!("by `{call}`"),
                None => "in code without names".to_owned(),
            });
            lines.push(format!("{verb} {place}"));
        }
        // A runtime draws random bytes once, maybe for an innocent hash map.
        if dependence.on == Choice::Seed
            && let Some(offset) = first_differing_byte(usual, varied)
            && let Some(place) = self.place(dependence, 0, VariationStop::OutputByte(offset))
        {
            lines.push(format!("the first differing byte is written {place}"));
        }
        if OF_BUILD.contains(dependence.on) {
            lines.push("all hosts agree on this result, but another build may not".to_owned());
        }
        lines
    }

    /// Returns the last event whose variation, with that of all later ones, changes the result.
    fn last_event(&self, dependence: Dependence, first: &SideResult) -> Option<u64> {
        let run = |event| self.rerun(dependence.side, focused(dependence, event, None));
        // The run in which no event is varied tells their number.
        let unvaried = run(u64::MAX).filter(|result| !self.are_different(first, result))?.ok()?;
        let (mut changing, mut harmless) = (0, unvaried.world.events);
        let runs = harmless.checked_ilog2()? + 1;
        if unvaried.gas?.saturating_mul(runs.into()) > BISECTION_GAS_MAX {
            return None;
        }
        while harmless - changing > 1 {
            let middle = changing.midpoint(harmless);
            if self.are_different(first, &run(middle)?) {
                changing = middle;
            } else {
                harmless = middle;
            }
        }
        Some(changing)
    }

    /// The frames of a script would be those of its interpreter.
    fn place(&self, dependence: Dependence, event: u64, stop: VariationStop) -> Option<String> {
        let guest = self.guest_of(dependence.side).filter(|guest| !guest.is_script)?;
        let job = self.job(guest, focused(dependence, event, Some(stop)));
        backtrace_of_job(self.verifier, job).ok()?.pop()
    }
}

fn focused(dependence: Dependence, first_event: u64, stop: Option<VariationStop>) -> Trial {
    let Dependence { on: choice, trial, .. } = dependence;
    let focus = Some(VariationFocus { choice, first_event, stop });
    Trial { variation: Variation { focus, ..trial.variation }, ..trial }
}

/// Returns `None` unless `varied` has written such a byte.
fn first_differing_byte(usual: &GuestResult, varied: &GuestResult) -> Option<u64> {
    let (usual, varied) = (&usual.output.as_ref()?.bytes, &varied.output.as_ref()?.bytes);
    let equal = usual.iter().zip(varied).take_while(|(one, other)| one == other).count();
    (equal < varied.len()).then_some(equal as u64)
}
