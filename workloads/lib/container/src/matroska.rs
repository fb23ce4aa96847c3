//! Indexes Matroska and WebM files (RFC 9559). They have no sample table, so every block header is
//! read.

use crate::ebml::{self, HEADER_BYTES_MAX, Header, big_endian, elements, find, find_uint, id};
use crate::movie::{AudioTrack, Movie, NS_PER_SECOND, Sample, VideoTrack, no_video, rescale};
use crate::nal;
use crate::recipe::Recipe;
use crate::segment::{Codec, CodecParams, ColorInfo};
use crate::slice::Slice;
use runtime::Failure;
use std::io::{Read, Seek};
use std::ops::Range;

/// Size limit of the `Info` and `Tracks` elements.
const TRACKS_BYTES_MAX: u64 = 256 << 20;

/// Bytes that are read at each child of a `BlockGroup`.
const GROUP_BYTES: u64 = 1 << 10;

/// The longest block header: track number, timestamp and flags.
const BLOCK_HEADER_BYTES_MAX: u64 = 8 + 2 + 1;

/// Values of `TrackType`.
const VIDEO: u64 = 1;
const AUDIO: u64 = 2;

pub fn is_matroska(start: &[u8]) -> bool {
    start.starts_with(&ebml::id_bytes(id::EBML))
}

/// A block with one frame, or several laced audio frames.
struct Block {
    track: u64,
    /// Timestamp, in units of `TimestampScale`.
    time: i64,
    cluster_time: u64,
    is_keyframe: bool,
    is_laced: bool,
    frame: Range<u64>,
    /// The enclosing `SimpleBlock` or `BlockGroup`.
    element: Range<u64>,
}

#[derive(Default)]
struct Contents {
    info: Vec<u8>,
    tracks: Vec<u8>,
    blocks: Vec<Block>,
    is_truncated: bool,
}

pub fn read<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Movie, Failure> {
    let contents = Contents::read(slice)?;
    let scale = find_uint(&contents.info, id::TIMESTAMP_SCALE).unwrap_or(1_000_000).max(1);
    let scale = i64::try_from(scale).unwrap_or(i64::MAX);
    let mut warnings = vec![];
    if contents.is_truncated {
        warnings.push("the video is truncated; it ends with its last complete frame".into());
    }
    let video = contents.video(slice, scale)?;
    Ok(Movie { video, audio: contents.audio(scale), warnings })
}

