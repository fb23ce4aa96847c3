//! Decodes the TIFF variants of scanners, faxes, print shops, archives and macOS.

mod sample_format;
mod fax;
mod ycbcr;
mod chunks;
pub mod raw;

use crate::color;
use crate::ifd::{Container, Directory};
use crate::resolution::Resolution;
use crate::sample::Sample;
use crate::{error, tags};
use chunks::{Chunk, Compression};
use image::DynamicImage;
use moxcms::ColorProfile;
use runtime::Failure;
use sample_format::SampleFormat;

/// Bits of the tag `SUBFILE_TYPE`: a reduced-resolution version of another page, or a mask.
const REDUCED: u64 = 1;
const MASK: u64 = 4;
const OLD_REDUCED: u64 = 2;

/// Maximum sub-IFDs that are searched.
const SUB_IFDS_MAX: usize = 100;

/// The photometric interpretation: the meaning of a pixel's first samples.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Photometric {
    Gray {
        white_is_zero: bool,
    },
    Rgb,
    Palette,
    Cmyk,
    YCbCr,
    /// CIE L*a*b*. a* and b* are signed, or offset by 128.
    Lab {
        is_signed: bool,
    },
}

#[derive(Clone, Copy)]
struct Alpha {
    sample: usize,
    is_premultiplied: bool,
}

/// A page whose header has been read.
pub struct Page<'a> {
    container: Container<'a>,
    directory: Directory,
    width: usize,
    height: usize,
    bits: usize,
    samples: usize,
    format: SampleFormat,
    photometric: Photometric,
    alpha: Option<Alpha>,
    compression: Compression,
    is_planar: bool,
}

/// Returns the pages. Thumbnails and masks count only if there is nothing else.
pub fn pages(container: &Container) -> Vec<Directory> {
    let is_page = |directory: &Directory| {
        let kind = |tag| container.number(*directory, tag).unwrap_or(0);
        kind(tags::SUBFILE_TYPE) & (REDUCED | MASK) == 0
            && kind(tags::OLD_SUBFILE_TYPE) != OLD_REDUCED
    };
    let chain = container.chain();
    let pages: Vec<Directory> = chain.iter().copied().filter(is_page).collect();
    if !pages.is_empty() {
        return pages;
    }
    // A thumbnail may have the full image as a sub-IFD.
    let sub_ifds = chain.iter().flat_map(|page| container.numbers(*page, tags::SUB_IFDS));
    let sub_ifds =
        sub_ifds.take(SUB_IFDS_MAX).filter_map(|at| container.directory(at)).filter(is_page);
    let sub_ifds: Vec<Directory> = sub_ifds.collect();
    if sub_ifds.is_empty() { chain } else { sub_ifds }
}

pub fn corrupt(reason: &str) -> Failure {
    error::corrupt("TIFF", reason)
}

pub fn truncated() -> Failure {
    error::truncated("TIFF")
}

fn unsupported(feature: &str) -> Failure {
    error::unsupported("TIFF", feature)
}

impl<'a> Page<'a> {
    pub fn open(container: Container<'a>, directory: Directory) -> Result<Self, Failure> {
        let number = |tag| container.number(directory, tag);
        let dimension = |tag| {
            let pixels = number(tag).and_then(|pixels| u32::try_from(pixels).ok());
            pixels.ok_or_else(|| corrupt("it has no dimensions")).map(|pixels| pixels as usize)
        };
        let (width, height) = (dimension(tags::WIDTH)?, dimension(tags::HEIGHT)?);
        let bits = container.numbers(directory, tags::BITS);
        if bits.iter().any(|other| *other != bits[0]) {
            return Err(unsupported("channels of different bit depths"));
        }
        let bits = bits.first().copied().unwrap_or(1) as usize;
        let samples = number(tags::SAMPLES).unwrap_or(1) as usize;
        let format = match (number(tags::SAMPLE_FORMAT).unwrap_or(1), bits) {
            (1 | 4, 1..=32) => SampleFormat::Unsigned,
            (3, 16 | 32 | 64) => SampleFormat::Float,
            (2, 8 | 16 | 32) => SampleFormat::Signed,
            (_, bits) => return Err(unsupported(&format!("this sample format with {bits} bits"))),
        };
        let compression = Compression::of(&container, directory)?;
        let code = number(tags::PHOTOMETRIC).unwrap_or(match samples {
            3.. => 2,
            _ => u64::from(!compression.is_fax()),
        });
        let photometric = match code {
            0 | 1 => Photometric::Gray { white_is_zero: code == 0 },
            2 => Photometric::Rgb,
            3 => Photometric::Palette,
            5 => Photometric::Cmyk,
            6 => Photometric::YCbCr,
            8 | 9 => Photometric::Lab { is_signed: code == 8 },
            other => return Err(unsupported(&format!("photometric interpretation {other}"))),
        };
        if samples < photometric.samples() {
            return Err(corrupt("its pixels have too few samples"));
        }
        let extra = container.numbers(directory, tags::EXTRA_SAMPLES);
        let alpha = match extra.iter().position(|kind| matches!(kind, 1 | 2)) {
            Some(at) => {
                Some(Alpha { sample: photometric.samples() + at, is_premultiplied: extra[at] == 1 })
            }
            // Old programs write alpha without declaring it.
            None if extra.is_empty() && samples == photometric.samples() + 1 => {
                Some(Alpha { sample: samples - 1, is_premultiplied: false })
            }
            None => None,
        };
        let alpha = alpha.filter(|alpha| alpha.sample < samples);
        let is_planar = number(tags::PLANAR) == Some(2) && samples > 1;
        Ok(Self {
            container,
            directory,
            width,
            height,
            bits,
            samples,
            format,
            photometric,
            alpha,
            compression,
            is_planar,
        })
    }

