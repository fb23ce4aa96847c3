//! Strips and tiles of a TIFF: their positions, and their decompression.

use super::fax::{self, Coding};
use super::sample_format::SampleFormat;
use super::{Page, Photometric, corrupt, truncated, unsupported, ycbcr};
use crate::error::PIXELS_MAX;
use crate::ifd::{Container, Directory};
use crate::jpeg::{self, segments};
use crate::tags;
use jpeg_decoder::{ColorTransform, Decoder};
use runtime::Failure;
use std::borrow::Cow;
use std::io::Read;
use weezl::{BitOrder, decode::Decoder as Lzw};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Compression {
    None,
    Fax(Coding),
    Lzw,
    Deflate,
    /// Run-length encoding.
    PackBits,
    Jpeg,
    /// Old-style JPEG (TIFF 6.0), which programs interpret in different ways.
    OldJpeg,
}

impl Compression {
    pub fn of(container: &Container, directory: Directory) -> Result<Self, Failure> {
        let name = match container.number(directory, tags::COMPRESSION).unwrap_or(1) {
            1 => return Ok(Self::None),
            2 => return Ok(Self::Fax(Coding::ModifiedHuffman)),
            3 => {
                let options = container.number(directory, tags::GROUP_3_OPTIONS).unwrap_or(0);
                return Ok(Self::Fax(Coding::Group3 { allows_2d: options & 1 == 1 }));
            }
            4 => return Ok(Self::Fax(Coding::Group4)),
            5 => return Ok(Self::Lzw),
            6 => return Ok(Self::OldJpeg),
            7 => return Ok(Self::Jpeg),
            8 | 32946 => return Ok(Self::Deflate),
            32773 => return Ok(Self::PackBits),
            34712 => "JPEG 2000",
            34887 => "LERC",
            34925 => "LZMA",
            50000 => "Zstandard",
            50001 => "WebP",
            50002 => "JPEG XL",
            other => return Err(unsupported(&format!("compression {other}"))),
        };
        Err(unsupported(&format!("{name} compression")))
    }

    pub fn is_jpeg(self) -> bool {
        matches!(self, Self::Jpeg | Self::OldJpeg)
    }

    pub fn is_fax(self) -> bool {
        matches!(self, Self::Fax(_))
    }
}

/// A strip or tile, or one plane of it.
pub struct Chunk {
    pub left: usize,
    pub top: usize,
    /// Columns and rows that are stored. Those of a tile may go beyond the image.
    pub width: usize,
    pub height: usize,
    /// The plane's sample index in a planar image, otherwise 0.
    pub plane: usize,
    /// Samples of each pixel.
    pub samples: usize,
    bits: usize,
    offset: u64,
    length: Option<u64>,
}

impl Chunk {
    /// Returns all chunks of a page.
    pub fn all(page: &Page) -> Result<Vec<Self>, Failure> {
        let numbers = |tag| page.container.numbers(page.directory, tag);
        let number = |tag| numbers(tag).first().and_then(|value| usize::try_from(*value).ok());
        let is_tiled = number(tags::TILE_OFFSETS).is_some();
        let (width, height, offsets, lengths) = match is_tiled {
            true => (
                number(tags::TILE_WIDTH).unwrap_or(0),
                number(tags::TILE_HEIGHT).unwrap_or(0),
                numbers(tags::TILE_OFFSETS),
                numbers(tags::TILE_BYTES),
            ),
            false => (
                page.width,
                number(tags::ROWS_PER_STRIP).unwrap_or(page.height).min(page.height),
                numbers(tags::STRIP_OFFSETS),
                numbers(tags::STRIP_BYTES),
            ),
        };
        if width == 0 || height == 0 || width.saturating_mul(height) as u64 > PIXELS_MAX {
            return Err(corrupt("its tile size is invalid"));
        }
        let planes = if page.is_planar { page.samples } else { 1 };
        let (columns, rows) = (page.width.div_ceil(width), page.height.div_ceil(height));
        if offsets.len() < columns * rows * planes {
            return Err(truncated());
        }
        let chunk = |(index, offset): (usize, u64)| {
            let (plane, position) = (index / (columns * rows), index % (columns * rows));
            let top = position / columns * height;
            Self {
                left: position % columns * width,
                top,
                width,
                height: if is_tiled { height } else { height.min(page.height - top) },
                plane,
                samples: if page.is_planar { 1 } else { page.samples },
                bits: if page.compression.is_jpeg() { 8 } else { page.bits },
                offset,
                // Old programs leave out the length, or write zero.
                length: lengths.get(index).copied().filter(|length| *length > 0),
            }
        };
        Ok(offsets.into_iter().take(columns * rows * planes).enumerate().map(chunk).collect())
    }

