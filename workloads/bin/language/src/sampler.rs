//! Token sampling: greedy decoding, temperature, top-k, top-p, min-p and repetition penalty.

use crate::math::{exp, max, sum};
use crate::options::SamplingOptions;

/// Logits are searched in blocks of this size, whose maxima vectorize.
const BLOCK: usize = 128;

/// Sampling sorts this many tokens at first, and each time it needs more, [`GROWTH`] times as many.
const FIRST_SORTED: usize = 32;
const GROWTH: usize = 8;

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
    repetition_window: usize,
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
            repetition_window: options.repetition_window.unwrap_or(usize::MAX),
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
        let logits = &*logits;
        let (highest, temperature) = (max(logits, |logit| logit), self.temperature);
        let weight = |logit: f32| exp((logit - highest) / temperature);
        let weighted = |token: u32| (token, f64::from(weight(logits[token as usize])));
        let candidates = || descending(logits).take(self.top_k).map(weighted);
        let mut total = match self.top_k < logits.len() {
            true => candidates().map(|(_, weight)| weight).sum(),
            false => f64::from(sum(logits, weight)),
        };
        let draw = f64::from(uniform(self.seed, history.len() as u64));
        if self.top_p == 1.0 && self.min_p == 0.0 {
            return pick(candidates(), draw * total);
        }
        // The nucleus has each token whose predecessors sum to less than `top_p`.
        let (mass, mut nucleus) = (f64::from(self.top_p) * std::mem::take(&mut total), vec![]);
        for (token, weight) in candidates() {
            if !nucleus.is_empty() && (total >= mass || weight < f64::from(self.min_p)) {
                break;
            }
            nucleus.push((token, weight));
            total += weight;
        }
        pick(nucleus.into_iter(), draw * total)
    }

    /// Penalizes tokens that occur in the window at the end of `history`, as Transformers does.
    fn apply_repetition_penalty(&self, logits: &mut [f32], history: &[u32]) {
        if self.repetition_penalty == 1.0 {
            return;
        }
        let mut tokens = history[history.len().saturating_sub(self.repetition_window)..].to_vec();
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

/// Returns the first token at which the sum of the weights exceeds `draw`, or else the last one.
fn pick(candidates: impl Iterator<Item = (u32, f64)>, mut draw: f64) -> u32 {
    let mut picked = 0;
    for (token, weight) in candidates {
        (picked, draw) = (token, draw - weight);
        if draw < 0.0 {
            break;
        }
    }
    picked
}

/// Yields the tokens as [`top_k`] orders them, and sorts only as many as are taken.
fn descending(logits: &[f32]) -> impl Iterator<Item = u32> {
    let more = |(_, end): &(usize, usize)| (*end < logits.len()).then_some((*end, end * GROWTH));
    let ranges = std::iter::successors(Some((0, FIRST_SORTED)), more);
    ranges.flat_map(|(start, end)| top_k(logits, end).into_iter().skip(start))
}

/// Returns the `count` tokens with the highest logits, in descending order. Leaves out those that a
/// grammar has masked.
pub fn top_k(logits: &[f32], count: usize) -> Vec<u32> {
    let Some(last) = count.checked_sub(1) else { return vec![] };
    let maxima: Vec<f32> = logits.chunks(BLOCK).map(|block| max(block, |logit| logit)).collect();
    // At least `count` logits reach the maximum of the block in that place.
    let threshold = match last < maxima.len() {
        true => *maxima.clone().select_nth_unstable_by(last, |a, b| b.total_cmp(a)).1,
        false => f32::MIN,
    };
    let blocks = (0..).step_by(BLOCK).zip(logits.chunks(BLOCK)).zip(maxima);
    let blocks = blocks.filter(|(_, max)| *max >= threshold);
    let tokens = blocks.flat_map(|((first, block), _)| (first..).zip(block.iter().copied()));
    let mut order: Vec<(u32, f32)> = tokens.filter(|(_, logit)| *logit >= threshold).collect();
    let descending = |a: &(u32, f32), b: &(u32, f32)| b.1.total_cmp(&a.1).then(a.0.cmp(&b.0));
    if count < order.len() {
        order.select_nth_unstable_by(count, descending);
        order.truncate(count);
    }
    order.sort_unstable_by(descending);
    order.into_iter().map(|(token, _)| token).collect()
}

/// Returns the index of the first maximum.
pub fn argmax(logits: &[f32]) -> u32 {
    top_k(logits, 1).first().copied().unwrap_or_default()
}

/// Returns a uniform number in [0, 1), by SplitMix64.
fn uniform(seed: u64, position: u64) -> f32 {
    let mut z = seed.wrapping_add((position + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (((z ^ (z >> 31)) >> 40) as f32) / (1u32 << 24) as f32
}
