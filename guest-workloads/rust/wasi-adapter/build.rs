//! Fixes the size of the adapter's memory. The linker puts the guest's memory behind it.

const MEMORY_BYTES: u32 = 1 << 20;
const STACK_BYTES: u32 = 16 << 10;

fn main() {
    if std::env::var("TARGET").is_ok_and(|target| target.starts_with("wasm32")) {
        println!("cargo::rustc-link-arg=--initial-memory={MEMORY_BYTES}");
        println!("cargo::rustc-link-arg=-zstack-size={STACK_BYTES}");
    }
}
