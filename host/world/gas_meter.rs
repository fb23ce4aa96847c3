//! The host's side of the meter. The guest's remaining gas and stack pass in and out of it as one
//! number. When one of them is overdrawn, this module grants more gas, or ends the run: no gas
//! left, stack overflow, deadline, or cancellation.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::decoder_run::DecoderResources;
use super::interrupt::{ClaimedAmount, HostInterrupt};
use super::outcome::Outcome;
use super::trace::TraceWindow;
use compute_meter::{MeterState, QUANTUM};

/// Gas from which a run counts as long: some milliseconds of time.
const LONG_GAS: u64 = 16 * QUANTUM;

/// Controls of a run: its deadline, its cancellation flag, and its progress.
#[derive(Clone, Debug, Default)]
pub struct RunControl {
    /// Time at which the run ends with [`HostFailure::Deadline`](crate::interrupt::HostFailure), if
    /// it had a CPU all the time until then.
    pub deadline: Option<Instant>,
    /// Returns the CPU time of the run's thread. The time for which it waited for
    /// one then moves the deadline. The sandbox sets this.
    pub processor_time: Option<fn() -> Duration>,
    /// Set it to end the run with [`HostFailure::Cancelled`](crate::interrupt::HostFailure).
    pub is_cancelled: SharedCell<AtomicBool>,
    /// Gas granted to the run so far. The sandbox adds to it, so that others can show the progress.
    pub gas_granted: SharedCell<AtomicU64>,
    /// Tokens that `decoder_forward` has taken from the prefix cache. No guest can read this.
    pub cached_tokens: SharedCell<AtomicU64>,
    /// The claim that the run is checked against, if any.
    pub claimed: Option<Claimed>,
    /// Called on the run's thread with each grant of gas once the run is long.
    pub when_long: Option<fn()>,
    /// Whether the log names the last functions of a run that needs too much stack, and written
    /// files that are not in the output.
    pub names_calls: bool,
    /// Without these, `decoder_forward` uses one thread and no prefix cache.
    pub decoder_resources: Option<Arc<DecoderResources>>,
}

/// A flag or number that a run shares with its caller: in this process, or in memory that two
/// processes have mapped.
#[derive(Debug)]
pub enum SharedCell<T: 'static> {
    /// In this process.
    Owned(Arc<T>),
    /// In mapped memory.
    Mapped(&'static T),
}

impl<T> Clone for SharedCell<T> {
    fn clone(&self) -> Self {
        match self {
            Self::Owned(cell) => Self::Owned(cell.clone()),
            Self::Mapped(cell) => Self::Mapped(cell),
        }
    }
}

impl<T: Default> Default for SharedCell<T> {
    fn default() -> Self {
        Self::Owned(Arc::default())
    }
}

impl<T> From<Arc<T>> for SharedCell<T> {
    fn from(cell: Arc<T>) -> Self {
        Self::Owned(cell)
    }
}

impl<T> From<&'static T> for SharedCell<T> {
    fn from(cell: &'static T) -> Self {
        Self::Mapped(cell)
    }
}

impl<T> Deref for SharedCell<T> {
    type Target = T;

    fn deref(&self) -> &T {
        match self {
            Self::Owned(cell) => cell,
            Self::Mapped(cell) => cell,
        }
    }
}

/// The amounts that a claim states. A run that uses more of one amount refutes the claim, and ends
/// there. So a false claim costs its verifier at most one [`QUANTUM`] more than the claim states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claimed {
    /// Units of gas.
    pub gas: u64,
    /// Length of the output in bytes.
    pub output_bytes: u64,
}

/// The deadline of a run that has begun.
#[derive(Debug)]
struct RunDeadline {
    at: Instant,
    /// CPU time that the run may use, counted by the clock of its thread.
    end: Option<(fn() -> Duration, Duration)>,
}

impl RunDeadline {
    fn of(control: &RunControl) -> Option<Self> {
        let at = control.deadline?;
        let end = control.processor_time.map(|time| {
            let left = at.saturating_duration_since(Instant::now());
            (time, time().saturating_add(left))
        });
        Some(Self { at, end })
    }

    fn has_passed(&self) -> bool {
        // To read the clock of a thread takes longer, so that happens last.
        Instant::now() >= self.at && self.end.is_none_or(|(time, end)| time() >= end)
    }
}

/// Gas meter of one run.
#[derive(Debug)]
pub struct GasMeter {
    gas_max: u64,
    granted: u64,
    control: RunControl,
    deadline: Option<RunDeadline>,
    /// The trace window, for a run with finer checkpoints.
    window: Option<TraceWindow>,
}

impl GasMeter {
    pub fn new(gas_max: u64, control: RunControl, window: Option<TraceWindow>) -> Self {
        Self { gas_max, granted: 0, deadline: RunDeadline::of(&control), control, window }
    }

