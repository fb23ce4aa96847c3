//! Matrix products of a batch. The inputs are sorted by expert, so that each expert's weights are
//! read once. A plain `matmul` has one expert, which each token selects.

use std::ops::Range;

use super::{TASK_ELEMENTS, TokenBatch};
use crate::format::{FLOAT_GROUP, GROUP};
use crate::graph::AssetMatrix;
use crate::math::TokenRows;
use crate::matmul::{BATCH_TOKENS, MatrixInputs, QuantizedGroup, TASK_ROWS};
use crate::simd::{Simd, Vectorized};
use crate::threads::DisjointParts;

/// Products with the same key can share their inputs.
#[derive(Clone, Copy, PartialEq)]
struct InputKey {
    x: usize,
    route: Option<usize>,
    columns: usize,
    zero: Option<i32>,
}

/// The assignment of inputs to experts. A *slot* is one selection of one token.
struct Routing {
    slots_per_token: usize,
    /// All slots, in the order of their experts.
    slots: Vec<usize>,
    shares: Vec<ExpertShare>,
}

/// A selected expert, and its part of the sorted slots. It has at most one slot of each token.
struct ExpertShare {
    expert: usize,
    slots: Range<usize>,
}

/// The inputs of all shares, in their order and in the form that the weights need.
pub struct PreparedInputs {
    key: InputKey,
    routing: Routing,
    floats: Vec<[f32; FLOAT_GROUP]>,
    quantized: Vec<QuantizedGroup>,
}

impl Routing {
    fn new(route: Option<TokenRows<'_>>, tokens: usize) -> Self {
        let slots_per_token = route.map_or(1, |route| route.width);
        let expert = |slot: &usize| route.map_or(0, |route| route.values[*slot] as usize);
        let mut slots: Vec<usize> = (0..tokens * slots_per_token).collect();
        slots.sort_by_key(expert);
        let mut shares: Vec<ExpertShare> = vec![];
        for same in slots.chunk_by(|one, other| expert(one) == expert(other)) {
            let start = shares.last().map_or(0, |share| share.slots.end);
            shares.push(ExpertShare { expert: expert(&same[0]), slots: start..start + same.len() });
        }
        Self { slots_per_token, slots, shares }
    }

    /// Returns the input of the slot at an index of the sorted ones.
    #[inline(always)]
    fn input<'a>(&self, x: TokenRows<'a>, columns: usize, index: usize) -> &'a [f32] {
        let slot = self.slots[index];
        let part = if x.width == columns { 0 } else { slot % self.slots_per_token };
        &x.row(slot / self.slots_per_token)[part * columns..][..columns]
    }

    fn floats(&self, x: TokenRows<'_>, columns: usize) -> Vec<[f32; FLOAT_GROUP]> {
        let groups = columns.div_ceil(FLOAT_GROUP);
        let mut floats = vec![[0.0; FLOAT_GROUP]; groups * self.slots.len()];
        for ExpertShare { slots, .. } in &self.shares {
            let own = &mut floats[groups * slots.start..groups * slots.end];
            for index in slots.clone() {
                let (whole, rest) = self.input(x, columns, index).as_chunks();
                let mut groups = own[index - slots.start..].iter_mut().step_by(slots.len());
                whole.iter().zip(&mut groups).for_each(|(inputs, group)| *group = *inputs);
                groups.for_each(|group| group[..rest.len()].copy_from_slice(rest));
            }
        }
        floats
    }
}

impl PreparedInputs {
    #[inline(always)]
    fn of(&self, share: &ExpertShare) -> MatrixInputs<'_> {
        let part = |all: usize| {
            let groups = all / self.routing.slots.len();
            groups * share.slots.start..groups * share.slots.end
        };
        MatrixInputs {
            floats: &self.floats[part(self.floats.len())],
            quantized: &self.quantized[part(self.quantized.len())],
        }
    }
}

impl TokenBatch<'_> {
    pub(super) fn multiply(
        &mut self,
        x: usize,
        route: Option<usize>,
        matrix: &AssetMatrix,
    ) -> Vec<f32> {
        let key = InputKey { x, route, columns: matrix.columns, zero: matrix.format.zero() };
        let known = self.inputs.take().filter(|inputs| inputs.key == key);
        let prepared = known.unwrap_or_else(|| self.prepare(key));
        let mut values = vec![0.0; prepared.routing.slots.len() * matrix.rows];
        let (batch, inputs, to) = (&*self, &prepared, &DisjointParts::new(&mut values));
        let panels = matrix.rows.div_ceil(TASK_ROWS);
        parallel!(self.evaluator, for task in 0..inputs.routing.shares.len() * panels, <S> [
            batch: &'t TokenBatch<'t>, matrix: &'t AssetMatrix, inputs: &'t PreparedInputs,
            to: &'t DisjointParts<'t, f32>, panels: usize
        ] {
            let share = &inputs.routing.shares[task / panels];
            let slots = &inputs.routing.slots[share.slots.clone()];
            let first = task % panels * TASK_ROWS;
            let weights = matrix.weights(batch.evaluator.assets, share.expert);
            let products = &mut [[0.0; TASK_ROWS]; BATCH_TOKENS][..slots.len()];
            weights.multiply::<S>(first, inputs.of(share), products);
            batch.settle(products.as_flattened_mut());
            let count = TASK_ROWS.min(matrix.rows - first);
            for (slot, products) in slots.iter().zip(products) {
                let start = slot * matrix.rows + first;
                // SAFETY: each row of each slot belongs to one task.
                unsafe { to.part(start..start + count) }.copy_from_slice(&products[..count]);
            }
        });
        self.inputs = Some(prepared);
        values
    }

    fn prepare(&self, key: InputKey) -> PreparedInputs {
        let routing = Routing::new(key.route.map(|route| self.rows(route)), self.tokens.len());
        let x = self.rows(key.x);
        let (floats, quantized) = match key.zero {
            Some(zero) => (vec![], self.quantize(&routing, x, key.columns, zero)),
            None => (routing.floats(x, key.columns), vec![]),
        };
        PreparedInputs { key, routing, floats, quantized }
    }

    fn quantize(
        &self,
        routing: &Routing,
        x: TokenRows<'_>,
        columns: usize,
        zero: i32,
    ) -> Vec<QuantizedGroup> {
        let groups = columns / GROUP;
        let step = TASK_ELEMENTS / GROUP / (routing.slots.len() / routing.shares.len());
        let mut quantized = vec![QuantizedGroup::default(); groups * routing.slots.len()];
        let to = &DisjointParts::new(&mut quantized);
        let steps = groups.div_ceil(step);
        parallel!(self.evaluator, for task in 0..routing.shares.len() * steps, <S> [
            routing: &'t Routing, x: TokenRows<'t>, to: &'t DisjointParts<'t, QuantizedGroup>,
            zero: i32, groups: usize, step: usize, steps: usize
        ] {
            let slots = &routing.shares[task / steps].slots;
            let own = task % steps * step..groups.min((task % steps + 1) * step);
            let start = groups * slots.start + own.start * slots.len();
            // SAFETY: each group of each share belongs to one task.
            let to = unsafe { to.part(start..start + own.len() * slots.len()) };
            for index in 0..slots.len() {
                let input = routing.input(x, groups * GROUP, slots.start + index);
                for (group, input) in input.as_chunks().0[own.clone()].iter().enumerate() {
                    to[group * slots.len() + index] = QuantizedGroup::of(input, zero);
                }
            }
        });
        quantized
    }
}
