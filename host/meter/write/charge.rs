//! Charges and poll points.
//!
//! A poll point compares the gas with the cost before it subtracts. Cranelift folds consecutive
//! subtractions into one from the older state, so testing the difference would keep two states in
//! registers.

use wasm_encoder::BlockType;

use super::BodyWriter;
use crate::bulk;
use crate::gas::Charge;
use crate::live_across_call::Preserved;
use crate::state::GAS_OVERDRAWN;

/// Bits of the state that show an overdraft: the sign bit of the stack, and bit 30 of the gas.
const OVERDRAWN: i64 = i64::MIN | GAS_OVERDRAWN;

impl BodyWriter<'_> {
    /// Subtracts the cost of the next operators, and of the frame where the function begins.
    pub(super) fn charge(&mut self, charge: Charge, frame_bytes: u64, preserved: Preserved) {
        let (state, cost) = (self.state, charge.cost as i64);
        if charge.is_poll_point && frame_bytes == 0 {
            self.lacks(cost);
            self.rarely(|writer| writer.refill_for(cost, preserved));
            self.subtract(cost);
            return;
        }
        self.subtract(((frame_bytes as i64) << 32) | cost);
        if charge.is_poll_point {
            self.sink().local_get(state).i64_const(OVERDRAWN).i64_and().i64_const(0).i64_ne();
            self.rarely(|writer| writer.call_refill(preserved));
        }
    }

    /// Pushes whether the gas is less than `cost`.
    pub(super) fn lacks(&mut self, cost: i64) {
        let state = self.state;
        self.sink().local_get(state).i32_wrap_i64().i32_const(cost as i32).i32_lt_s();
    }

    /// Subtracts from the state, and adds the gas in `price` to the function's profile counter.
    pub(super) fn subtract(&mut self, price: i64) {
        if price == 0 {
            return;
        }
        let (state, counter) = (self.state, self.counter);
        // On x86-64, only an addition can write to a third register.
        self.sink().local_get(state).i64_const(-price).i64_add().local_set(state);
        bulk::count(&mut self.sink(), counter, |sink| {
            sink.i64_const((price as i32).into());
        });
    }

    /// Calls `refill` with the state after a charge of `cost`, and takes the charge back.
    pub(super) fn refill_for(&mut self, cost: i64, preserved: Preserved) {
        self.subtract(cost);
        self.call_refill(preserved);
        self.subtract(-cost);
    }

    /// Writes code that runs if the top operand is not 0. A hint tells the compiler that this is
    /// rare. The compiler then places it after the function's own code. Values that a call would
    /// force it to spill stay in registers on the hot path.
    fn rarely(&mut self, write: impl FnOnce(&mut Self)) {
        self.hints.push((self.bytes.len(), 0));
        self.sink().if_(BlockType::Empty);
        write(self);
        self.sink().end();
    }

    fn call_refill(&mut self, Preserved { types, locals: mut preserved }: Preserved) {
        let preserver = if preserved.is_empty() { None } else { self.meter.local_preserver(types) };
        let (state, refill) = (self.state, preserver.unwrap_or(self.refill));
        if preserver.is_none() {
            preserved.clear();
        }
        let shifted = |local: u32| if local < state { local } else { local + 1 };
        let mut sink = self.sink();
        for local in &preserved {
            sink.local_get(shifted(*local));
        }
        sink.local_get(state).call(refill).local_set(state);
        for local in preserved.iter().rev() {
            sink.local_set(shifted(*local));
        }
    }
}
