//! How much each head looks at near and at far tokens (T5 and MPNet).

use crate::failure::Failure;
use crate::tensors::Tensors;

/// Groups of distances. If a token also sees those behind it, half of the groups are theirs.
const GROUPS: usize = 32;

/// Distances from here on share the last group.
const FAR: usize = 128;

#[derive(Debug)]
pub struct Nearness {
    /// A number for each group and head.
    numbers: Vec<f32>,
    heads: usize,
    /// The group of each distance to a token before.
    groups: Vec<usize>,
}

impl Nearness {
    pub fn read(tensors: &mut Tensors, name: &str, heads: usize) -> Result<Self, Failure> {
        let groups = (0..FAR).map(|distance| group(distance, GROUPS)).collect();
        Ok(Self { numbers: tensors.read(name, [GROUPS, heads])?, heads, groups })
    }

    /// Returns the numbers for tokens that see so many: all of them.
    pub fn of_all(&self, tokens: usize) -> Nearby {
        const SIDE: usize = GROUPS / 2;
        Nearby::new(tokens, self.heads, |head, distance, is_behind| {
            let group = group(distance, SIDE) + if is_behind { SIDE } else { 0 };
            self.numbers[group * self.heads + head]
        })
    }

    /// Returns the numbers for tokens of which none sees those behind it.
    pub fn of_those_before(&self, tokens: usize) -> Nearby {
        Nearby::new(tokens, self.heads, |head, distance, _| {
            self.numbers[self.groups[distance.min(FAR - 1)] * self.heads + head]
        })
    }
}

/// The numbers of each head for a text, by distance: first those for the tokens furthest before.
#[derive(Debug)]
pub struct Nearby {
    tokens: usize,
    numbers: Vec<f32>,
}

impl Nearby {
    /// `number` gets a head, a distance, and whether the seen token is behind the one that looks.
    fn new(tokens: usize, heads: usize, number: impl Fn(usize, usize, bool) -> f32) -> Self {
        let mut numbers = Vec::with_capacity(heads * 2 * tokens);
        for head in 0..heads {
            numbers.extend((0..tokens).rev().map(|distance| number(head, distance, false)));
            numbers.extend((1..=tokens).map(|distance| number(head, distance, true)));
        }
        Self { tokens, numbers }
    }

    /// Returns a head's number for each token that the one at the place `here` may see.
    pub fn line(&self, head: usize, here: usize) -> &[f32] {
        &self.numbers[(2 * head + 1) * self.tokens - 1 - here..][..self.tokens]
    }
}

/// Returns the group of a distance. Near ones have a group each, and far ones share.
fn group(distance: usize, groups: usize) -> usize {
    let near = groups / 2;
    if distance < near {
        return distance;
    }
    let share = libm::logf(distance as f32 / near as f32) / libm::logf(FAR as f32 / near as f32);
    (near + (share * near as f32) as usize).min(groups - 1)
}
