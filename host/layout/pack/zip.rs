//! Lists a ZIP file, if all extractors find the same entries in it. Some follow the central
//! directory, and others the local headers. So both must agree, and account for every byte.

use std::io::{Read, Seek, SeekFrom};

use memchr::memmem;

use super::error::{PackError, PackResult, require};
use super::header::{IN_ZIP64, UNIX_SYSTEMS, ZipHeader, field, is_usual_system, numbers};

const CENTRAL_HEADER: &[u8] = b"PK\x01\x02";
const END_RECORD: &[u8] = b"PK\x05\x06";
const ZIP64_END_RECORD: &[u8] = b"PK\x06\x06";
const ZIP64_LOCATOR: &[u8] = b"PK\x06\x07";
pub(super) const DESCRIPTOR: &[u8] = b"PK\x07\x08";

/// Bytes of the numbers before the name that only a central header has.
const CENTRAL_WIDTHS: [usize; 6] = [2, 2, 2, 2, 2, 4];

const ZIP64_END_RECORD_BYTES: u64 = 56;
const ZIP64_LOCATOR_BYTES: u64 = 20;

/// The end record with its longest comment.
const TAIL_BYTES_MAX: u64 = 22 + 0xffff;

/// Longest central directory, whose names stay in memory: a million usual entries.
const DIRECTORY_BYTES_MAX: u64 = 256 << 20;

const STRAY_BYTES: &str = "it has bytes outside its entries";

pub(super) struct ZipEntry {
    pub name: String,
    pub is_directory: bool,
    pub content: ZipContent,
    is_utf8: bool,
    header_start: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct ZipContent {
    pub start: u64,
    pub stored_bytes: u64,
    pub bytes: u64,
    pub crc: u64,
    pub is_deflated: bool,
    pub has_descriptor: bool,
}

struct CentralDirectory {
    start: u64,
    bytes: u64,
    entries: u64,
}

/// Returns the entries in the order of the file, without reading their content.
pub(super) fn list(file: &mut (impl Read + Seek), entries_max: usize) -> PackResult<Vec<ZipEntry>> {
    let directory = find_directory(file)?;
    require!(
        directory.entries <= entries_max as u64 && directory.bytes <= DIRECTORY_BYTES_MAX,
        TooLarge,
        "it has more than {entries_max} entries, or {DIRECTORY_BYTES_MAX} bytes of names"
    );
    file.seek(SeekFrom::Start(directory.start))?;
    let mut headers = file.by_ref().take(directory.bytes);
    let entries = (0..directory.entries).map(|_| read_central(&mut headers));
    let mut entries = entries.collect::<PackResult<Vec<_>>>()?;
    require!(headers.limit() == 0, Ambiguous, "it has more entries than it declares");

    // Without the flag, Python reads a name in code page 437, which could give another entry's.
    let has = |is_utf8| entries.iter().any(|it| it.is_utf8 == is_utf8 && !it.name.is_ascii());
    require!(!(has(true) && has(false)), Ambiguous, "its names declare two encodings");

    entries.sort_by_key(|entry| entry.header_start);
    let mut end = 0;
    for entry in &mut entries {
        require!(entry.header_start >= end, Ambiguous, "`{}` overlaps another entry", entry.name);
        require!(entry.header_start == end, Ambiguous, "{STRAY_BYTES}");
        end = read_local(file, entry, directory.start)?;
    }
    require!(end == directory.start, Ambiguous, "{STRAY_BYTES}");
    Ok(entries)
}

/// Returns whether the central directory has such a name. Checks no entry.
pub(super) fn has_name(
    file: &mut (impl Read + Seek),
    is_wanted: impl Fn(&str) -> bool,
) -> PackResult<bool> {
    let directory = find_directory(file)?;
    file.seek(SeekFrom::Start(directory.start))?;
    for _ in 0..directory.entries {
        let [_signature, _writer] = numbers(file, [4, 2])?;
        let (header, [comment_bytes, ..]) = ZipHeader::read(file, CENTRAL_WIDTHS)?;
        if is_wanted(&String::from_utf8_lossy(&header.name)) {
            return Ok(true);
        }
        field(file, comment_bytes)?;
    }
    Ok(false)
}

/// Reads the last end record (APPNOTE.TXT, 4.3.16), and its ZIP64 form (4.3.14, 4.3.15).
fn find_directory(file: &mut (impl Read + Seek)) -> PackResult<CentralDirectory> {
    let length = file.seek(SeekFrom::End(0))?;
    let tail_start = file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES_MAX)))?;
    let tail = field(file, length - tail_start)?;
    let at = memmem::rfind(&tail, END_RECORD).ok_or(PackError::Damaged)?;
    let mut rest = &tail[at + END_RECORD.len()..];
    let widths = [2, 2, 2, 2, 4, 4];
    let mut record = numbers(&mut rest, widths)?;
    let [comment_bytes] = numbers(&mut rest, [2])?;
    // In a pipe, bsdtar fills its last block with zeros.
    let padding = rest.get(comment_bytes as usize..).ok_or(PackError::Damaged)?;
    require!(padding.iter().all(|byte| *byte == 0), Ambiguous, "{STRAY_BYTES}");

    let mut end = tail_start + at as u64;
    file.seek(SeekFrom::Start(end.saturating_sub(ZIP64_LOCATOR_BYTES)))?;
    if field(file, 4)? == ZIP64_LOCATOR {
        end = end.saturating_sub(ZIP64_LOCATOR_BYTES + ZIP64_END_RECORD_BYTES);
        require!(numbers(file, [4, 8, 4])? == [0, end, 1], Damaged);
        file.seek(SeekFrom::Start(end))?;
        require!(field(file, 4)? == ZIP64_END_RECORD, Damaged);
        let [bytes_behind, _versions] = numbers(file, [8, 4])?;
        require!(bytes_behind == ZIP64_END_RECORD_BYTES - 12, Damaged);
        let wide = numbers(file, [4, 4, 8, 8, 8, 8])?;
        let agrees = |at: usize| [wide[at], (1 << (8 * widths[at])) - 1].contains(&record[at]);
        require!((0..wide.len()).all(agrees), Ambiguous, "its two end records differ");
        require!(record[..2] == wide[..2], Damaged);
        record = wide;
    }
    let [disk, first_disk, entries_here, entries, bytes, start] = record;
    require!([disk, first_disk, entries_here] == [0, 0, entries], Damaged);
    require!(start.saturating_add(bytes) <= end, Damaged);
    require!(start + bytes == end, Ambiguous, "{STRAY_BYTES}");
    Ok(CentralDirectory { start, bytes, entries })
}