    pub fn size(&self) -> (u32, u32) {
        (self.width as u32, self.height as u32)
    }

    pub fn orientation(&self) -> Option<u8> {
        self.container.number(self.directory, tags::ORIENTATION)?.try_into().ok()
    }

    pub fn profile(&self) -> Option<ColorProfile> {
        let icc = self.container.value(self.directory, tags::PROFILE)?;
        color::profile(Some(icc.to_vec()))
    }

    pub fn exif(&self) -> Option<Vec<u8>> {
        crate::exif::from_tiff(&self.container, self.directory)
    }

    pub fn resolution(&self) -> Option<Resolution> {
        let inches = match self.container.number(self.directory, tags::RESOLUTION_UNIT) {
            None | Some(2) => 1.0,
            Some(3) => 1.0 / 2.54,
            Some(_) => return None,
        };
        let dots = |tag| {
            let dots = self.container.rationals(self.directory, tag);
            dots.first().map(|dots| f64::from(*dots) / inches)
        };
        Resolution::new(dots(tags::X_RESOLUTION)?, dots(tags::Y_RESOLUTION)?)
    }

    /// Decodes the pixels. Consumes the profile of a CMYK image, because the result is sRGB.
    pub fn decode(&self, profile: &mut Option<ColorProfile>) -> Result<DynamicImage, Failure> {
        let is_truncated = || self.container.is_truncated(self.directory);
        self.pixels(profile).map_err(|failure| if is_truncated() { truncated() } else { failure })
    }

    fn pixels(&self, profile: &mut Option<ColorProfile>) -> Result<DynamicImage, Failure> {
        let is_wide = match self.format {
            // Linear light needs more than 8 bits in the shadows.
            SampleFormat::Float => profile.is_some(),
            _ => self.bits > 8,
        };
        let has_own_conversion =
            !matches!(self.photometric, Photometric::Gray { .. } | Photometric::Rgb);
        if is_wide && !has_own_conversion {
            return self.image(self.read_scaled::<u16>()?);
        }
        if self.photometric == Photometric::Palette {
            return self.image(self.read_palette()?);
        }
        let values = self.read_scaled::<u8>()?;
        let channels = self.channels();
        let color_samples = self.photometric.samples();
        let colors: Vec<u8> = match self.photometric {
            Photometric::Cmyk => {
                let profile = profile.take();
                match channels == color_samples {
                    true => color::from_cmyk(&values, profile.as_ref()),
                    false => {
                        let cmyk = values.chunks_exact(channels).flat_map(|pixel| &pixel[..4]);
                        let cmyk: Vec<u8> = cmyk.copied().collect();
                        color::from_cmyk(&cmyk, profile.as_ref())
                    }
                }
            }
            Photometric::Lab { is_signed } => {
                let zero = if is_signed { 0 } else { 128 };
                let signed = |value: u8| f32::from(value.wrapping_sub(zero) as i8);
                *profile = None;
                let lab = values.chunks_exact(channels).map(|pixel| {
                    let lightness = f32::from(pixel[0]) / 2.55;
                    color::from_lab(lightness, signed(pixel[1]), signed(pixel[2]))
                });
                lab.flatten().collect()
            }
            _ => return self.image(values),
        };
        if channels == color_samples {
            return self.image(colors);
        }
        let alphas = values.chunks_exact(channels).map(|pixel| pixel[channels - 1]);
        let joined = colors.chunks_exact(3).zip(alphas);
        self.image(
            joined.flat_map(|(color, alpha)| [color[0], color[1], color[2], alpha]).collect(),
        )
    }

