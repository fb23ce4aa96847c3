//! Fixes the size of the adapter's memory. The linker puts the guest's memory behind it.

/// A heap of about 1 MiB, the linker's table, and the stack.
const MEMORY_BYTES: u32 = (1 << 20) + (256 << 10) + STACK_BYTES;
const STACK_BYTES: u32 = 64 << 10;

fn main() {
    if std::env::var("TARGET").is_ok_and(|target| target.starts_with("wasm32")) {
        println!("cargo::rustc-link-arg=--initial-memory={MEMORY_BYTES}");
        println!("cargo::rustc-link-arg=-zstack-size={STACK_BYTES}");
    }
}
