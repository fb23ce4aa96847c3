//! Index of Matroska and WebM files (RFC 9559). They have no table of frames, so the header of each
//! block is read.

use crate::ebml::{self, HEADER_BYTES_MAX, Header, big_endian, elements, find, find_number, id};
use crate::failure::Failure;
use crate::film::{Access, Film, NS_PER_SECOND, Picture, Sample, Sound, converted};
use crate::nal;
use crate::part::{Codec, Coding, Colours};
use crate::recipe::Recipe;
use crate::slice::Slice;
use std::io::{Read, Seek};
use std::ops::Range;

/// Longest list of tracks, which may contain fonts and pictures.
const TRACKS_BYTES_MAX: u64 = 256 << 20;

/// Bytes that are read of a block group before its frame: a group has few other elements.
const GROUP_BYTES: u64 = 1 << 10;

/// Longest header of a block: the track's number, the time, the flags.
const BLOCK_HEADER_BYTES_MAX: u64 = 8 + 2 + 1;

/// `TrackType` of a picture and of a sound.
const PICTURE: u64 = 1;
const SOUND: u64 = 2;

pub fn is_matroska(start: &[u8]) -> bool {
    start.starts_with(&ebml::id_bytes(id::EBML))
}

/// A block with one frame, or with several of a sound.
struct Block {
    track: u64,
    /// Time in units of the file.
    time: i64,
    cluster_time: u64,
    is_key: bool,
    has_laces: bool,
    frame: Range<u64>,
    /// The element that contains it.
    element: Range<u64>,
}

#[derive(Default)]
struct Contents {
    info: Vec<u8>,
    tracks: Vec<u8>,
    blocks: Vec<Block>,
    is_cut: bool,
}

pub fn read<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Film, Failure> {
    let contents = Contents::read(slice)?;
    let scale = find_number(&contents.info, id::TIMESTAMP_SCALE).unwrap_or(1_000_000).max(1);
    let scale = i64::try_from(scale).unwrap_or(i64::MAX);
    let mut notes = vec![];
    if contents.is_cut {
        notes.push("the film is cut off; it ends with its last whole frame".into());
    }
    let picture = contents.picture(slice, scale)?;
    Ok(Film { picture, sound: contents.sound(scale), notes })
}

impl Contents {
    /// Walks through the file. It enters the elements that contain others, also those of unknown
    /// length, and skips what is not needed.
    fn read<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Self, Failure> {
        let (mut contents, mut at, mut cluster_time) = (Self::default(), 0, 0);
        while at < slice.length() {
            let start = slice.read(at, HEADER_BYTES_MAX + BLOCK_HEADER_BYTES_MAX)?;
            let Some(header) = Header::read(&start) else {
                contents.is_cut = true;
                break;
            };
            let inside = at + header.bytes;
            if matches!(header.id, id::SEGMENT | id::CLUSTER) {
                at = inside;
                continue;
            }
            let end = header.length.and_then(|length| inside.checked_add(length));
            let Some(end) = end.filter(|end| *end <= slice.length()) else {
                contents.is_cut = true;
                break;
            };
            let length = end - inside;
            match header.id {
                id::INFO if length <= TRACKS_BYTES_MAX => {
                    contents.info = slice.read(inside, length)?
                }
                id::TRACKS if length <= TRACKS_BYTES_MAX => {
                    contents.tracks = slice.read(inside, length)?;
                }
                id::TIMESTAMP => {
                    cluster_time = big_endian(&slice.read(inside, length.min(8))?);
                }
                id::SIMPLE_BLOCK => {
                    let start = start.get(header.bytes as usize..).unwrap_or_default();
                    let block = Block::read(start, inside..end, at..end, cluster_time);
                    contents.blocks.extend(block);
                }
                id::BLOCK_GROUP => {
                    let block = Block::in_group(slice, inside..end, at..end, cluster_time)?;
                    contents.blocks.extend(block);
                }
                _ => {}
            }
            at = end;
        }
        Ok(contents)
    }

