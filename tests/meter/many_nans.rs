//! Modules whose bodies have many NaNs to canonicalise. The meter emits different code for such
//! bodies.

use crate::bodies::with_inserted_code;

/// More sites than the meter canonicalises by branches.
const SITES: usize = 100;

/// Returns the module with [`SITES`] sums in front of each body. The results are observed and
/// dropped, so the module behaves as before.
pub fn with_many_nans(wasm: &[u8]) -> Vec<u8> {
    with_inserted_code(wasm, |function, position| {
        let (mut sink, one) = (function.instructions(), 1_f64.into());
        if position == 0 {
            for _ in 0..SITES {
                sink.f64_const(one).f64_const(one).f64_add().i64_reinterpret_f64().drop();
            }
        }
    })
}
