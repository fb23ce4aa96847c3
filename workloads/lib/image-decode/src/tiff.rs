//! Reads TIFF in the forms that scanners, faxes, print shops, archives and Macs write.

mod chroma;
mod chunks;
mod fax;
mod numbers;
pub mod raw;

use crate::colour;
use crate::directory::{Container, Directory};
use crate::levels::Level;
use crate::resolution::Resolution;
use crate::tags;
use crate::unreadable::Unreadable;
use chunks::{Chunk, Compression};
use image::DynamicImage;
use moxcms::ColorProfile;
use numbers::Numbers;

/// The small form of another page, or a mask for it, by the bits of the tag `SUBFILE_TYPE`.
const SMALL: u64 = 1;
const MASK: u64 = 4;
const OLD_SMALL: u64 = 2;

/// Directories within others that are looked at.
const INNER_MAX: usize = 100;

/// What the first samples of a pixel mean.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Colours {
    Grey {
        white_is_zero: bool,
    },
    Rgb,
    Palette,
    Inks,
    /// Brightness and two differences from it.
    Chroma,
    /// CIE L*a*b*; the last two have signs, or 128 for zero.
    Lab {
        has_signs: bool,
    },
}

#[derive(Clone, Copy)]
struct Alpha {
    sample: usize,
    /// Whether the colours are darker by it already.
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
    numbers: Numbers,
    colours: Colours,
    alpha: Option<Alpha>,
    compression: Compression,
    is_planar: bool,
}

/// Returns the pages. The small form of another page is none, unless there is nothing else.
pub fn pages(container: &Container) -> Vec<Directory> {
    let is_whole = |directory: &Directory| {
        let kind = |tag| container.number(*directory, tag).unwrap_or(0);
        kind(tags::SUBFILE_TYPE) & (SMALL | MASK) == 0 && kind(tags::OLD_SUBFILE_TYPE) != OLD_SMALL
    };
    let chain = container.chain();
    let whole: Vec<Directory> = chain.iter().copied().filter(is_whole).collect();
    if !whole.is_empty() {
        return whole;
    }
    // A small first picture may have the whole one within its directory.
    let inner = chain.iter().flat_map(|page| container.numbers(*page, tags::DIRECTORIES));
    let inner = inner.take(INNER_MAX).filter_map(|at| container.directory(at)).filter(is_whole);
    let inner: Vec<Directory> = inner.collect();
    if inner.is_empty() { chain } else { inner }
}

pub fn damaged(reason: &str) -> Unreadable {
    Unreadable(format!("the TIFF picture is damaged: {reason}"))
}

pub fn too_short() -> Unreadable {
    Unreadable("the TIFF picture ends too early; send the whole file".into())
}

fn unsupported(form: &str) -> Unreadable {
    Unreadable(format!("the TIFF picture {form}, which cannot be read; save it again as PNG"))
}

