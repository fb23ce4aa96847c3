//! EXIF data for output images: without the input's thumbnails, and with the output's dimensions.

use crate::ifd::{Container, Directory, Entry};
use crate::jpeg::segments;
use crate::resolution::Resolution;
use crate::tags;
use std::ops::Range;

/// Entries of a TIFF that describe an image, and not how its pixels are stored.
const DESCRIPTIVE: &[u16] = &[
    270, // description
    271, // make of the camera or scanner
    272, // model
    tags::X_RESOLUTION,
    tags::Y_RESOLUTION,
    tags::RESOLUTION_UNIT,
    305,   // software
    306,   // date and time
    315,   // artist
    33432, // copyright
];

/// The maker note has offsets, which would be wrong after a move.
const MAKER_NOTE: u16 = 37500;
/// A directory that only says which standard the EXIF data follow.
const INTEROPERABILITY: u16 = 40965;

/// Bytes of the header, and of one entry of a directory.
const HEADER_BYTES: usize = 8;
const ENTRY_BYTES: usize = 12;

/// Zeroes thumbnails, which would show what a crop removes: those of further directories, and any
/// other embedded JPEG, such as in the maker note. All other bytes keep their positions, because
/// maker notes contain offsets.
pub fn remove_thumbnails(exif: &mut Vec<u8>) {
    let mut removed = vec![];
    if let Some(container) = Container::open(exif) {
        let chain = container.chain();
        if let Some(first) = chain.first() {
            let end = container.range(*first).end;
            removed.push(end..end + 4);
            let sub_ifds = container.numbers(*first, tags::SUB_IFDS);
            let sub_ifds = sub_ifds.into_iter().filter_map(|offset| container.directory(offset));
            for directory in chain[1..].iter().copied().chain(sub_ifds) {
                removed.extend(pixels(&container, directory));
                removed.push(container.range(directory));
            }
        }
    }
    removed.extend(jpegs(exif));
    removed.sort_by_key(|range| std::cmp::Reverse(range.end));
    for range in removed {
        let end = range.end.min(exif.len());
        exif[range.start.min(end)..end].fill(0);
        // Nothing refers to bytes after the last thumbnail.
        if end == exif.len() && range.len() > 4 {
            exif.truncate(range.start);
        }
    }
}

/// Returns the byte ranges of a directory's image data.
fn pixels(container: &Container, directory: Directory) -> Vec<Range<usize>> {
    let pairs = [
        (tags::JPEG_OFFSET, tags::JPEG_BYTES),
        (tags::STRIP_OFFSETS, tags::STRIP_BYTES),
        (tags::TILE_OFFSETS, tags::TILE_BYTES),
    ];
    let ranges = pairs.into_iter().flat_map(|(offsets, lengths)| {
        let lengths = container.numbers(directory, lengths);
        container.numbers(directory, offsets).into_iter().zip(lengths)
    });
    let to_range = |(offset, length): (u64, u64)| {
        let start = usize::try_from(offset).ok().filter(|at| *at >= HEADER_BYTES)?;
        Some(start..start.saturating_add(usize::try_from(length).ok()?))
    };
    ranges.filter_map(to_range).collect()
}

/// Returns the byte ranges of embedded JPEGs. Some manufacturers overwrite the first byte of
/// theirs.
fn jpegs(bytes: &[u8]) -> Vec<Range<usize>> {
    let mut found = vec![];
    let mut at = 0;
    while let Some(next) = bytes[at..].windows(2).position(|pair| pair == [0xd8, 0xff]) {
        let start = (at + next).saturating_sub(1);
        at += next + 1;
        if let Some(end) = segments::end(&bytes[start..]) {
            found.push(start..start + end);
            at = at.max(start + end);
        }
    }
    found
}

/// Resets the orientation, and sets the dimensions.
pub fn set_geometry(exif: &mut [u8], width: u32, height: u32) {
    let Some(container) = Container::open(exif) else { return };
    let Some(first) = container.first() else { return };
    let exif_ifd = container.number(first, tags::EXIF).and_then(|at| container.directory(at));
    let mut changes = vec![];
    for (directory, tag, number) in [
        (Some(first), tags::ORIENTATION, 1),
        (Some(first), tags::WIDTH, width),
        (Some(first), tags::HEIGHT, height),
        (exif_ifd, tags::PIXEL_X_DIMENSION, width),
        (exif_ifd, tags::PIXEL_Y_DIMENSION, height),
    ] {
        let entry = directory.and_then(|directory| container.find(directory, tag));
        changes.extend(entry.map(|entry| (entry, number)));
    }
    let is_little_endian = container.is_little_endian;
    for (entry, number) in changes {
        match (entry.kind, entry.value.len()) {
            (3, 2..) => {
                let number = u16::try_from(number).unwrap_or(u16::MAX);
                exif[entry.value.start..][..2]
                    .copy_from_slice(&in_byte_order(number.to_be_bytes(), is_little_endian));
            }
            (4, 4..) => {
                exif[entry.value.start..][..4]
                    .copy_from_slice(&in_byte_order(number.to_be_bytes(), is_little_endian));
            }
            _ => {}
        }
    }
}

