//! A picture as a decoder returns it.

use crate::picture::plane_size;
use container::segment::ColorInfo;

pub struct RawPicture {
    pub size: (u32, u32),
    /// The size of the second and third plane.
    pub chroma: (u32, u32),
    pub planes: Planes,
    /// Whether the planes are R, G and B instead of Y, Cb and Cr.
    pub is_rgb: bool,
    pub is_transparent: bool,
    /// The bitstream's values.
    pub color: ColorInfo,
    pub pixel_aspect: Option<[u32; 2]>,
}

/// Samples without row padding.
pub enum Planes {
    Narrow([Vec<u8>; 3]),
    /// With a bit depth of 8 to 16.
    Wide([Vec<u16>; 3], u32),
}

impl RawPicture {
    pub fn is_8_bit_420(&self) -> bool {
        let is_narrow = matches!(self.planes, Planes::Narrow(_));
        is_narrow && !self.is_rgb && self.chroma == plane_size(self.size, 1)
    }
}

impl Planes {
    /// Rounds the samples to 8 bits.
    pub fn narrow(self) -> [Vec<u8>; 3] {
        match self {
            Self::Narrow(planes) => planes,
            Self::Wide(planes, bits) => planes.map(|samples| {
                let (shift, half) = (bits - 8, (1 << bits) >> 9);
                let round = |sample: &u16| (sample.saturating_add(half as u16) >> shift).min(255);
                samples.iter().map(|sample| round(sample) as u8).collect()
            }),
        }
    }
}
