//! Samples of 8 or 16 bits: the value of one channel of a pixel.

use image::{DynamicImage, ImageBuffer, Luma, LumaA, Pixel, Rgb, Rgba};
use moxcms::{ColorProfile, Layout, TransformExecutor, TransformOptions};
use std::sync::Arc;

type Transform<T> = Arc<dyn TransformExecutor<T> + Send + Sync>;

pub trait Sample: Copy + Default + Into<usize> {
    const BITS: usize;
    fn all() -> impl Iterator<Item = Self>;
    /// Rescales a value of `bits` bits.
    fn from_bits(value: u32, bits: usize) -> Self;
    fn from_fraction(fraction: f32) -> Self;
    fn inverted(self) -> Self;
    /// Undoes premultiplied alpha. Alpha is the last channel.
    fn unpremultiply(pixel: &mut [Self]);
    /// Builds an image. The value of samples determines the value of channels.
    fn image(size: (u32, u32), samples: Vec<Self>) -> Option<DynamicImage>;
    fn transform(profile: &ColorProfile, from: Layout, to: Layout) -> Option<Transform<Self>>;
}

/// Builds an image from interleaved channels.
fn buffer<P: Pixel>((width, height): (u32, u32), samples: Vec<P::Subpixel>) -> Option<DynamicImage>
where
    DynamicImage: From<ImageBuffer<P, Vec<P::Subpixel>>>,
{
    ImageBuffer::<P, _>::from_raw(width, height, samples).map(DynamicImage::from)
}

macro_rules! sample {
    ($sample:ty, $transform:ident) => {
        impl Sample for $sample {
            const BITS: usize = <$sample>::BITS as usize;

            fn all() -> impl Iterator<Item = Self> {
                0..=Self::MAX
            }

            fn from_bits(value: u32, bits: usize) -> Self {
                if bits == <Self as Sample>::BITS {
                    return value as Self;
                }
                let max = (1_u64 << bits) - 1;
                ((u64::from(value) * u64::from(Self::MAX) + max / 2) / max) as Self
            }

            fn from_fraction(fraction: f32) -> Self {
                (fraction.clamp(0.0, 1.0) * f32::from(Self::MAX)).round() as Self
            }

            fn inverted(self) -> Self {
                Self::MAX - self
            }

            fn unpremultiply(pixel: &mut [Self]) {
                let Some((alpha, colors)) = pixel.split_last_mut() else { return };
                let alpha = u32::from(*alpha);
                for color in colors.iter_mut().filter(|_| alpha > 0) {
                    let straight = (u32::from(*color) * u32::from(Self::MAX) + alpha / 2) / alpha;
                    *color = straight.min(Self::MAX.into()) as Self;
                }
            }

            fn image(size: (u32, u32), samples: Vec<Self>) -> Option<DynamicImage> {
                let area = (size.0 as usize * size.1 as usize).max(1);
                match samples.len() / area {
                    1 => buffer::<Luma<Self>>(size, samples),
                    2 => buffer::<LumaA<Self>>(size, samples),
                    3 => buffer::<Rgb<Self>>(size, samples),
                    _ => buffer::<Rgba<Self>>(size, samples),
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

sample!(u8, create_transform_8bit);
sample!(u16, create_transform_16bit);
