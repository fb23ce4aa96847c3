//! Relative position bias, as in T5 and MPNet.

use runtime::Failure;

use crate::weights::Weights;

/// Number of distance buckets. Bidirectional attention uses half of them for each direction.
const BUCKETS: usize = 32;

/// Longer distances share the last bucket.
const MAX_DISTANCE: usize = 128;

#[derive(Debug)]
pub struct RelativePositionBias {
    /// The learned bias for each bucket and head.
    values: Vec<f32>,
    heads: usize,
    /// The bucket of each distance in causal attention.
    buckets: Vec<usize>,
}

impl RelativePositionBias {
    pub fn load(weights: &Weights, name: &str, heads: usize) -> Result<Self, Failure> {
        let buckets = (0..MAX_DISTANCE).map(|distance| bucket(distance, BUCKETS)).collect();
        Ok(Self { values: weights.read(name, [BUCKETS, heads])?, heads, buckets })
    }

    /// Returns the bias for bidirectional attention over this many tokens.
    pub fn bidirectional(&self, tokens: usize) -> PositionBias {
        const PER_DIRECTION: usize = BUCKETS / 2;
        PositionBias::new(tokens, self.heads, |head, distance, is_later| {
            let bucket = bucket(distance, PER_DIRECTION) + if is_later { PER_DIRECTION } else { 0 };
            self.values[bucket * self.heads + head]
        })
    }

    /// Returns the bias for causal attention over this many tokens.
    pub fn causal(&self, tokens: usize) -> PositionBias {
        PositionBias::new(tokens, self.heads, |head, distance, _| {
            self.values[self.buckets[distance.min(MAX_DISTANCE - 1)] * self.heads + head]
        })
    }
}

/// The bias of each head for one sequence, indexed by relative position in ascending order.
#[derive(Debug)]
pub struct PositionBias {
    tokens: usize,
    values: Vec<f32>,
}

impl PositionBias {
    /// `value` takes a head, a distance, and whether the key comes after the query.
    fn new(tokens: usize, heads: usize, value: impl Fn(usize, usize, bool) -> f32) -> Self {
        let mut values = Vec::with_capacity(heads * 2 * tokens);
        for head in 0..heads {
            values.extend((0..tokens).rev().map(|distance| value(head, distance, false)));
            values.extend((1..=tokens).map(|distance| value(head, distance, true)));
        }
        Self { tokens, values }
    }

    /// Returns the bias of a head for each key, for the query at `position`.
    pub fn row(&self, head: usize, position: usize) -> &[f32] {
        &self.values[(2 * head + 1) * self.tokens - 1 - position..][..self.tokens]
    }
}

/// Returns the bucket of a distance: exact for short distances, logarithmic for long ones.
fn bucket(distance: usize, buckets: usize) -> usize {
    let max_exact = buckets / 2;
    if distance < max_exact {
        return distance;
    }
    let log_ratio = libm::logf(distance as f32 / max_exact as f32)
        / libm::logf(MAX_DISTANCE as f32 / max_exact as f32);
    (max_exact + (log_ratio * max_exact as f32) as usize).min(buckets - 1)
}
