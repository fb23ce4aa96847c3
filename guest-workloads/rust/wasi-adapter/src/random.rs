//! `wasi:random`. All three interfaces read the world's random bytes.

use core::cell::OnceCell;

use crate::abi::{Layout, Lower, Out, Place};
use crate::heap::Global;
use crate::linker::is_0_3;
use crate::preview1::random_get;

/// Most bytes of one call in WASI 0.3, where the length is only a maximum. It is that of wasmtime.
const BYTES_MAX: u64 = 64 << 20;

static SEED: Global<OnceCell<(u64, u64)>> = Global(OnceCell::new());

/// A list of random bytes, which the host writes in place.
struct RandomBytes(u64);

impl Lower for RandomBytes {
    fn layout() -> Layout {
        Layout::LIST
    }

    fn store(self, place: Place) {
        // SAFETY: the new list has this length.
        unsafe { random_get(place.new_bytes(self.0), self.0 as usize) };
    }
}

#[unsafe(export_name = "wasi:random/random#get-random-bytes")]
extern "C" fn bytes(len: u64, out: Out<RandomBytes>) {
    out.set(RandomBytes(if is_0_3() { len.min(BYTES_MAX) } else { len }));
}

#[unsafe(export_name = "wasi:random/random#get-random-u64")]
extern "C" fn number() -> u64 {
    let mut bytes = [0; 8];
    // SAFETY: the array has this length.
    unsafe { random_get(bytes.as_mut_ptr(), bytes.len()) };
    u64::from_le_bytes(bytes)
}

#[unsafe(export_name = "wasi:random/insecure#get-insecure-random-bytes")]
extern "C" fn insecure_bytes(len: u64, out: Out<RandomBytes>) {
    bytes(len, out);
}

#[unsafe(export_name = "wasi:random/insecure#get-insecure-random-u64")]
extern "C" fn insecure_number() -> u64 {
    number()
}

#[unsafe(export_name = "wasi:random/insecure-seed#insecure-seed")]
extern "C" fn insecure_seed(out: Out<(u64, u64)>) {
    out.set(*SEED.0.get_or_init(|| (number(), number())));
}
