//! Branches to the next operator in front of each operator, so that no operator is charged together
//! with another. With each branch come as many free operators as make up a unit of gas. So the
//! module's own operators still sum to as many units as before.

use compute_meter::table;
use wasm_encoder::BlockType;

use crate::bodies::with_inserted_code;

/// Reads the number of free operators that cost one unit of gas from the schedule.
fn free_operators_per_unit() -> usize {
    let table = table();
    let figure = table.lines().find_map(|line| line.strip_prefix("free-operators-per-unit "));
    figure.and_then(|figure| figure.parse().ok()).expect("the schedule has the figure")
}

/// Returns the module with that many branches in front of each operator. The module behaves as
/// before.
pub fn spread(wasm: &[u8], branches: usize) -> Vec<u8> {
    let free_per_unit = free_operators_per_unit();
    with_inserted_code(wasm, |function, _| {
        let mut sink = function.instructions();
        for _ in 0..branches {
            sink.block(BlockType::Empty);
            // The block and the branch to its end are free too. The end itself is not reached.
            for _ in 2..free_per_unit {
                sink.nop();
            }
            sink.br(0).end();
        }
    })
}
