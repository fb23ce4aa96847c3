//! H.264, by the crate `rusty_h264-decoder`.

use super::Decode;
use crate::order::Order;
use crate::picture::Picture;
use film::failure::Failure;
use film::nal;
use film::part::Coding;
use rusty_h264_decoder::Sps;

/// Place of the first parameter set in the box `avcC`, without its first byte.
const SET_START: usize = 9;

/// Most frames that any film keeps.
const REFERENCES_MAX: u32 = 16;

/// Adds a way out for films in forms that the library does not know: those of camcorders, which are
/// interlaced, and of studios and some programs that record screens, with more colours.
fn explained(error: &str) -> String {
    let remedy = match error.contains("unsupported") {
        true => {
            "; make a film in the usual form: ffmpeg -i FILM -vf yadif=deint=interlaced -pix_fmt \
             yuv420p new.mp4"
        }
        false => "",
    };
    format!("{error}{remedy}")
}

pub struct Decoder {
    coding: Coding,
    decoder: rusty_h264_decoder::Decoder,
}

impl Decoder {
    pub fn open(coding: &Coding) -> Result<Self, Failure> {
        let mut decoder = rusty_h264_decoder::Decoder::new();
        decoder
            .decode(&nal::parameter_sets(coding)?)
            .map_err(|error| Failure::film(explained(&error.to_string())))?;
        Ok(Self { coding: coding.clone(), decoder })
    }

    /// Returns how many frames the film keeps for later ones.
    fn references(&self) -> u32 {
        let sets = self.coding.parameters.get(SET_START..).unwrap_or_default();
        Sps::parse(&nal::unescaped(sets))
            .map_or(REFERENCES_MAX, |set| set.max_num_ref_frames.min(REFERENCES_MAX))
    }
}

impl Decode for Decoder {
    fn decode(&mut self, number: usize, frame: &[u8], order: &mut Order) -> Result<(), String> {
        let stream = nal::annex_b(&self.coding, frame).map_err(|failure| failure.to_string())?;
        if number == 0 && !rusty_h264_decoder::au_is_idr(&stream) {
            // Later frames count those before this one in their lists of references, though they
            // do not use them. Copies of this one take their places.
            for _ in 1..self.references() {
                let _ = self.decoder.decode(&stream);
            }
        }
        let (frame, damage) = match self.decoder.decode(&stream) {
            Ok(frame) => (frame, None),
            Err(error) => (None, Some(explained(&error.to_string()))),
        };
        let picture = frame.map(|frame| Picture {
            width: frame.width as u32,
            height: frame.height as u32,
            planes: [frame.y, frame.u, frame.v],
        });
        order.add(number, picture);
        damage.map_or(Ok(()), Err)
    }
}