    /// Returns whether the log names the last calls.
    pub const fn names_calls(&self) -> bool {
        self.control.names_calls
    }

    pub const fn decoder_resources(&self) -> Option<&Arc<DecoderResources>> {
        self.control.decoder_resources.as_ref()
    }

    pub fn report_cached_tokens(&self, count: usize) {
        self.control.cached_tokens.store(count as u64, Ordering::Relaxed);
    }

    pub const fn granted(&self) -> u64 {
        self.granted
    }

    /// Grants what another run was granted, whose state this one continues from.
    pub fn continue_from(&mut self, granted: u64) {
        self.granted = granted;
        self.control.gas_granted.fetch_add(granted, Ordering::Relaxed);
    }

    /// Returns the gas that a run has been charged when its state is `state`.
    pub fn charged(&self, state: MeterState) -> u64 {
        self.granted.saturating_sub_signed(state.gas())
    }

    /// Grants gas to an overdrawn state, or ends the run. A grant is a multiple of the quantum, or
    /// the rest of the limit.
    pub fn refill(&mut self, state: MeterState) -> Result<MeterState, HostInterrupt> {
        if state.stack_bytes() < 0 {
            return Err(Outcome::OutOfStack.into());
        }
        self.check_interrupt()?;
        Ok(state.with_gas(self.grant(state.gas())?))
    }

    /// Charges the price of a host call.
    pub fn charge(&mut self, state: MeterState, gas: u64) -> Result<MeterState, HostInterrupt> {
        let left = state.gas().saturating_sub(i64::try_from(gas).unwrap_or(i64::MAX));
        if left >= 0 {
            return Ok(state.with_gas(left));
        }
        self.check_interrupt()?;
        Ok(state.with_gas(self.grant(left)?))
    }

    /// Checks for an interrupt: returns an error if the run was cancelled or reached its deadline.
    /// Long operations call this between their parts.
    pub fn check_interrupt(&self) -> Result<(), HostInterrupt> {
        if self.control.is_cancelled.load(Ordering::Relaxed) {
            return Err(HostInterrupt::Cancelled);
        }
        match &self.deadline {
            Some(deadline) if deadline.has_passed() => Err(HostInterrupt::Deadline),
            _ => Ok(()),
        }
    }

    /// Returns the gas of a run that returned with `state`. Gas that was overdrawn since the last
    /// refill is granted here.
    pub fn finish(&mut self, state: MeterState) -> Result<u64, HostInterrupt> {
        let left = match state.gas() {
            left if left < 0 => self.grant(left)?,
            left => left,
        };
        Ok(self.granted - left as u64)
    }

    /// Returns the gas of a run that ended in any other way: all that it was granted. Only the
    /// guest knew where in its last grant it ended.
    pub(crate) const fn forfeit(&self) -> u64 {
        self.granted
    }

    /// Returns the output bytes that the claim states, for a run that is checked against a claim.
    pub(crate) fn output_bytes_claimed(&self) -> Option<u64> {
        self.control.claimed.map(|claimed| claimed.output_bytes)
    }

