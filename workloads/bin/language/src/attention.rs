//! Multi-head and grouped-query attention over a [`KvCache`].

use runtime::Failure;

use crate::kv_cache::{KvCache, QueryMask};
use crate::position_bias::PositionBias;

/// Head layout of a layer. Several query heads can share one key-value head.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Heads {
    pub q_heads: usize,
    pub kv_heads: usize,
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
    /// Returns plain multi-head attention: one key-value head for each query head.
    pub fn multi_head(dim: usize, heads: usize) -> Result<Self, Failure> {
        Self::new(heads, heads, dim / heads).checked()
    }

    pub fn new(q_heads: usize, kv_heads: usize, head_dim: usize) -> Self {
        Self { q_heads, kv_heads, head_dim, scale: 1.0 / (head_dim as f32).sqrt() }
    }

    pub fn checked(self) -> Result<Self, Failure> {
        let Self { q_heads, kv_heads, head_dim, .. } = self;
        if q_heads % kv_heads != 0 || head_dim == 0 {
            return Err(Failure::Input(format!(
                "`config.json`: `num_attention_heads` ({q_heads}) must be a multiple of \
                 `num_key_value_heads` ({kv_heads}), and `head_dim` ({head_dim}) must be \
                 positive"
            )));
        }
        Ok(self)
    }

    pub fn new_cache(&self) -> KvCache {
        KvCache::new(self.kv_heads, self.head_dim)
    }

    pub fn q_size(&self) -> usize {
        self.q_heads * self.head_dim
    }

    pub fn kv_size(&self) -> usize {
        self.kv_heads * self.head_dim
    }

    /// Computes scaled dot-product attention, with an optional position bias. Each row of `rows`
    /// has `row_width` elements and starts with the queries of one token.
    pub fn attend(
        &self,
        (rows, row_width): (&[f32], usize),
        (cache, mask): (&KvCache, Mask),
        bias: Option<&PositionBias>,
    ) -> Vec<f32> {
        // Query heads that share a key-value head form one batch.
        let group = self.q_heads / self.kv_heads;
        let group_width = group * self.head_dim;
        let new_tokens = rows.len() / row_width;
        let first = if mask == Mask::None { 0 } else { cache.tokens() - new_tokens };
        let mut output = vec![0.0; new_tokens * self.q_size()];
        for head in 0..self.kv_heads {
            let queries = rows.chunks_exact(row_width).flat_map(|row| {
                row[head * group_width..][..group_width].iter().map(|x| x * self.scale)
            });
            let masks = (0..new_tokens * group).map(|query| {
                let position = first + query / group;
                QueryMask {
                    tokens: if mask == Mask::None { cache.tokens() } else { position + 1 },
                    bias: bias.map(|bias| bias.row(head * group + query % group, position)),
                }
            });
            let values =
                cache.attend(head, &queries.collect::<Vec<_>>(), &masks.collect::<Vec<_>>());
            let rows = output.chunks_exact_mut(self.q_size()).zip(values.chunks_exact(group_width));
            rows.for_each(|(row, values)| {
                row[head * group_width..][..group_width].copy_from_slice(values)
            });
        }
        output
    }
}
