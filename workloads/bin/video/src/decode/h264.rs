//! The fast path for progressive 8-bit 4:2:0 H.264: `rusty_h264-decoder` with SIMD kernels. FFmpeg
//! takes over at any error, because it supports all profiles and conceals damage.

use super::output::{Decode, Decoded, Output};
use super::raw::{Planes, RawPicture};
use crate::picture::plane_size;
use container::nal;
use container::segment::{CodecParams, ColorInfo};
use rusty_h264_decoder::Sps;

/// The maximum number of reference frames in H.264.
const REFERENCES_MAX: u32 = 16;

/// Bytes of frames that are kept for the fallback. In a longer GOP, it resumes at a later keyframe.
const HISTORY_BYTES_MAX: usize = 32 << 20;

pub struct Decoder {
    params: CodecParams,
    /// The SPS of the probe frame, and the values that FFmpeg has read from its VUI.
    sps: Vec<u8>,
    color: ColorInfo,
    pixel_aspect: Option<[u32; 2]>,
    /// `None` after an error.
    fast: Option<rusty_h264_decoder::Decoder>,
    fallback: Box<dyn Decode>,
    /// The frames since the last IDR frame with their numbers, and their total size.
    history: Vec<(usize, Vec<u8>)>,
    history_bytes: usize,
}

/// Returns the SPS that applies to a keyframe.
pub fn sps(params: &CodecParams, frame: &[u8]) -> Vec<u8> {
    nal::frame_sps(params, frame).or(nal::extradata_sps(params)).unwrap_or_default().to_vec()
}

impl Decoder {
    pub fn new(
        params: &CodecParams,
        sps: Vec<u8>,
        probe: &RawPicture,
        fallback: Box<dyn Decode>,
    ) -> Self {
        let mut fast = rusty_h264_decoder::Decoder::new();
        let is_supported =
            nal::annex_b_extradata(params).is_some_and(|it| fast.decode(&it).is_ok());
        Self {
            params: params.clone(),
            sps,
            color: probe.color,
            pixel_aspect: probe.pixel_aspect,
            fast: is_supported.then_some(fast),
            fallback,
            history: vec![],
            history_bytes: 0,
        }
    }

    /// Returns `None` if the fallback must take over.
    fn decode_fast(&mut self, number: usize, frame: &[u8]) -> Option<Decoded> {
        let fast = self.fast.as_mut()?;
        let stream = nal::annex_b(&self.params, frame);
        let is_idr = rusty_h264_decoder::au_is_idr(&stream);
        let own_sps = nal::frame_sps(&self.params, frame);
        let sps = if number == 0 { own_sps.or(nal::extradata_sps(&self.params)) } else { own_sps };
        if sps.is_some_and(|sps| sps != self.sps) {
            return None;
        }
        if number == 0 && !is_idr {
            // After a recovery point, reference lists still have entries for earlier frames,
            // although they are unused. Copies of this frame fill them.
            let sps = Sps::parse(&nal::unescape(self.sps.get(1..)?)).ok()?;
            for _ in 1..sps.max_num_ref_frames.min(REFERENCES_MAX) {
                let _ = fast.decode(&stream);
            }
        }
        let picture = fast.decode(&stream).ok()??;
        // The fallback can start here if it finds the parameter sets.
        if is_idr && own_sps.or(nal::extradata_sps(&self.params)) == Some(&self.sps) {
            (self.history, self.history_bytes) = (vec![], 0);
        }
        if self.history_bytes < HISTORY_BYTES_MAX {
            self.history.push((number, frame.to_vec()));
            self.history_bytes += frame.len();
        }
        let size = (picture.width as u32, picture.height as u32);
        Some(Decoded::Picture(RawPicture {
            size,
            chroma: plane_size(size, 1),
            planes: Planes::Narrow([picture.y, picture.u, picture.v]),
            is_rgb: false,
            is_transparent: false,
            color: self.color,
            pixel_aspect: self.pixel_aspect,
        }))
    }
}

impl Decode for Decoder {
    fn decode(&mut self, number: usize, frame: &[u8], out: Output) {
        if let Some(decoded) = self.decode_fast(number, frame) {
            return out(number, decoded);
        }
        self.fast = None;
        for (number, frame) in std::mem::take(&mut self.history) {
            self.fallback.decode(number, &frame, out);
        }
        self.fallback.decode(number, frame, out);
    }

    fn finish(&mut self, out: Output) {
        self.fallback.finish(out);
    }
}
