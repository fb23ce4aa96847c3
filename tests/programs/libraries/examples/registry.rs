//! A target of cargo-fuzz that needs a constructor, as the crate `inventory` does, and an aligned
//! input. It exits if the input begins with the registered byte. Other bytes select other ends.
#![no_main]

use std::sync::atomic::{AtomicU8, Ordering};

use libfuzzer_sys::Corpus;

static REGISTERED: AtomicU8 = AtomicU8::new(0);

extern "C" fn register() {
    REGISTERED.store(b'X', Ordering::Relaxed);
}

#[used]
#[link_section = ".init_array"]
static CONSTRUCTOR: extern "C" fn() = register;

libfuzzer_sys::fuzz_target!(|data: &[u8]| -> Corpus {
    assert!(data.as_ptr().cast::<u128>().is_aligned());
    if data.first() == Some(&REGISTERED.load(Ordering::Relaxed)) {
        std::process::exit(0);
    }
    match data {
        b"exit with 1" => std::process::exit(1),
        b"panic at once" => panic!("as asked"),
        b"abort at once" => std::process::abort(),
        b"reject this" => return Corpus::Reject,
        // SAFETY: none. This is the fault that libFuzzer must find.
        b"overwrite this" => unsafe { data.as_ptr().cast_mut().write_volatile(0) },
        _ => {}
    }
    Corpus::Keep
});
