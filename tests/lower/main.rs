//! Tests of the lowering. A lowered module must behave as the standard says of the original, and
//! cost the same on every engine. These tests use the engines directly, without the sandbox.

#[path = "../meter"]
#[allow(dead_code, reason = "the tests of the meter use the rest")]
mod shared {
    pub mod engines;
    pub mod script;
    pub mod start_export;
    pub mod scramble;
}

mod scripts;
mod generated;
mod pinned;

use shared::{engines, scramble, script, start_export};
