//! The next word, chosen by the scores of all words.

use crate::float::softmax;
use crate::request::Choice;

/// How words are chosen, without open questions.
#[derive(Clone, Copy, Debug)]
pub struct Chooser {
    /// 0 takes the best word.
    temperature: f32,
    top_p: f32,
    top_k: usize,
    seed: u64,
    repetition_penalty: f32,
}

impl Chooser {
    /// `repetition_penalty` is that of the model's files.
    pub fn new(choice: &Choice, repetition_penalty: f32) -> Self {
        let is_drawn = choice.top_p.is_some() || choice.top_k.is_some() || choice.seed.is_some();
        Self {
            temperature: choice.temperature.unwrap_or(f32::from(u8::from(is_drawn))),
            top_p: choice.top_p.unwrap_or(1.0),
            top_k: choice.top_k.unwrap_or(usize::MAX),
            seed: choice.seed.unwrap_or_default(),
            repetition_penalty: choice.repetition_penalty.unwrap_or(repetition_penalty),
        }
    }

    /// Returns the next word after these. What is drawn depends on the seed and the place only, so
    /// a check draws the same words.
    pub fn choose(&self, scores: &mut [f32], before: &[u32]) -> u32 {
        self.penalise(scores, before);
        if self.temperature == 0.0 {
            return best(scores);
        }
        let mut order: Vec<u32> = (0..scores.len() as u32).collect();
        let better =
            |a: &u32, b: &u32| scores[*b as usize].total_cmp(&scores[*a as usize]).then(a.cmp(b));
        if self.top_k < order.len() {
            order.select_nth_unstable_by(self.top_k, better);
            order.truncate(self.top_k);
        }
        order.sort_unstable_by(better);
        let mut shares: Vec<f32> =
            order.iter().map(|word| scores[*word as usize] / self.temperature).collect();
        softmax(&mut shares);
        let mut sum = 0.0;
        let sum_before = |share: &f32| {
            sum += share;
            sum - share
        };
        let sums: Vec<f32> = shares.iter().map(sum_before).collect();
        // A word is in the choice if those before it have less than `top_p` together.
        let count = sums.iter().skip(1).take_while(|before| **before < self.top_p).count() + 1;
        let all = sums.get(count).copied().unwrap_or(sum);
        let drawn = uniform(self.seed, before.len() as u64) * all;
        let place = sums[..count].iter().rposition(|before| *before <= drawn);
        order[place.unwrap_or_default()]
    }

    /// Makes words less likely that are there already, as Transformers does.
    fn penalise(&self, scores: &mut [f32], before: &[u32]) {
        if self.repetition_penalty == 1.0 {
            return;
        }
        let mut words = before.to_vec();
        words.sort_unstable();
        words.dedup();
        for word in words {
            let Some(score) = scores.get_mut(word as usize) else { continue };
            *score = match *score {
                score if score < 0.0 => score * self.repetition_penalty,
                score => score / self.repetition_penalty,
            };
        }
    }
}

/// Returns the word with the highest score; of several, the first.
pub fn best(scores: &[f32]) -> u32 {
    let all = scores.iter().enumerate();
    let best = all.fold((0, f32::MIN), |best, (word, score)| match *score > best.1 {
        true => (word, *score),
        false => best,
    });
    best.0 as u32
}

/// Returns a number from 0 to 1, without 1, by SplitMix64.
fn uniform(seed: u64, place: u64) -> f32 {
    let mut z = seed.wrapping_add((place + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (((z ^ (z >> 31)) >> 40) as f32) / (1u32 << 24) as f32
}