    /// Returns the tracks of a kind, the best one first, as ffmpeg selects them.
    fn tracks(&self, kind: u64, size: impl Fn(&[u8]) -> u64) -> Vec<&[u8]> {
        let entries = elements(&self.tracks).filter(|(id, _)| *id == id::TRACK_ENTRY);
        let entries = entries.map(|(_, entry)| entry);
        let mut found: Vec<&[u8]> =
            entries.filter(|entry| find_number(entry, id::TRACK_TYPE) == Some(kind)).collect();
        let is_default = |entry: &[u8]| find_number(entry, id::FLAG_DEFAULT) != Some(0);
        found.sort_by_key(|entry| std::cmp::Reverse((is_default(entry), size(entry))));
        found
    }

    fn picture<R: Read + Seek>(
        &self,
        slice: &mut Slice<R>,
        scale: i64,
    ) -> Result<Picture, Failure> {
        let pixels = |entry: &[u8]| {
            let video = find(entry, id::VIDEO).unwrap_or_default();
            let side = |id| find_number(video, id).unwrap_or(0);
            side(id::PIXEL_WIDTH).saturating_mul(side(id::PIXEL_HEIGHT))
        };
        let tracks = self.tracks(PICTURE, pixels);
        let Some((entry, coding)) = tracks.iter().find_map(|entry| Some((entry, coding(entry)?)))
        else {
            return Err(Failure::film(match tracks.first() {
                None => {
                    "the file has no picture; for its sound, convert it to opus, flac or wav".into()
                }
                Some(entry) => format!(
                    "the picture is coded as `{}`; H.264, HEVC, VP8, VP9 and AV1 can be read",
                    find(entry, id::CODEC_ID).unwrap_or_default().escape_ascii()
                ),
            }));
        };
        let prefix = prefix(entry)?;
        let number = find_number(entry, id::TRACK_NUMBER);
        let usual = find_number(entry, id::DEFAULT_DURATION)
            .and_then(|duration| i64::try_from(duration).ok())
            .map(|duration| converted(duration, scale, 1));
        let mut samples: Vec<Sample> = vec![];
        for block in self.blocks.iter().filter(|block| Some(block.track) == number) {
            let bytes = u32::try_from(block.frame.end - block.frame.start).ok();
            let (Some(bytes), false) = (bytes, block.has_laces) else {
                return Err(Failure::film(
                    "the film has several frames in one block; write it again, for example with \
                    mkvmerge",
                ));
            };
            samples.push(Sample {
                offset: block.frame.start,
                bytes,
                time: block.time,
                duration: 0,
                access: if block.is_key { Access::Closed } else { Access::None },
                is_shown: true,
            });
        }
        set_durations(&mut samples, usual);
        if prefix.is_empty() {
            nal::find_access(slice, &coding, &mut samples)?;
        }
        // Times of a thousandth of a second, unless the file has others that are whole parts of
        // one.
        let per_second = match NS_PER_SECOND % scale {
            0 => NS_PER_SECOND / scale,
            _ => {
                for sample in &mut samples {
                    sample.time = converted(sample.time.saturating_mul(scale), 1_000_000, 1_000);
                    let duration = i64::from(sample.duration).saturating_mul(scale);
                    sample.duration =
                        u32::try_from(converted(duration, 1_000_000, 1_000)).unwrap_or(u32::MAX);
                }
                1_000_000
            }
        };
        let ticks_per_second = u32::try_from(per_second).unwrap_or(u32::MAX);
        Ok(Picture { coding, ticks_per_second, prefix, runs: vec![samples] })
    }

