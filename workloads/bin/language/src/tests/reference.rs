//! Reference implementations in f64, written from the papers.

use super::tiny_model::TinyModel;

pub type Rows = Vec<Vec<f64>>;

impl TinyModel {
    pub fn elements(&self, name: &str) -> Vec<f64> {
        let (_, elements) = self.tensors.get(name).unwrap_or_else(|| panic!("no {name}"));
        elements.iter().copied().map(f64::from).collect()
    }

    /// Returns row `row` of a matrix.
    pub fn row(&self, name: &str, row: usize) -> Vec<f64> {
        let columns = self.tensors[name].0[1];
        self.elements(name)[row * columns..][..columns].to_vec()
    }

    /// Applies a linear layer.
    pub fn apply(&self, name: &str, rows: &Rows) -> Rows {
        let weights = self.elements(&format!("{name}.weight"));
        let bias = format!("{name}.bias");
        let bias = self.tensors.contains_key(&bias).then(|| self.elements(&bias));
        let product = |row: &Vec<f64>| {
            let each = weights.chunks(row.len()).enumerate();
            let bias = |at: usize| bias.as_ref().map_or(0.0, |bias| bias[at]);
            each.map(|(at, weights)| dot(weights, row) + bias(at)).collect()
        };
        rows.iter().map(product).collect()
    }

    /// Applies LayerNorm, or RMSNorm if there is no bias.
    pub fn normalize(&self, name: &str, rows: &Rows, epsilon: f64) -> Rows {
        let weight = self.elements(&format!("{name}.weight"));
        let bias = format!("{name}.bias");
        let bias = self.tensors.contains_key(&bias).then(|| self.elements(&bias));
        let norm = |row: &Vec<f64>| {
            let count = row.len() as f64;
            let mean = if bias.is_some() { row.iter().sum::<f64>() / count } else { 0.0 };
            let square = row.iter().map(|x| (x - mean).powi(2)).sum::<f64>() / count;
            let scale = (square + epsilon).sqrt();
            let bias = |at: usize| bias.as_ref().map_or(0.0, |bias| bias[at]);
            let each = row.iter().zip(&weight).enumerate();
            each.map(|(at, (x, weight))| (x - mean) / scale * weight + bias(at)).collect()
        };
        rows.iter().map(norm).collect()
    }
}

pub fn dot(a: &[f64], b: &[f64]) -> f64 {
    a.iter().zip(b).map(|(a, b)| a * b).sum()
}

pub fn added(a: &Rows, b: &Rows) -> Rows {
    let row = |(a, b): (&Vec<f64>, &Vec<f64>)| a.iter().zip(b).map(|(a, b)| a + b).collect();
    a.iter().zip(b).map(row).collect()
}

pub fn each(rows: &Rows, function: impl Fn(f64) -> f64) -> Rows {
    rows.iter().map(|row| row.iter().map(|x| function(*x)).collect()).collect()
}

pub fn silu(x: f64) -> f64 {
    x / (1.0 + (-x).exp())
}

pub fn gelu_tanh(x: f64) -> f64 {
    let inner = (2.0 / std::f64::consts::PI).sqrt() * (x + 0.044_715 * x.powi(3));
    0.5 * x * (1.0 + inner.tanh())
}

pub fn gelu(x: f64) -> f64 {
    0.5 * x * (1.0 + libm::erf(x / std::f64::consts::SQRT_2))
}

/// Scaled dot-product attention.
pub fn attention(queries: &Rows, keys: &Rows, values: &Rows, dim: usize, causal: bool) -> Rows {
    attention_with(queries, keys, values, dim, causal, |_, _, _| 0.0)
}

/// Attention with a bias for each head, query position and key position.
pub fn attention_with(
    queries: &Rows,
    keys: &Rows,
    values: &Rows,
    dim: usize,
    causal: bool,
    bias: impl Fn(usize, usize, usize) -> f64,
) -> Rows {
    let heads = queries[0].len() / dim;
    let group_size = heads / (keys[0].len() / dim);
    let mut output = vec![vec![0.0; queries[0].len()]; queries.len()];
    for (at, query) in queries.iter().enumerate() {
        let visible = if causal { at + 1 } else { keys.len() };
        for head in 0..heads {
            let query = &query[head * dim..][..dim];
            let offset = head / group_size * dim;
            let scores = keys[..visible].iter().enumerate().map(|(position, key)| {
                let score = dot(query, &key[offset..][..dim]) / (dim as f64).sqrt();
                (score + bias(head, at, position)).exp()
            });
            let scores: Vec<f64> = scores.collect();
            let sum: f64 = scores.iter().sum();
            for (score, value) in scores.iter().zip(values) {
                for index in 0..dim {
                    output[at][head * dim + index] += score / sum * value[offset + index];
                }
            }
        }
    }
    output
}

/// Applies rotary position embeddings, in Llama's layout.
pub fn rope(rows: &Rows, dim: usize, base: f64, factor: f64) -> Rows {
    let mut rows = rows.clone();
    for (position, row) in rows.iter_mut().enumerate() {
        for head in row.chunks_mut(dim) {
            for pair in 0..dim / 2 {
                let angle = position as f64 / factor * base.powf(-((2 * pair) as f64) / dim as f64);
                let (a, b) = (head[pair], head[pair + dim / 2]);
                head[pair] = a * angle.cos() - b * angle.sin();
                head[pair + dim / 2] = b * angle.cos() + a * angle.sin();
            }
        }
    }
    rows
}
