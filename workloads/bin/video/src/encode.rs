//! Encodes the pictures of one output, in presentation order, as a segment or an image.

use crate::geometry::Transform;
use crate::openh264;
use crate::picture::Picture;
use crate::png;
use crate::reorder::TimedPicture;
use crate::timing::{FrameKind, KeyframeGrid, Slot, Timeline};
use crate::vpx::{self, Settings};
use crate::webp;
use container::segment::{Codec, CodecParams, ColorInfo, SegmentHeader, SegmentWriter};
use request::video::{self, FAST_SPEED, Format, Output, QUALITY_DEFAULT, RateControl};
use runtime::Failure;

/// The largest VP9 quantizer, and that of the default quality, which Google recommends for 720p.
const QUANTIZER_MAX: u32 = 63;
const QUANTIZER_DEFAULT: u32 = 32;

/// The default quantizer of H.264, chosen to match the sharpness of VP9.
const QUANTIZER_DEFAULT_H264: u32 = 26;

/// Typical bits per pixel at that quantizer, and the step of the quantizer that halves them.
const BITS_PER_PIXEL_H264: f64 = 0.1;
const HALVING_STEP_H264: f64 = 6.0;

/// The speed from which the H.264 encoder uses low complexity.
const LOW_COMPLEXITY_SPEED: u32 = 8;

/// Most frames between keyframes, so that players can seek: the defaults of libvpx and x264.
const KEYFRAME_DISTANCE_MAX: u32 = 128;
const KEYFRAME_DISTANCE_MAX_H264: u32 = 250;

/// The same with a requested interval, which the encoders should not subdivide.
const KEYFRAME_DISTANCE_UNLIMITED: u32 = 1 << 15;

/// The encoder of one output. It is configured by the first picture.
pub struct OutputEncoder<'a> {
    output: &'a Output,
    timeline: Timeline,
    /// The header of the source, with the timescale and the end time of the output.
    source: SegmentHeader,
    /// The average frame rate of the output.
    frames_per_second: f64,
    state: State,
}

enum State {
    Empty,
    /// A low frame rate has dropped all pictures so far.
    Dropped,
    Segment(Box<SegmentEncoder>),
    Animation(Transform, ColorInfo, Box<webp::Encoder>),
    Image(Vec<u8>),
    Raw(Transform, Vec<u8>),
}

struct SegmentEncoder {
    transform: Transform,
    encoder: Encoder,
    segment: SegmentWriter,
    timescale: u32,
    keyframes: KeyframeGrid,
    /// The earliest time of the next picture. Encoders require strictly increasing timestamps.
    earliest: i64,
}

enum Encoder {
    Vp9(vpx::Encoder),
    H264(openh264::Encoder),
}

impl<'a> OutputEncoder<'a> {
    pub fn new(output: &'a Output, source: &SegmentHeader) -> Self {
        let Output { frame_rate, .. } = *output;
        let timeline = Timeline { source_timescale: source.timescale, frame_rate };
        let frames_per_second =
            frame_rate.map_or_else(|| average_frame_rate(source), |rate| rate.per_second());
        let (timescale, end) = (timeline.timescale(), timeline.time(source.end));
        let source = SegmentHeader { timescale, end, ..source.clone() };
        Self { output, timeline, source, frames_per_second, state: State::Empty }
    }

    pub fn add(&mut self, timed: &TimedPicture, color: ColorInfo) -> Result<(), Failure> {
        if let State::Empty = self.state {
            self.state = State::Dropped;
        }
        let mut slots = self.timeline.slots(Slot { time: timed.time, ticks: timed.ticks });
        slots.try_for_each(|slot| self.add_frame(&timed.picture, slot, color))
    }

    fn add_frame(
        &mut self,
        picture: &Picture,
        slot: Slot,
        color: ColorInfo,
    ) -> Result<(), Failure> {
        if let State::Dropped = self.state {
            self.state = self.start(picture, slot, color)?;
        }
        match &mut self.state {
            State::Segment(encoder) => encoder.add(picture, slot),
            State::Animation(transform, color, encoder) => {
                let rgb = png::rgb(&transform.apply(picture), *color);
                encoder.add(&rgb, slot.time, slot.ticks).map_err(webp_failure)
            }
            State::Raw(transform, file) => {
                file.extend(b"FRAME\n");
                transform.apply(picture).planes.iter().for_each(|plane| file.extend(plane));
                Ok(())
            }
            State::Empty | State::Dropped | State::Image(_) => Ok(()),
        }
    }

