//! HEVC decoder, a wrapper of `rusty_h265`.

use super::{Decode, DecodeResult};
use crate::color;
use crate::picture::Picture;
use crate::reorder::ReorderBuffer;
use crate::tone_map::{self, ToneMap};
use container::nal;
use container::segment::{CodecParams, ColorInfo};
use runtime::Failure;
use rusty_h265::Frame;
use rusty_h265::nal::{split_annex_b, unescape};
use rusty_h265::ps::parse_sps;

/// NAL unit type of a sequence parameter set: ITU-T H.265, table 7-1.
const SPS: u8 = 33;

pub struct Decoder {
    params: CodecParams,
    decoder: rusty_h265::Decoder,
    color: ColorInfo,
    /// HDR is tone-mapped here, before the samples are reduced to 8 bits.
    tone_map: Option<ToneMap>,
}

impl Decoder {
    pub fn open(params: &CodecParams) -> Result<Self, Failure> {
        let sets = nal::parameter_sets(params)?;
        let mut decoder = rusty_h265::Decoder::new();
        decoder.push_annexb(&sets, None).map_err(|error| {
            Failure::input(format!("cannot read the HEVC parameter sets: {error}"))
        })?;
        let color = vui_color(&sets);
        let resolved = color::resolve(params.color, color, (params.width, params.height));
        let tone_map = tone_map::is_hdr(resolved).then(|| ToneMap::new(resolved));
        Ok(Self { params: params.clone(), decoder, color, tone_map })
    }

    fn add_pictures(&mut self, out: &mut ReorderBuffer) {
        while let Ok(frame) = self.decoder.next_frame() {
            if let Some(number) = frame.pts {
                out.add(number as usize, Some(picture_of(&frame, self.tone_map.as_ref())));
            }
        }
    }
}

impl Decode for Decoder {
    fn decode(&mut self, number: usize, frame: &[u8], out: &mut ReorderBuffer) -> DecodeResult {
        let stream = nal::annex_b(&self.params, frame).map_err(|failure| failure.to_string())?;
        let pushed = self.decoder.push_annexb(&stream, Some(number as i64));
        self.add_pictures(out);
        pushed.map_err(|error| error.to_string())
    }

    fn finish(&mut self, out: &mut ReorderBuffer) {
        self.decoder.flush();
        self.add_pictures(out);
    }

    fn is_tone_mapped(&self) -> bool {
        self.tone_map.is_some()
    }

    fn color(&self) -> ColorInfo {
        self.color
    }
}

fn vui_color(sets: &[u8]) -> ColorInfo {
    let is_sequence = |unit: &&[u8]| unit.first().is_some_and(|first| first >> 1 & 0x3f == SPS);
    let sequence = split_annex_b(sets).into_iter().find(is_sequence);
    let sps = sequence.and_then(|unit| parse_sps(&unescape(unit.get(2..)?).data).ok());
    match sps.and_then(|sps| sps.vui) {
        None => ColorInfo::UNSPECIFIED,
        // The parser returns 0, a reserved value, if the VUI has no color description.
        Some(vui) if vui.colour_primaries == 0 => {
            ColorInfo { is_full_range: Some(vui.video_full_range_flag), ..ColorInfo::UNSPECIFIED }
        }
        Some(vui) => ColorInfo {
            primaries: vui.colour_primaries,
            transfer: vui.transfer_characteristics,
            matrix: vui.matrix_coeffs,
            is_full_range: Some(vui.video_full_range_flag),
        },
    }
}

/// Crops a picture to its conformance window, and reduces it to 8 bits per sample.
fn picture_of(frame: &Frame, tone_map: Option<&ToneMap>) -> Picture {
    let (_, _, width, height) = frame.picture.crop;
    let size = (width as u32, height as u32);
    let shift = frame.picture.bit_depth_luma.saturating_sub(8);
    if let Some(tone_map) = tone_map {
        return tone_map.apply(size, &planes_of(frame, |sample| sample), u32::from(shift) + 8);
    }
    let half = (1 << shift) >> 1;
    let planes = planes_of(frame, |sample| ((sample + half) >> shift).min(255) as u8);
    Picture { width: size.0, height: size.1, planes }
}

fn planes_of<T: Clone>(frame: &Frame, convert: impl Fn(u16) -> T) -> [Vec<T>; 3] {
    let picture = &*frame.picture;
    let (left, top, width, height) = picture.crop;
    std::array::from_fn(|number| {
        let (plane, step) = (&picture.planes[number], if number == 0 { 1 } else { 2 });
        if plane.width == 0 {
            // A monochrome video.
            let gray = convert(1 << (picture.bit_depth_luma - 1));
            return vec![gray; width.div_ceil(2) * height.div_ceil(2)];
        }
        let mut samples = Vec::with_capacity(width.div_ceil(step) * height.div_ceil(step));
        for y in 0..height.div_ceil(step) {
            let row = &plane.row(top / step + y)[left / step..][..width.div_ceil(step)];
            samples.extend(row.iter().map(|sample| convert(*sample)));
        }
        samples
    })
}
