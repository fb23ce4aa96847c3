//! EXIF data of new pictures: without the small pictures of the old one, and with their own size.

use crate::directory::{Container, Directory, Entry};
use crate::jpeg::segments;
use crate::resolution::Resolution;
use crate::tags;
use std::ops::Range;

/// Entries of a TIFF that describe a picture, and not how its pixels are stored.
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

/// Notes of a camera's maker. Their offsets would be wrong elsewhere.
const MAKER_NOTE: u16 = 37500;
/// A directory that only says which standard the EXIF data follow.
const INTEROPERABILITY: u16 = 40965;

/// Bytes of the header, and of one entry of a directory.
const HEADER_BYTES: usize = 8;
const ENTRY_BYTES: usize = 12;

/// Overwrites small pictures of the whole scene: those of further directories, and each JPEG that
/// is anywhere else, such as in the notes of a camera's maker. All other bytes keep their places,
/// because such notes have offsets.
pub fn remove_small_pictures(exif: &mut Vec<u8>) {
    let mut removed = vec![];
    if let Some(container) = Container::open(exif) {
        let chain = container.chain();
        if let Some(first) = chain.first() {
            let end = container.place(*first).end;
            removed.push(end..end + 4);
            let inner = container.numbers(*first, tags::DIRECTORIES);
            let inner = inner.into_iter().filter_map(|offset| container.directory(offset));
            for directory in chain[1..].iter().copied().chain(inner) {
                removed.extend(pixels(&container, directory));
                removed.push(container.place(directory));
            }
        }
    }
    removed.extend(jpegs(exif));
    removed.sort_by_key(|place| std::cmp::Reverse(place.end));
    for place in removed {
        let end = place.end.min(exif.len());
        exif[place.start.min(end)..end].fill(0);
        // Nothing refers to what is behind the last picture.
        if end == exif.len() && place.len() > 4 {
            exif.truncate(place.start);
        }
    }
}

/// Returns where the pixels of a directory are.
fn pixels(container: &Container, directory: Directory) -> Vec<Range<usize>> {
    let pairs = [
        (tags::JPEG_OFFSET, tags::JPEG_BYTES),
        (tags::STRIP_OFFSETS, tags::STRIP_BYTES),
        (tags::TILE_OFFSETS, tags::TILE_BYTES),
    ];
    let places = pairs.into_iter().flat_map(|(offsets, lengths)| {
        let lengths = container.numbers(directory, lengths);
        container.numbers(directory, offsets).into_iter().zip(lengths)
    });
    let within = |(offset, length): (u64, u64)| {
        let begin = usize::try_from(offset).ok().filter(|at| *at >= HEADER_BYTES)?;
        Some(begin..begin.saturating_add(usize::try_from(length).ok()?))
    };
    places.filter_map(within).collect()
}

/// Returns where there are JPEGs. Some makers overwrite the first byte of theirs.
fn jpegs(bytes: &[u8]) -> Vec<Range<usize>> {
    let mut found = vec![];
    let mut at = 0;
    while let Some(next) = bytes[at..].windows(2).position(|pair| pair == [0xd8, 0xff]) {
        let begin = (at + next).saturating_sub(1);
        at += next + 1;
        if let Some(end) = segments::end(&bytes[begin..]) {
            found.push(begin..begin + end);
            at = at.max(begin + end);
        }
    }
    found
}

/// Says that the picture is upright, and how many pixels it has.
pub fn describe(exif: &mut [u8], width: u32, height: u32) {
    let Some(container) = Container::open(exif) else { return };
    let Some(first) = container.first() else { return };
    let inner = container.number(first, tags::EXIF).and_then(|at| container.directory(at));
    let mut changes = vec![];
    for (directory, tag, number) in [
        (Some(first), tags::ORIENTATION, 1),
        (Some(first), tags::WIDTH, width),
        (Some(first), tags::HEIGHT, height),
        (inner, tags::PIXELS_ACROSS, width),
        (inner, tags::PIXELS_DOWN, height),
    ] {
        let entry = directory.and_then(|directory| container.find(directory, tag));
        changes.extend(entry.map(|entry| (entry, number)));
    }
    let is_little = container.is_little;
    for (entry, number) in changes {
        match (entry.kind, entry.value.len()) {
            (3, 2..) => {
                let number = u16::try_from(number).unwrap_or(u16::MAX);
                exif[entry.value.start..][..2]
                    .copy_from_slice(&ordered(number.to_be_bytes(), is_little));
            }
            (4, 4..) => {
                exif[entry.value.start..][..4]
                    .copy_from_slice(&ordered(number.to_be_bytes(), is_little));
            }
            _ => {}
        }
    }
}

