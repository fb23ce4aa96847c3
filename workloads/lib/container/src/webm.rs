//! WebM muxer (RFC 9559). It writes the cues first, and starts a cluster at each keyframe.

use crate::concat::{ConcatAudio, ConcatFrame, Concatenation, Item};
use crate::ebml::{element, fixed_uint, float, header, id, id_bytes, master, string, uint};
use crate::encoded_audio::AudioCodec;
use crate::movie::{NS_PER_SECOND, rescale};
use crate::recipe::Recipe;
use crate::segment::{Codec, CodecParams, ColorInfo};

/// Timestamps are in milliseconds, as in most files.
const TIMESCALE: i64 = 1_000;

/// Maximum duration of a cluster. Block timestamps have 16 bits, and players read whole clusters.
const CLUSTER_MS_MAX: i64 = 5_000;

/// Track numbers.
const VIDEO: u64 = 1;
const AUDIO: u64 = 2;

/// The pre-roll that Opus needs after a seek: RFC 7845, section 4.6.
const PRE_ROLL_NS: u64 = 80_000_000;

/// The keyframe flag of a `SimpleBlock`.
const KEYFRAME: u8 = 0x80;

/// `MuxingApp` and `WritingApp`. The name has no version, so that output stays bit-identical.
const APP_NAME: &str = "compute film";

#[derive(Default)]
struct Cluster {
    time: i64,
    blocks: Recipe,
    /// Time of the keyframe that starts the cluster, if one does.
    keyframe_time: Option<i64>,
}

pub fn recipe(movie: &Concatenation) -> Recipe {
    let clusters = clusters(movie);
    let info = master(
        id::INFO,
        [
            uint(id::TIMESTAMP_SCALE, (NS_PER_SECOND / TIMESCALE) as u64),
            float(id::DURATION, duration_ns(movie) as f64 / (NS_PER_SECOND / TIMESCALE) as f64),
            string(id::MUXING_APP, APP_NAME),
            string(id::WRITING_APP, APP_NAME),
        ],
    );
    let audio = movie.audio.as_ref().map(audio_track).unwrap_or_default();
    let tracks = master(id::TRACKS, [video_track(movie), audio]);
    let starts: Vec<Vec<u8>> = clusters.iter().map(Cluster::start).collect();
    // All positions take eight bytes, so the size of the cues is known before their values.
    let index = |positions: &[u64]| cues(&clusters, positions);
    let zeros = vec![0; clusters.len()];
    let first = seek_head([0; 3]).len() as u64;
    let offsets = [first, first + info.len() as u64, first + (info.len() + tracks.len()) as u64];
    let mut at = offsets[2] + index(&zeros).len() as u64;
    let mut positions = vec![];
    for (cluster, start) in clusters.iter().zip(&starts) {
        positions.push(at);
        at += start.len() as u64 + cluster.blocks.len();
    }
    let mut file = Recipe::default();
    file.add_literal(&master(
        id::EBML,
        [
            uint(id::EBML_VERSION, 1),
            uint(id::EBML_READ_VERSION, 1),
            uint(id::EBML_MAX_ID_LENGTH, 4),
            uint(id::EBML_MAX_SIZE_LENGTH, 8),
            string(id::DOC_TYPE, doc_type(movie.params.codec)),
            uint(id::DOC_TYPE_VERSION, 4),
            uint(id::DOC_TYPE_READ_VERSION, 2),
        ],
    ));
    file.add_literal(&header(id::SEGMENT, at));
    for head in [seek_head(offsets), info, tracks, index(&positions)] {
        file.add_literal(&head);
    }
    for (cluster, start) in clusters.iter().zip(&starts) {
        file.add_literal(start);
        file.append(&cluster.blocks);
    }
    file
}

/// Returns the `DocType`. WebM allows only royalty-free codecs; with others the file is Matroska.
fn doc_type(codec: Codec) -> &'static str {
    match codec {
        Codec::Vp8 | Codec::Vp9 | Codec::Av1 => "webm",
        Codec::H264 | Codec::Hevc | Codec::Other => "matroska",
    }
}

fn duration_ns(movie: &Concatenation) -> i64 {
    let end = |audio: &ConcatAudio| audio.start_ns + audio.duration_ns();
    movie.ns(movie.end).max(movie.audio.as_ref().map_or(0, end))
}

