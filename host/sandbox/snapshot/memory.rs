//! Memory of a snapshot: a file in memory, and a private copy of it, which runs borrow one after
//! another. A page is copied when a guest writes to it. After the run, only the written pages are
//! returned to the system.
//!
//! To map and unmap 64 MiB for each run would take 18 ms, because the system handles each page. To
//! lend the mapped pages takes 0.1 ms, and to find the written ones 2 ms (`benches/isolation.rs`).

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;

use memmap2::{MmapMut, MmapOptions};
use rustix::mm::{Advice, MremapFlags, madvise, mremap_fixed};

use super::SNAPSHOT_BYTES_MAX;
use crate::worker::PAGEMAP_SCAN;

/// Bytes that are left out if they are all zero. A hole in the file takes no memory.
const PAGE_BYTES: usize = 4_096;

/// Ranges of written pages that are found at once.
const RANGES: usize = 512;

/// Moves pages to another address, and leaves the first mapping in place without them.
const MOVE: MremapFlags = MremapFlags::MAYMOVE.union(MremapFlags::DONTUNMAP);

/// The file of a snapshot, and the copy that runs borrow.
pub struct SnapshotMemory {
    file: File,
    copy: MmapMut,
    /// Length of the snapshot.
    len: usize,
    /// `/proc/self/pagemap`. Without it, or without `PAGEMAP_SCAN`, all pages are returned to the
    /// system after a run.
    pagemap: Option<File>,
}

impl SnapshotMemory {
    /// Maps `file`, a [`snapshot_file`](super::snapshot_file). A confined process can write to it,
    /// but cannot create it.
    ///
    /// # Errors
    ///
    /// The system has too little memory, or cannot move mapped pages of a file (before Linux 5.13).
    pub fn new(file: File, pagemap: Option<File>) -> io::Result<Self> {
        let mut options = MmapOptions::new();
        let options = options.len(SNAPSHOT_BYTES_MAX as usize).no_reserve_swap();
        // SAFETY: one process changes the file, and only in `write`, when nothing refers to a copy.
        // The host lets no other use the file before that.
        let mut copy = unsafe { options.map_copy(&file) }?;
        let page = rustix::param::page_size();
        let mut place = MmapMut::map_anon(page)?;
        // SAFETY: nothing refers to either page.
        unsafe {
            let (from, to) = (copy.as_mut_ptr().cast(), place.as_mut_ptr().cast());
            mremap_fixed(from, page, page, MOVE, to)?;
        }
        Ok(Self { file, copy, len: 0, pagemap })
    }

    /// Returns the file.
    pub const fn file(&self) -> &File {
        &self.file
    }

    /// Begins with the `len` bytes that another process has written to the file.
    pub const fn adopt(&mut self, len: usize) {
        self.len = len;
    }

    /// Replaces the snapshot by a guest's memory, of at most [`SNAPSHOT_BYTES_MAX`].
    pub fn write(&mut self, memory: &[u8]) -> io::Result<()> {
        self.clear()?;
        let file = MmapOptions::new().len(memory.len()).map_raw(&self.file)?;
        for (index, page) in memory.chunks(PAGE_BYTES).enumerate() {
            if page != &[0; PAGE_BYTES][..page.len()] {
                // SAFETY: the map is as long as `memory`, and no reference to it exists.
                unsafe {
                    let to = file.as_mut_ptr().add(index * PAGE_BYTES);
                    to.copy_from_nonoverlapping(page.as_ptr(), page.len());
                }
            }
        }
        self.len = memory.len();
        Ok(())
    }

    /// Removes the snapshot, and frees its memory.
    pub fn clear(&mut self) -> io::Result<()> {
        // The length is given, because a confined process cannot ask for that of a file.
        let file = MmapOptions::new().len(self.copy.len()).map_raw(&self.file)?;
        // SAFETY: no reference to these bytes exists. Afterwards they are zero.
        unsafe {
            madvise(self.copy.as_mut_ptr().cast(), self.copy.len(), Advice::LinuxDontNeed)?;
            madvise(file.as_mut_ptr().cast(), file.len(), Advice::LinuxRemove)?;
        }
        self.len = 0;
        Ok(())
    }

    /// Moves the copy to the place of the memory at `start`.
    ///
    /// # Safety
    ///
    /// The memory must be as long as the snapshot, and no reference to it may exist. Whoever unmaps
    /// it must not expect the former mapping there.
    pub unsafe fn lend(&mut self, start: *mut u8) -> io::Result<()> {
        let copy = self.copy.as_mut_ptr().cast();
        // SAFETY: the caller owns the bytes that the copy replaces.
        unsafe { mremap_fixed(copy, self.len, self.len, MOVE, start.cast()) }?;
        Ok(())
    }

