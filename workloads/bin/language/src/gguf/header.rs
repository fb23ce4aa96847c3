//! Parses the header of one file. No length in it is trusted.

use std::fs::File;
use std::io::{BufReader, Read as _};

use runtime::Failure;
use serde_json::Value;

use crate::tensors::{AssetFile, Tensor, TensorFormat};

use super::metadata::{Entry, Metadata, Strings};

/// Longest header. One with a vocabulary of 262,144 tokens has 15 MiB.
const HEADER_BYTES_MAX: u64 = 64 << 20;

/// Most keys or tensors of a file, and most items of an array.
const ENTRIES_MAX: u64 = 1 << 16;
const ITEMS_MAX: u64 = 1 << 21;

const DIMENSIONS_MAX: u32 = 4;
const DEFAULT_ALIGNMENT: u64 = 32;
const BUFFER_BYTES: usize = 1 << 16;

/// The value types that are no numbers.
const STRING: u32 = 8;
const ARRAY: u32 = 9;

/// The names of unsupported tensor formats, by their numbers.
const OTHER_FORMATS: [(u32, &str); 11] = [
    (15, "Q8_K"),
    (16, "IQ2_XXS"),
    (17, "IQ2_XS"),
    (18, "IQ3_XXS"),
    (19, "IQ1_S"),
    (21, "IQ3_S"),
    (22, "IQ2_S"),
    (29, "IQ1_M"),
    (34, "TQ1_0"),
    (35, "TQ2_0"),
    (40, "NVFP4"),
];

pub struct Header {
    pub metadata: Metadata,
    pub tensors: Vec<(String, Tensor)>,
}

/// The error completes a sentence about the file.
type Parsed<T> = Result<T, String>;

struct Reader {
    file: BufReader<File>,
    file_bytes: u64,
    position: u64,
    /// The bytes that were read last.
    buffer: Vec<u8>,
}

impl Header {
    pub fn read(asset: &AssetFile, is_split: bool) -> Result<Self, Failure> {
        let read = || {
            let unreadable = |error| format!("cannot be read: {error}");
            let file = File::open(&asset.path).map_err(unreadable)?;
            let file_bytes = file.metadata().map_err(unreadable)?.len();
            let file = BufReader::with_capacity(BUFFER_BYTES, file);
            Reader { file, file_bytes, position: 0, buffer: vec![] }.header(asset)
        };
        // The name of an asset is not that of the user's file.
        let part = if is_split { format!(" `{}`", asset.name()) } else { String::new() };
        read().map_err(|reason| {
            Failure::Input(format!("the model's file{part} {reason}; download it again"))
        })
    }
}

impl Reader {
    fn header(&mut self, asset: &AssetFile) -> Parsed<Header> {
        if self.array() != Ok(*b"GGUF") {
            return Err("is not a GGUF file".into());
        }
        let version = self.u32()?;
        if !(2..=3).contains(&version) {
            return Err(format!("has the GGUF version {version}; only 2 and 3 are supported"));
        }
        let (tensors, keys) =
            (self.count(ENTRIES_MAX, "tensors")?, self.count(ENTRIES_MAX, "keys")?);
        let mut metadata = Metadata::default();
        for _ in 0..keys {
            let key = self.string()?.to_string();
            if metadata.0.insert(key.clone(), self.entry()?).is_some() {
                return Err(format!("has the key `{key:.64}` twice"));
            }
        }
        let alignment = metadata.take("general.alignment").unwrap_or(Some(0));
        let alignment = alignment.map_or(DEFAULT_ALIGNMENT, |alignment: u32| alignment.into());
        if !alignment.is_power_of_two() {
            return Err("has a `general.alignment` that is no power of two".into());
        }
        let mut tensors: Vec<_> =
            (0..tensors).map(|_| self.tensor(asset)).collect::<Parsed<_>>()?;
        tensors.sort_by_key(|(_, tensor)| tensor.offset);
        let data_start = self.position.next_multiple_of(alignment);
        let mut end = data_start;
        for (name, tensor) in &mut tensors {
            let bytes = tensor.format.as_ref().map_or(Some(0), |it| it.bytes(&tensor.shape));
            let bytes = bytes.ok_or_else(|| format!("has an invalid shape for `{name:.64}`"))?;
            tensor.offset = tensor.offset.saturating_add(data_start);
            if tensor.offset < end || !tensor.offset.is_multiple_of(alignment) {
                return Err(format!("has an invalid offset for the tensor `{name:.64}`"));
            }
            end = tensor.offset.saturating_add(bytes);
            if end > self.file_bytes {
                return Err(format!("is truncated: it ends before the end of `{name:.64}`"));
            }
        }
        Ok(Header { metadata, tensors })
    }