fn ms(ns: i64) -> i64 {
    rescale(ns, NS_PER_SECOND, TIMESCALE)
}

fn clusters(movie: &Concatenation) -> Vec<Cluster> {
    let packet_times = movie.audio.as_ref().map(ConcatAudio::packet_times_ns).unwrap_or_default();
    let mut clusters: Vec<Cluster> = vec![];
    for item in movie.interleave(1) {
        let (time, keyframe_time) = match item {
            Item::Frame(index) => {
                let ConcatFrame { time, is_keyframe, .. } = movie.frames[index];
                let time = ms(movie.ns(time));
                (time, is_keyframe.then_some(time))
            }
            Item::Packet(index) => (ms(packet_times[index]), None),
        };
        let is_full = clusters.last().is_none_or(|last| time - last.time > CLUSTER_MS_MAX);
        if is_full || keyframe_time.is_some() {
            clusters.push(Cluster { time: time.max(0), keyframe_time, ..Cluster::default() });
        }
        let Some(cluster) = clusters.last_mut() else { continue };
        let relative_time = i16::try_from(time - cluster.time).unwrap_or(i16::MAX);
        match item {
            Item::Frame(index) => {
                let ConcatFrame { range, is_keyframe, .. } = &movie.frames[index];
                let head =
                    block_header(VIDEO, relative_time, if *is_keyframe { KEYFRAME } else { 0 });
                let length = range.end - range.start + head.len() as u64;
                cluster.blocks.add_literal(&header(id::SIMPLE_BLOCK, length));
                cluster.blocks.add_literal(&head);
                cluster.blocks.add_range(range.clone());
            }
            Item::Packet(index) => {
                let Some(audio) = &movie.audio else { continue };
                add_packet(&mut cluster.blocks, audio, index, relative_time);
            }
        }
    }
    clusters
}

/// Appends an audio packet. The last one declares its padding.
fn add_packet(blocks: &mut Recipe, audio: &ConcatAudio, index: usize, relative_time: i16) {
    let length: u64 = audio.ranges(index).map(|range| range.end - range.start).sum();
    let padding = match index + 1 == audio.encoded.packets.len() {
        true => audio.ns(audio.padding()),
        false => 0,
    };
    let head = block_header(AUDIO, relative_time, if padding > 0 { 0 } else { KEYFRAME });
    let length = length + head.len() as u64;
    let mut end = vec![];
    if padding > 0 {
        end = fixed_uint(id::DISCARD_PADDING, padding as u64);
        let block = header(id::BLOCK, length);
        let group = block.len() as u64 + length + end.len() as u64;
        blocks.add_literal(&header(id::BLOCK_GROUP, group));
        blocks.add_literal(&block);
    } else {
        blocks.add_literal(&header(id::SIMPLE_BLOCK, length));
    }
    blocks.add_literal(&head);
    audio.ranges(index).for_each(|range| blocks.add_range(range));
    blocks.add_literal(&end);
}

fn block_header(track: u64, relative_time: i16, flags: u8) -> [u8; 4] {
    let [high, low] = relative_time.to_be_bytes();
    // The track number is a variable-length integer of one byte.
    [0x80 | track as u8, high, low, flags]
}

impl Cluster {
    /// Returns all bytes before the blocks.
    fn start(&self) -> Vec<u8> {
        let time = uint(id::TIMESTAMP, self.time as u64);
        let mut start = header(id::CLUSTER, time.len() as u64 + self.blocks.len());
        start.extend(time);
        start
    }
}

fn cues(clusters: &[Cluster], positions: &[u64]) -> Vec<u8> {
    let point = |(cluster, position): (&Cluster, &u64)| {
        let position =
            [uint(id::CUE_TRACK, VIDEO), fixed_uint(id::CUE_CLUSTER_POSITION, *position)];
        let time = uint(id::CUE_TIME, cluster.keyframe_time?.max(0) as u64);
        Some(master(id::CUE_POINT, [time, master(id::CUE_TRACK_POSITIONS, position)]))
    };
    let points: Vec<Vec<u8>> = clusters.iter().zip(positions).filter_map(point).collect();
    element(id::CUES, &points.concat())
}

