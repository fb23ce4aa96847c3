//! Bounds of a compiler's CPU time and memory, by the length of its input. They alone decide which
//! module is too expensive to compile.

use crate::worker::Bounds;
use compute_world::format::ModuleFormat;
use compute_world::gate::{GateLimits, SectionBytes};

/// Bounds of CPU time. Ordinary code costs the optimising compiler 0.8 to 3.3 s of CPU per MiB, and
/// the baseline compiler an eighth of that. A slow machine takes three times as long.
const CPU_SECONDS: u64 = 5;
const CPU_SECONDS_A_MIB: u64 = 10;
/// Text is read at about 10 MiB per second. Some text costs the square of its length, and exceeds
/// this bound.
const CPU_SECONDS_A_MIB_OF_TEXT: u64 = 1;
/// Memory for modules of up to [`SMALL_MIB`]. Real ones need at most 405 MiB.
const MEMORY_BYTES: u64 = 768 << 20;
const SMALL_MIB: u64 = 4;
/// Memory for each further MiB of code. The bound is one of address space, which jemalloc keeps
/// when memory is freed. With it, the baseline compiler needs 76 MiB for `python-data`.
const MEMORY_BYTES_A_MIB: u64 = 96 << 20;
/// Memory for each byte of data and custom sections, of which the child has up to six copies.
const MEMORY_A_BYTE_OF_DATA: u64 = 8;
/// Memory for each byte of text: 1.5 times what ordinary text takes while it is read.
const MEMORY_A_BYTE_OF_TEXT: u64 = 32;

/// Computes the bounds of a child that gets a module of one format, of which the gate admits what
/// `limits` allow.
pub fn bounds(format: ModuleFormat, bytes: &[u8], limits: &GateLimits) -> Bounds {
    let length = bytes.len() as u64;
    let text_bytes = if format == ModuleFormat::Text { length } else { 0 };
    let parts = match format {
        ModuleFormat::Binary => SectionBytes::of(bytes),
        // Any part of them can be code or data.
        ModuleFormat::Text | ModuleFormat::Component => {
            SectionBytes { code: length, data: length.min(limits.data_bytes), custom: 0 }
        }
    };
    let code = parts.code.min(limits.module_bytes);
    Bounds {
        cpu_seconds: CPU_SECONDS
            + CPU_SECONDS_A_MIB * code / (1 << 20)
            + CPU_SECONDS_A_MIB_OF_TEXT * text_bytes.div_ceil(1 << 20),
        memory_bytes: MEMORY_BYTES
            + MEMORY_BYTES_A_MIB * code.div_ceil(1 << 20).saturating_sub(SMALL_MIB)
            + MEMORY_A_BYTE_OF_DATA * (parts.data + parts.custom)
            + MEMORY_A_BYTE_OF_TEXT * text_bytes,
    }
}

/// Adds the share of a driver to the bounds of its library.
pub fn with_driver(
    of_library: Bounds,
    format: ModuleFormat,
    driver: &[u8],
    limits: &GateLimits,
) -> Bounds {
    let of_driver = bounds(format, driver, limits);
    Bounds {
        cpu_seconds: of_library.cpu_seconds + of_driver.cpu_seconds - CPU_SECONDS,
        memory_bytes: of_library.memory_bytes + of_driver.memory_bytes - MEMORY_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_grow_with_the_code_and_less_with_the_data() {
        let of = |format, bytes: &[u8]| {
            let bounds = bounds(format, bytes, &GateLimits::DEFAULT);
            (bounds.cpu_seconds, bounds.memory_bytes >> 20)
        };
        // A module with one section of `mib` MiB.
        let module = |id: u8, mib: usize| {
            let length = (mib << 20) as u32;
            let leb = [0, 7, 14, 21].map(|shift| (length >> shift) as u8 | 0x80);
            let header = [&b"\0asm\x01\0\0\0"[..], &[id], &leb, &[0]].concat();
            [header, vec![0; mib << 20]].concat()
        };
        let (custom, code, data) = (0, 10, 11);
        assert_eq!(of(ModuleFormat::Binary, b""), (5, 768));
        assert_eq!(of(ModuleFormat::Binary, &module(code, 3)), (35, 768));
        assert_eq!(of(ModuleFormat::Binary, &module(code, 15)), (155, 768 + 12 * 96));
        assert_eq!(of(ModuleFormat::Binary, &module(data, 16)), (5, 768 + 16 * 8));
        assert_eq!(of(ModuleFormat::Binary, &module(custom, 16)), (5, 768 + 16 * 8));
        let text = vec![b'('; 16 << 20];
        assert_eq!(
            of(ModuleFormat::Text, &text),
            (5 + 160 + 16, 768 + 12 * 96 + 16 * 8 + 16 * 32),
            "the module itself is at most as long as the limits"
        );
    }
}