    /// Copies the sound as it is, with its track and the times of its clusters.
    fn sound(&self, scale: i64) -> Option<Sound> {
        let channels = |entry: &[u8]| {
            find(entry, id::AUDIO).and_then(|audio| find_number(audio, id::CHANNELS)).unwrap_or(1)
        };
        let entry = *self.tracks(SOUND, channels).first()?;
        let number = find_number(entry, id::TRACK_NUMBER)?;
        let mut file = Recipe::default();
        file.add_literal(&ebml::master(
            id::EBML,
            [
                ebml::text(id::DOC_TYPE, "matroska"),
                ebml::number(id::DOC_TYPE_VERSION, 4),
                ebml::number(id::DOC_TYPE_READ_VERSION, 2),
            ],
        ));
        let blocks: Vec<&Block> =
            self.blocks.iter().filter(|block| block.track == number).collect();
        let mut clusters = Recipe::default();
        for blocks in blocks.chunk_by(|one, other| one.cluster_time == other.cluster_time) {
            let time = ebml::number(id::TIMESTAMP, blocks[0].cluster_time);
            let bytes: u64 =
                blocks.iter().map(|block| block.element.end - block.element.start).sum();
            clusters.add_literal(&ebml::header(id::CLUSTER, bytes + time.len() as u64));
            clusters.add_literal(&time);
            blocks.iter().for_each(|block| clusters.add_range(block.element.clone()));
        }
        let info = ebml::element(id::INFO, &self.info);
        let tracks = ebml::element(id::TRACKS, &ebml::element(id::TRACK_ENTRY, entry));
        let length = (info.len() + tracks.len()) as u64 + clusters.len();
        file.add_literal(&ebml::header(id::SEGMENT, length));
        file.add_literal(&info);
        file.add_literal(&tracks);
        file.append(&clusters);
        let start_ns = blocks.first()?.time.saturating_mul(scale);
        Some(Sound { file, start_ns, heard_ns: start_ns })
    }
}

impl Block {
    /// Reads a block whose first bytes are `start`, and which fills `content`.
    fn read(
        start: &[u8],
        content: Range<u64>,
        element: Range<u64>,
        cluster_time: u64,
    ) -> Option<Self> {
        let (track, length) = ebml::variable(start)?;
        let [high, low, flags] = start.get(length..length + 3)?.try_into().ok()?;
        let time = i64::try_from(cluster_time).ok()?;
        let frame = content.start + length as u64 + 3..content.end;
        (frame.start <= frame.end).then_some(Self {
            track: track?,
            time: time.saturating_add(i16::from_be_bytes([high, low]).into()),
            cluster_time,
            is_key: flags & 0x80 != 0,
            has_laces: flags & 0x06 != 0,
            frame,
            element,
        })
    }

    /// Reads the block of a group. It is a key frame if it names no other block.
    fn in_group<R: Read + Seek>(
        slice: &mut Slice<R>,
        content: Range<u64>,
        element: Range<u64>,
        cluster_time: u64,
    ) -> Result<Option<Self>, Failure> {
        let (mut block, mut is_key, mut at) = (None, true, content.start);
        while at < content.end {
            let start = slice.read(at, GROUP_BYTES.min(content.end - at))?;
            let Some(header) = Header::read(&start) else { break };
            let inside = at + header.bytes;
            let end = inside.saturating_add(header.length.unwrap_or(0)).min(content.end);
            match header.id {
                id::BLOCK => {
                    let start = start.get(header.bytes as usize..).unwrap_or_default();
                    block = Self::read(start, inside..end, element.clone(), cluster_time);
                }
                id::REFERENCE_BLOCK => is_key = false,
                _ => {}
            }
            at = end;
        }
        Ok(block.map(|block| Self { is_key, ..block }))
    }
}

/// Sets how long each frame is shown. The file has only times, so the last one is shown as long as
/// the one before it, unless the track names a duration.
fn set_durations(samples: &mut [Sample], usual: Option<i64>) {
    let mut times: Vec<i64> = samples.iter().map(|sample| sample.time).collect();
    times.sort_unstable();
    let last = times.windows(2).last().map_or(1, |pair| pair[1] - pair[0]);
    for sample in samples {
        let next = times.partition_point(|time| *time <= sample.time);
        let duration = times.get(next).map_or(usual.unwrap_or(last), |next| next - sample.time);
        sample.duration = u32::try_from(duration).unwrap_or(u32::MAX);
    }
}