    /// Reads the description of a tensor, whose offset counts from the start of the data.
    fn tensor(&mut self, asset: &AssetFile) -> Parsed<(String, Tensor)> {
        let (name, dimensions) = (self.string()?.to_string(), self.u32()?);
        if dimensions > DIMENSIONS_MAX {
            return Err(format!("has an invalid shape for `{name:.64}`"));
        }
        let mut shape: Vec<u64> = (0..dimensions).map(|_| self.u64()).collect::<Parsed<_>>()?;
        shape.reverse();
        let number = self.u32()?;
        let format = TensorFormat::of_number(number).ok_or_else(|| {
            let known = OTHER_FORMATS.iter().find(|(known, _)| *known == number);
            known.map_or_else(|| number.to_string(), |(_, name)| name.to_string())
        });
        Ok((name, Tensor { file: asset.clone(), offset: self.u64()?, format, shape }))
    }

    fn entry(&mut self) -> Parsed<Entry> {
        let kind = self.u32()?;
        if kind != ARRAY {
            return self.scalar(kind).map(Entry::Value);
        }
        let (kind, count) = (self.u32()?, self.count(ITEMS_MAX, "items in an array")?);
        if kind == STRING {
            let mut strings = Strings::default();
            (0..count).try_for_each(|_| self.string().map(|text| strings.push(text)))?;
            return Ok(Entry::Strings(strings));
        }
        (0..count).map(|_| self.number(kind)).collect::<Parsed<_>>().map(Entry::Numbers)
    }

    fn scalar(&mut self, kind: u32) -> Parsed<Value> {
        Ok(match kind {
            STRING => self.string()?.into(),
            7 => (self.number(kind)? != 0.0).into(),
            // JSON has no NaN, and null would be the same as no key.
            6 | 12 => match self.number(kind)? {
                number if number.is_finite() => number.into(),
                number => number.to_string().into(),
            },
            _ => (self.number(kind)? as i64).into(),
        })
    }

    fn number(&mut self, kind: u32) -> Parsed<f64> {
        Ok(match kind {
            0 | 7 => u8::from_le_bytes(self.array()?).into(),
            1 => i8::from_le_bytes(self.array()?).into(),
            2 => u16::from_le_bytes(self.array()?).into(),
            3 => i16::from_le_bytes(self.array()?).into(),
            4 => self.u32()?.into(),
            5 => i32::from_le_bytes(self.array()?).into(),
            6 => f32::from_le_bytes(self.array()?).into(),
            10 => self.u64()? as f64,
            11 => i64::from_le_bytes(self.array()?) as f64,
            12 => f64::from_le_bytes(self.array()?),
            _ => return Err(format!("has a value of the unsupported type {kind}")),
        })
    }

    fn count(&mut self, max: u64, what: &str) -> Parsed<u64> {
        let count = self.u64()?;
        (count <= max).then_some(count).ok_or_else(|| format!("claims to have {count} {what}"))
    }

    fn string(&mut self) -> Parsed<&str> {
        let length = self.u64()?;
        str::from_utf8(self.bytes(length)?).map_err(|_| "has a text that is not UTF-8".into())
    }

    fn u32(&mut self) -> Parsed<u32> {
        self.array().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Parsed<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn array<const N: usize>(&mut self) -> Parsed<[u8; N]> {
        Ok(self.bytes(N as u64)?.try_into().unwrap_or([0; N]))
    }

    fn bytes(&mut self, length: u64) -> Parsed<&[u8]> {
        self.position = self.position.saturating_add(length);
        if self.position > self.file_bytes {
            return Err("is truncated: it ends within its header".into());
        }
        if self.position > HEADER_BYTES_MAX {
            return Err(format!("has a header of more than {} MiB", HEADER_BYTES_MAX >> 20));
        }
        self.buffer.resize(length as usize, 0);
        self.file
            .read_exact(&mut self.buffer)
            .map_err(|error| format!("cannot be read: {error}"))?;
        Ok(&self.buffer)
    }
}
