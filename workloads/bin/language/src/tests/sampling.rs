//! The choice of a token from its logits.

use crate::options::SamplingOptions;
use crate::sampler::{Sampler, argmax, top_k};

use super::tiny_model::noise;

/// Returns logits with ties and masked tokens, and the other tokens in descending order.
fn logits_and_order(seed: usize) -> (Vec<f32>, Vec<u32>) {
    let logit =
        |x: f32| if x < -0.5 { f32::NEG_INFINITY } else { (x * 300.0).round() / 100.0 + 5.0 };
    let logits: Vec<f32> = noise(seed, 1000).into_iter().map(logit).collect();
    let mut order: Vec<u32> = (0..1000).filter(|at| logits[*at as usize].is_finite()).collect();
    order.sort_by(|a, b| logits[*b as usize].total_cmp(&logits[*a as usize]));
    (logits, order)
}

#[test]
fn the_top_k_tokens_are_the_first_of_a_full_sort() {
    for seed in 0..20 {
        let (logits, order) = logits_and_order(seed);
        assert_eq!(argmax(&logits), order[0]);
        for count in [0, 1, 3, 8, 9, 500, 2000] {
            assert_eq!(top_k(&logits, count), order[..count.min(order.len())]);
        }
    }
}

#[test]
fn tokens_are_sampled_with_their_probabilities() {
    const DRAWS: usize = 2000;
    let (logits, order) = logits_and_order(1);
    let weight = |token: &u32| f64::from(logits[*token as usize] - logits[order[0] as usize]) / 2.0;
    let weights: Vec<f64> = order.iter().map(|token| weight(token).exp()).collect();
    let mass = |count: usize| weights[..count].iter().sum::<f64>();
    let nucleus = |of: usize| (1..).find(|count| mass(*count) >= 0.5 * mass(of)).unwrap();
    for (top_k, top_p, min_p, count) in [
        (None, None, None, order.len()),
        (Some(100), None, None, 100),
        (None, Some(0.5), None, nucleus(order.len())),
        (Some(100), Some(0.5), None, nucleus(100)),
        (None, None, Some(0.7), weights.partition_point(|weight| *weight >= 0.7)),
    ] {
        let temperature = Some(2.0);
        let options = SamplingOptions { temperature, top_k, top_p, min_p, ..Default::default() };
        let rank = |seed| {
            let token = Sampler::new(&options).for_choice(seed).sample(&mut logits.clone(), &[]);
            order.iter().position(|other| *other == token).unwrap()
        };
        let ranks: Vec<usize> = (0..DRAWS).map(rank).collect();
        assert!((count * 98 / 100..count).contains(ranks.iter().max().unwrap()), "{options:?}");
        let share = ranks.iter().filter(|rank| **rank < count / 3).count() as f64 / DRAWS as f64;
        assert!((share - mass(count / 3) / mass(count)).abs() < 0.04, "{options:?}");
    }
}