    fn start(&self, picture: &Picture, slot: Slot, color: ColorInfo) -> Result<State, Failure> {
        let size = (picture.width, picture.height);
        let transform = Transform::new(size, &self.source.params, self.output)?;
        Ok(match self.output.format {
            Format::Webm | Format::Mp4 => {
                State::Segment(Box::new(self.segment_encoder(transform, slot.time, color)?))
            }
            Format::Webp => {
                let (size, speed) = (transform.output_size(), self.output.speed);
                let encoder = webp::Encoder::open(size, self.quality(), speed, &self.source);
                State::Animation(transform, color, Box::new(encoder.map_err(webp_failure)?))
            }
            Format::Png => State::Image(png::encode(&transform.apply(picture), color)?),
            Format::Y4m => State::Raw(transform, self.y4m_header(transform, slot.ticks)),
        })
    }

    fn segment_encoder(
        &self,
        transform: Transform,
        start: i64,
        color: ColorInfo,
    ) -> Result<SegmentEncoder, Failure> {
        let (size, timescale) = (transform.output_size(), self.source.timescale);
        let (codec, encoder) = match self.output.codec {
            video::Codec::H264 => (Codec::H264, self.h264(size, color).map(Encoder::H264)),
            video::Codec::Vp9 => (Codec::Vp9, self.vp9(size, color).map(Encoder::Vp9)),
        };
        let encoder = encoder.map_err(|message| codec_failure(codec, &message))?;
        let params = CodecParams { color, ..CodecParams::new(codec, size) };
        let segment = SegmentWriter::new(params, &self.source);
        let keyframes = KeyframeGrid::new(self.output.keyframe_seconds, timescale);
        Ok(SegmentEncoder { transform, encoder, segment, timescale, keyframes, earliest: start })
    }

    /// OpenH264 keeps a bitrate only by skipping frames, so a bitrate selects a constant quantizer,
    /// which `bitrate::fit` corrects.
    fn h264(&self, size: (u32, u32), color: ColorInfo) -> Result<openh264::Encoder, String> {
        let quantizer = match self.output.rate_control {
            RateControl::Quality(quality) => {
                quantizer(quality, QUANTIZER_DEFAULT_H264, openh264::QUANTIZER_MAX).into()
            }
            RateControl::Bitrate(bitrate) => {
                let pixels = f64::from(size.0) * f64::from(size.1) * self.frames_per_second;
                let doublings = (f64::from(bitrate.max(1)) / pixels / BITS_PER_PIXEL_H264).log2();
                f64::from(QUANTIZER_DEFAULT_H264) - HALVING_STEP_H264 * doublings
            }
        };
        let complexity = match self.output.speed {
            LOW_COMPLEXITY_SPEED.. => 0,
            FAST_SPEED.. => 1,
            _ => 2,
        };
        let distance = self.keyframe_distance_max(KEYFRAME_DISTANCE_MAX_H264);
        openh264::Encoder::open(size, quantizer, complexity, distance, color)
    }

    fn vp9(&self, (width, height): (u32, u32), color: ColorInfo) -> Result<vpx::Encoder, String> {
        vpx::Encoder::open(&Settings {
            width,
            height,
            timescale: self.source.timescale,
            quantizer: quantizer(self.quality(), QUANTIZER_DEFAULT, QUANTIZER_MAX),
            kbps: match self.output.rate_control {
                RateControl::Quality(_) => 0,
                RateControl::Bitrate(bitrate) => (bitrate / 1000).max(1),
            },
            keyframe_distance_max: self.keyframe_distance_max(KEYFRAME_DISTANCE_MAX),
            speed: self.output.speed as i32,
            color_space: color_space(color.matrix),
            is_full_range: u32::from(color.is_full_range == Some(true)),
        })
    }

    fn quality(&self) -> u32 {
        match self.output.rate_control {
            RateControl::Quality(quality) => quality,
            RateControl::Bitrate(_) => QUALITY_DEFAULT,
        }
    }

