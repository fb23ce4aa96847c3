//! The activation `x * sigmoid(x)`, which follows each convolution of YOLO. The library's kernel
//! has the same bits, but bounds its numbers by operators that take eight instructions on x86-64.

use tract_linalg::element_wise::ElementWiseKer;
use tract_linalg::generic::sigmoid::ssigmoid;
use tract_linalg::isa::{Arch, IsaReq};
use tract_linalg::routines::{Func, Routine, RoutineFactory};

use crate::lanes::LANES;

inventory::submit! {
    Routine {
        func: Func::Silu,
        arch: Some(Arch::Wasm32Simd128),
        isa: IsaReq::ANY,
        // Before the library's kernel.
        boost: 1,
        round_trip: false,
        factory: RoutineFactory::F32(Silu::ew),
    }
}

#[derive(Clone, Debug)]
struct Silu;

impl ElementWiseKer<f32> for Silu {
    fn name() -> &'static str {
        "plain_silu_f32"
    }

    fn alignment_items() -> usize {
        1
    }

    fn nr() -> usize {
        LANES
    }

    fn run(numbers: &mut [f32], (): ()) {
        numbers.iter_mut().for_each(|x| *x *= ssigmoid(*x).clamp(0.0, 1.0));
    }
}