    pub fn row_bytes(&self) -> usize {
        (self.width * self.samples * self.bits).div_ceil(8)
    }

    /// Returns the decompressed rows.
    pub fn bytes<'a>(&self, page: &Page<'a>) -> Result<Cow<'a, [u8]>, Failure> {
        let input = page.container.bytes;
        let start = usize::try_from(self.offset).ok().filter(|start| *start < input.len());
        let start = start.ok_or_else(truncated)?;
        let subsampling =
            match page.photometric == Photometric::YCbCr && !page.compression.is_jpeg() {
                true => Some(ycbcr::Subsampling::new(page)?),
                false => None,
            };
        let expected = match &subsampling {
            Some(subsampling) => subsampling.bytes(self.width, self.height),
            None => self.row_bytes() * self.height,
        };
        let length = match page.compression {
            Compression::None => Some(expected as u64),
            _ => self.length,
        };
        let length = length.and_then(|length| usize::try_from(length).ok()).unwrap_or(usize::MAX);
        let mut stored =
            Cow::Borrowed(&input[start..start.saturating_add(length).min(input.len())]);
        let is_reversed = page.container.number(page.directory, tags::FILL_ORDER) == Some(2);
        if is_reversed && !page.compression.is_jpeg() {
            stored.to_mut().iter_mut().for_each(|byte| *byte = byte.reverse_bits());
        }
        let bytes = match page.compression {
            Compression::None => stored,
            // Black runs decode to ones. The photometric interpretation says whether ones are
            // black.
            Compression::Fax(coding) => {
                Cow::Owned(fax::decode(&stored, self.width, self.height, coding))
            }
            Compression::Lzw => Cow::Owned(lzw(&stored, expected)),
            Compression::Deflate => {
                let mut bytes = vec![];
                let limit = expected as u64;
                let _checked_below =
                    flate2::read::ZlibDecoder::new(&*stored).take(limit).read_to_end(&mut bytes);
                Cow::Owned(bytes)
            }
            Compression::PackBits => Cow::Owned(pack_bits(&stored, expected)),
            Compression::Jpeg | Compression::OldJpeg => Cow::Owned(self.jpeg(page, &stored)?),
        };
        if bytes.len() < expected {
            return Err(truncated());
        }
        Ok(match subsampling {
            Some(subsampling) => Cow::Owned(subsampling.to_rgb(&bytes, self.width, self.height)),
            None => bytes,
        })
    }

    /// Decodes a JPEG strip or tile, whose tables may be in a separate tag.
    fn jpeg(&self, page: &Page, stored: &[u8]) -> Result<Vec<u8>, Failure> {
        let whole = match page.compression {
            Compression::OldJpeg => old_jpeg(page, stored)?,
            _ => {
                let tables =
                    page.container.value(page.directory, tags::JPEG_TABLES).unwrap_or_default();
                let tables = tables.strip_suffix(&segments::END).unwrap_or(tables);
                match tables.is_empty() {
                    true => stored.to_vec(),
                    false => [tables, stored.get(2..).unwrap_or_default()].concat(),
                }
            }
        };
        let mut decoder = Decoder::new(&whole[..]);
        decoder.set_color_transform(match page.photometric {
            Photometric::YCbCr => ColorTransform::YCbCr,
            Photometric::Cmyk => ColorTransform::CMYK,
            _ => ColorTransform::RGB,
        });
        let mut decoded = decoder.decode().map_err(jpeg::failure)?;
        if page.photometric == Photometric::Cmyk && self.samples == 4 {
            // The decoder assumes inverted CMYK, as Adobe writes it in JPEG files.
            decoded.iter_mut().for_each(|value| *value = !*value);
        }
        let info = decoder.info().ok_or_else(truncated)?;
        if info.pixel_format.pixel_bytes() != self.samples || usize::from(info.width) < self.width {
            return Err(corrupt("its JPEG data does not match its tags"));
        }
        let rows = decoded.chunks_exact(usize::from(info.width) * self.samples);
        Ok(rows.flat_map(|row| &row[..self.row_bytes()]).copied().collect())
    }

    /// Unpacks the samples of a row, and undoes the predictor. Floats become the bits of an `f32`.
    pub fn unpack_row(&self, page: &Page, row: &[u8], numbers: &mut Vec<u32>) {
        numbers.clear();
        let predictor = page.container.number(page.directory, tags::PREDICTOR).unwrap_or(1);
        let is_little_endian = page.container.is_little_endian;
        let count = self.width * self.samples;
        if predictor == 3 && page.format == SampleFormat::Float {
            numbers.extend(predicted_floats(row, self.samples, count, self.bits));
            return;
        }
        match self.bits {
            8 => numbers.extend(row.iter().map(|byte| u32::from(*byte))),
            16 | 32 | 64 => {
                let width = self.bits / 8;
                let add = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
                let number = |bytes: &[u8]| match is_little_endian {
                    true => bytes.iter().rev().fold(0, add),
                    false => bytes.iter().fold(0, add),
                };
                let all = row.chunks_exact(width).map(number);
                match page.format {
                    SampleFormat::Float => numbers.extend(all.map(|bits| float(bits, self.bits))),
                    _ => numbers.extend(all.map(|number| number as u32)),
                }
            }
            bits => numbers.extend((0..count).map(|index| {
                (index * bits..(index + 1) * bits)
                    .fold(0, |number, at| number << 1 | u32::from(row[at / 8] >> (7 - at % 8) & 1))
            })),
        }
        if predictor == 2 && !page.compression.is_jpeg() {
            let mask = u32::MAX >> (32 - self.bits.min(32));
            for at in self.samples..numbers.len() {
                numbers[at] = numbers[at].wrapping_add(numbers[at - self.samples]) & mask;
            }
        }
    }
}

