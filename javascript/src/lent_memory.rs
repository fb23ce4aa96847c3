//! The guest's memory. It belongs to another instance, so JavaScript copies the parts that a host
//! call uses.

use std::ops::Range;

use compute_world::memory::GuestMemory;

#[link(wasm_import_module = "guest")]
unsafe extern "C" {
    /// Returns the size of the guest's memory. 4 GiB do not fit a `u32`.
    safe fn memory_bytes() -> f64;
    /// Copies bytes of the guest to `to` in this memory.
    pub fn read(from: u32, to: *mut u8, len: usize);
    /// Copies bytes of this memory to the guest.
    pub fn write(to: u32, from: *const u8, len: usize);
}

/// Copies of the parts that a host call has used last.
#[derive(Default)]
pub struct LentMemory {
    copy: Vec<u8>,
    /// The part that the copy will overwrite.
    overwritten: Option<Range<u64>>,
}

impl LentMemory {
    /// Writes the last part back. Call this after each host call.
    pub fn give_back(&mut self) {
        if let Some(part) = self.overwritten.take() {
            let len = (part.end - part.start) as usize;
            // SAFETY: `overwrite` made the copy at least as long as the part, which is within the
            // guest's memory.
            unsafe { write(part.start as u32, self.copy.as_ptr(), len) };
        }
    }

    fn reserve(&mut self, len: usize) {
        if self.copy.len() < len {
            self.copy.resize(len, 0);
        }
    }
}

impl GuestMemory for LentMemory {
    fn bytes(&self) -> u64 {
        memory_bytes() as u64
    }

    fn read_all<const N: usize>(&mut self, parts: [Range<u64>; N]) -> [&[u8]; N] {
        self.give_back();
        let len = |part: &Range<u64>| (part.end - part.start) as usize;
        self.reserve(parts.iter().map(len).sum());
        let mut at = 0;
        for part in &parts {
            // SAFETY: the copy has space for all parts, each of which is within the guest's memory.
            unsafe { read(part.start as u32, self.copy[at..].as_mut_ptr(), len(part)) };
            at += len(part);
        }
        let mut rest = &self.copy[..];
        parts.map(|part| {
            let bytes;
            (bytes, rest) = rest.split_at(len(&part));
            bytes
        })
    }

    fn overwrite(&mut self, part: Range<u64>) -> &mut [u8] {
        self.give_back();
        let len = (part.end - part.start) as usize;
        self.reserve(len);
        self.overwritten = Some(part);
        &mut self.copy[..len]
    }
}
