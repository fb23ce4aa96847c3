//! Encodes the pictures of one output, in presentation order, as a segment or an image.

use crate::geometry::Transform;
use crate::openh264;
use crate::picture::Picture;
use crate::png;
use crate::reorder::TimedPicture;
use crate::request::{Format, Output, QUALITY_DEFAULT};
use crate::vpx::{self, Settings};
use crate::webp;
use container::segment::{Codec, CodecParams, ColorInfo, SegmentHeader, SegmentWriter};
use runtime::Failure;

/// The largest VP9 quantizer, and that of the default quality, which Google recommends for 720p.
const QUANTIZER_MAX: u32 = 63;
const QUANTIZER_DEFAULT: u32 = 32;

/// The same for H.264, chosen to match the sharpness of VP9.
const QUANTIZER_MAX_H264: u32 = 51;
const QUANTIZER_DEFAULT_H264: u32 = 26;

/// Speeds from which the H.264 encoder uses low and medium complexity.
const FAST_SPEED: u32 = 8;
const MEDIUM_SPEED: u32 = 5;

/// The encoder of one output. It is configured by the first picture.
pub struct OutputEncoder<'a> {
    output: &'a Output,
    source: &'a SegmentHeader,
    state: State,
}

enum State {
    Empty,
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
    /// The earliest time of the next picture. Encoders require strictly increasing timestamps.
    earliest: i64,
}

enum Encoder {
    Vp9(vpx::Encoder),
    H264(openh264::Encoder),
}

impl<'a> OutputEncoder<'a> {
    pub fn new(output: &'a Output, source: &'a SegmentHeader) -> Self {
        Self { output, source, state: State::Empty }
    }

    pub fn add(&mut self, timed: &TimedPicture, color: ColorInfo) -> Result<(), Failure> {
        if let State::Empty = self.state {
            let size = (timed.picture.width, timed.picture.height);
            let transform = Transform::new(size, &self.source.params, self.output.size);
            self.state = match self.output.format {
                Format::Webm | Format::Mp4 => {
                    State::Segment(Box::new(self.segment_encoder(transform, timed.time, color)?))
                }
                Format::Webp => {
                    let Output { quality, speed, .. } = *self.output;
                    let size = transform.output_size();
                    let encoder = webp::Encoder::open(size, quality, speed, self.source);
                    State::Animation(transform, color, Box::new(encoder.map_err(webp_failure)?))
                }
                Format::Png => State::Image(png::encode(&transform.apply(&timed.picture), color)?),
                Format::Y4m => State::Raw(transform, self.y4m_header(transform, timed.ticks)),
            };
        }
        match &mut self.state {
            State::Segment(encoder) => encoder.add(timed),
            State::Animation(transform, color, encoder) => {
                let rgb = png::rgb(&transform.apply(&timed.picture), *color);
                encoder.add(&rgb, timed.time, timed.ticks).map_err(webp_failure)
            }
            State::Raw(transform, file) => {
                file.extend(b"FRAME\n");
                transform.apply(&timed.picture).planes.iter().for_each(|plane| file.extend(plane));
                Ok(())
            }
            State::Empty | State::Image(_) => Ok(()),
        }
    }

    fn segment_encoder(
        &self,
        transform: Transform,
        start: i64,
        color: ColorInfo,
    ) -> Result<SegmentEncoder, Failure> {
        let (width, height) = transform.output_size();
        let timescale = self.source.timescale;
        let Output { codec, quality, speed, .. } = *self.output;
        let encoder = match codec {
            Codec::H264 => {
                let quantizer = quantizer(quality, QUANTIZER_DEFAULT_H264, QUANTIZER_MAX_H264);
                let complexity = match speed {
                    FAST_SPEED.. => 0,
                    MEDIUM_SPEED.. => 1,
                    _ => 2,
                };
                openh264::Encoder::open((width, height), quantizer, complexity, color)
                    .map(Encoder::H264)
            }
            _ => vpx::Encoder::open(&Settings {
                width,
                height,
                timescale,
                quantizer: quantizer(quality, QUANTIZER_DEFAULT, QUANTIZER_MAX),
                speed: speed as i32,
                color_space: color_space(color.matrix),
                is_full_range: u32::from(color.is_full_range == Some(true)),
            })
            .map(Encoder::Vp9),
        };
        let encoder = encoder.map_err(|message| codec_failure(codec, &message))?;
        let params = CodecParams { color, ..CodecParams::new(codec, (width, height)) };
        let segment = SegmentWriter::new(params, self.source);
        Ok(SegmentEncoder { transform, encoder, segment, timescale, earliest: start })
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
            State::Empty => Err(Failure::input("the segment has no frame to show")),
        }
    }
}

impl SegmentEncoder {
    fn add(&mut self, timed: &TimedPicture) -> Result<(), Failure> {
        let picture = self.transform.apply(&timed.picture);
        let time = timed.time.max(self.earliest);
        self.earliest = time + 1;
        let encoded = self.encode(&picture, time, timed.ticks);
        encoded.map_err(|message| codec_failure(self.segment.params().codec, &message))
    }

    fn encode(&mut self, picture: &Picture, time: i64, ticks: u32) -> Result<(), String> {
        let segment = &mut self.segment;
        match &mut self.encoder {
            Encoder::Vp9(encoder) => encoder.encode(picture, time, ticks, |packet| {
                segment.push(packet.frame, packet.time, packet.is_keyframe);
            }),
            Encoder::H264(encoder) => {
                let time_ms = time.saturating_mul(1000) / i64::from(self.timescale);
                let (frame, is_keyframe) = encoder.encode(picture, time_ms)?;
                segment.push(&frame, time, is_keyframe);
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
