//! How large a picture is on paper.

const INCH_METRES: f64 = 0.0254;

/// Pixels on an inch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Resolution {
    pub across: f64,
    pub down: f64,
}

impl Resolution {
    /// Files without a resolution have zeros.
    pub fn new(across: f64, down: f64) -> Option<Self> {
        let is_plain = |dots: f64| (1.0..f64::from(u16::MAX)).contains(&dots);
        (is_plain(across) && is_plain(down)).then_some(Self { across, down })
    }

    pub fn of_png(info: &png::Info) -> Option<Self> {
        let dots = info.pixel_dims.filter(|dots| dots.unit == png::Unit::Meter)?;
        Self::of_metre(dots.xppu, dots.yppu)
    }

    pub fn of_bmp(input: &[u8]) -> Option<Self> {
        let number = |at: usize| Some(u32::from_le_bytes(*input.get(at..)?.first_chunk()?));
        // Headers of 12 bytes have no resolution.
        number(14).filter(|header| *header >= 40)?;
        Self::of_metre(number(38)?, number(42)?)
    }

    fn of_metre(across: u32, down: u32) -> Option<Self> {
        Self::new(f64::from(across) * INCH_METRES, f64::from(down) * INCH_METRES)
    }

    pub fn turned(self) -> Self {
        Self { across: self.down, down: self.across }
    }

    pub fn on_metre(&self) -> (u32, u32) {
        let dots = |dots: f64| (dots / INCH_METRES).round() as u32;
        (dots(self.across), dots(self.down))
    }
}