fn seek_head(offsets: [u64; 3]) -> Vec<u8> {
    let [info, tracks, cues] = offsets;
    let entry = |id, position| {
        let id = element(id::SEEK_ID, &id_bytes(id));
        master(id::SEEK, [id, fixed_uint(id::SEEK_POSITION, position)])
    };
    master(id::SEEK_HEAD, [entry(id::INFO, info), entry(id::TRACKS, tracks), entry(id::CUES, cues)])
}

fn video_track(movie: &Concatenation) -> Vec<u8> {
    let CodecParams { codec, extradata, width, height, pixel_aspect, color, .. } = &movie.params;
    let name = match codec {
        Codec::H264 => "V_MPEG4/ISO/AVC",
        Codec::Hevc => "V_MPEGH/ISO/HEVC",
        Codec::Vp8 => "V_VP8",
        Codec::Vp9 => "V_VP9",
        Codec::Av1 => "V_AV1",
        Codec::Other => unreachable!("a concatenation rejects this codec"),
    };
    let private = match extradata.is_empty() {
        true => vec![],
        false => element(id::CODEC_PRIVATE, extradata),
    };
    let [wide, high] = pixel_aspect.map(u64::from);
    let display = match wide == high {
        true => vec![],
        false => [
            uint(id::DISPLAY_WIDTH, (u64::from(*width) * wide).div_ceil(high)),
            uint(id::DISPLAY_HEIGHT, (*height).into()),
        ]
        .concat(),
    };
    let size = [uint(id::PIXEL_WIDTH, (*width).into()), uint(id::PIXEL_HEIGHT, (*height).into())];
    let video = master(id::VIDEO, [size.concat(), display, color_element(color)]);
    master(id::TRACK_ENTRY, [track(VIDEO, 1, name), default_duration(movie), private, video])
}

/// Returns the elements that video and audio tracks have in common.
fn track(track: u64, kind: u64, codec: &str) -> Vec<u8> {
    [
        uint(id::TRACK_NUMBER, track),
        uint(id::TRACK_UID, track),
        uint(id::TRACK_TYPE, kind),
        uint(id::FLAG_LACING, 0),
        string(id::LANGUAGE, "und"),
        string(id::CODEC_ID, codec),
    ]
    .concat()
}

/// Returns `DefaultDuration` if the frame rate is constant.
fn default_duration(movie: &Concatenation) -> Vec<u8> {
    let mut times: Vec<i64> = movie.frames.iter().map(|frame| frame.dts).collect();
    times.push(movie.end);
    let mut durations = times.windows(2).map(|pair| pair[1] - pair[0]);
    match durations.next() {
        Some(first) if first > 0 && durations.all(|duration| duration == first) => {
            uint(id::DEFAULT_DURATION, movie.ns(first) as u64)
        }
        _ => vec![],
    }
}

fn color_element(color: &ColorInfo) -> Vec<u8> {
    if *color == ColorInfo::UNSPECIFIED {
        return vec![];
    }
    let range = match color.is_full_range {
        None => 0,
        Some(false) => 1,
        Some(true) => 2,
    };
    master(
        id::COLOUR,
        [
            uint(id::MATRIX_COEFFICIENTS, color.matrix.into()),
            uint(id::RANGE, range),
            uint(id::TRANSFER_CHARACTERISTICS, color.transfer.into()),
            uint(id::PRIMARIES, color.primaries.into()),
        ],
    )
}

fn audio_track(audio: &ConcatAudio) -> Vec<u8> {
    let delay = audio.ns(audio.encoded.delay.into());
    let (codec, pre_roll) = match audio.encoded.codec {
        AudioCodec::Opus => ("A_OPUS", PRE_ROLL_NS),
        AudioCodec::Aac => ("A_AAC", 0),
    };
    let settings = master(
        id::AUDIO,
        [
            float(id::SAMPLING_FREQUENCY, audio.encoded.rate.into()),
            uint(id::CHANNELS, audio.encoded.channels.into()),
        ],
    );
    master(
        id::TRACK_ENTRY,
        [
            track(AUDIO, 2, codec),
            uint(id::CODEC_DELAY, delay as u64),
            uint(id::SEEK_PRE_ROLL, pre_roll),
            element(id::CODEC_PRIVATE, &audio.encoded.config),
            settings,
        ],
    )
}
