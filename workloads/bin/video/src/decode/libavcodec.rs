//! The decoders of FFmpeg.

use super::output::{Decode, Decoded, Output};
use super::raw::{Planes, RawPicture};
use container::segment::SegmentHeader;
use container::source::Source;
use ffmpeg::{Packet, Parameters, VideoDecoder, VideoFrame};

/// Errors after which the decoder's output is no longer read. Each one consumes a frame, and a
/// decoder holds at most 16.
const ERRORS_MAX: usize = 32;

pub struct Decoder {
    decoder: VideoDecoder,
    /// The presentation time of each frame.
    times: Vec<i64>,
    /// The number of the last frame that was sent.
    number: usize,
    /// The last picture, with the number of its frame.
    held: Option<(usize, RawPicture)>,
}

impl Decoder {
    pub fn open(source: &Source, header: &SegmentHeader) -> Result<Self, String> {
        let extradata = header.params.extradata.clone();
        let decoder = VideoDecoder::open(&Parameters { extradata, ..source.parameters.clone() });
        let times = header.frames.iter().map(|frame| frame.time).collect();
        Ok(Self { decoder: decoder.map_err(|it| it.to_string())?, times, number: 0, held: None })
    }

    fn send(&mut self, packet: Option<Packet>, out: Output) {
        if let Err(error) = self.decoder.send(packet) {
            out(self.number, Decoded::Corrupt(error.to_string()));
        }
        let mut errors = 0;
        while errors < ERRORS_MAX {
            match self.decoder.receive() {
                Ok(Some(frame)) => {
                    let number = frame.pts.map_or(self.number, |number| number as usize);
                    if frame.is_corrupt {
                        out(number, Decoded::Corrupt("the damage cannot be concealed".into()));
                    }
                    let picture = raw_picture(&frame);
                    self.hold(number, picture, out);
                }
                Ok(None) => break,
                Err(error) => {
                    out(self.number, Decoded::Corrupt(error.to_string()));
                    errors += 1;
                }
            }
        }
    }

    /// Passes on the previous picture. Pictures come in presentation order, so two times that
    /// decrease are swapped, as where DivX has packed a B-frame with its reference.
    fn hold(&mut self, mut number: usize, picture: RawPicture, out: Output) {
        if let Some((mut previous, held)) = self.held.take() {
            if self.times.get(number) < self.times.get(previous) {
                std::mem::swap(&mut number, &mut previous);
            }
            out(previous, Decoded::Picture(held));
        }
        self.held = Some((number, picture));
    }
}

impl Decode for Decoder {
    fn decode(&mut self, number: usize, data: &[u8], out: Output) {
        self.number = number;
        self.send(Some(Packet { data, pts: Some(number as i64), ..Packet::default() }), out);
    }

    fn finish(&mut self, out: Output) {
        self.send(None, out);
        if let Some((number, picture)) = self.held.take() {
            out(number, Decoded::Picture(picture));
        }
    }
}

fn raw_picture(frame: &VideoFrame) -> RawPicture {
    let (size, bits) = (frame.size(0), frame.bits(0).max(8));
    let is_gray = frame.components < 3;
    let plane = |component: usize| match frame.bits(component) {
        _ if is_gray && component > 0 => vec![1 << (bits - 1); size.0 as usize * size.1 as usize],
        own @ ..8 => {
            frame.samples(component).iter().map(|it| it * 255 / ((1 << own) - 1)).collect()
        }
        _ => frame.samples(component),
    };
    let planes = match [0, 1, 2].map(|component| frame.bytes(component)) {
        [Some(first), Some(second), Some(third)] => Planes::Narrow([first, second, third]),
        _ => Planes::Wide([0, 1, 2].map(plane), bits),
    };
    let alpha = frame.components - 1;
    let opaque = ((1_u32 << frame.bits(alpha)) - 1) as u16;
    RawPicture {
        size,
        chroma: frame.size(1),
        planes,
        is_rgb: frame.is_rgb,
        is_transparent: frame.has_alpha && frame.samples(alpha).iter().any(|it| *it != opaque),
        color: frame.color,
        pixel_aspect: frame.pixel_aspect,
    }
}
