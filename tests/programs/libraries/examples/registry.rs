//! A target of cargo-fuzz that needs a constructor, as the crate `inventory` does, and an aligned
//! input. It exits if the input begins with the registered byte.
#![no_main]

use std::sync::atomic::{AtomicU8, Ordering};

static REGISTERED: AtomicU8 = AtomicU8::new(0);

extern "C" fn register() {
    REGISTERED.store(b'X', Ordering::Relaxed);
}

#[used]
#[link_section = ".init_array"]
static CONSTRUCTOR: extern "C" fn() = register;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    assert!(data.as_ptr().cast::<u128>().is_aligned());
    if data.first() == Some(&REGISTERED.load(Ordering::Relaxed)) {
        std::process::exit(0);
    }
});