/// Returns the bits of an `f32` for those of a float of 16, 32 or 64 bits.
fn float(bits: u64, width: usize) -> u32 {
    match width {
        16 => {
            let (exponent, fraction) = ((bits >> 10 & 31) as i32, (bits & 1023) as f32);
            let size = match exponent {
                0 => fraction * 2_f32.powi(-24),
                _ => (1024.0 + fraction) * 2_f32.powi(exponent - 25),
            };
            (if bits >> 15 == 1 { -size } else { size }).to_bits()
        }
        64 => (f64::from_bits(bits) as f32).to_bits(),
        _ => bits as u32,
    }
}

/// Undoes the floating-point predictor: the bytes are grouped by significance and delta-coded.
fn predicted_floats(row: &[u8], samples: usize, count: usize, bits: usize) -> Vec<u32> {
    let mut bytes = row.to_vec();
    for at in samples..bytes.len() {
        bytes[at] = bytes[at].wrapping_add(bytes[at - samples]);
    }
    let number = |index: usize| {
        (0..bits / 8).fold(0, |number, part| number << 8 | u64::from(bytes[part * count + index]))
    };
    (0..count).map(|index| float(number(index), bits)).collect()
}

fn lzw(stored: &[u8], expected: usize) -> Vec<u8> {
    // Programs before TIFF 6.0 wrote the least significant bit first.
    let mut decoder = match stored {
        [0, second, ..] if second & 1 == 1 => Lzw::new(BitOrder::Lsb, 8),
        _ => Lzw::with_tiff_size_switch(BitOrder::Msb, 8),
    };
    let mut bytes = vec![0; expected];
    let (mut read, mut written) = (0, 0);
    while written < expected {
        let result = decoder.decode_bytes(&stored[read..], &mut bytes[written..]);
        read += result.consumed_in;
        written += result.consumed_out;
        if result.consumed_in + result.consumed_out == 0 || result.status.is_err() {
            break;
        }
    }
    bytes.truncate(written);
    bytes
}

/// A count n from 0 to 127 precedes n + 1 literal bytes, and a negative count a repeated byte.
fn pack_bits(mut stored: &[u8], expected: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(expected);
    while let ([count, rest @ ..], true) = (stored, bytes.len() < expected) {
        let run = match *count as i8 {
            count @ 0.. => {
                let (literal, after) = rest.split_at((count as usize + 1).min(rest.len()));
                bytes.extend(literal);
                after
            }
            i8::MIN => rest,
            count => {
                let Some((byte, after)) = rest.split_first() else { break };
                bytes.resize(bytes.len() + 1 + usize::from(count.unsigned_abs()), *byte);
                after
            }
        };
        stored = run;
    }
    bytes.truncate(expected);
    bytes
}

/// Returns the complete JPEG that starts at the strip, or at the old-style JPEG offset.
fn old_jpeg(page: &Page, stored: &[u8]) -> Result<Vec<u8>, Failure> {
    let number =
        |tag| page.container.number(page.directory, tag).and_then(|at| usize::try_from(at).ok());
    let pointed = number(tags::JPEG_OFFSET).and_then(|at| page.container.bytes.get(at..));
    let whole = [Some(stored), pointed].into_iter().flatten().find_map(|jpeg| {
        let jpeg = &jpeg[..segments::end(jpeg).filter(|_| jpeg.starts_with(jpeg::MAGIC))?];
        Some([jpeg, &segments::END].concat())
    });
    whole.ok_or_else(|| unsupported("this variant of old-style JPEG"))
}
