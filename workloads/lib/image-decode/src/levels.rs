//! Levels of 8 or 16 bits: the amount of a colour or grey in a pixel.

use crate::colour::Transform;
use image::{DynamicImage, ImageBuffer, Luma, LumaA, Pixel, Rgb, Rgba};
use moxcms::{ColorProfile, Layout, TransformOptions};

pub trait Level: Copy + Default + Into<usize> {
    const BITS: usize;
    fn all() -> impl Iterator<Item = Self>;
    /// Converts a number whose largest value, with `bits` bits, is white.
    fn of(number: u32, bits: usize) -> Self;
    fn of_part(part: f32) -> Self;
    fn inverted(self) -> Self;
    /// Makes the colours of a pixel as bright as they are without its alpha, which is the last.
    fn divide_by_alpha(pixel: &mut [Self]);
    /// Makes a picture whose pixels have as many channels as there are levels for them.
    fn image(size: (u32, u32), levels: Vec<Self>) -> Option<DynamicImage>;
    fn transform(profile: &ColorProfile, from: Layout, to: Layout) -> Option<Transform<Self>>;
}

/// Makes a picture of channels side by side.
fn buffer<P: Pixel>((width, height): (u32, u32), levels: Vec<P::Subpixel>) -> Option<DynamicImage>
where
    DynamicImage: From<ImageBuffer<P, Vec<P::Subpixel>>>,
{
    ImageBuffer::<P, _>::from_raw(width, height, levels).map(DynamicImage::from)
}

macro_rules! level {
    ($level:ty, $transform:ident) => {
        impl Level for $level {
            const BITS: usize = <$level>::BITS as usize;

            fn all() -> impl Iterator<Item = Self> {
                0..=Self::MAX
            }

            fn of(number: u32, bits: usize) -> Self {
                if bits == <Self as Level>::BITS {
                    return number as Self;
                }
                let most = (1_u64 << bits) - 1;
                ((u64::from(number) * u64::from(Self::MAX) + most / 2) / most) as Self
            }

            fn of_part(part: f32) -> Self {
                (part.clamp(0.0, 1.0) * f32::from(Self::MAX)).round() as Self
            }

            fn inverted(self) -> Self {
                Self::MAX - self
            }

            fn divide_by_alpha(pixel: &mut [Self]) {
                let Some((alpha, colours)) = pixel.split_last_mut() else { return };
                let alpha = u32::from(*alpha);
                for colour in colours.iter_mut().filter(|_| alpha > 0) {
                    let whole = (u32::from(*colour) * u32::from(Self::MAX) + alpha / 2) / alpha;
                    *colour = whole.min(Self::MAX.into()) as Self;
                }
            }

            fn image(size: (u32, u32), levels: Vec<Self>) -> Option<DynamicImage> {
                let area = (size.0 as usize * size.1 as usize).max(1);
                match levels.len() / area {
                    1 => buffer::<Luma<Self>>(size, levels),
                    2 => buffer::<LumaA<Self>>(size, levels),
                    3 => buffer::<Rgb<Self>>(size, levels),
                    _ => buffer::<Rgba<Self>>(size, levels),
                }
            }

            fn transform(
                profile: &ColorProfile,
                from: Layout,
                to: Layout,
            ) -> Option<Transform<Self>> {
                let options = TransformOptions::default();
                profile.$transform(from, &ColorProfile::new_srgb(), to, options).ok()
            }
        }
    };
}

level!(u8, create_transform_8bit);
level!(u16, create_transform_16bit);
