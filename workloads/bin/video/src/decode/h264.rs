//! H.264 decoder, a wrapper of `rusty_h264-decoder`.

use super::{Decode, DecodeResult};
use crate::picture::Picture;
use crate::reorder::ReorderBuffer;
use container::nal;
use container::segment::CodecParams;
use runtime::Failure;
use rusty_h264_decoder::Sps;

/// Offset of the first SPS in the `avcC` record, after its NAL header.
const SPS_OFFSET: usize = 9;

/// The maximum number of reference frames in H.264.
const REFERENCES_MAX: u32 = 16;

/// Adds a remedy to errors about unsupported features: interlacing, which camcorders use, and 4:2:2
/// or 4:4:4, which studios and some screen recorders use.
fn with_remedy(error: &str) -> String {
    let remedy = match error.contains("unsupported") {
        true => {
            "; convert it to progressive 4:2:0 first: ffmpeg -i INPUT -vf yadif=deint=interlaced \
             -pix_fmt yuv420p new.mp4"
        }
        false => "",
    };
    format!("{error}{remedy}")
}

pub struct Decoder {
    params: CodecParams,
    decoder: rusty_h264_decoder::Decoder,
}

impl Decoder {
    pub fn open(params: &CodecParams) -> Result<Self, Failure> {
        let mut decoder = rusty_h264_decoder::Decoder::new();
        decoder
            .decode(&nal::parameter_sets(params)?)
            .map_err(|error| Failure::input(with_remedy(&error.to_string())))?;
        Ok(Self { params: params.clone(), decoder })
    }

    /// Returns `max_num_ref_frames` of the SPS.
    fn references(&self) -> u32 {
        let sets = self.params.extradata.get(SPS_OFFSET..).unwrap_or_default();
        Sps::parse(&nal::unescape(sets))
            .map_or(REFERENCES_MAX, |set| set.max_num_ref_frames.min(REFERENCES_MAX))
    }
}

impl Decode for Decoder {
    fn decode(&mut self, number: usize, frame: &[u8], out: &mut ReorderBuffer) -> DecodeResult {
        let stream = nal::annex_b(&self.params, frame).map_err(|failure| failure.to_string())?;
        if number == 0 && !rusty_h264_decoder::au_is_idr(&stream) {
            // After a recovery point, reference lists still have entries for earlier frames,
            // although they are unused. Copies of this frame fill them.
            for _ in 1..self.references() {
                let _ = self.decoder.decode(&stream);
            }
        }
        let (frame, error) = match self.decoder.decode(&stream) {
            Ok(frame) => (frame, None),
            Err(error) => (None, Some(with_remedy(&error.to_string()))),
        };
        let picture = frame.map(|frame| Picture {
            width: frame.width as u32,
            height: frame.height as u32,
            planes: [frame.y, frame.u, frame.v],
        });
        out.add(number, picture);
        error.map_or(Ok(()), Err)
    }
}
