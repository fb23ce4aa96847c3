//! Outputs: each gets all pictures in their order, and becomes a part of a new film, or a picture.

use crate::geometry::Plan;
use crate::openh264;
use crate::order::Shown;
use crate::picture::Picture;
use crate::png;
use crate::request::{Format, Output};
use crate::vpx::{self, Settings};
use crate::webp;
use film::failure::Failure;
use film::part::{Codec, Coding, Colours, Head, PartWriter};

/// The worst quantizer of VP9, and the one of the usual quality: that which Google recommends for
/// 720 lines.
const QUANTIZER_MAX: u32 = 63;
const QUANTIZER_USUAL: u32 = 32;
const QUALITY_USUAL: u32 = 80;

/// The same of H.264: a film then has the sharpness of one in VP9.
const QUANTIZER_MAX_H264: u32 = 51;
const QUANTIZER_USUAL_H264: u32 = 26;

/// Slower speeds of H.264 search more.
const FAST_SPEED: u32 = 8;
const MEDIUM_SPEED: u32 = 5;

/// Encoding of one output, which begins with the first picture.
pub struct Encoding<'a> {
    output: &'a Output,
    source: &'a Head,
    state: State,
}

enum State {
    Empty,
    Film(Box<Film>),
    Animation(Plan, Colours, Box<webp::Encoder>),
    Picture(Vec<u8>),
    Raw(Plan, Vec<u8>),
}

struct Film {
    plan: Plan,
    encoder: Encoder,
    part: PartWriter,
    ticks_per_second: u32,
    /// Time of the next picture at the earliest: encoders want a later one for each.
    earliest: i64,
}

enum Encoder {
    Vp9(vpx::Encoder),
    H264(openh264::Encoder),
}

impl<'a> Encoding<'a> {
    pub fn new(output: &'a Output, source: &'a Head) -> Self {
        Self { output, source, state: State::Empty }
    }

    pub fn add(&mut self, shown: &Shown, colours: Colours) -> Result<(), Failure> {
        if let State::Empty = self.state {
            let size = (shown.picture.width, shown.picture.height);
            let plan = Plan::new(size, &self.source.coding, self.output.size);
            self.state = match self.output.format {
                Format::Webm | Format::Mp4 => {
                    State::Film(Box::new(self.film(plan, shown.time, colours)?))
                }
                Format::Webp => {
                    let Output { quality, speed, .. } = *self.output;
                    let size = plan.upright_size();
                    let encoder = webp::Encoder::open(size, quality, speed, self.source);
                    State::Animation(plan, colours, Box::new(encoder.map_err(not_webp)?))
                }
                Format::Png => State::Picture(png::encode(&plan.apply(&shown.picture), colours)?),
                Format::Y4m => State::Raw(plan, self.y4m_head(plan, shown.ticks)),
            };
        }
        match &mut self.state {
            State::Film(film) => film.add(shown),
            State::Animation(plan, colours, encoder) => {
                let rgb = png::rgb(&plan.apply(&shown.picture), *colours);
                encoder.add(&rgb, shown.time, shown.ticks).map_err(not_webp)
            }
            State::Raw(plan, file) => {
                file.extend(b"FRAME\n");
                plan.apply(&shown.picture).planes.iter().for_each(|plane| file.extend(plane));
                Ok(())
            }
            State::Empty | State::Picture(_) => Ok(()),
        }
    }

