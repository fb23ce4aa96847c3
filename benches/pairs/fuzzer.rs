//! libFuzzer's harness: native builds of both versions, in one process.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| assert_eq!(old::convert(input), new::convert(input)));

unsafe extern "C" {
    fn __real_bcmp(one: *const u8, other: *const u8, bytes: usize) -> i32;
    fn __sanitizer_weak_hook_memcmp(
        at: usize,
        one: *const u8,
        other: *const u8,
        bytes: usize,
        result: i32,
    );
}

/// Shows libFuzzer the compared strings, as a sanitizer would at a greater cost.
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_bcmp(one: *const u8, other: *const u8, bytes: usize) -> i32 {
    // SAFETY: both functions have the conditions of `bcmp`.
    unsafe {
        let result = __real_bcmp(one, other, bytes);
        __sanitizer_weak_hook_memcmp(0, one, other, bytes, result);
        result
    }
}
