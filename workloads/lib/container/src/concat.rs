//! Indexes the input of the muxers: the transcoded segments in order, followed by the audio.

use crate::encoded_audio::{EncodedAudio, Packet};
use crate::movie::{NS_PER_SECOND, rescale};
use crate::segment::{Codec, CodecParams, SegmentHeader};
use crate::slice::Slice;
use crate::{adts, h264_level, ogg};
use runtime::Failure;
use std::io::{Read, Seek};
use std::ops::Range;

/// Size limit of the audio, which is enough for days.
const AUDIO_BYTES_MAX: u64 = 1 << 30;

pub struct Concatenation {
    pub params: CodecParams,
    pub timescale: u32,
    /// Frames in decode order.
    pub frames: Vec<ConcatFrame>,
    /// End time of the last frame.
    pub end: i64,
    pub audio: Option<ConcatAudio>,
    /// Whether presentation order differs from decode order.
    pub has_reordering: bool,
}

pub struct ConcatFrame {
    pub range: Range<u64>,
    pub time: i64,
    /// Decode time: the nth frame in decode order gets the nth presentation time.
    pub dts: i64,
    pub is_keyframe: bool,
}

pub struct ConcatAudio {
    pub encoded: EncodedAudio,
    /// Offset of the audio file in the slice.
    pub offset: u64,
    /// Time at which playback of the audio starts.
    pub start_ns: i64,
}

/// The index of a video frame or an audio packet.
#[derive(Clone, Copy)]
pub enum Item {
    Frame(usize),
    Packet(usize),
}

impl Concatenation {
    pub fn read<R: Read + Seek>(
        slice: &mut Slice<R>,
        audio_start_ns: i64,
    ) -> Result<Self, Failure> {
        let (mut movie, mut at) = (None::<Self>, 0);
        loop {
            let segment = slice.reader_at(at)?;
            let Some(header) = SegmentHeader::read(segment)? else { break };
            let start = segment.stream_position();
            at =
                start.map_err(|error| Failure::input(format!("cannot read the slice: {error}")))?;
            let movie = movie.get_or_insert_with(|| Self {
                params: header.params.clone(),
                timescale: header.timescale,
                frames: vec![],
                end: 0,
                audio: None,
                has_reordering: false,
            });
            if (&movie.params, movie.timescale) != (&header.params, header.timescale) {
                return Err(Failure::input(
                    "the segments have different codec parameters and cannot be concatenated",
                ));
            }
            for frame in &header.frames {
                let range = at..at + u64::from(frame.bytes);
                at = range.end;
                let (time, is_keyframe) = (frame.time, frame.is_keyframe);
                movie.frames.push(ConcatFrame { range, time, dts: time, is_keyframe });
            }
            movie.end = header.end;
        }
        let Some(mut movie) = movie.filter(|movie| !movie.frames.is_empty()) else {
            return Err(Failure::input("the slice does not start with a video segment"));
        };
        if movie.params.codec == Codec::Other {
            return Err(Failure::input("the segments are not transcoded yet"));
        }
        if slice.length() < at {
            return Err(Failure::input("the last segment is truncated"));
        }
        movie.set_dts();
        if movie.params.codec == Codec::H264 {
            let rate = movie.peak_frame_rate();
            h264_level::set(&mut movie.params, rate);
        }
        if at < slice.length() {
            let audio = slice.read(at, AUDIO_BYTES_MAX)?;
            let encoded = ogg::read(&audio).or_else(|| adts::read(&audio));
            let encoded = encoded.ok_or_else(|| {
                Failure::input(
                    "the audio after the segments is not a complete Ogg Opus or ADTS file",
                )
            })?;
            movie.audio = Some(ConcatAudio { encoded, offset: at, start_ns: audio_start_ns });
        }
        Ok(movie)
    }

    fn set_dts(&mut self) {
        let mut times: Vec<i64> = self.frames.iter().map(|frame| frame.time).collect();
        times.sort_unstable();
        for (frame, time) in self.frames.iter_mut().zip(times) {
            frame.dts = time;
            self.has_reordering |= frame.time != time;
        }
    }

    /// Returns the maximum number of frames that start within one second.
    fn peak_frame_rate(&self) -> usize {
        let end = |start: &ConcatFrame| start.dts + i64::from(self.timescale);
        let before = |end| self.frames.partition_point(|frame: &ConcatFrame| frame.dts < end);
        let counts =
            self.frames.iter().enumerate().map(|(index, start)| before(end(start)) - index);
        counts.max().unwrap_or(0)
    }

    /// Converts a time of the video track to nanoseconds.
    pub fn ns(&self, time: i64) -> i64 {
        rescale(time, self.timescale.into(), NS_PER_SECOND)
    }

    /// Interleaves frames and packets by time. Each interval of `step_ns` has its frames first, and
    /// then its packets.
    pub fn interleave(&self, step_ns: i64) -> Vec<Item> {
        let frames = self.frames.iter().enumerate();
        let frames = frames.map(|(index, frame)| (self.ns(frame.dts), Item::Frame(index)));
        let packets = self.audio.iter().flat_map(|audio| {
            let times = audio.packet_times_ns().into_iter().enumerate();
            times.map(|(index, time)| (time, Item::Packet(index)))
        });
        let mut items: Vec<(i64, Item)> = frames.chain(packets).collect();
        let is_packet = |item: &Item| matches!(item, Item::Packet(_));
        items.sort_by_key(|(time, item)| (time.div_euclid(step_ns), is_packet(item)));
        items.into_iter().map(|(_, item)| item).collect()
    }
}

impl ConcatAudio {
    /// Returns the timestamp of each packet. Players subtract the encoder delay.
    pub fn packet_times_ns(&self) -> Vec<i64> {
        let mut samples = 0;
        let mut time = |packet: &Packet| {
            let time = self.start_ns + self.ns(samples);
            samples += u64::from(packet.samples);
            time
        };
        self.encoded.packets.iter().map(&mut time).collect()
    }

    /// Returns the byte ranges of a packet in the slice.
    pub fn ranges(&self, packet: usize) -> impl Iterator<Item = Range<u64>> {
        let ranges = self.encoded.packets[packet].ranges.iter();
        ranges.map(|range| self.offset + range.start as u64..self.offset + range.end as u64)
    }

    /// Converts a number of samples to nanoseconds.
    pub fn ns(&self, samples: u64) -> i64 {
        rescale(samples as i64, self.encoded.rate.into(), NS_PER_SECOND)
    }

    /// Returns the duration without delay and padding.
    pub fn duration_ns(&self) -> i64 {
        self.ns(self.encoded.samples.saturating_sub(self.encoded.delay.into()))
    }

    /// Returns the samples of padding at the end.
    pub fn padding(&self) -> u64 {
        let all: u64 = self.encoded.packets.iter().map(|packet| u64::from(packet.samples)).sum();
        all.saturating_sub(self.encoded.samples)
    }
}