    /// Moves the copy back. Pages that the guest has written stay as they are until
    /// [`SnapshotMemory::reset`].
    ///
    /// # Safety
    ///
    /// The memory at `start` must be the one of the last call of [`SnapshotMemory::lend`], and no
    /// reference to it may exist.
    pub unsafe fn take_back(&mut self, start: *mut u8) -> io::Result<()> {
        let copy = self.copy.as_mut_ptr().cast();
        // SAFETY: the caller guarantees that these pages come from here.
        unsafe { mremap_fixed(start.cast(), self.len, self.len, MOVE, copy) }?;
        Ok(())
    }

    /// Makes the copy equal to the snapshot again.
    pub fn reset(&mut self) -> io::Result<()> {
        let start = self.copy.as_mut_ptr();
        let mut done = 0;
        while done < self.len {
            let rest = start.wrapping_add(done).addr()..start.wrapping_add(self.len).addr();
            let scan = |pagemap| written_pages(pagemap, rest.start, rest.end).ok();
            let (written, end) = self.pagemap.as_ref().and_then(scan).unwrap_or_else(|| {
                let all =
                    PageRange { start: rest.start as u64, end: rest.end as u64, _categories: 0 };
                (vec![all], rest.end)
            });
            for PageRange { start: from, end, .. } in written {
                let from = from as usize - start.addr();
                let len = end as usize - start.addr() - from;
                // SAFETY: the pages belong to the copy, and nothing refers to them.
                unsafe { madvise(start.add(from).cast(), len, Advice::LinuxDontNeed) }?;
            }
            done = end - start.addr();
        }
        Ok(())
    }
}

/// Pages that follow each other: `page_region` in `linux/fs.h`.
#[repr(C)]
#[derive(Clone, Default)]
struct PageRange {
    start: u64,
    end: u64,
    _categories: u64,
}

/// A request for pages of some categories: `pm_scan_arg` in `linux/fs.h`.
#[repr(C)]
struct PageScan {
    size: u64,
    flags: u64,
    start: u64,
    end: u64,
    walk_end: u64,
    found: u64,
    found_len: u64,
    pages_max: u64,
    category_inverted: u64,
    category_mask: u64,
    category_anyof_mask: u64,
    return_mask: u64,
}

/// Categories of pages: those of a file, and those in memory or in the swap space.
const FILE: u64 = 1 << 2;
const PRESENT_OR_SWAPPED: u64 = 1 << 3 | 1 << 4;

/// Returns whether the kernel can find written pages.
pub fn has_pagemap_scan() -> bool {
    File::open("/proc/self/pagemap").is_ok_and(|pagemap| written_pages(&pagemap, 0, 0).is_ok())
}

/// Returns pages of a private mapping that are no longer those of its file, and the address at
/// which the search ended.
fn written_pages(pagemap: &File, start: usize, end: usize) -> io::Result<(Vec<PageRange>, usize)> {
    let mut found = vec![PageRange::default(); RANGES];
    let mut scan = PageScan {
        size: size_of::<PageScan>() as u64,
        flags: 0,
        start: start as u64,
        end: end as u64,
        walk_end: 0,
        found: found.as_mut_ptr().addr() as u64,
        found_len: RANGES as u64,
        pages_max: 0,
        category_inverted: FILE,
        category_mask: FILE,
        category_anyof_mask: PRESENT_OR_SWAPPED,
        return_mask: FILE,
    };
    // SAFETY: the kernel writes to `scan`, and at most `found_len` elements to `found`.
    let count = unsafe { libc::ioctl(pagemap.as_raw_fd(), PAGEMAP_SCAN as _, &raw mut scan) };
    let count = usize::try_from(count).map_err(|_| io::Error::last_os_error())?;
    found.truncate(count);
    Ok((found, scan.walk_end as usize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_gets_the_snapshot_and_not_what_others_wrote() {
        let page = rustix::param::page_size();
        let mut content = vec![0; 3_000 * page];
        for at in (0..content.len()).step_by(7 * page + 1) {
            content[at] = 1 + (at % 250) as u8;
        }
        // `/dev/null` refuses the scan as an old kernel does.
        for path in [None, Some("/proc/self/pagemap"), Some("/dev/null")] {
            let pagemap = path.map(|path| File::open(path).unwrap());
            let file = crate::snapshot::snapshot_file().unwrap().into();
            let mut memory = SnapshotMemory::new(file, pagemap).unwrap();
            for content in [&content[..], &content[page..]] {
                memory.write(content).unwrap();
                // Few written pages, all of them, and more ranges than are found at once.
                for step in [1_000, 1, 2, 5_000] {
                    let mut guest = MmapMut::map_anon(content.len()).unwrap();
                    // SAFETY: nothing refers to the memory while it is lent and taken back.
                    unsafe { memory.lend(guest.as_mut_ptr()) }.unwrap();
                    assert!(*guest == *content, "before each {step}th page is written");
                    guest.iter_mut().step_by(step * page).for_each(|byte| *byte ^= 0xff);
                    // SAFETY: same as above.
                    unsafe { memory.take_back(guest.as_mut_ptr()) }.unwrap();
                    memory.reset().unwrap();
                }
            }
            memory.clear().unwrap();
            assert!(memory.copy[..content.len()].iter().all(|byte| *byte == 0));
        }
    }
}
