//! The fields that a ZIP entry has twice: in its local header, and in the central directory.
//! Section numbers are those of PKWARE's APPNOTE.TXT.

use std::io::{self, Read};

use super::error::{PackError, PackResult, require};

/// Flags (4.4.4). All others mean encryption or patches.
const COMPRESSION_LEVEL: u64 = 0b110;
const HAS_DESCRIPTOR: u64 = 1 << 3;
const IS_UTF8: u64 = 1 << 11;

const STORED: u64 = 0;
const DEFLATED: u64 = 8;

/// Version 4.5 has ZIP64. `unzip` skips an entry that needs a much later one.
const VERSION_MAX: u64 = 45;

/// Systems (4.4.2): Unix and macOS; FAT, NTFS under two numbers, and VFAT. Extractors have special
/// rules for the names and attributes of others.
pub(super) const UNIX_SYSTEMS: [u64; 2] = [3, 19];
const WINDOWS_SYSTEMS: [u64; 4] = [0, 10, 11, 14];

/// Extra fields (4.5, 4.6).
const ZIP64_FIELD: u64 = 0x0001;
const TIME_FIELD: u64 = 0x5455;
const UNICODE_PATH_FIELD: u64 = 0x7075;

/// Extra fields from which some extractors take a name, a file type or a method: an encoding, three
/// of Mac OS, and those of Xceed, libarchive, ASi and AES.
const OVERRIDING_FIELDS: [u64; 8] =
    [0x0008, 0x07c8, 0x2605, 0x334d, 0x554e, 0x6c78, 0x756e, 0x9901];

/// Stands for a number in the ZIP64 field.
pub(super) const IN_ZIP64: u64 = 0xffff_ffff;

pub struct ZipHeader {
    pub name: Vec<u8>,
    pub stored_bytes: u64,
    pub(super) bytes: u64,
    pub(super) crc: u64,
    version: u64,
    system: u64,
    flags: u64,
    method: u64,
    extra: Vec<u8>,
}

impl ZipHeader {
    pub const LOCAL_SIGNATURE: &[u8] = b"PK\x03\x04";

    /// Reads a local header (4.3.7) behind its signature, and checks nothing.
    pub fn read_local(file: &mut dyn Read) -> io::Result<Self> {
        Ok(Self::read(file, [])?.0)
    }

    /// Also returns the numbers before the name, which only a central header has.
    pub(super) fn read<const N: usize>(
        file: &mut dyn Read,
        widths: [usize; N],
    ) -> io::Result<(Self, [u64; N])> {
        let [version, system, flags, method, _time] = numbers(file, [1, 1, 2, 2, 4])?;
        let [crc, stored_bytes, bytes, name_bytes, extra_bytes] = numbers(file, [4, 4, 4, 2, 2])?;
        let further = numbers(file, widths)?;
        let name = field(file, name_bytes)?;
        let extra = field(file, extra_bytes)?;
        let header = Self { name, stored_bytes, bytes, crc, version, system, flags, method, extra };
        Ok((header, further))
    }

    pub fn is_deflated(&self) -> bool {
        self.method == DEFLATED
    }

    pub(super) fn has_descriptor(&self) -> bool {
        self.flags & HAS_DESCRIPTOR != 0
    }

    pub(super) fn is_utf8(&self) -> bool {
        self.flags & IS_UTF8 != 0
    }

    /// Checks the header by itself, and replaces its lengths and `start` by those of its ZIP64
    /// field. Returns whether it has that field.
    pub(super) fn resolve(&mut self, start: &mut u64) -> PackResult<bool> {
        let name = String::from_utf8_lossy(&self.name);
        let is_plain = self.flags & !(COMPRESSION_LEVEL | HAS_DESCRIPTOR | IS_UTF8) == 0
            && [STORED, DEFLATED].contains(&self.method)
            && self.version <= VERSION_MAX
            && is_usual_system(self.system);
        require!(
            is_plain,
            Invalid,
            "`{name}` is encrypted, or needs more than deflate and ZIP64; extract the pack, and \
            verify its directory"
        );
        let mut zip64 = None;
        let mut extra = self.extra.as_slice();
        while !extra.is_empty() {
            let [id, bytes] = numbers(&mut extra, [2, 2])?;
            let data = extra.split_off(..bytes as usize).ok_or(PackError::Damaged)?;
            // A version and a checksum precede the name. Extractors differ in which they check.
            let is_renamed = id == UNICODE_PATH_FIELD && data.get(5..) != Some(&self.name);
            require!(!is_renamed, Ambiguous, "`{name}` has a second name");
            let is_harmless = match id {
                ZIP64_FIELD => zip64.replace(data).is_none(),
                // bsdtar skips an entry whose time is empty.
                TIME_FIELD => !data.is_empty(),
                _ => !OVERRIDING_FIELDS.contains(&id),
            };
            require!(is_harmless, Ambiguous, "`{name}` has an unusual extra field, {id:#06x}");
        }
        let mut wide = zip64.unwrap_or_default();
        for number in [&mut self.bytes, &mut self.stored_bytes, start] {
            if *number == IN_ZIP64 {
                [*number] = numbers(&mut wide, [8])?;
            }
        }
        Ok(zip64.is_some())
    }
}

pub(super) fn is_usual_system(system: u64) -> bool {
    UNIX_SYSTEMS.contains(&system) || WINDOWS_SYSTEMS.contains(&system)
}

/// Reads little-endian numbers of so many bytes each.
pub(super) fn numbers<const N: usize>(
    file: &mut dyn Read,
    widths: [usize; N],
) -> io::Result<[u64; N]> {
    let mut numbers = [[0; 8]; N];
    for (number, width) in numbers.iter_mut().zip(widths) {
        file.read_exact(&mut number[..width])?;
    }
    Ok(numbers.map(u64::from_le_bytes))
}

pub(super) fn field(file: &mut dyn Read, bytes: u64) -> io::Result<Vec<u8>> {
    let mut field = vec![0; bytes as usize];
    file.read_exact(&mut field).map(|()| field)
}
