//! Writes WebM (RFC 9559): an index in front, and a cluster from each key frame on.

use crate::coded_sound::SoundCodec;
use crate::ebml::{element, float, header, id, id_bytes, long_number, master, number, text};
use crate::film::{NS_PER_SECOND, converted};
use crate::joined::{Item, Joined, JoinedFrame, JoinedSound};
use crate::part::{Codec, Coding, Colours};
use crate::recipe::Recipe;

/// Units of the times in a second, as in most files.
const PER_SECOND: i64 = 1_000;

/// Longest cluster. The times in it are 16 bits, and a player reads a cluster as a whole.
const CLUSTER_MS_MAX: i64 = 5_000;

/// Numbers of the tracks.
const PICTURE: u64 = 1;
const SOUND: u64 = 2;

/// Time that a decoder of Opus needs to begin in the middle: RFC 7845, section 4.6.
const PRE_ROLL_NS: u64 = 80_000_000;

/// Flag of a block that needs no other one.
const KEY: u8 = 0x80;

/// Name of the program in the file. It has no version, so that a film stays the same.
const PROGRAM: &str = "compute film";

#[derive(Default)]
struct Cluster {
    time: i64,
    blocks: Recipe,
    /// Time of the key frame with which the picture begins here.
    key: Option<i64>,
}

pub fn recipe(film: &Joined) -> Recipe {
    let clusters = clusters(film);
    let info = master(
        id::INFO,
        [
            number(id::TIMESTAMP_SCALE, (NS_PER_SECOND / PER_SECOND) as u64),
            float(id::DURATION, length_ns(film) as f64 / (NS_PER_SECOND / PER_SECOND) as f64),
            text(id::MUXING_APP, PROGRAM),
            text(id::WRITING_APP, PROGRAM),
        ],
    );
    let sound = film.sound.as_ref().map(sound_track).unwrap_or_default();
    let tracks = master(id::TRACKS, [picture_track(film), sound]);
    let starts: Vec<Vec<u8>> = clusters.iter().map(Cluster::start).collect();
    // All positions have eight bytes, so the length of the index is known before them.
    let index = |positions: &[u64]| cues(&clusters, positions);
    let zeros = vec![0; clusters.len()];
    let seek = |places: [u64; 3]| seek_head(places);
    let first = seek([0; 3]).len() as u64;
    let places = [first, first + info.len() as u64, first + (info.len() + tracks.len()) as u64];
    let mut at = places[2] + index(&zeros).len() as u64;
    let mut positions = vec![];
    for (cluster, start) in clusters.iter().zip(&starts) {
        positions.push(at);
        at += start.len() as u64 + cluster.blocks.len();
    }
    let mut file = Recipe::default();
    file.add_literal(&master(
        id::EBML,
        [
            number(id::EBML_VERSION, 1),
            number(id::EBML_READ_VERSION, 1),
            number(id::EBML_MAX_ID_LENGTH, 4),
            number(id::EBML_MAX_SIZE_LENGTH, 8),
            text(id::DOC_TYPE, doc_type(film.coding.codec)),
            number(id::DOC_TYPE_VERSION, 4),
            number(id::DOC_TYPE_READ_VERSION, 2),
        ],
    ));
    file.add_literal(&header(id::SEGMENT, at));
    for head in [seek(places), info, tracks, index(&positions)] {
        file.add_literal(&head);
    }
    for (cluster, start) in clusters.iter().zip(&starts) {
        file.add_literal(start);
        file.append(&cluster.blocks);
    }
    file
}

/// Returns the kind of the file. WebM has only free codecs; the same file with others is Matroska.
fn doc_type(codec: Codec) -> &'static str {
    match codec {
        Codec::Vp8 | Codec::Vp9 | Codec::Av1 => "webm",
        Codec::H264 | Codec::Hevc => "matroska",
    }
}

fn length_ns(film: &Joined) -> i64 {
    let end = |sound: &JoinedSound| sound.start_ns + sound.heard_ns();
    film.ns(film.end).max(film.sound.as_ref().map_or(0, end))
}

