//! `wasi:random`. All three interfaces read the world's random bytes.

use crate::abi::{Lower, Out, Place};
use crate::preview1::random_get;

/// A list of random bytes, which the host writes in place.
struct RandomBytes(u64);

impl Lower for RandomBytes {
    const ALIGN: u32 = <&[u8]>::ALIGN;
    const SIZE: u32 = <&[u8]>::SIZE;

    fn store(self, place: Place) {
        // SAFETY: the new list has this length.
        unsafe { random_get(place.new_bytes(self.0), self.0 as usize) };
    }
}

#[unsafe(export_name = "wasi:random/random#get-random-bytes")]
extern "C" fn bytes(len: u64, out: Out<RandomBytes>) {
    out.set(RandomBytes(len));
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
    out.set(RandomBytes(len));
}

#[unsafe(export_name = "wasi:random/insecure#get-insecure-random-u64")]
extern "C" fn insecure_number() -> u64 {
    number()
}

#[unsafe(export_name = "wasi:random/insecure-seed#insecure-seed")]
extern "C" fn insecure_seed(out: Out<(u64, u64)>) {
    out.set((number(), number()));
}
