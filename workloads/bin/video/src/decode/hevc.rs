//! HEVC, by the crate `rusty_h265`.

use super::Decode;
use crate::colours;
use crate::order::Order;
use crate::picture::Picture;
use crate::tone::{self, ToneMap};
use film::failure::Failure;
use film::nal;
use film::part::{Coding, Colours};
use rusty_h265::Frame;
use rusty_h265::nal::{split_annex_b, unescape};
use rusty_h265::ps::parse_sps;

/// Type of a sequence parameter set: ITU-T H.265, table 7-1.
const SEQUENCE_PARAMETERS: u8 = 33;

pub struct Decoder {
    coding: Coding,
    decoder: rusty_h265::Decoder,
    colours: Colours,
    /// For HDR, whose samples need more than 8 bits until then.
    tone: Option<ToneMap>,
}

impl Decoder {
    pub fn open(coding: &Coding) -> Result<Self, Failure> {
        let sets = nal::parameter_sets(coding)?;
        let mut decoder = rusty_h265::Decoder::new();
        decoder.push_annexb(&sets, None).map_err(|error| {
            Failure::film(format!("the parameter sets of the film cannot be read: {error}"))
        })?;
        let colours = colours_of(&sets);
        let resolved = colours::resolved(coding.colours, colours, (coding.width, coding.height));
        let tone = tone::is_hdr(resolved).then(|| ToneMap::new(resolved));
        Ok(Self { coding: coding.clone(), decoder, colours, tone })
    }

    fn add_pictures(&mut self, order: &mut Order) {
        while let Ok(frame) = self.decoder.next_frame() {
            if let Some(number) = frame.pts {
                order.add(number as usize, Some(picture_of(&frame, self.tone.as_ref())));
            }
        }
    }
}

impl Decode for Decoder {
    fn decode(&mut self, number: usize, frame: &[u8], order: &mut Order) -> Result<(), String> {
        let stream = nal::annex_b(&self.coding, frame).map_err(|failure| failure.to_string())?;
        let pushed = self.decoder.push_annexb(&stream, Some(number as i64));
        self.add_pictures(order);
        pushed.map_err(|error| error.to_string())
    }

    fn finish(&mut self, order: &mut Order) {
        self.decoder.flush();
        self.add_pictures(order);
    }

    fn has_toned(&self) -> bool {
        self.tone.is_some()
    }

    fn colours(&self) -> Colours {
        self.colours
    }
}

fn colours_of(sets: &[u8]) -> Colours {
    let is_sequence =
        |unit: &&[u8]| unit.first().is_some_and(|first| first >> 1 & 0x3f == SEQUENCE_PARAMETERS);
    let sequence = split_annex_b(sets).into_iter().find(is_sequence);
    let parameters = sequence.and_then(|unit| parse_sps(&unescape(unit.get(2..)?).data).ok());
    match parameters.and_then(|parameters| parameters.vui) {
        None => Colours::UNSPECIFIED,
        // The parser has zeros for colours that the film does not name. No film may name these.
        Some(named) if named.colour_primaries == 0 => {
            Colours { is_full_range: Some(named.video_full_range_flag), ..Colours::UNSPECIFIED }
        }
        Some(named) => Colours {
            primaries: named.colour_primaries,
            transfer: named.transfer_characteristics,
            matrix: named.matrix_coeffs,
            is_full_range: Some(named.video_full_range_flag),
        },
    }
}

/// Copies the shown part of a picture, with 8 bits a sample.
fn picture_of(frame: &Frame, tone: Option<&ToneMap>) -> Picture {
    let (_, _, width, height) = frame.picture.crop;
    let size = (width as u32, height as u32);
    let shift = frame.picture.bit_depth_luma.saturating_sub(8);
    if let Some(tone) = tone {
        return tone.apply(size, &planes_of(frame, |sample| sample), u32::from(shift) + 8);
    }
    let half = (1 << shift) >> 1;
    let planes = planes_of(frame, |sample| ((sample + half) >> shift).min(255) as u8);
    Picture { width: size.0, height: size.1, planes }
}

fn planes_of<T: Clone>(frame: &Frame, converted: impl Fn(u16) -> T) -> [Vec<T>; 3] {
    let picture = &*frame.picture;
    let (left, top, width, height) = picture.crop;
    std::array::from_fn(|number| {
        let (plane, share) = (&picture.planes[number], if number == 0 { 1 } else { 2 });
        if plane.width == 0 {
            // A film without colours.
            let grey = converted(1 << (picture.bit_depth_luma - 1));
            return vec![grey; width.div_ceil(2) * height.div_ceil(2)];
        }
        let mut samples = Vec::with_capacity(width.div_ceil(share) * height.div_ceil(share));
        for y in 0..height.div_ceil(share) {
            let row = &plane.row(top / share + y)[left / share..][..width.div_ceil(share)];
            samples.extend(row.iter().map(|sample| converted(*sample)));
        }
        samples
    })
}
