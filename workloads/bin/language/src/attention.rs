//! Multi-head attention over a [`KvCache`].

use runtime::Failure;

use crate::kv_cache::{KvCache, QueryMask};
use crate::position_bias::PositionBias;

/// Head layout of a layer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Heads {
    pub count: usize,
    pub head_dim: usize,
    /// Factor of the dot product of a query and a key.
    pub scale: f32,
}

/// The attention mask.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Mask {
    None,
    /// A token attends to itself and to earlier tokens. The queries are the last cached tokens.
    Causal,
}

impl Heads {
    /// Returns the heads that share `dim` dimensions.
    pub fn multi_head(dim: usize, count: usize) -> Result<Self, Failure> {
        let head_dim = dim / count;
        if head_dim == 0 {
            return Err(Failure::Input(format!(
                "`config.json`: the {count} attention heads exceed the hidden size of {dim}"
            )));
        }
        Ok(Self { count, head_dim, scale: 1.0 / (head_dim as f32).sqrt() })
    }

    pub fn new_cache(&self) -> KvCache {
        KvCache::new(self.count, self.head_dim)
    }

    /// Returns the number of elements in the queries, the keys or the values of a token.
    pub fn width(&self) -> usize {
        self.count * self.head_dim
    }

    /// Computes scaled dot-product attention, with an optional position bias. Each row of `rows`
    /// has `row_width` elements and starts with the queries of one token.
    pub fn attend(
        &self,
        (rows, row_width): (&[f32], usize),
        (cache, mask): (&KvCache, Mask),
        bias: Option<&PositionBias>,
    ) -> Vec<f32> {
        let head_dim = self.head_dim;
        let new_tokens = rows.len() / row_width;
        let first = if mask == Mask::None { 0 } else { cache.tokens() - new_tokens };
        let mut output = vec![0.0; new_tokens * self.width()];
        for head in 0..self.count {
            let queries = rows
                .chunks_exact(row_width)
                .flat_map(|row| row[head * head_dim..][..head_dim].iter().map(|x| x * self.scale));
            let masks = (first..first + new_tokens).map(|position| QueryMask {
                tokens: if mask == Mask::None { cache.tokens() } else { position + 1 },
                bias: bias.map(|bias| bias.row(head, position)),
            });
            let values =
                cache.attend(head, &queries.collect::<Vec<_>>(), &masks.collect::<Vec<_>>());
            let rows = output.chunks_exact_mut(self.width()).zip(values.chunks_exact(head_dim));
            rows.for_each(|(row, values)| {
                row[head * head_dim..][..head_dim].copy_from_slice(values)
            });
        }
        output
    }
}