impl<'a> Page<'a> {
    pub fn open(container: Container<'a>, directory: Directory) -> Result<Self, Unreadable> {
        let number = |tag| container.number(directory, tag);
        let side = |tag| {
            let side = number(tag).and_then(|side| u32::try_from(side).ok());
            side.ok_or_else(|| damaged("it has no size")).map(|side| side as usize)
        };
        let (width, height) = (side(tags::WIDTH)?, side(tags::HEIGHT)?);
        let bits = container.numbers(directory, tags::BITS);
        if bits.iter().any(|other| *other != bits[0]) {
            return Err(unsupported("has channels of several depths"));
        }
        let bits = bits.first().copied().unwrap_or(1) as usize;
        let samples = number(tags::SAMPLES).unwrap_or(1) as usize;
        let numbers = match (number(tags::SAMPLE_FORMAT).unwrap_or(1), bits) {
            (1 | 4, 1..=32) => Numbers::Whole,
            (3, 16 | 32 | 64) => Numbers::Floating,
            (2, 8 | 16 | 32) => Numbers::Signed,
            (_, bits) => return Err(unsupported(&format!("has unusual numbers of {bits} bits"))),
        };
        let compression = Compression::of(&container, directory)?;
        let photometric = number(tags::PHOTOMETRIC).unwrap_or(match samples {
            3.. => 2,
            _ => u64::from(!compression.is_fax()),
        });
        let colours = match photometric {
            0 | 1 => Colours::Grey { white_is_zero: photometric == 0 },
            2 => Colours::Rgb,
            3 => Colours::Palette,
            5 => Colours::Inks,
            6 => Colours::Chroma,
            8 | 9 => Colours::Lab { has_signs: photometric == 8 },
            other => return Err(unsupported(&format!("has colours of the type {other}"))),
        };
        if samples < colours.samples() {
            return Err(damaged("its pixels have too few samples"));
        }
        let extra = container.numbers(directory, tags::EXTRA_SAMPLES);
        let alpha = match extra.iter().position(|kind| matches!(kind, 1 | 2)) {
            Some(at) => {
                Some(Alpha { sample: colours.samples() + at, is_premultiplied: extra[at] == 1 })
            }
            // Old programs write alpha without a word.
            None if extra.is_empty() && samples == colours.samples() + 1 => {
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
            numbers,
            colours,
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
        colour::profile(Some(icc.to_vec()))
    }

    pub fn exif(&self) -> Option<Vec<u8>> {
        crate::exif::of_tiff(&self.container, self.directory)
    }

    pub fn resolution(&self) -> Option<Resolution> {
        let inches = match self.container.number(self.directory, tags::RESOLUTION_UNIT) {
            None | Some(2) => 1.0,
            Some(3) => 1.0 / 2.54,
            Some(_) => return None,
        };
        let dots = |tag| {
            let dots = self.container.fractions(self.directory, tag);
            dots.first().map(|dots| f64::from(*dots) / inches)
        };
        Resolution::new(dots(tags::X_RESOLUTION)?, dots(tags::Y_RESOLUTION)?)
    }

    /// Reads the pixels. Takes the profile if it is for inks, because the result has none.
    pub fn decode(&self, profile: &mut Option<ColorProfile>) -> Result<DynamicImage, Unreadable> {
        let is_cut = || self.container.is_cut(self.directory);
        self.pixels(profile).map_err(|fault| if is_cut() { too_short() } else { fault })
    }

    fn pixels(&self, profile: &mut Option<ColorProfile>) -> Result<DynamicImage, Unreadable> {
        let is_wide = match self.numbers {
            // Light of a screen has only few of 256 levels for dark parts.
            Numbers::Floating => profile.is_some(),
            _ => self.bits > 8,
        };
        let has_own_conversion = !matches!(self.colours, Colours::Grey { .. } | Colours::Rgb);
        if is_wide && !has_own_conversion {
            return self.image(self.levels::<u16>()?);
        }
        if self.colours == Colours::Palette {
            return self.image(self.looked_up()?);
        }
        let levels = self.levels::<u8>()?;
        let channels = self.channels();
        let colour_samples = self.colours.samples();
        let colours: Vec<u8> = match self.colours {
            Colours::Inks => {
                let profile = profile.take();
                match channels == colour_samples {
                    true => colour::from_inks(&levels, profile.as_ref()),
                    false => {
                        let inks = levels.chunks_exact(channels).flat_map(|pixel| &pixel[..4]);
                        let inks: Vec<u8> = inks.copied().collect();
                        colour::from_inks(&inks, profile.as_ref())
                    }
                }
            }
            Colours::Lab { has_signs } => {
                let zero = if has_signs { 0 } else { 128 };
                let signed = |level: u8| f32::from(level.wrapping_sub(zero) as i8);
                *profile = None;
                let lab = levels.chunks_exact(channels).map(|pixel| {
                    let lightness = f32::from(pixel[0]) / 2.55;
                    colour::from_lab(lightness, signed(pixel[1]), signed(pixel[2]))
                });
                lab.flatten().collect()
            }
            _ => return self.image(levels),
        };
        if channels == colour_samples {
            return self.image(colours);
        }
        let alphas = levels.chunks_exact(channels).map(|pixel| pixel[channels - 1]);
        let joined = colours.chunks_exact(3).zip(alphas);
        self.image(
            joined.flat_map(|(colour, alpha)| [colour[0], colour[1], colour[2], alpha]).collect(),
        )
    }

    /// Channels that are kept: colours, and alpha behind them.
    fn channels(&self) -> usize {
        self.colours.samples() + usize::from(self.alpha.is_some())
    }

    /// Returns the channel of a sample.
    fn channel(&self, sample: usize) -> Option<usize> {
        match self.alpha {
            Some(alpha) if alpha.sample == sample => Some(self.colours.samples()),
            _ => (sample < self.colours.samples()).then_some(sample),
        }
    }

    /// Reads all samples that are kept, as `convert` makes them of a number and its channel.
    fn read<T: Copy + Default>(
        &self,
        convert: impl Fn(u32, usize) -> T,
    ) -> Result<Vec<T>, Unreadable> {
        let channels = self.channels();
        let mut kept = vec![T::default(); self.width * self.height * channels];
        let mut numbers = vec![];
        for chunk in Chunk::all(self)? {
            let bytes = chunk.bytes(self)?;
            let columns = chunk.width.min(self.width - chunk.left);
            let rows = chunk.height.min(self.height - chunk.top);
            for (row, bytes) in bytes.chunks_exact(chunk.row_bytes()).take(rows).enumerate() {
                chunk.numbers(self, bytes, &mut numbers);
                let begin = ((chunk.top + row) * self.width + chunk.left) * channels;
                let line = &mut kept[begin..begin + columns * channels];
                for sample in 0..chunk.samples {
                    let Some(channel) = self.channel(chunk.plane + sample) else { continue };
                    let places = line[channel..].iter_mut().step_by(channels);
                    for (place, number) in
                        places.zip(numbers[sample..].iter().step_by(chunk.samples))
                    {
                        *place = convert(*number, channel);
                    }
                }
            }
        }
        Ok(kept)
    }

    /// Reads levels of 8 or 16 bits, in which white is the highest one.
    fn levels<T: Level>(&self) -> Result<Vec<T>, Unreadable> {
        let bits = if self.compression.is_jpeg() { 8 } else { self.bits };
        let white_is_zero = self.colours == Colours::Grey { white_is_zero: true };
        let mut levels = match self.numbers {
            // The commonest form needs no conversion.
            Numbers::Whole if bits == T::BITS && !white_is_zero => {
                self.read(|number, _| T::of(number, T::BITS))
            }
            numbers => self.read(|number, channel| {
                let level = numbers.level(number, bits);
                if white_is_zero && channel == 0 { T::inverted(level) } else { level }
            }),
        }?;
        if self.alpha.is_some_and(|alpha| alpha.is_premultiplied) {
            for pixel in levels.chunks_exact_mut(self.channels()) {
                T::divide_by_alpha(pixel);
            }
        }
        Ok(levels)
    }

    /// Reads the colours that a palette has for each pixel.
    fn looked_up(&self) -> Result<Vec<u8>, Unreadable> {
        let map = self.container.numbers(self.directory, tags::COLOUR_MAP);
        let colours = map.len() / 3;
        // Some old programs write colours of 8 bits.
        let shift = if map.iter().all(|level| *level < 256) { 0 } else { 8 };
        let channels = self.channels();
        let numbers = self.read(|number, _| number)?;
        let pixels = numbers.chunks_exact(channels).flat_map(|pixel| {
            let level = |plane| {
                let at = plane * colours + pixel[0] as usize;
                map.get(at)
                    .filter(|_| (pixel[0] as usize) < colours)
                    .map_or(0, |level| (level >> shift) as u8)
            };
            let alpha = pixel.get(1).map(|alpha| self.numbers.level::<u8>(*alpha, self.bits));
            [0, 1, 2].map(level).into_iter().chain(alpha)
        });
        Ok(pixels.collect())
    }

    fn image<T: Level>(&self, levels: Vec<T>) -> Result<DynamicImage, Unreadable> {
        T::image(self.size(), levels).ok_or_else(|| damaged("it has too few pixels"))
    }
}

impl Colours {
    fn samples(self) -> usize {
        match self {
            Self::Grey { .. } | Self::Palette => 1,
            Self::Rgb | Self::Chroma | Self::Lab { .. } => 3,
            Self::Inks => 4,
        }
    }
}