fn in_byte_order<const BYTES: usize>(
    mut number: [u8; BYTES],
    is_little_endian: bool,
) -> [u8; BYTES] {
    if is_little_endian {
        number.reverse();
    }
    number
}

/// An entry for new EXIF data: its tag, its type, and its bytes.
type Row = (u16, u16, Vec<u8>);

/// Builds EXIF data from the descriptive tags of a TIFF.
pub fn from_tiff(container: &Container, directory: Directory) -> Option<Vec<u8>> {
    let row = |entry: Entry| (entry.tag, entry.kind, container.bytes[entry.value].to_vec());
    let is_copyable =
        |entry: &Entry| entry.kind <= 12 && ![MAKER_NOTE, INTEROPERABILITY].contains(&entry.tag);
    let rows: Vec<Row> = container
        .entries(directory)
        .filter(|entry| DESCRIPTIVE.contains(&entry.tag) && is_copyable(entry))
        .map(row)
        .collect();
    let sub_ifds = [tags::EXIF, tags::GPS].into_iter().filter_map(|tag| {
        let sub_ifd = container.directory(container.number(directory, tag)?)?;
        Some((tag, container.entries(sub_ifd).filter(is_copyable).map(row).collect::<Vec<Row>>()))
    });
    let sub_ifds: Vec<(u16, Vec<Row>)> = sub_ifds.collect();
    if rows.is_empty() && sub_ifds.is_empty() {
        return None;
    }
    let is_little_endian = container.is_little_endian;
    let number =
        |number: usize| in_byte_order((number as u32).to_be_bytes(), is_little_endian).to_vec();
    // The first directory has the offsets of the others, which follow it.
    let with = |offsets: &[usize]| {
        let mut rows = rows.clone();
        rows.extend(sub_ifds.iter().zip(offsets).map(|((tag, _), at)| (*tag, 4, number(*at))));
        serialize(&rows, HEADER_BYTES, is_little_endian)
    };
    let mut offsets = vec![0; sub_ifds.len()];
    let mut tail = vec![];
    let start = HEADER_BYTES + with(&offsets).len();
    for ((_, rows), offset) in sub_ifds.iter().zip(&mut offsets) {
        *offset = start + tail.len();
        tail.extend(serialize(rows, *offset, is_little_endian));
    }
    let magic: &[u8] = if is_little_endian { b"II*\0" } else { b"MM\0*" };
    Some([magic, &number(HEADER_BYTES), &with(&offsets), &tail].concat())
}

/// Builds EXIF data with only a resolution, for formats that have no other field for it.
pub fn from_resolution(resolution: &Resolution) -> Vec<u8> {
    const INCHES: u16 = 2;
    let dots = |dots: f64| {
        let parts = [(dots * 1000.0).round() as u32, 1000];
        parts.map(u32::to_le_bytes).concat()
    };
    let rows = [
        (tags::X_RESOLUTION, 5, dots(resolution.x)),
        (tags::Y_RESOLUTION, 5, dots(resolution.y)),
        (tags::RESOLUTION_UNIT, 3, INCHES.to_le_bytes().to_vec()),
    ];
    [&b"II*\0\x08\0\0\0"[..], &serialize(&rows, HEADER_BYTES, true)].concat()
}

/// Serializes a directory that starts at the offset `at`, followed by its out-of-line values.
fn serialize(rows: &[Row], at: usize, is_little_endian: bool) -> Vec<u8> {
    let number = |number: usize| in_byte_order((number as u32).to_be_bytes(), is_little_endian);
    let short = |number: u16| in_byte_order(number.to_be_bytes(), is_little_endian);
    let mut sorted: Vec<&Row> = rows.iter().collect();
    sorted.sort_by_key(|(tag, ..)| *tag);
    let mut directory = short(rows.len() as u16).to_vec();
    let mut values = vec![];
    let values_at = at + 2 + rows.len() * ENTRY_BYTES + 4;
    for (tag, kind, value) in sorted {
        let width = crate::ifd::type_size(*kind).unwrap_or(1);
        directory.extend(short(*tag));
        directory.extend(short(*kind));
        directory.extend(number(value.len() / width));
        if value.len() <= 4 {
            directory.extend(value);
            directory.resize(directory.len() + 4 - value.len(), 0);
        } else {
            directory.extend(number(values_at + values.len()));
            values.extend(value);
            values.resize(values.len().next_multiple_of(2), 0);
        }
    }
    directory.extend([0; 4]);
    directory.extend(values);
    directory
}
