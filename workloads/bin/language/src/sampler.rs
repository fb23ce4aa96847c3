//! Token sampling: greedy decoding, temperature, top-k, top-p, min-p and repetition penalty.

use crate::math::softmax;
use crate::options::SamplingOptions;

/// Sampling parameters, with all defaults resolved.
#[derive(Clone, Copy, Debug)]
pub struct Sampler {
    /// 0 is greedy decoding.
    temperature: f32,
    top_p: f32,
    top_k: usize,
    min_p: f32,
    seed: u64,
    repetition_penalty: f32,
}

impl Sampler {
    pub fn new(options: &SamplingOptions) -> Self {
        Self {
            temperature: options.temperature.unwrap_or(f32::from(u8::from(options.is_sampled()))),
            top_p: options.top_p.unwrap_or(1.0),
            top_k: options.top_k.unwrap_or(usize::MAX),
            min_p: options.min_p.unwrap_or_default(),
            seed: options.seed.unwrap_or_default(),
            repetition_penalty: options.repetition_penalty.unwrap_or(1.0),
        }
    }

    /// Returns the sampler for one of several completions of a prompt.
    pub const fn for_choice(self, index: usize) -> Self {
        Self { seed: self.seed.wrapping_add(index as u64), ..self }
    }

    /// Samples the token that follows `history`. The random number depends only on the seed and the
    /// position, so verification samples the same tokens.
    pub fn sample(&self, logits: &mut [f32], history: &[u32]) -> u32 {
        self.apply_repetition_penalty(logits, history);
        if self.temperature == 0.0 {
            return argmax(logits);
        }
        let mut order = likeliest(logits, self.top_k);
        // A grammar's mask must hold even where `softmax` rounds a probability up.
        let allowed = order.partition_point(|token| logits[*token as usize] > f32::NEG_INFINITY);
        order.truncate(allowed.max(1));
        let mut probabilities: Vec<f32> =
            order.iter().map(|token| logits[*token as usize] / self.temperature).collect();
        softmax(&mut probabilities);
        let mut sum = 0.0;
        let sum_before = |probability: &f32| {
            sum += probability;
            sum - probability
        };
        let cumulative: Vec<f32> = probabilities.iter().map(sum_before).collect();
        // The nucleus has each token whose predecessors sum to less than `top_p`.
        let count = cumulative.iter().skip(1).take_while(|sum| **sum < self.top_p).count() + 1;
        let is_likely = |probability: &f32| *probability >= self.min_p * probabilities[0];
        let count = count.min(probabilities.partition_point(is_likely).max(1));
        let total = cumulative.get(count).copied().unwrap_or(sum);
        let draw = uniform(self.seed, history.len() as u64) * total;
        let position = cumulative[..count].iter().rposition(|sum| *sum <= draw);
        order[position.unwrap_or_default()]
    }

    /// Penalizes tokens that occur in `history`, as Transformers does.
    fn apply_repetition_penalty(&self, logits: &mut [f32], history: &[u32]) {
        if self.repetition_penalty == 1.0 {
            return;
        }
        let mut tokens = history.to_vec();
        tokens.sort_unstable();
        tokens.dedup();
        for token in tokens {
            let Some(logit) = logits.get_mut(token as usize) else { continue };
            *logit = match *logit {
                logit if logit < 0.0 => logit * self.repetition_penalty,
                logit => logit / self.repetition_penalty,
            };
        }
    }
}

/// Returns the `count` tokens with the highest logits, in descending order.
pub fn likeliest(logits: &[f32], count: usize) -> Vec<u32> {
    let mut order: Vec<u32> = (0..logits.len() as u32).collect();
    let descending =
        |a: &u32, b: &u32| logits[*b as usize].total_cmp(&logits[*a as usize]).then(a.cmp(b));
    if count < order.len() {
        order.select_nth_unstable_by(count, descending);
        order.truncate(count);
    }
    order.sort_unstable_by(descending);
    order
}

/// Returns the index of the first maximum.
pub fn argmax(logits: &[f32]) -> u32 {
    let indexed = logits.iter().enumerate();
    let best = indexed.fold((0, f32::MIN), |best, (token, logit)| match *logit > best.1 {
        true => (token, *logit),
        false => best,
    });
    best.0 as u32
}

/// Returns a uniform number in [0, 1), by SplitMix64.
fn uniform(seed: u64, position: u64) -> f32 {
    let mut z = seed.wrapping_add((position + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (((z ^ (z >> 31)) >> 40) as f32) / (1u32 << 24) as f32
}
