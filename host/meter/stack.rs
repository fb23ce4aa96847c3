//! Stack charge of a frame: at least the bytes that the frame takes on the stack of any engine.

/// Version of the rule for the stack charge. Part of the execution profile.
pub const STACK_RULE_VERSION: u16 = 1;

/// Maximum sum of the charges for all frames of a run, in bytes. A call beyond it overdraws the
/// stack. The host must give the engine more native stack than that: frames of an engine without
/// optimisation, and of host functions, come on top.
pub const STACK_BYTES: u64 = 64 << 20;

/// Minimum charge of a frame, in bytes: return address, frame pointer, saved registers, the meter's
/// own values, and a reserve. So it bounds the number of frames.
pub const FRAME_MIN_BYTES: u64 = 256;

/// Maximum frames that wait for a call at the same time: as many as fit [`STACK_BYTES`].
pub const FRAMES_MAX: u64 = STACK_BYTES / FRAME_MIN_BYTES;

/// Bytes of a stack slot. Compilers keep a value in a register or in a slot of at most 16 bytes.
/// Values that they hoist out of loops and spill are made by the function's operators. So there are
/// no more slots than values that these operators make.
pub const SLOT_BYTES: u64 = 16;

/// Maximum charge of a frame. A larger frame overdraws any stack.
const FRAME_MAX_BYTES: u64 = 1 << 30;

/// The interpreter loop of `python-data@2`: length and BLAKE3 of its body, once its exceptions are
/// lowered. The rule below would charge it 450 KiB, and end Python's recursion at depth 143.
const MEASURED_BODY: (usize, &str) =
    (73_187, "4b4b2aea527f30d8e0e4854c5560b0d5218c910567d5b66a78bf6dca259a41c4");

/// The charge of that body. `tests/agents/engines.py` fills the stack with it on each engine.
const MEASURED_BYTES: u64 = 4 << 10;

/// Returns the charge of a body whose frames are known. Any other body could make a compiler spill
/// more, so a module cannot declare its own charge.
pub fn measured_frame_bytes(body: &[u8]) -> Option<u64> {
    let (bytes, digest) = MEASURED_BODY;
    (body.len() == bytes && blake3::hash(body).to_hex().as_str() == digest)
        .then_some(MEASURED_BYTES)
}

/// Returns the stack charge of a function. `locals` includes parameters, `deepest` is the maximum
/// operand stack height, and `values` counts operators that make values.
pub fn frame_bytes(locals: u64, deepest: u64, values: u64) -> u64 {
    (FRAME_MIN_BYTES + SLOT_BYTES * (locals + deepest + values)).min(FRAME_MAX_BYTES)
}
