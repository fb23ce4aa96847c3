//! NumPy's .npy format.

use npyz::{
    DType, Endianness, NpyFile, NpyHeader, Order, TypeChar, WriteOptions, WriterBuilder as _,
};
use runtime::Failure;
use tract_onnx::prelude::*;

use crate::dtype::{self, with_types};

pub fn read(bytes: &[u8]) -> Result<Tensor, Failure> {
    let corrupt = |reason: String| Failure::Input(format!("the .npy file is corrupt: {reason}"));
    let mut data = bytes;
    let header = NpyHeader::from_reader(&mut data).map_err(|error| corrupt(error.to_string()))?;
    let file = NpyFile::with_header(header, data);
    let DType::Plain(kind) = file.dtype() else {
        return Err(Failure::input("the array has a structured dtype; send a numeric array"));
    };
    let order = file.order();
    let mut shape: Vec<usize> = file.shape().iter().map(|dim| *dim as usize).collect();
    let data_bytes = file.len().saturating_mul(kind.size_field());
    if data_bytes > data.len() as u64 {
        return Err(Failure::Input(format!(
            "the .npy file is truncated: the shape {shape:?} needs {data_bytes} bytes; send the \
             whole file"
        )));
    }
    if order == Order::Fortran {
        shape.reverse();
    }
    macro_rules! read {
        ($($char:ident $size:literal $number:ty),*) => {
            match (kind.type_char(), kind.size_field()) {
                // A fast path for the usual dtype. npyz reads element by element.
                (TypeChar::Float, 4) if kind.endianness() == Endianness::Little => {
                    let elements = data[..data_bytes as usize].as_chunks().0.iter();
                    let elements: Vec<f32> = elements.map(|one| f32::from_le_bytes(*one)).collect();
                    Tensor::from_shape(&shape, &elements)
                }
                $((TypeChar::$char, $size) => {
                    let elements = file.into_vec::<$number>();
                    let elements = elements.map_err(|error| corrupt(error.to_string()))?;
                    Tensor::from_shape(&shape, &elements)
                })*
                _ => return Err(Failure::Input(format!(
                    "the array has the dtype `{kind}`; send a numeric array"
                ))),
            }
        };
    }
    let tensor = with_types!(read).map_err(|error| corrupt(error.to_string()))?;
    if order == Order::C {
        return Ok(tensor);
    }
    let reversed: Vec<usize> = (0..shape.len()).rev().collect();
    tensor.permute_axes(&reversed).map_err(|error| corrupt(error.to_string()))
}

pub fn write(tensor: &Tensor) -> Result<Vec<u8>, Failure> {
    if tensor.datum_type() == DatumType::String {
        return Ok(write_strings(tensor));
    }
    let shape: Vec<u64> = tensor.shape().iter().map(|dim| *dim as u64).collect();
    let mut bytes = vec![];
    macro_rules! write {
        ($($char:ident $size:literal $number:ty),*) => {
            match tensor.datum_type() {
                $(dtype if dtype == <$number>::datum_type() => WriteOptions::<$number>::new()
                    .default_dtype()
                    .shape(&shape)
                    .writer(&mut bytes)
                    .begin_nd()
                    .map(drop),)*
                other => return Err(Failure::Input(format!(
                    "an output has the type {}, which cannot be written as .npy", dtype::name(other)
                ))),
            }
        };
    }
    with_types!(write)
        .map_err(|error| Failure::Input(format!("cannot write an output: {error}")))?;
    // npyz has written only the header. The tensor's memory has the layout of the file.
    bytes.extend_from_slice(tensor.as_plain_ram().map(|view| view.as_bytes()).unwrap_or_default());
    Ok(bytes)
}

/// Writes strings as NumPy's fixed-width UTF-32.
fn write_strings(tensor: &Tensor) -> Vec<u8> {
    let strings = dtype::elements::<String>(tensor);
    let longest = strings.iter().map(|string| string.chars().count()).max().unwrap_or(0).max(1);
    let shape: String = tensor.shape().iter().map(|dim| format!("{dim},")).collect();
    let mut bytes = hf_model::npy::header(&format!("<U{longest}"), &shape);
    for string in strings {
        let code_points = string.chars().map(u32::from).chain(std::iter::repeat(0)).take(longest);
        bytes.extend(code_points.flat_map(u32::to_le_bytes));
    }
    bytes
}
