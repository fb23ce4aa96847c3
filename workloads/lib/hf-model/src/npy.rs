//! The header of NumPy's .npy format, version 1.0.

pub const MAGIC: &[u8] = b"\x93NUMPY";

/// Returns the header of a row-major array. `descr` is a dtype such as `<f4`, and `shape` is the
/// inside of a Python tuple, such as `2, 384`.
pub fn header(descr: &str, shape: &str) -> Vec<u8> {
    const PREAMBLE_BYTES: usize = 10;
    let fields = format!("{{'descr': '{descr}', 'fortran_order': False, 'shape': ({shape}), }}");
    // Spaces and a newline pad the header to a multiple of 64 bytes.
    let length = (PREAMBLE_BYTES + fields.len() + 1).next_multiple_of(64) - PREAMBLE_BYTES;
    let padded = format!("{fields:<width$}\n", width = length - 1);
    [MAGIC, &[1, 0], &(length as u16).to_le_bytes(), padded.as_bytes()].concat()
}
