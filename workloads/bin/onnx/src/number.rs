//! Types of numbers: their names in the protocol of KServe, and conversions between them.

use tract_onnx::prelude::*;

use crate::failure::Failure;

/// Passes each type of number in numpy's words and in ours to the macro `$then`.
macro_rules! with_types {
    ($then:ident) => {
        $then! {
            Bool 1 bool, Uint 1 u8, Uint 2 u16, Uint 4 u32, Uint 8 u64, Int 1 i8, Int 2 i16,
            Int 4 i32, Int 8 i64, Float 2 f16, Float 4 f32, Float 8 f64
        }
    };
}
pub(crate) use with_types;

/// The names of the protocol.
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

pub fn name(datum: DatumType) -> &'static str {
    NAMES.iter().find(|(known, _)| *known == datum).map_or("BYTES", |(_, name)| name)
}

pub fn named(name: &str) -> Option<DatumType> {
    NAMES.iter().find(|(_, known)| *known == name).map(|(datum, _)| *datum)
}

/// Returns a tensor with the type that an input has. numpy makes 64 bits of most numbers, and few
/// models take them. A fraction never becomes a whole number.
pub fn converted(tensor: Tensor, datum: DatumType, input: &str) -> Result<Tensor, Failure> {
    if tensor.datum_type() == datum {
        return Ok(tensor);
    }
    let whole = |number: &f64| number.fract() == 0.0;
    let is_exact = datum.is_float() || !tensor.datum_type().is_float() || {
        let numbers = tensor.cast_to::<f64>();
        numbers
            .is_ok_and(|numbers| unsafe { numbers.as_slice_unchecked::<f64>() }.iter().all(whole))
    };
    let converted = is_exact.then(|| tensor.cast_to_dt(datum)).and_then(Result::ok);
    converted.map(|tensor| tensor.into_owned()).ok_or_else(|| {
        Failure::Slice(format!(
            "the input `{input}` takes {} and the slice has {}; convert it",
            name(datum),
            name(tensor.datum_type())
        ))
    })
}

/// Returns the numbers of a tensor.
pub fn numbers<N: Datum>(tensor: &Tensor) -> &[N] {
    tensor.as_plain_ram().and_then(|view| view.as_slice::<N>().ok()).unwrap_or_default()
}

pub fn numbers_mut<N: Datum>(tensor: &mut Tensor) -> &mut [N] {
    let is_plain = tensor.is_plain_ram() && tensor.datum_type() == N::datum_type();
    // SAFETY: the tensor has numbers of this type, side by side.
    if is_plain { unsafe { tensor.as_slice_mut_unchecked() } } else { &mut [] }
}