impl Contents {
    /// Scans the file. It descends into `Segment` and `Cluster`, whose sizes may be unknown, and
    /// skips the elements that it does not need.
    fn read<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Self, Failure> {
        let (mut contents, mut at, mut cluster_time) = (Self::default(), 0, 0);
        while at < slice.length() {
            let start = slice.read(at, HEADER_BYTES_MAX + BLOCK_HEADER_BYTES_MAX)?;
            let Some(header) = Header::read(&start) else {
                contents.is_truncated = true;
                break;
            };
            let inside = at + header.bytes;
            if matches!(header.id, id::SEGMENT | id::CLUSTER) {
                at = inside;
                continue;
            }
            let end = header.length.and_then(|length| inside.checked_add(length));
            let Some(end) = end.filter(|end| *end <= slice.length()) else {
                contents.is_truncated = true;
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

    /// Returns the tracks of a type, in ffmpeg's order of preference.
    fn tracks(&self, kind: u64, size: impl Fn(&[u8]) -> u64) -> Vec<&[u8]> {
        let entries = elements(&self.tracks).filter(|(id, _)| *id == id::TRACK_ENTRY);
        let entries = entries.map(|(_, entry)| entry);
        let mut found: Vec<&[u8]> =
            entries.filter(|entry| find_uint(entry, id::TRACK_TYPE) == Some(kind)).collect();
        let is_default = |entry: &[u8]| find_uint(entry, id::FLAG_DEFAULT) != Some(0);
        found.sort_by_key(|entry| std::cmp::Reverse((is_default(entry), size(entry))));
        found
    }

    fn video<R: Read + Seek>(
        &self,
        slice: &mut Slice<R>,
        scale: i64,
    ) -> Result<VideoTrack, Failure> {
        let pixels = |entry: &[u8]| {
            let video = find(entry, id::VIDEO).unwrap_or_default();
            let dimension = |id| find_uint(video, id).unwrap_or(0);
            dimension(id::PIXEL_WIDTH).saturating_mul(dimension(id::PIXEL_HEIGHT))
        };
        let tracks = self.tracks(VIDEO, pixels);
        let supported = tracks.iter().find_map(|entry| Some((entry, codec_params(entry)?)));
        let Some((entry, params)) = supported else {
            let codec = tracks.first().map(|entry| find(entry, id::CODEC_ID).unwrap_or_default());
            return Err(no_video(codec.map(|codec| codec.escape_ascii().to_string())));
        };
        let prefix = stripped_prefix(entry)?;
        let number = find_uint(entry, id::TRACK_NUMBER);
        let default_duration = find_uint(entry, id::DEFAULT_DURATION)
            .and_then(|duration| i64::try_from(duration).ok())
            .map(|duration| rescale(duration, scale, 1));
        let mut samples: Vec<Sample> = vec![];
        for block in self.blocks.iter().filter(|block| Some(block.track) == number) {
            let bytes = u32::try_from(block.frame.end - block.frame.start).ok();
            let (Some(bytes), false) = (bytes, block.is_laced) else {
                return Err(Failure::input(
                    "laced video frames are not supported; remux the file, for example with \
                     mkvmerge",
                ));
            };
            samples.push(Sample::new(block.frame.start, bytes, block.time, 0, block.is_keyframe));
        }
        set_durations(&mut samples, default_duration);
        if prefix.is_empty() {
            nal::classify_keyframes(slice, &params, &mut samples)?;
        }
        // Keep the file's unit if it divides a second, and convert to microseconds otherwise.
        let timescale = match NS_PER_SECOND % scale {
            0 => NS_PER_SECOND / scale,
            _ => {
                for sample in &mut samples {
                    sample.time = rescale(sample.time.saturating_mul(scale), 1_000_000, 1_000);
                    let duration = i64::from(sample.duration).saturating_mul(scale);
                    sample.duration =
                        u32::try_from(rescale(duration, 1_000_000, 1_000)).unwrap_or(u32::MAX);
                }
                1_000_000
            }
        };
        let timescale = u32::try_from(timescale).unwrap_or(u32::MAX);
        Ok(VideoTrack { params, timescale, prefix, runs: vec![samples] })
    }

    /// Remuxes the audio track into a file of its own, with the same cluster timestamps.
    fn audio(&self, scale: i64) -> Option<AudioTrack> {
        let channels = |entry: &[u8]| {
            find(entry, id::AUDIO).and_then(|audio| find_uint(audio, id::CHANNELS)).unwrap_or(1)
        };
        let entry = *self.tracks(AUDIO, channels).first()?;
        let number = find_uint(entry, id::TRACK_NUMBER)?;
        let mut file = Recipe::default();
        file.add_literal(&ebml::master(
            id::EBML,
            [
                ebml::string(id::DOC_TYPE, "matroska"),
                ebml::uint(id::DOC_TYPE_VERSION, 4),
                ebml::uint(id::DOC_TYPE_READ_VERSION, 2),
            ],
        ));
        let blocks: Vec<&Block> =
            self.blocks.iter().filter(|block| block.track == number).collect();
        let mut clusters = Recipe::default();
        for blocks in blocks.chunk_by(|one, other| one.cluster_time == other.cluster_time) {
            let time = ebml::uint(id::TIMESTAMP, blocks[0].cluster_time);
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
        Some(AudioTrack { file, start_ns, first_sample_ns: start_ns })
    }
}

impl Block {
    /// Parses a block from its first bytes, `start`. `content` is the range of its payload.
    fn read(
        start: &[u8],
        content: Range<u64>,
        element: Range<u64>,
        cluster_time: u64,
    ) -> Option<Self> {
        let (track, length) = ebml::vint(start)?;
        let [high, low, flags] = start.get(length..length + 3)?.try_into().ok()?;
        let time = i64::try_from(cluster_time).ok()?;
        let frame = content.start + length as u64 + 3..content.end;
        (frame.start <= frame.end).then_some(Self {
            track: track?,
            time: time.saturating_add(i16::from_be_bytes([high, low]).into()),
            cluster_time,
            is_keyframe: flags & 0x80 != 0,
            is_laced: flags & 0x06 != 0,
            frame,
            element,
        })
    }

    /// Parses the block of a `BlockGroup`. It is a keyframe unless it has a `ReferenceBlock`.
    fn in_group<R: Read + Seek>(
        slice: &mut Slice<R>,
        content: Range<u64>,
        element: Range<u64>,
        cluster_time: u64,
    ) -> Result<Option<Self>, Failure> {
        let (mut block, mut is_keyframe, mut at) = (None, true, content.start);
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
                id::REFERENCE_BLOCK => is_keyframe = false,
                _ => {}
            }
            at = end;
        }
        Ok(block.map(|block| Self { is_keyframe, ..block }))
    }
}

/// Derives durations from timestamps. The last frame gets the track's default duration, or else
/// that of the frame before it.
fn set_durations(samples: &mut [Sample], default_duration: Option<i64>) {
    let mut times: Vec<i64> = samples.iter().map(|sample| sample.time).collect();
    times.sort_unstable();
    let last = times.windows(2).last().map_or(1, |pair| pair[1] - pair[0]);
    for sample in samples {
        let next = times.partition_point(|time| *time <= sample.time);
        let duration =
            times.get(next).map_or(default_duration.unwrap_or(last), |next| next - sample.time);
        sample.duration = u32::try_from(duration).unwrap_or(u32::MAX);
    }
}

fn codec_params(entry: &[u8]) -> Option<CodecParams> {
    let codec = match without_nul_padding(find(entry, id::CODEC_ID)?) {
        b"V_MPEG4/ISO/AVC" => Codec::H264,
        b"V_MPEGH/ISO/HEVC" => Codec::Hevc,
        b"V_VP8" => Codec::Vp8,
        b"V_VP9" => Codec::Vp9,
        b"V_AV1" => Codec::Av1,
        _ => return None,
    };
    let extradata = match codec {
        Codec::Vp8 | Codec::Vp9 => vec![],
        _ => find(entry, id::CODEC_PRIVATE).unwrap_or_default().to_vec(),
    };
    let video = find(entry, id::VIDEO)?;
    let number = |id| find_uint(video, id);
    let dimension = |id| u32::try_from(number(id)?).ok().filter(|dimension| *dimension > 0);
    let (width, height) = (dimension(id::PIXEL_WIDTH)?, dimension(id::PIXEL_HEIGHT)?);
    // Whether the display size is in pixels, a physical unit or a ratio, it gives the pixel aspect
    // ratio.
    let display = (dimension(id::DISPLAY_WIDTH), dimension(id::DISPLAY_HEIGHT));
    let pixel_aspect = match display {
        (Some(across), Some(down)) if number(id::DISPLAY_UNIT).unwrap_or(0) < 4 => {
            reduced(u64::from(across) * u64::from(height), u64::from(down) * u64::from(width))
        }
        _ => [1, 1],
    };
    let color = find(video, id::COLOUR).unwrap_or_default();
    let code = |id| find_uint(color, id).and_then(|code| u8::try_from(code).ok()).unwrap_or(2);
    Some(CodecParams {
        codec,
        extradata,
        width,
        height,
        pixel_aspect,
        orientation: 1,
        color: ColorInfo {
            primaries: code(id::PRIMARIES),
            transfer: code(id::TRANSFER_CHARACTERISTICS),
            matrix: code(id::MATRIX_COEFFICIENTS),
            is_full_range: match find_uint(color, id::RANGE) {
                Some(1) => Some(false),
                Some(2) => Some(true),
                _ => None,
            },
        },
    })
}

/// Reduces a ratio to lowest terms.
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

/// Returns the bytes that header stripping has removed from each frame.
fn stripped_prefix(entry: &[u8]) -> Result<Vec<u8>, Failure> {
    let encodings = find(entry, id::CONTENT_ENCODINGS).unwrap_or_default();
    let mut prefix = vec![];
    for (_, encoding) in elements(encodings).filter(|(id, _)| *id == id::CONTENT_ENCODING) {
        if find(encoding, id::CONTENT_ENCRYPTION).is_some() {
            return Err(Failure::input("the video is encrypted; decrypt it first"));
        }
        let compression = find(encoding, id::CONTENT_COMPRESSION).unwrap_or_default();
        if find_uint(compression, id::CONTENT_COMP_ALGO) != Some(3) {
            return Err(Failure::input(
                "compressed Matroska tracks are not supported; remux the file with `mkvmerge \
                 --compression -1:none`",
            ));
        }
        prefix = find(compression, id::CONTENT_COMP_SETTINGS).unwrap_or_default().to_vec();
    }
    Ok(prefix)
}

fn without_nul_padding(string: &[u8]) -> &[u8] {
    &string[..string.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)]
}
