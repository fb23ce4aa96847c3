//! Byte-pair encoding: merges adjacent symbols, in the order of their ranks.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Splits a text into symbols at `starts`, and merges the leftmost pair with the lowest rank until
/// no pair has one. `rank` takes the bytes of both symbols, and the length of the left one.
pub fn merge(
    text: &[u8],
    starts: impl Iterator<Item = usize>,
    rank: impl Fn(&[u8], usize) -> Option<u32>,
) -> Vec<&[u8]> {
    let starts: Vec<usize> = starts.chain([text.len()]).collect();
    // A doubly linked list of the boundaries between symbols. A removed one has no `next`.
    let mut next: Vec<Option<usize>> = (1..starts.len()).map(Some).chain([None]).collect();
    let mut previous: Vec<Option<usize>> = (0..starts.len()).map(|at| at.checked_sub(1)).collect();
    let pair_at = |left: usize, next: &[Option<usize>]| {
        let (right, start) = (next[left]?, starts[left]);
        let end = next[right]?;
        let rank = rank(&text[start..starts[end]], starts[right] - start)?;
        Some(Reverse((rank, left, right, end)))
    };
    let mut pairs: BinaryHeap<_> = (0..starts.len()).filter_map(|at| pair_at(at, &next)).collect();
    while let Some(Reverse((_, left, right, end))) = pairs.pop() {
        if next[left] == Some(right) && next[right] == Some(end) {
            (next[left], next[right], previous[end]) = (Some(end), None, Some(left));
            pairs.extend(previous[left].and_then(|before| pair_at(before, &next)));
            pairs.extend(pair_at(left, &next));
        }
    }
    starts
        .iter()
        .zip(&next)
        .filter_map(|(start, end)| Some(&text[*start..starts[(*end)?]]))
        .collect()
}
