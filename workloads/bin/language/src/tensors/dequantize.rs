//! Converts the tensors of GGUF to f32, for the models that run in the guest.

use runtime::Failure;

use super::{Tensors, damaged};

/// Most bytes of one read, unless a single row is larger.
const READ_BYTES_MAX: usize = 1 << 20;

/// Appends the weights of a block to a row.
type Dequantize = fn(&[u8], &mut Vec<f32>);

const FORMATS: [(&str, Dequantize); 11] = [
    ("F32", |it, row| row.push(f32::from_le_bytes([it[0], it[1], it[2], it[3]]))),
    ("F16", |it, row| row.push(half(it))),
    ("BF16", |it, row| row.push(f32::from_le_bytes([0, 0, it[0], it[1]]))),
    ("Q8_0", |it, row| scaled(row, it[2..].iter().map(|byte| *byte as i8), half(it), 0.0)),
    ("Q4_0", |it, row| scaled(row, nibbles(&it[2..], &[]), half(it), -8.0 * half(it))),
    ("Q4_1", |it, row| scaled(row, nibbles(&it[4..], &[]), half(it), half(&it[2..]))),
    ("Q5_0", |it, row| scaled(row, nibbles(&it[6..], &it[2..6]), half(it), -16.0 * half(it))),
    ("Q5_1", |it, row| scaled(row, nibbles(&it[8..], &it[4..8]), half(it), half(&it[2..]))),
    ("Q4_K", |it, row| with_minimums(row, it, &it[16..], &[0; 32])),
    ("Q5_K", |it, row| with_minimums(row, it, &it[48..], &it[16..48])),
    ("Q6_K", q6_k),
];

impl Tensors {
    /// Returns the number of rows of a tensor. A vector is one row.
    pub fn rows(&self, name: &str) -> Result<usize, Failure> {
        let tensor = self.0.get(name).ok_or_else(|| damaged(name, "is missing"))?;
        Ok(if let [rows, _] = tensor.shape[..] { rows as usize } else { 1 })
    }

    /// Takes a tensor, and passes each row to `consume`. A vector is one row.
    pub fn take_rows(
        &mut self,
        name: &str,
        [rows, columns]: [usize; 2],
        mut consume: impl FnMut(&[f32]),
    ) -> Result<(), Failure> {
        let is_vector = rows == 1 && self.0.get(name).is_some_and(|it| it.shape.len() == 1);
        let (tensor, format) = self.take(name, &[rows, columns][usize::from(is_vector)..])?;
        let found = FORMATS.into_iter().find(|(known, _)| *known == format.name);
        let (_, dequantize) = found.ok_or_else(|| {
            Failure::Input(format!(
                "the tensor `{name}` has the format {}, which is not supported in an embedding \
                 model; use a GGUF file in F16 or Q8_0",
                format.name
            ))
        })?;
        let row_bytes = format.bytes(&[columns as u64]).unwrap_or_default().max(1) as usize;
        let batch_rows = (READ_BYTES_MAX / row_bytes).max(1);
        let mut row = Vec::with_capacity(columns);
        for first in (0..rows).step_by(batch_rows) {
            let offset = tensor.offset + first as u64 * row_bytes as u64;
            let batch = tensor.file.read(offset, batch_rows.min(rows - first) * row_bytes);
            let batch = batch.map_err(|it| damaged(name, &format!("cannot be read: {it}")))?;
            for bytes in batch.chunks_exact(row_bytes) {
                row.clear();
                let blocks = bytes.chunks_exact(format.block_bytes as usize);
                blocks.for_each(|block| dequantize(block, &mut row));
                if !row.iter().all(|weight| weight.is_finite()) {
                    return Err(damaged(name, "has a number that is not finite"));
                }
                consume(&row);
            }
        }
        Ok(())
    }
}

fn half(bytes: &[u8]) -> f32 {
    half::f16::from_le_bytes([bytes[0], bytes[1]]).to_f32()
}

fn scaled(row: &mut Vec<f32>, integers: impl Iterator<Item = i8>, scale: f32, minimum: f32) {
    row.extend(integers.map(|integer| f32::from(integer) * scale + minimum));
}

/// Yields the low halves of 16 bytes and then the high ones, each below its bit of `fifth_bits`.
fn nibbles(bytes: &[u8], fifth_bits: &[u8]) -> impl Iterator<Item = i8> {
    (0..32).map(|at| {
        let fifth = fifth_bits.get(at / 8).map_or(0, |bits| bits >> (at % 8) & 1);
        (bytes[at % 16] >> (at / 16 * 4) & 15 | fifth << 4) as i8
    })
}

/// Q4_K and Q5_K: eight groups of 32 weights, each with a scale and a minimum of six bits.
fn with_minimums(row: &mut Vec<f32>, block: &[u8], nibbles: &[u8], fifth_bits: &[u8]) {
    let packed = &block[4..16];
    for group in 0..8 {
        let [scale, minimum] = [0, 4].map(|part| match group {
            ..4 => packed[group + part] & 63,
            _ => packed[group + 4] >> part & 15 | packed[group - 4 + part] >> 6 << 4,
        });
        let integers = nibbles[group / 2 * 32..]
            .iter()
            .zip(fifth_bits)
            .map(|(low, fifth)| (low >> (group % 2 * 4) & 15 | (fifth >> group & 1) << 4) as i8);
        let minimum = -half(&block[2..]) * f32::from(minimum);
        scaled(row, integers, half(block) * f32::from(scale), minimum);
    }
}

/// Q6_K: 128 bytes with four bits of each weight, 64 with two more, and the scales of 16 groups.
fn q6_k(block: &[u8], row: &mut Vec<f32>) {
    for (group, scale) in block[192..208].iter().enumerate() {
        let integers = (16 * group..16 * group + 16).map(|at| {
            let low = block[at / 128 * 64 + at % 64] >> (at % 128 / 64 * 4) & 15;
            let high = block[128 + at / 128 * 32 + at % 32] >> (at % 128 / 32 * 2) & 3;
            (low | high << 4) as i8 - 32
        });
        scaled(row, integers, half(&block[208..]) * f32::from(*scale as i8), 0.0);
    }
}
