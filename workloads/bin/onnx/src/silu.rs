//! SiLU, which follows each convolution of YOLO. tract's kernel is bit-identical, but clamps with
//! operations that take eight instructions on x86-64.

use tract_linalg::element_wise::ElementWiseKer;
use tract_linalg::generic::sigmoid::ssigmoid;
use tract_linalg::isa::{Arch, IsaReq};
use tract_linalg::routines::{Func, Routine, RoutineFactory};

use crate::simd::LANES;

inventory::submit! {
    Routine {
        func: Func::Silu,
        arch: Some(Arch::Wasm32Simd128),
        isa: IsaReq::ANY,
        // Takes precedence over tract's kernel.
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

    fn run(elements: &mut [f32], (): ()) {
        elements.iter_mut().for_each(|x| *x *= ssigmoid(*x).clamp(0.0, 1.0));
    }
}