fn ms(ns: i64) -> i64 {
    converted(ns, NS_PER_SECOND, PER_SECOND)
}

fn clusters(film: &Joined) -> Vec<Cluster> {
    let packet_times = film.sound.as_ref().map(JoinedSound::packet_times_ns).unwrap_or_default();
    let mut clusters: Vec<Cluster> = vec![];
    for item in film.items(1) {
        let (time, key) = match item {
            Item::Frame(index) => {
                let JoinedFrame { time, is_key, .. } = film.frames[index];
                let time = ms(film.ns(time));
                (time, is_key.then_some(time))
            }
            Item::Packet(index) => (ms(packet_times[index]), None),
        };
        let is_full = clusters.last().is_none_or(|last| time - last.time > CLUSTER_MS_MAX);
        if is_full || key.is_some() {
            clusters.push(Cluster { time: time.max(0), key, ..Cluster::default() });
        }
        let Some(cluster) = clusters.last_mut() else { continue };
        let shift = i16::try_from(time - cluster.time).unwrap_or(i16::MAX);
        match item {
            Item::Frame(index) => {
                let JoinedFrame { range, is_key, .. } = &film.frames[index];
                let head = block_head(PICTURE, shift, if *is_key { KEY } else { 0 });
                let length = range.end - range.start + head.len() as u64;
                cluster.blocks.add_literal(&header(id::SIMPLE_BLOCK, length));
                cluster.blocks.add_literal(&head);
                cluster.blocks.add_range(range.clone());
            }
            Item::Packet(index) => {
                let Some(sound) = &film.sound else { continue };
                add_packet(&mut cluster.blocks, sound, index, shift);
            }
        }
    }
    clusters
}

/// Adds a packet of sound. The last one says how much of it is not played.
fn add_packet(blocks: &mut Recipe, sound: &JoinedSound, index: usize, shift: i16) {
    let length: u64 = sound.ranges(index).map(|range| range.end - range.start).sum();
    let surplus = match index + 1 == sound.coded.packets.len() {
        true => sound.ns(sound.surplus()),
        false => 0,
    };
    let head = block_head(SOUND, shift, if surplus > 0 { 0 } else { KEY });
    let length = length + head.len() as u64;
    let mut end = vec![];
    if surplus > 0 {
        end = long_number(id::DISCARD_PADDING, surplus as u64);
        let block = header(id::BLOCK, length);
        let group = block.len() as u64 + length + end.len() as u64;
        blocks.add_literal(&header(id::BLOCK_GROUP, group));
        blocks.add_literal(&block);
    } else {
        blocks.add_literal(&header(id::SIMPLE_BLOCK, length));
    }
    blocks.add_literal(&head);
    sound.ranges(index).for_each(|range| blocks.add_range(range));
    blocks.add_literal(&end);
}

fn block_head(track: u64, shift: i16, flags: u8) -> [u8; 4] {
    let [high, low] = shift.to_be_bytes();
    // The number of the track marks its own length, as all lengths do.
    [0x80 | track as u8, high, low, flags]
}

impl Cluster {
    /// Returns all bytes before the blocks.
    fn start(&self) -> Vec<u8> {
        let time = number(id::TIMESTAMP, self.time as u64);
        let mut start = header(id::CLUSTER, time.len() as u64 + self.blocks.len());
        start.extend(time);
        start
    }
}

fn cues(clusters: &[Cluster], positions: &[u64]) -> Vec<u8> {
    let point = |(cluster, position): (&Cluster, &u64)| {
        let place =
            [number(id::CUE_TRACK, PICTURE), long_number(id::CUE_CLUSTER_POSITION, *position)];
        let time = number(id::CUE_TIME, cluster.key?.max(0) as u64);
        Some(master(id::CUE_POINT, [time, master(id::CUE_TRACK_POSITIONS, place)]))
    };
    let points: Vec<Vec<u8>> = clusters.iter().zip(positions).filter_map(point).collect();
    element(id::CUES, &points.concat())
}

