//! Reads beyond its memory if its slice is empty.

#![no_std]

#[link(wasm_import_module = "compute")]
unsafe extern "C" {
    safe fn input_len() -> u64;
}

struct Table(usize);

impl Table {
    #[inline(never)]
    fn last_row(&self) -> u8 {
        unsafe { *(self.0.wrapping_sub(1) as *const u8) }
    }
}

#[unsafe(no_mangle)]
extern "C" fn run() -> i32 {
    Table(input_len() as usize).last_row().into()
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    core::arch::wasm32::unreachable()
}