    fn film(&self, plan: Plan, start: i64, colours: Colours) -> Result<Film, Failure> {
        let (width, height) = plan.upright_size();
        let ticks_per_second = self.source.ticks_per_second;
        let Output { codec, quality, speed, .. } = *self.output;
        let encoder = match codec {
            Codec::H264 => {
                let quantizer = quantizer(quality, QUANTIZER_USUAL_H264, QUANTIZER_MAX_H264);
                let complexity = match speed {
                    FAST_SPEED.. => 0,
                    MEDIUM_SPEED.. => 1,
                    _ => 2,
                };
                openh264::Encoder::open((width, height), quantizer, complexity, colours)
                    .map(Encoder::H264)
            }
            _ => vpx::Encoder::open(&Settings {
                width,
                height,
                ticks_per_second,
                quantizer: quantizer(quality, QUANTIZER_USUAL, QUANTIZER_MAX),
                speed: speed as i32,
                colour_space: colour_space(colours.matrix),
                is_full_range: u32::from(colours.is_full_range == Some(true)),
            })
            .map(Encoder::Vp9),
        };
        let encoder = encoder.map_err(|message| refused(codec, &message))?;
        let coding = Coding {
            codec,
            parameters: vec![],
            width,
            height,
            pixel_aspect: [1, 1],
            orientation: 1,
            colours,
        };
        let part = PartWriter::new(coding, self.source);
        Ok(Film { plan, encoder, part, ticks_per_second, earliest: start })
    }

    /// Returns the first line of a file of YUV4MPEG2, which knows only constant rates.
    fn y4m_head(&self, plan: Plan, ticks: u32) -> Vec<u8> {
        let ((width, height), rate) = (plan.upright_size(), self.source.ticks_per_second);
        format!("YUV4MPEG2 W{width} H{height} F{rate}:{ticks} Ip A1:1 C420mpeg2\n").into_bytes()
    }

    /// Returns the bytes of the output.
    pub fn finish(self) -> Result<Vec<u8>, Failure> {
        match self.state {
            State::Film(film) => film.finish(),
            State::Animation(_, _, encoder) => encoder.finish().map_err(not_webp),
            State::Picture(file) | State::Raw(_, file) => Ok(file),
            State::Empty => Err(Failure::film("the part has no picture that can be shown")),
        }
    }
}

impl Film {
    fn add(&mut self, shown: &Shown) -> Result<(), Failure> {
        let picture = self.plan.apply(&shown.picture);
        let time = shown.time.max(self.earliest);
        self.earliest = time + 1;
        let encoded = self.encode(&picture, time, shown.ticks);
        encoded.map_err(|message| refused(self.part.coding().codec, &message))
    }

    fn encode(&mut self, picture: &Picture, time: i64, ticks: u32) -> Result<(), String> {
        let part = &mut self.part;
        match &mut self.encoder {
            Encoder::Vp9(encoder) => encoder.encode(picture, time, ticks, |packet| {
                part.push(packet.frame, packet.time, packet.is_key);
            }),
            Encoder::H264(encoder) => {
                let time_ms = time.saturating_mul(1000) / i64::from(self.ticks_per_second);
                let (frame, is_key) = encoder.encode(picture, time_ms)?;
                part.push(&frame, time, is_key);
                if part.coding().parameters.is_empty() {
                    part.coding().parameters = encoder.parameters().to_vec();
                }
                Ok(())
            }
        }
    }

    fn finish(mut self) -> Result<Vec<u8>, Failure> {
        let part = &mut self.part;
        if let Encoder::Vp9(encoder) = &mut self.encoder {
            let finished = encoder.finish(|packet| {
                part.push(packet.frame, packet.time, packet.is_key);
            });
            finished.map_err(|message| refused(Codec::Vp9, &message))?;
        }
        Ok(self.part.finish())
    }
}

fn refused(codec: Codec, message: &str) -> Failure {
    refused_by(codec.name(), message)
}

fn not_webp(message: String) -> Failure {
    refused_by("WebP", &message)
}

fn refused_by(encoder: &str, message: &str) -> Failure {
    Failure::film(format!("the encoder of {encoder} refuses the film: {message}"))
}

/// Returns the constant quality of a codec: 0 is the best.
fn quantizer(quality: u32, usual: u32, most: u32) -> u32 {
    match quality.checked_sub(QUALITY_USUAL) {
        Some(better) => usual - better * usual / (100 - QUALITY_USUAL),
        None => most - quality * (most - usual) / QUALITY_USUAL,
    }
}

/// Returns the number of the VP9 specification (7.2.2) for one of ITU-T H.273.
fn colour_space(matrix: u8) -> u32 {
    match matrix {
        5 => 1,
        1 => 2,
        6 => 3,
        7 => 4,
        9 => 5,
        _ => 0,
    }
}
