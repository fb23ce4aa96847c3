//! Tensors in numpy's format .npy.

use npyz::{
    DType, Endianness, NpyFile, NpyHeader, Order, TypeChar, WriteOptions, WriterBuilder as _,
};
use tract_onnx::prelude::*;

use crate::failure::Failure;
use crate::number::{self, with_types};

pub const MAGIC: &[u8] = b"\x93NUMPY";

pub fn read(bytes: &[u8]) -> Result<Tensor, Failure> {
    let damaged = |reason: String| Failure::Slice(format!("the .npy file is damaged: {reason}"));
    let mut data = bytes;
    let header = NpyHeader::from_reader(&mut data).map_err(|error| damaged(error.to_string()))?;
    let file = NpyFile::with_header(header, data);
    let DType::Plain(kind) = file.dtype() else {
        return Err(Failure::Slice("the array has fields; send an array of numbers".into()));
    };
    let order = file.order();
    let mut shape: Vec<usize> = file.shape().iter().map(|side| *side as usize).collect();
    let given = file.len().saturating_mul(kind.size_field());
    if given > data.len() as u64 {
        return Err(Failure::Slice(format!(
            "the .npy file ends too early: its {shape:?} numbers have {given} bytes; \
             send the whole file"
        )));
    }
    if order == Order::Fortran {
        shape.reverse();
    }
    macro_rules! read {
        ($($char:ident $size:literal $number:ty),*) => {
            match (kind.type_char(), kind.size_field()) {
                // The usual numbers, all at once. The library reads them one by one.
                (TypeChar::Float, 4) if kind.endianness() == Endianness::Little => {
                    let numbers = data[..given as usize].as_chunks().0.iter();
                    let numbers: Vec<f32> = numbers.map(|one| f32::from_le_bytes(*one)).collect();
                    Tensor::from_shape(&shape, &numbers)
                }
                $((TypeChar::$char, $size) => {
                    let numbers = file.into_vec::<$number>();
                    let numbers = numbers.map_err(|error| damaged(error.to_string()))?;
                    Tensor::from_shape(&shape, &numbers)
                })*
                _ => return Err(Failure::Slice(format!(
                    "the array has elements of the type `{kind}`; send numbers"
                ))),
            }
        };
    }
    let tensor = with_types!(read).map_err(|error| damaged(error.to_string()))?;
    if order == Order::C {
        return Ok(tensor);
    }
    let reversed: Vec<usize> = (0..shape.len()).rev().collect();
    tensor.permute_axes(&reversed).map_err(|error| damaged(error.to_string()))
}

pub fn write(tensor: &Tensor) -> Result<Vec<u8>, Failure> {
    if tensor.datum_type() == DatumType::String {
        return Ok(write_texts(tensor));
    }
    let shape: Vec<u64> = tensor.shape().iter().map(|side| *side as u64).collect();
    let mut bytes = vec![];
    macro_rules! write {
        ($($char:ident $size:literal $number:ty),*) => {
            match tensor.datum_type() {
                $(datum if datum == <$number>::datum_type() => WriteOptions::<$number>::new()
                    .default_dtype()
                    .shape(&shape)
                    .writer(&mut bytes)
                    .begin_nd()
                    .map(drop),)*
                other => return Err(Failure::Model(format!(
                    "an output has {}, which no .npy file holds here", number::name(other)
                ))),
            }
        };
    }
    with_types!(write).map_err(|error| Failure::Model(format!("an output fails: {error}")))?;
    // Only the header is written so far. The numbers have the same bytes here as in the file.
    bytes.extend_from_slice(tensor.as_plain_ram().map(|view| view.as_bytes()).unwrap_or_default());
    Ok(bytes)
}

/// Writes texts as numpy has them: each has as many characters of 32 bits as the longest.
fn write_texts(tensor: &Tensor) -> Vec<u8> {
    let texts = number::numbers::<String>(tensor);
    let longest = texts.iter().map(|text| text.chars().count()).max().unwrap_or(0).max(1);
    let shape: String = tensor.shape().iter().map(|side| format!("{side},")).collect();
    let header =
        format!("{{'descr': '<U{longest}', 'fortran_order': False, 'shape': ({shape}), }}");
    // The numbers begin at a multiple of 64 bytes, behind the end of a line.
    let length = (10 + header.len() + 1).next_multiple_of(64) - 10;
    let mut bytes = [MAGIC, &[1, 0], &(length as u16).to_le_bytes()].concat();
    bytes.extend(format!("{header:<width$}\n", width = length - 1).bytes());
    for text in texts {
        let letters = text.chars().map(u32::from).chain(std::iter::repeat(0)).take(longest);
        bytes.extend(letters.flat_map(u32::to_le_bytes));
    }
    bytes
}
