//! `fd_readdir`: lists a directory.

use super::files::file_type;
use crate::abi::HostCall;
use crate::choice::Choice;
use crate::memory::GuestMemory;
use crate::world::{ContentKind, Directory, Inode, Need, WasiResult};

/// Gas to find the position in a directory where a listing begins.
const LISTING_GAS: u64 = 256;
/// Bytes of a listing for which memory is reserved at once.
const LISTED_BYTES: u32 = 4_096;
/// Bytes of the shortest entry of a listing, and the gas for each.
const ENTRY_BYTES: u64 = 24;
const ENTRY_GAS: u64 = 16;

/// A reversed listing has the positions between these. They mirror the usual ones, so its cookies
/// tell its direction, and survive removals. They also fit the `long` of `telldir`.
const REVERSED_START: u64 = 1 << 30;
const REVERSED_END: u64 = 2 * REVERSED_START - 2;

struct ListingRecord<'a> {
    position: u64,
    name: &'a [u8],
    inode: Inode,
    kind: ContentKind,
}

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Lists a directory from the position `cookie` on. The last entry is truncated where the
    /// buffer ends.
    pub fn fd_readdir(
        &mut self,
        fd: u32,
        ptr: u32,
        len: u32,
        cookie: u64,
        result: u32,
    ) -> WasiResult<()> {
        self.pay(len.into(), LISTING_GAS + u64::from(len) / ENTRY_BYTES * ENTRY_GAS)?;
        self.observe_open(fd, Need::Listing)?;
        let world = self.run.world();
        let inode = world.descriptor(fd)?.inode;
        let has_order = world.read_directory(inode)?.list(0).nth(1).is_some();
        let begins_reversed = cookie == 0 && has_order && world.meet(Choice::Listing);
        let cookie = if begins_reversed { REVERSED_START } else { cookie };
        let is_reversed = cookie >= REVERSED_START && world.is_varied(Choice::Listing);
        world.meet(Choice::Metadata);
        let inode_mask = world.inode_mask();
        let directory = world.read_directory(inode)?;
        let listed = if is_reversed {
            let entries = directory.list_down(REVERSED_END.saturating_sub(cookie));
            let entries = entries.map(|(position, entry)| ListingRecord {
                position: REVERSED_END - position,
                name: &entry.name,
                inode: entry.inode,
                kind: entry.kind,
            });
            let own = own_entries(inode, directory, REVERSED_START);
            encode(own.filter(|it| it.position >= cookie).chain(entries), inode_mask, len)
        } else {
            let entries = directory.list(cookie).map(|(position, entry)| ListingRecord {
                position,
                name: &entry.name,
                inode: entry.inode,
                kind: entry.kind,
            });
            let own = own_entries(inode, directory, 0);
            encode(own.filter(|it| it.position >= cookie).chain(entries), inode_mask, len)
        };
        self.write_bytes(ptr, &listed)?;
        self.write_bytes(result, &(listed.len() as u32).to_le_bytes())
    }
}

/// Returns `.` and `..`, from the position `start` on.
fn own_entries<'a>(
    inode: Inode,
    directory: &Directory,
    start: u64,
) -> impl Iterator<Item = ListingRecord<'a>> + use<'a> {
    let kind = ContentKind::Directory;
    let itself = ListingRecord { position: start, name: b".", inode, kind };
    let parent = ListingRecord { position: start + 1, name: b"..", inode: directory.parent, kind };
    [itself, parent].into_iter()
}

/// Returns the first `len` bytes of the entries, in the layout that guests read.
fn encode<'a>(
    entries: impl Iterator<Item = ListingRecord<'a>>,
    inode_mask: u64,
    len: u32,
) -> Vec<u8> {
    let mut listed = Vec::with_capacity(len.min(LISTED_BYTES) as usize);
    for ListingRecord { position, name, inode, kind } in entries {
        if listed.len() >= len as usize {
            break;
        }
        listed.extend((position + 1).to_le_bytes());
        listed.extend((inode ^ inode_mask).to_le_bytes());
        listed.extend((name.len() as u32).to_le_bytes());
        listed.extend([file_type(kind), 0, 0, 0]);
        listed.extend(name);
    }
    listed.truncate(len as usize);
    listed
}
