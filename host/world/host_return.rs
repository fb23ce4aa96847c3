//! Results of host functions, as an engine and a trace take them.

/// The return value of a host call: nothing, or a number.
pub trait HostReturn {
    /// The results of the imported function: the value, if there is one, and the meter's state.
    type WithState;

    fn with_state(self, state: i64) -> Self::WithState;

    /// Returns the number for the trace.
    fn number(&self) -> Option<u64>;
}

impl HostReturn for () {
    type WithState = i64;

    fn with_state(self, state: i64) -> i64 {
        state
    }

    fn number(&self) -> Option<u64> {
        None
    }
}

macro_rules! return_numbers {
    ($($number:ty: $bits:expr),*) => {$(
        impl HostReturn for $number {
            type WithState = (Self, i64);

            fn with_state(self, state: i64) -> (Self, i64) {
                (self, state)
            }

            fn number(&self) -> Option<u64> {
                Some($bits(*self))
            }
        }
    )*};
}
return_numbers!(u32: u64::from, u64: u64::from, i64: i64::cast_unsigned);