    /// Turns a balance that may be negative into one that is not, by a grant.
    fn grant(&mut self, left: i64) -> Result<i64, HostInterrupt> {
        let need = left.min(0).unsigned_abs();
        let rest = self.gas_max - self.granted;
        let quantum = self.window.map_or(QUANTUM, |window| window.quantum(self.granted));
        let grant = need.max(1).div_ceil(quantum).saturating_mul(quantum).min(rest);
        self.granted += grant;
        if self.granted >= LONG_GAS
            && let Some(when_long) = self.control.when_long
        {
            when_long();
        }
        // A run that uses exactly the claimed gas is granted less than one quantum more.
        let is_beyond = |claimed: Claimed| {
            self.granted.checked_sub(claimed.gas).is_some_and(|more| more >= QUANTUM)
        };
        if self.control.claimed.is_some_and(is_beyond) {
            return Err(HostInterrupt::BeyondClaim(ClaimedAmount::Gas));
        }
        self.control.gas_granted.fetch_add(grant, Ordering::Relaxed);
        if grant < need {
            Err(Outcome::OutOfGas.into())
        } else {
            Ok(left.saturating_add_unsigned(grant))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overdrawn(gas: i64) -> MeterState {
        MeterState::BEGIN.with_gas(-gas)
    }

    #[test]
    fn grants_are_quanta_and_then_the_rest_of_the_limit() {
        let mut gas_meter = GasMeter::new(2 * QUANTUM + 10, RunControl::default(), None);
        let quantum = QUANTUM as i64;
        assert_eq!(gas_meter.refill(overdrawn(5)).unwrap().gas(), quantum - 5);
        assert_eq!(gas_meter.refill(overdrawn(quantum)).unwrap().gas(), 0);
        assert_eq!(gas_meter.finish(MeterState::BEGIN.with_gas(7)).unwrap(), 2 * QUANTUM - 7);
        assert_eq!(gas_meter.refill(overdrawn(10)).unwrap().gas(), 0);
        assert!(matches!(
            gas_meter.refill(overdrawn(1)),
            Err(HostInterrupt::Guest(Outcome::OutOfGas))
        ));
        assert_eq!(gas_meter.forfeit(), 2 * QUANTUM + 10);
    }

    #[test]
    fn gas_overdrawn_at_the_end_is_charged() {
        let mut gas_meter = GasMeter::new(QUANTUM + 3, RunControl::default(), None);
        assert!(matches!(gas_meter.finish(overdrawn(900)), Ok(900)));
        let mut gas_meter = GasMeter::new(899, RunControl::default(), None);
        assert!(matches!(
            gas_meter.finish(overdrawn(900)),
            Err(HostInterrupt::Guest(Outcome::OutOfGas))
        ));
        assert_eq!(gas_meter.forfeit(), 899);
    }

    fn checked_against(gas: u64) -> GasMeter {
        let claimed = Some(Claimed { gas, output_bytes: 0 });
        GasMeter::new(u64::MAX, RunControl { claimed, ..RunControl::default() }, None)
    }

    #[test]
    fn a_run_ends_one_quantum_beyond_its_claim() {
        for claimed in [0, 7, QUANTUM - 1, QUANTUM, QUANTUM + 1, 5 * QUANTUM + 3] {
            let mut gas_meter = checked_against(claimed);
            let spent = gas_meter
                .charge(MeterState::BEGIN, claimed)
                .expect("the run is still within its claim");
            assert!(matches!(gas_meter.finish(spent), Ok(gas) if gas == claimed), "{claimed}");
            let mut gas_meter = checked_against(claimed);
            let beyond = gas_meter.charge(MeterState::BEGIN, claimed + QUANTUM + 1);
            assert!(
                matches!(beyond, Err(HostInterrupt::BeyondClaim(ClaimedAmount::Gas))),
                "{claimed}: {beyond:?}"
            );
        }
        let mut gas_meter = checked_against(u64::MAX);
        assert!(
            gas_meter.charge(MeterState::BEGIN, 3 * QUANTUM).is_ok(),
            "no run goes beyond the largest claim"
        );
    }

    #[test]
    fn a_huge_price_runs_out_of_gas_without_overflow() {
        for gas in [u64::MAX, i64::MAX as u64 + 1, i64::MAX as u64] {
            let mut gas_meter = GasMeter::new(u64::MAX, RunControl::default(), None);
            let charged = gas_meter.charge(MeterState::BEGIN, gas);
            assert!(
                matches!(charged, Ok(_) | Err(HostInterrupt::Guest(Outcome::OutOfGas))),
                "{gas}"
            );
            let mut gas_meter = GasMeter::new(i64::MAX as u64 - 1, RunControl::default(), None);
            assert!(
                matches!(
                    gas_meter.charge(MeterState::BEGIN, gas),
                    Err(HostInterrupt::Guest(Outcome::OutOfGas))
                ),
                "{gas}"
            );
        }
    }

    /// A run on a busy machine ends when it has had its time, and not when the clock shows it.
    #[test]
    fn time_without_a_cpu_moves_the_deadline() {
        let is_over = |processor_time: fn() -> Duration| {
            let end = Some((processor_time, Duration::from_secs(8)));
            RunDeadline { at: Instant::now(), end }.has_passed()
        };
        assert!(!is_over(|| Duration::from_secs(7)), "the run has waited for a CPU");
        assert!(is_over(|| Duration::from_secs(8)));
        assert!(RunDeadline { at: Instant::now(), end: None }.has_passed());
    }

    #[test]
    fn a_refill_checks_the_stack_before_the_deadline() {
        let late = RunControl {
            deadline: Some(Instant::now() - Duration::from_secs(1)),
            ..RunControl::default()
        };
        let mut gas_meter = GasMeter::new(0, late, None);
        let deep = MeterState::from_i64(-1 << 32);
        assert!(deep.stack_bytes() < 0);
        assert!(matches!(gas_meter.refill(deep), Err(HostInterrupt::Guest(Outcome::OutOfStack))));
        assert!(matches!(gas_meter.refill(overdrawn(1)), Err(HostInterrupt::Deadline)));
        let control = RunControl::default();
        control.is_cancelled.store(true, Ordering::Relaxed);
        assert!(matches!(
            GasMeter::new(9, control, None).charge(MeterState::BEGIN, 1),
            Err(HostInterrupt::Cancelled)
        ));
    }
}