fn ordered<const BYTES: usize>(mut number: [u8; BYTES], is_little: bool) -> [u8; BYTES] {
    if is_little {
        number.reverse();
    }
    number
}

/// An entry for new EXIF data: its tag, its type, and its bytes.
type Row = (u16, u16, Vec<u8>);

/// Makes EXIF data of what a TIFF says about its picture.
pub fn of_tiff(container: &Container, directory: Directory) -> Option<Vec<u8>> {
    let row = |entry: Entry| (entry.tag, entry.kind, container.bytes[entry.value].to_vec());
    let is_plain =
        |entry: &Entry| entry.kind <= 12 && ![MAKER_NOTE, INTEROPERABILITY].contains(&entry.tag);
    let rows: Vec<Row> = container
        .entries(directory)
        .filter(|entry| DESCRIPTIVE.contains(&entry.tag) && is_plain(entry))
        .map(row)
        .collect();
    let inner = [tags::EXIF, tags::GPS].into_iter().filter_map(|tag| {
        let inner = container.directory(container.number(directory, tag)?)?;
        Some((tag, container.entries(inner).filter(is_plain).map(row).collect::<Vec<Row>>()))
    });
    let inner: Vec<(u16, Vec<Row>)> = inner.collect();
    if rows.is_empty() && inner.is_empty() {
        return None;
    }
    let is_little = container.is_little;
    let number = |number: usize| ordered((number as u32).to_be_bytes(), is_little).to_vec();
    // The first directory has the offsets of the others, which stand behind it.
    let with = |offsets: &[usize]| {
        let mut rows = rows.clone();
        rows.extend(inner.iter().zip(offsets).map(|((tag, _), at)| (*tag, 4, number(*at))));
        written(&rows, HEADER_BYTES, is_little)
    };
    let mut offsets = vec![0; inner.len()];
    let mut behind = vec![];
    let begin = HEADER_BYTES + with(&offsets).len();
    for ((_, rows), offset) in inner.iter().zip(&mut offsets) {
        *offset = begin + behind.len();
        behind.extend(written(rows, *offset, is_little));
    }
    let magic: &[u8] = if is_little { b"II*\0" } else { b"MM\0*" };
    Some([magic, &number(HEADER_BYTES), &with(&offsets), &behind].concat())
}

/// Makes EXIF data that have a resolution alone, for formats that cannot name it elsewhere.
pub fn of_resolution(resolution: &Resolution) -> Vec<u8> {
    const INCHES: u16 = 2;
    let dots = |dots: f64| {
        let parts = [(dots * 1000.0).round() as u32, 1000];
        parts.map(u32::to_le_bytes).concat()
    };
    let rows = [
        (tags::X_RESOLUTION, 5, dots(resolution.across)),
        (tags::Y_RESOLUTION, 5, dots(resolution.down)),
        (tags::RESOLUTION_UNIT, 3, INCHES.to_le_bytes().to_vec()),
    ];
    [&b"II*\0\x08\0\0\0"[..], &written(&rows, HEADER_BYTES, true)].concat()
}

/// Writes a directory that begins at the offset `at`, and its long values behind it.
fn written(rows: &[Row], at: usize, is_little: bool) -> Vec<u8> {
    let number = |number: usize| ordered((number as u32).to_be_bytes(), is_little);
    let short = |number: u16| ordered(number.to_be_bytes(), is_little);
    let mut sorted: Vec<&Row> = rows.iter().collect();
    sorted.sort_by_key(|(tag, ..)| *tag);
    let mut directory = short(rows.len() as u16).to_vec();
    let mut values = vec![];
    let behind = at + 2 + rows.len() * ENTRY_BYTES + 4;
    for (tag, kind, value) in sorted {
        let width = crate::directory::width(*kind).unwrap_or(1);
        directory.extend(short(*tag));
        directory.extend(short(*kind));
        directory.extend(number(value.len() / width));
        if value.len() <= 4 {
            directory.extend(value);
            directory.resize(directory.len() + 4 - value.len(), 0);
        } else {
            directory.extend(number(behind + values.len()));
            values.extend(value);
            values.resize(values.len().next_multiple_of(2), 0);
        }
    }
    directory.extend([0; 4]);
    directory.extend(values);
    directory
}
