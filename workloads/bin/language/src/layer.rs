//! One layer of a transformer: attention, and two matrices with an activation between them.

use crate::float::{Activation, Norm};
use crate::matrix::Matrix;

#[derive(Debug)]
pub struct Layer {
    pub attention_norm: Norm,
    /// Queries, keys and values.
    pub attention: Matrix,
    /// Norms of each head of queries and keys.
    pub head_norms: Option<[Norm; 2]>,
    pub attention_out: Matrix,
    pub cross: Option<Cross>,
    pub inner_norm: Norm,
    /// The gates are the first half of the rows, if there are any.
    pub up: Matrix,
    pub down: Matrix,
}

/// Attention to what an encoder has read or heard.
#[derive(Debug)]
pub struct Cross {
    pub norm: Norm,
    pub queries: Matrix,
    pub keys_and_values: Matrix,
    pub out: Matrix,
}

/// The step between the two matrices of each layer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Middle {
    pub activation: Activation,
    /// Whether the activation of one half multiplies the other half.
    pub has_gates: bool,
}

impl Middle {
    pub const fn plain(activation: Activation) -> Self {
        Self { activation, has_gates: false }
    }

    fn apply(self, mut inner: Vec<f32>, width: usize) -> Vec<f32> {
        if !self.has_gates {
            self.activation.apply(&mut inner);
            return inner;
        }
        let mut rows = Vec::with_capacity(inner.len() / 2);
        for row in inner.chunks_exact(width) {
            let (gates, numbers) = row.split_at(width / 2);
            let start = rows.len();
            rows.extend_from_slice(gates);
            self.activation.apply(&mut rows[start..]);
            rows[start..].iter_mut().zip(numbers).for_each(|(gate, number)| *gate *= number);
        }
        rows
    }
}

impl Layer {
    /// Returns what both matrices make of rows.
    pub fn think(&self, rows: &[f32], middle: Middle) -> Vec<f32> {
        self.down.times(&middle.apply(self.up.times(rows), self.up.rows()))
    }
}