/// Reads a header of the central directory (4.3.12).
fn read_central(file: &mut dyn Read) -> PackResult<ZipEntry> {
    const DOS_VOLUME_LABEL: u64 = 0x08;
    const DOS_DIRECTORY: u64 = 0x10;
    const UNIX_DIRECTORY: u64 = 4;
    const UNIX_FILE: u64 = 8;

    require!(field(file, 4)? == CENTRAL_HEADER, Damaged);
    let [_version, system] = numbers(file, [1, 1])?;
    let (mut header, further) = ZipHeader::read(file, CENTRAL_WIDTHS)?;
    let [comment_bytes, disk, _is_text, attributes, mode, mut header_start] = further;
    field(file, comment_bytes)?;
    require!(disk == 0, Damaged);

    // Info-ZIP and macOS write UTF-8 without the flag. Windows then uses a local code page.
    let name = String::from_utf8_lossy(&header.name).into_owned();
    let is_utf8 = header.is_utf8();
    let may_be_utf8 = is_utf8 || name.is_ascii() || UNIX_SYSTEMS.contains(&system);
    require!(
        may_be_utf8 && name.as_bytes() == header.name,
        Invalid,
        "the name `{name}` is in an unknown encoding; extract the pack, and verify its directory"
    );
    require!(is_usual_system(system), Ambiguous, "`{name}` is from neither Unix nor Windows");
    header.resolve(&mut header_start)?;

    let kind = mode >> 12;
    let is_plain =
        [0, UNIX_DIRECTORY, UNIX_FILE].contains(&kind) && attributes & DOS_VOLUME_LABEL == 0;
    require!(is_plain, Invalid, "`{name}` is a link or a special file");
    let is_directory = name.ends_with(['/', '\\']);
    let is_both = match is_directory {
        true => header.bytes > 0,
        false => kind == UNIX_DIRECTORY || attributes & DOS_DIRECTORY != 0,
    };
    require!(!is_both, Ambiguous, "`{name}` is both a file and a directory");
    let content = ZipContent {
        start: 0,
        stored_bytes: header.stored_bytes,
        bytes: header.bytes,
        crc: header.crc,
        is_deflated: header.is_deflated(),
        has_descriptor: header.has_descriptor(),
    };
    Ok(ZipEntry { name, is_directory, content, is_utf8, header_start })
}

/// Compares the local header and the data descriptor (4.3.9) with `entry`, and sets the start of
/// its content. Returns the end of the entry.
fn read_local(
    file: &mut (impl Read + Seek),
    entry: &mut ZipEntry,
    end_max: u64,
) -> PackResult<u64> {
    let ZipEntry { name, content, .. } = entry;
    file.seek(SeekFrom::Start(entry.header_start))?;
    require!(field(file, 4)? == ZipHeader::LOCAL_SIGNATURE, Damaged);
    let mut local = ZipHeader::read_local(file)?;
    require!(local.name == name.as_bytes(), Ambiguous, "`{name}` has a second name");
    let is_zip64 = local.resolve(&mut 0)?;

    let declared = [content.crc, content.stored_bytes, content.bytes];
    let agrees = |(own, central)| own == central || own == 0 && content.has_descriptor;
    let are_equal =
        [local.crc, local.stored_bytes, local.bytes].into_iter().zip(declared).all(agrees)
            && local.is_deflated() == content.is_deflated
            && local.has_descriptor() == content.has_descriptor
            && local.is_utf8() == entry.is_utf8;
    require!(are_equal, Ambiguous, "the two headers of `{name}` differ");

    content.start = file.stream_position()?;
    let end = content.start.saturating_add(content.stored_bytes);
    require!(end <= end_max, Ambiguous, "`{name}` overlaps the central directory");
    if !content.has_descriptor {
        return Ok(end);
    }
    file.seek(SeekFrom::Start(end))?;
    // The signature is optional, but nothing else marks the end of stored content.
    if field(file, 4)? != DESCRIPTOR {
        require!(content.is_deflated, Ambiguous, "the end of `{name}` is not marked");
        file.seek(SeekFrom::Start(end))?;
    }
    // Java widens the lengths without a ZIP64 field.
    let is_wide = is_zip64 || content.bytes.max(content.stored_bytes) >= IN_ZIP64;
    let described = numbers(file, if is_wide { [4, 8, 8] } else { [4, 4, 4] })?;
    require!(described == declared, Ambiguous, "`{name}` differs from its data descriptor");
    Ok(file.stream_position()?)
}