    /// Returns the number of channels that are kept: the colors, then alpha.
    fn channels(&self) -> usize {
        self.photometric.samples() + usize::from(self.alpha.is_some())
    }

    /// Returns the channel of a sample.
    fn channel(&self, sample: usize) -> Option<usize> {
        match self.alpha {
            Some(alpha) if alpha.sample == sample => Some(self.photometric.samples()),
            _ => (sample < self.photometric.samples()).then_some(sample),
        }
    }

    /// Reads all samples that are kept. `convert` receives a raw value and its channel.
    fn read<T: Copy + Default>(
        &self,
        convert: impl Fn(u32, usize) -> T,
    ) -> Result<Vec<T>, Failure> {
        let channels = self.channels();
        let mut kept = vec![T::default(); self.width * self.height * channels];
        let mut numbers = vec![];
        for chunk in Chunk::all(self)? {
            let bytes = chunk.bytes(self)?;
            let columns = chunk.width.min(self.width - chunk.left);
            let rows = chunk.height.min(self.height - chunk.top);
            for (row, bytes) in bytes.chunks_exact(chunk.row_bytes()).take(rows).enumerate() {
                chunk.unpack_row(self, bytes, &mut numbers);
                let start = ((chunk.top + row) * self.width + chunk.left) * channels;
                let line = &mut kept[start..start + columns * channels];
                for sample in 0..chunk.samples {
                    let Some(channel) = self.channel(chunk.plane + sample) else { continue };
                    let targets = line[channel..].iter_mut().step_by(channels);
                    for (target, number) in
                        targets.zip(numbers[sample..].iter().step_by(chunk.samples))
                    {
                        *target = convert(*number, channel);
                    }
                }
            }
        }
        Ok(kept)
    }

    /// Reads samples of 8 or 16 bits, with white as the highest value.
    fn read_scaled<T: Sample>(&self) -> Result<Vec<T>, Failure> {
        let bits = if self.compression.is_jpeg() { 8 } else { self.bits };
        let white_is_zero = self.photometric == Photometric::Gray { white_is_zero: true };
        let mut values = match self.format {
            // The most common case needs no conversion.
            SampleFormat::Unsigned if bits == T::BITS && !white_is_zero => {
                self.read(|number, _| T::from_bits(number, T::BITS))
            }
            format => self.read(|number, channel| {
                let value = format.convert(number, bits);
                if white_is_zero && channel == 0 { T::inverted(value) } else { value }
            }),
        }?;
        if self.alpha.is_some_and(|alpha| alpha.is_premultiplied) {
            for pixel in values.chunks_exact_mut(self.channels()) {
                T::unpremultiply(pixel);
            }
        }
        Ok(values)
    }

    /// Looks up each pixel in the palette.
    fn read_palette(&self) -> Result<Vec<u8>, Failure> {
        let map = self.container.numbers(self.directory, tags::COLOR_MAP);
        let colors = map.len() / 3;
        // Some old programs write colors of 8 bits.
        let shift = if map.iter().all(|value| *value < 256) { 0 } else { 8 };
        let channels = self.channels();
        let numbers = self.read(|number, _| number)?;
        let pixels = numbers.chunks_exact(channels).flat_map(|pixel| {
            let value = |plane| {
                let at = plane * colors + pixel[0] as usize;
                map.get(at)
                    .filter(|_| (pixel[0] as usize) < colors)
                    .map_or(0, |value| (value >> shift) as u8)
            };
            let alpha = pixel.get(1).map(|alpha| self.format.convert::<u8>(*alpha, self.bits));
            [0, 1, 2].map(value).into_iter().chain(alpha)
        });
        Ok(pixels.collect())
    }

    fn image<T: Sample>(&self, values: Vec<T>) -> Result<DynamicImage, Failure> {
        T::image(self.size(), values).ok_or_else(|| corrupt("it has too few pixels"))
    }
}

impl Photometric {
    fn samples(self) -> usize {
        match self {
            Self::Gray { .. } | Self::Palette => 1,
            Self::Rgb | Self::YCbCr | Self::Lab { .. } => 3,
            Self::Cmyk => 4,
        }
    }
}
