//! A film of converted parts and their sound, as one file has them: part after part, then the
//! sound.

use crate::adts;
use crate::coded_sound::{CodedSound, Packet};
use crate::failure::Failure;
use crate::film::{NS_PER_SECOND, converted};
use crate::h264_level;
use crate::ogg;
use crate::part::{Codec, Coding, Head};
use crate::slice::Slice;
use std::io::{Read, Seek};
use std::ops::Range;

/// Longest sound: some days.
const SOUND_BYTES_MAX: u64 = 1 << 30;

pub struct Joined {
    pub coding: Coding,
    pub ticks_per_second: u32,
    /// Frames in the order of decoding.
    pub frames: Vec<JoinedFrame>,
    /// Time at which the last frame ends.
    pub end: i64,
    pub sound: Option<JoinedSound>,
    /// Whether frames are shown in another order than they are decoded.
    pub has_moved_frames: bool,
}

pub struct JoinedFrame {
    pub range: Range<u64>,
    pub time: i64,
    /// Time at which it is decoded: that of the frame that is shown at its place.
    pub decoding_time: i64,
    pub is_key: bool,
}

pub struct JoinedSound {
    pub coded: CodedSound,
    /// Place of the sound in the slice.
    pub offset: u64,
    /// Time at which it begins to be heard.
    pub start_ns: i64,
}

/// A frame or a packet, in the order of the file.
#[derive(Clone, Copy)]
pub enum Item {
    Frame(usize),
    Packet(usize),
}

impl Joined {
    pub fn read<R: Read + Seek>(slice: &mut Slice<R>, sound_at_ns: i64) -> Result<Self, Failure> {
        let (mut joined, mut at) = (None::<Self>, 0);
        loop {
            let part = slice.reader_at(at)?;
            let Some(head) = Head::read(part)? else { break };
            let start = part.stream_position();
            at = start
                .map_err(|error| Failure::film(format!("the slice cannot be read: {error}")))?;
            let joined = joined.get_or_insert_with(|| Self {
                coding: head.coding.clone(),
                ticks_per_second: head.ticks_per_second,
                frames: vec![],
                end: 0,
                sound: None,
                has_moved_frames: false,
            });
            if (&joined.coding, joined.ticks_per_second) != (&head.coding, head.ticks_per_second) {
                return Err(Failure::film(
                    "the parts have different codings, and no player shows them as one film",
                ));
            }
            for frame in &head.frames {
                let range = at..at + u64::from(frame.bytes);
                at = range.end;
                let (time, is_key) = (frame.time, frame.is_key);
                joined.frames.push(JoinedFrame { range, time, decoding_time: time, is_key });
            }
            joined.end = head.end;
        }
        let Some(mut joined) = joined.filter(|joined| !joined.frames.is_empty()) else {
            return Err(Failure::film(
                "the slice has no part of a film; the first bytes are others",
            ));
        };
        if slice.length() < at {
            return Err(Failure::film("the last part ends too early"));
        }
        joined.set_decoding_times();
        if joined.coding.codec == Codec::H264 {
            let rate = joined.frames_a_second();
            h264_level::set(&mut joined.coding, rate);
        }
        if at < slice.length() {
            let sound = slice.read(at, SOUND_BYTES_MAX)?;
            let coded = ogg::read(&sound).or_else(|| adts::read(&sound));
            let coded = coded.ok_or_else(|| {
                Failure::film("the sound behind the parts is no whole Ogg Opus or AAC")
            })?;
            joined.sound = Some(JoinedSound { coded, offset: at, start_ns: sound_at_ns });
        }
        Ok(joined)
    }

    fn set_decoding_times(&mut self) {
        let mut times: Vec<i64> = self.frames.iter().map(|frame| frame.time).collect();
        times.sort_unstable();
        for (frame, time) in self.frames.iter_mut().zip(times) {
            frame.decoding_time = time;
            self.has_moved_frames |= frame.time != time;
        }
    }

    /// Returns the most frames that begin within a second.
    fn frames_a_second(&self) -> usize {
        let end = |start: &JoinedFrame| start.decoding_time + i64::from(self.ticks_per_second);
        let before =
            |end| self.frames.partition_point(|frame: &JoinedFrame| frame.decoding_time < end);
        let counts =
            self.frames.iter().enumerate().map(|(index, start)| before(end(start)) - index);
        counts.max().unwrap_or(0)
    }

    /// Returns a time of the picture in nanoseconds.
    pub fn ns(&self, time: i64) -> i64 {
        converted(time, self.ticks_per_second.into(), NS_PER_SECOND)
    }

    /// Returns frames and packets in the order of their times. Those of the same `step_ns` come as
    /// a group of frames and a group of packets.
    pub fn items(&self, step_ns: i64) -> Vec<Item> {
        let frames = self.frames.iter().enumerate();
        let frames =
            frames.map(|(index, frame)| (self.ns(frame.decoding_time), Item::Frame(index)));
        let packets = self.sound.iter().flat_map(|sound| {
            let times = sound.packet_times_ns().into_iter().enumerate();
            times.map(|(index, time)| (time, Item::Packet(index)))
        });
        let mut items: Vec<(i64, Item)> = frames.chain(packets).collect();
        let is_packet = |item: &Item| matches!(item, Item::Packet(_));
        items.sort_by_key(|(time, item)| (time.div_euclid(step_ns), is_packet(item)));
        items.into_iter().map(|(_, item)| item).collect()
    }
}

impl JoinedSound {
    /// Returns the time of each packet. That of the first is the start of the sound, and players
    /// subtract the delay.
    pub fn packet_times_ns(&self) -> Vec<i64> {
        let mut samples = 0;
        let mut time = |packet: &Packet| {
            let time = self.start_ns + self.ns(samples);
            samples += u64::from(packet.samples);
            time
        };
        self.coded.packets.iter().map(&mut time).collect()
    }

    /// Returns the places of a packet in the slice.
    pub fn ranges(&self, packet: usize) -> impl Iterator<Item = Range<u64>> {
        let ranges = self.coded.packets[packet].ranges.iter();
        ranges.map(|range| self.offset + range.start as u64..self.offset + range.end as u64)
    }

    /// Returns the time of so many samples in nanoseconds.
    pub fn ns(&self, samples: u64) -> i64 {
        converted(samples as i64, self.coded.rate.into(), NS_PER_SECOND)
    }

    /// Returns how long the sound is heard, in nanoseconds.
    pub fn heard_ns(&self) -> i64 {
        self.ns(self.coded.samples.saturating_sub(self.coded.delay.into()))
    }

    /// Returns the samples at the end that are not played.
    pub fn surplus(&self) -> u64 {
        let all: u64 = self.coded.packets.iter().map(|packet| u64::from(packet.samples)).sum();
        all.saturating_sub(self.coded.samples)
    }
}