fn coding(entry: &[u8]) -> Option<Coding> {
    let codec = match trimmed(find(entry, id::CODEC_ID)?) {
        b"V_MPEG4/ISO/AVC" => Codec::H264,
        b"V_MPEGH/ISO/HEVC" => Codec::Hevc,
        b"V_VP8" => Codec::Vp8,
        b"V_VP9" => Codec::Vp9,
        b"V_AV1" => Codec::Av1,
        _ => return None,
    };
    let parameters = match codec {
        Codec::Vp8 | Codec::Vp9 => vec![],
        _ => find(entry, id::CODEC_PRIVATE).unwrap_or_default().to_vec(),
    };
    let video = find(entry, id::VIDEO)?;
    let number = |id| find_number(video, id);
    let side = |id| u32::try_from(number(id)?).ok().filter(|side| *side > 0);
    let (width, height) = (side(id::PIXEL_WIDTH)?, side(id::PIXEL_HEIGHT)?);
    // The display size may be one in centimetres, or a ratio alone. Each gives the aspect of a
    // pixel.
    let shown = (side(id::DISPLAY_WIDTH), side(id::DISPLAY_HEIGHT));
    let pixel_aspect = match shown {
        (Some(wide), Some(high)) if number(id::DISPLAY_UNIT).unwrap_or(0) < 4 => {
            reduced(u64::from(wide) * u64::from(height), u64::from(high) * u64::from(width))
        }
        _ => [1, 1],
    };
    let colour = find(video, id::COLOUR).unwrap_or_default();
    let code = |id| find_number(colour, id).and_then(|code| u8::try_from(code).ok()).unwrap_or(2);
    Some(Coding {
        codec,
        parameters,
        width,
        height,
        pixel_aspect,
        orientation: 1,
        colours: Colours {
            primaries: code(id::PRIMARIES),
            transfer: code(id::TRANSFER_CHARACTERISTICS),
            matrix: code(id::MATRIX_COEFFICIENTS),
            is_full_range: match find_number(colour, id::RANGE) {
                Some(1) => Some(false),
                Some(2) => Some(true),
                _ => None,
            },
        },
    })
}

/// Returns a ratio in small numbers.
fn reduced(one: u64, other: u64) -> [u32; 2] {
    let (mut divisor, mut rest) = (one, other);
    while rest > 0 {
        (divisor, rest) = (rest, divisor % rest);
    }
    let narrow = |number: u64| u32::try_from(number / divisor.max(1)).ok();
    match (narrow(one), narrow(other)) {
        (Some(one), Some(other)) => [one, other],
        _ => [1, 1],
    }
}

/// Returns the bytes that a track has stripped from the beginning of each frame.
fn prefix(entry: &[u8]) -> Result<Vec<u8>, Failure> {
    let encodings = find(entry, id::CONTENT_ENCODINGS).unwrap_or_default();
    let mut prefix = vec![];
    for (_, encoding) in elements(encodings).filter(|(id, _)| *id == id::CONTENT_ENCODING) {
        if find(encoding, id::CONTENT_ENCRYPTION).is_some() {
            return Err(Failure::film("the film is encrypted; only its owner can convert it"));
        }
        let compression = find(encoding, id::CONTENT_COMPRESSION).unwrap_or_default();
        if find_number(compression, id::CONTENT_COMP_ALGO) != Some(3) {
            return Err(Failure::film(
                "the frames are compressed once more; write the film again with \
                `mkvmerge --compression -1:none`",
            ));
        }
        prefix = find(compression, id::CONTENT_COMP_SETTINGS).unwrap_or_default().to_vec();
    }
    Ok(prefix)
}

/// Removes the zero bytes that may follow a text.
fn trimmed(text: &[u8]) -> &[u8] {
    &text[..text.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)]
}