    fn keyframe_distance_max(&self, default: u32) -> u32 {
        self.output.keyframe_seconds.map_or(default, |_| KEYFRAME_DISTANCE_UNLIMITED)
    }

    /// Returns the header of a YUV4MPEG2 file, which supports only a constant frame rate.
    fn y4m_header(&self, transform: Transform, ticks: u32) -> Vec<u8> {
        let ((width, height), rate) = (transform.output_size(), self.source.timescale);
        format!("YUV4MPEG2 W{width} H{height} F{rate}:{ticks} Ip A1:1 C420mpeg2\n").into_bytes()
    }

    /// Returns the bytes of the output.
    pub fn finish(self) -> Result<Vec<u8>, Failure> {
        match self.state {
            State::Segment(encoder) => encoder.finish(),
            State::Animation(_, _, encoder) => encoder.finish().map_err(webp_failure),
            State::Image(file) | State::Raw(_, file) => Ok(file),
            State::Dropped => Ok(vec![]),
            State::Empty => Err(Failure::input("the segment has no frame to show")),
        }
    }
}

impl SegmentEncoder {
    fn add(&mut self, picture: &Picture, slot: Slot) -> Result<(), Failure> {
        let picture = self.transform.apply(picture);
        let time = slot.time.max(self.earliest);
        self.earliest = time + 1;
        let kind = self.keyframes.advance(time);
        let encoded = self.encode(&picture, Slot { time, ..slot }, kind);
        encoded.map_err(|message| codec_failure(self.segment.params().codec, &message))
    }

    fn encode(&mut self, picture: &Picture, slot: Slot, kind: FrameKind) -> Result<(), String> {
        let segment = &mut self.segment;
        match &mut self.encoder {
            Encoder::Vp9(encoder) => encoder.encode(picture, slot, kind, |packet| {
                segment.push(packet.frame, packet.time, packet.is_keyframe);
            }),
            Encoder::H264(encoder) => {
                let time_ms = slot.time.saturating_mul(1000) / i64::from(self.timescale);
                let (frame, is_keyframe) = encoder.encode(picture, time_ms, kind)?;
                segment.push(&frame, slot.time, is_keyframe);
                if segment.params().extradata.is_empty() {
                    segment.params().extradata = encoder.extradata().to_vec();
                }
                Ok(())
            }
        }
    }

    fn finish(mut self) -> Result<Vec<u8>, Failure> {
        let segment = &mut self.segment;
        if let Encoder::Vp9(encoder) = &mut self.encoder {
            let finished = encoder.finish(|packet| {
                segment.push(packet.frame, packet.time, packet.is_keyframe);
            });
            finished.map_err(|message| codec_failure(Codec::Vp9, &message))?;
        }
        Ok(self.segment.finish())
    }
}

fn average_frame_rate(segment: &SegmentHeader) -> f64 {
    let times = || segment.frames.iter().filter(|frame| frame.is_shown).map(|frame| frame.time);
    let ticks = segment.end.saturating_sub(times().min().unwrap_or(0)).max(1);
    times().count() as f64 * f64::from(segment.timescale) / ticks as f64
}

fn codec_failure(codec: Codec, message: &str) -> Failure {
    failure(codec.name(), message)
}

fn webp_failure(message: String) -> Failure {
    failure("WebP", &message)
}

fn failure(encoder: &str, message: &str) -> Failure {
    Failure::input(format!("cannot encode {encoder}: {message}"))
}

/// Maps a quality from 0 to 100 to a quantizer from `max` to 0.
fn quantizer(quality: u32, default: u32, max: u32) -> u32 {
    match quality.checked_sub(QUALITY_DEFAULT) {
        Some(better) => default - better * default / (100 - QUALITY_DEFAULT),
        None => max - quality * (max - default) / QUALITY_DEFAULT,
    }
}

/// Maps matrix coefficients of ITU-T H.273 to the `color_space` of VP9 (7.2.2).
fn color_space(matrix: u8) -> u32 {
    match matrix {
        5 => 1,
        1 => 2,
        6 => 3,
        7 => 4,
        9 => 5,
        _ => 0,
    }
}
