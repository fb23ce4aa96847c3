//! Element types: their names in the KServe protocol, and casts between them.

use runtime::Failure;
use tract_onnx::prelude::*;

/// An input or output with its name.
pub type NamedTensor = (String, Tensor);

/// Passes each element type, as NumPy's kind and size and as a Rust type, to the macro `$then`.
macro_rules! with_types {
    ($then:ident) => {
        $then! {
            Bool 1 bool, Uint 1 u8, Uint 2 u16, Uint 4 u32, Uint 8 u64, Int 1 i8, Int 2 i16,
            Int 4 i32, Int 8 i64, Float 2 f16, Float 4 f32, Float 8 f64
        }
    };
}
pub(crate) use with_types;

/// The datatype names of KServe.
const NAMES: &[(DatumType, &str)] = &[
    (DatumType::Bool, "BOOL"),
    (DatumType::U8, "UINT8"),
    (DatumType::U16, "UINT16"),
    (DatumType::U32, "UINT32"),
    (DatumType::U64, "UINT64"),
    (DatumType::I8, "INT8"),
    (DatumType::I16, "INT16"),
    (DatumType::I32, "INT32"),
    (DatumType::I64, "INT64"),
    (DatumType::F16, "FP16"),
    (DatumType::F32, "FP32"),
    (DatumType::F64, "FP64"),
];

pub fn name(dtype: DatumType) -> &'static str {
    NAMES.iter().find(|(known, _)| *known == dtype).map_or("BYTES", |(_, name)| name)
}

pub fn from_name(name: &str) -> Option<DatumType> {
    NAMES.iter().find(|(_, known)| *known == name).map(|(dtype, _)| *dtype)
}

/// Casts a tensor to the type of an input: NumPy defaults to 64 bits, which few models take. A cast
/// to an integer type fails if it would drop a fraction.
pub fn cast(tensor: Tensor, dtype: DatumType, input: &str) -> Result<Tensor, Failure> {
    if tensor.datum_type() == dtype {
        return Ok(tensor);
    }
    let is_integer = |number: &f64| number.fract() == 0.0;
    let is_exact = dtype.is_float() || !tensor.datum_type().is_float() || {
        tensor.cast_to::<f64>().is_ok_and(|floats| elements(&floats).iter().all(is_integer))
    };
    let converted = is_exact.then(|| tensor.cast_to_dt(dtype)).and_then(Result::ok);
    converted.map(|tensor| tensor.into_owned()).ok_or_else(|| {
        Failure::Input(format!(
            "the input `{input}` takes {}, but the slice has {}; convert it",
            name(dtype),
            name(tensor.datum_type())
        ))
    })
}

/// Returns the elements of a tensor, or nothing if it has another type.
pub fn elements<N: Datum>(tensor: &Tensor) -> &[N] {
    tensor.as_plain_ram().and_then(|view| view.as_slice::<N>().ok()).unwrap_or_default()
}

pub fn elements_mut<N: Datum>(tensor: &mut Tensor) -> &mut [N] {
    let is_plain = tensor.is_plain_ram() && tensor.datum_type() == N::datum_type();
    // SAFETY: the tensor is contiguous, and has elements of this type.
    if is_plain { unsafe { tensor.as_slice_mut_unchecked() } } else { &mut [] }
}
