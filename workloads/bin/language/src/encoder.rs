//! Encoders: each token, or each moment of a sound, sees all others.

use crate::attention::{Heads, Sight};
use crate::float::add;
use crate::layer::{Layer, Middle};
use crate::nearness::Nearby;
use crate::seen::Seen;

/// Place of the norms in a layer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Order {
    /// Before attention and matrices.
    NormFirst,
    /// Behind the sum of old and new.
    NormLast,
}

/// A text whose tokens see each other.
#[derive(Debug)]
pub struct Whole {
    pub tokens: usize,
    pub nearby: Option<Nearby>,
}

#[derive(Debug)]
pub struct Encoder {
    pub heads: Heads,
    pub middle: Middle,
    pub order: Order,
    pub layers: Vec<Layer>,
}

impl Encoder {
    /// Changes the rows of all tokens. Several texts take less time together than one by one.
    pub fn apply(&self, rows: &mut [f32], texts: &[Whole]) {
        for layer in &self.layers {
            let attend = |rows: &[f32]| {
                let found = self.attend(&layer.attention.times(rows), texts);
                layer.attention_out.times(&found)
            };
            let think = |rows: &[f32]| layer.think(rows, self.middle);
            match self.order {
                Order::NormFirst => {
                    let found = attend(&layer.attention_norm.of(rows));
                    add(rows, &found);
                    let found = think(&layer.inner_norm.of(rows));
                    add(rows, &found);
                }
                Order::NormLast => {
                    let found = attend(rows);
                    add(rows, &found);
                    layer.attention_norm.apply(rows);
                    let found = think(rows);
                    add(rows, &found);
                    layer.inner_norm.apply(rows);
                }
            }
        }
    }
    /// Lets the tokens of each text attend to each other. `rows` has queries, keys and values.
    fn attend(&self, mut rows: &[f32], texts: &[Whole]) -> Vec<f32> {
        let width = self.heads.query_width();
        let mut found = Vec::with_capacity(rows.len() / 3);
        for text in texts {
            let (here, others) = rows.split_at(text.tokens * 3 * width);
            let mut seen = Seen::new(&self.heads);
            for row in here.chunks_exact(3 * width) {
                seen.push(&row[width..2 * width], &row[2 * width..]);
            }
            let sight = (&seen, Sight::All);
            found.extend(self.heads.attend((here, 3 * width), sight, text.nearby.as_ref()));
            rows = others;
        }
        found
    }
}
