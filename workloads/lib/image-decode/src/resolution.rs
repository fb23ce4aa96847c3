//! The print resolution of an image.

const METERS_PER_INCH: f64 = 0.0254;

/// Pixels per inch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Resolution {
    pub x: f64,
    pub y: f64,
}

impl Resolution {
    /// Files without a resolution have zeros.
    pub fn new(x: f64, y: f64) -> Option<Self> {
        let is_valid = |density: f64| (1.0..f64::from(u16::MAX)).contains(&density);
        (is_valid(x) && is_valid(y)).then_some(Self { x, y })
    }

    pub fn from_png(info: &png::Info) -> Option<Self> {
        let density = info.pixel_dims.filter(|density| density.unit == png::Unit::Meter)?;
        Self::from_pixels_per_meter(density.xppu, density.yppu)
    }

    pub fn from_bmp(input: &[u8]) -> Option<Self> {
        let number = |at: usize| Some(u32::from_le_bytes(*input.get(at..)?.first_chunk()?));
        // Headers of 12 bytes have no resolution.
        number(14).filter(|header| *header >= 40)?;
        Self::from_pixels_per_meter(number(38)?, number(42)?)
    }

    fn from_pixels_per_meter(x: u32, y: u32) -> Option<Self> {
        Self::new(f64::from(x) * METERS_PER_INCH, f64::from(y) * METERS_PER_INCH)
    }

    pub fn transposed(self) -> Self {
        Self { x: self.y, y: self.x }
    }

    pub fn pixels_per_meter(&self) -> (u32, u32) {
        let density = |density: f64| (density / METERS_PER_INCH).round() as u32;
        (density(self.x), density(self.y))
    }
}