fn seek_head(places: [u64; 3]) -> Vec<u8> {
    let [info, tracks, cues] = places;
    let entry = |id, place| {
        let id = element(id::SEEK_ID, &id_bytes(id));
        master(id::SEEK, [id, long_number(id::SEEK_POSITION, place)])
    };
    master(id::SEEK_HEAD, [entry(id::INFO, info), entry(id::TRACKS, tracks), entry(id::CUES, cues)])
}

fn picture_track(film: &Joined) -> Vec<u8> {
    let Coding { codec, parameters, width, height, pixel_aspect, colours, .. } = &film.coding;
    let name = match codec {
        Codec::H264 => "V_MPEG4/ISO/AVC",
        Codec::Hevc => "V_MPEGH/ISO/HEVC",
        Codec::Vp8 => "V_VP8",
        Codec::Vp9 => "V_VP9",
        Codec::Av1 => "V_AV1",
    };
    let private = match parameters.is_empty() {
        true => vec![],
        false => element(id::CODEC_PRIVATE, parameters),
    };
    let [wide, high] = pixel_aspect.map(u64::from);
    let shown = match wide == high {
        true => vec![],
        false => [
            number(id::DISPLAY_WIDTH, (u64::from(*width) * wide).div_ceil(high)),
            number(id::DISPLAY_HEIGHT, (*height).into()),
        ]
        .concat(),
    };
    let size =
        [number(id::PIXEL_WIDTH, (*width).into()), number(id::PIXEL_HEIGHT, (*height).into())];
    let video = master(id::VIDEO, [size.concat(), shown, colour(colours)]);
    master(id::TRACK_ENTRY, [track(PICTURE, 1, name), usual_duration(film), private, video])
}

/// Returns what both tracks have.
fn track(track: u64, kind: u64, codec: &str) -> Vec<u8> {
    [
        number(id::TRACK_NUMBER, track),
        number(id::TRACK_UID, track),
        number(id::TRACK_TYPE, kind),
        number(id::FLAG_LACING, 0),
        text(id::LANGUAGE, "und"),
        text(id::CODEC_ID, codec),
    ]
    .concat()
}

/// Returns the duration of the frames, if they all have one.
fn usual_duration(film: &Joined) -> Vec<u8> {
    let mut times: Vec<i64> = film.frames.iter().map(|frame| frame.decoding_time).collect();
    times.push(film.end);
    let mut durations = times.windows(2).map(|pair| pair[1] - pair[0]);
    match durations.next() {
        Some(first) if first > 0 && durations.all(|duration| duration == first) => {
            number(id::DEFAULT_DURATION, film.ns(first) as u64)
        }
        _ => vec![],
    }
}

fn colour(colours: &Colours) -> Vec<u8> {
    if *colours == Colours::UNSPECIFIED {
        return vec![];
    }
    let range = match colours.is_full_range {
        None => 0,
        Some(false) => 1,
        Some(true) => 2,
    };
    master(
        id::COLOUR,
        [
            number(id::MATRIX_COEFFICIENTS, colours.matrix.into()),
            number(id::RANGE, range),
            number(id::TRANSFER_CHARACTERISTICS, colours.transfer.into()),
            number(id::PRIMARIES, colours.primaries.into()),
        ],
    )
}

fn sound_track(sound: &JoinedSound) -> Vec<u8> {
    let delay = sound.ns(sound.coded.delay.into());
    let (codec, pre_roll) = match sound.coded.codec {
        SoundCodec::Opus => ("A_OPUS", PRE_ROLL_NS),
        SoundCodec::Aac => ("A_AAC", 0),
    };
    let audio = master(
        id::AUDIO,
        [
            float(id::SAMPLING_FREQUENCY, sound.coded.rate.into()),
            number(id::CHANNELS, sound.coded.channels.into()),
        ],
    );
    master(
        id::TRACK_ENTRY,
        [
            track(SOUND, 2, codec),
            number(id::CODEC_DELAY, delay as u64),
            number(id::SEEK_PRE_ROLL, pre_roll),
            element(id::CODEC_PRIVATE, &sound.coded.head),
            audio,
        ],
    )
}
