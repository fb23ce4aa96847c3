//! The evaluation of a graph for one batch of tokens: node by node, each by a parallel loop.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use self::products::PreparedInputs;
use crate::graph::{AssetSlices, Graph, GraphOperator};
use crate::instruction_set::InstructionSet;
use crate::kv_cache::KvCache;
use crate::math::{self, TokenRows};
use crate::recurrence::StateLine;
use crate::simd::{Simd, Vectorized};
use crate::threads::{DisjointParts, Threads};

/// Elements of a task in a loop over elements. Fewer are not worth another thread.
const TASK_ELEMENTS: usize = 8 << 10;

/// A model, and the means to evaluate it.
#[derive(Clone, Copy)]
pub struct Evaluator<'a> {
    /// The model's graph.
    pub graph: &'a Graph,
    /// The assets with which the graph was parsed.
    pub assets: AssetSlices<'a>,
    /// The instruction set of the kernels.
    pub instructions: InstructionSet,
    /// The threads that share the work.
    pub threads: &'a Threads,
}

/// The reason why an evaluation has no result.
#[derive(Debug, PartialEq, Eq)]
pub enum Stop<E> {
    /// A value is NaN or too large. This depends only on the model and the tokens.
    OutOfRange,
    /// The caller's check has failed.
    Interrupted(E),
}

/// Consecutive tokens, and the values of the nodes that are in use.
pub struct TokenBatch<'a> {
    evaluator: Evaluator<'a>,
    tokens: &'a [u32],
    position: usize,
    values: Vec<Vec<f32>>,
    /// The inputs of the last product.
    inputs: Option<PreparedInputs>,
    is_out_of_range: AtomicBool,
}

/// Runs the body for each index below `$tasks`, with `$simd` as its instruction set. A closure
/// cannot be generic, so the variables that it uses are listed.
macro_rules! parallel {
    (
        $evaluator:expr, for $task:ident in 0..$tasks:expr,
        <$simd:ident> [$($name:ident: $type:ty),*] $body:block
    ) => {{
        struct Task<'t>(usize, $($type),*);
        impl<'t> Vectorized for Task<'t> {
            #[inline(always)]
            fn run<$simd: Simd>(self) {
                let Task($task, $($name),*) = self;
                $body
            }
        }
        let $crate::batch::Evaluator { threads, instructions, .. } = $evaluator;
        threads.for_each($tasks, &|task| instructions.run(Task(task, $($name),*)));
    }};
}

// These follow the macro, which they use.
mod products;
mod context;

impl<'a> TokenBatch<'a> {
    /// Begins a batch whose first token is at `position`.
    pub fn new(evaluator: Evaluator<'a>, tokens: &'a [u32], position: usize) -> Self {
        let values = vec![vec![]; evaluator.graph.nodes.len()];
        Self { evaluator, tokens, position, values, inputs: None, is_out_of_range: false.into() }
    }

    /// Evaluates some nodes, and calls `check` before each.
    pub fn evaluate<E>(
        &mut self,
        nodes: Range<usize>,
        cache: &mut KvCache,
        state: &mut [StateLine],
        check: &impl Fn() -> Result<(), E>,
    ) -> Result<(), Stop<E>> {
        for index in nodes {
            check().map_err(Stop::Interrupted)?;
            let node = &self.evaluator.graph.nodes[index];
            self.values[index] = match &node.operator {
                GraphOperator::Constant(_) => vec![],
                GraphOperator::Matmul { x, route, matrix } => self.multiply(*x, *route, matrix),
                GraphOperator::Attention(attention) => {
                    let pages = cache.pages_of(&attention.layer);
                    self.store(pages, attention);
                    self.attend(pages, attention)
                }
                GraphOperator::Convolution { x, matrix, state: layout } => {
                    self.convolve(state, *layout, *x, matrix)
                }
                GraphOperator::DeltaRule(delta) => self.apply_delta_rule(state, delta),
                operator => self.map_tokens(operator, node.width),
            };
            if *self.is_out_of_range.get_mut() {
                return Err(Stop::OutOfRange);
            }
            node.releases.iter().for_each(|index| self.values[*index] = vec![]);
        }
        Ok(())
    }

    /// Continues with the last `count` tokens only.
    pub fn keep_last(&mut self, count: usize) {
        let dropped = self.tokens.len() - count;
        for (values, node) in self.values.iter_mut().zip(&self.evaluator.graph.nodes) {
            values.drain(..values.len().min(dropped * node.width));
        }
        (self.tokens, self.position) = (&self.tokens[dropped..], self.position + dropped);
        self.inputs = None;
    }

    /// Returns the value of the last node.
    pub fn finish(mut self) -> Vec<f32> {
        match self.evaluator.graph.nodes.last().map(|node| &node.operator) {
            Some(GraphOperator::Constant(values)) => values.repeat(self.tokens.len()),
            _ => self.values.pop().unwrap_or_default(),
        }
    }

    #[inline(always)]
    fn rows(&self, index: usize) -> TokenRows<'_> {
        let node = &self.evaluator.graph.nodes[index];
        match &node.operator {
            GraphOperator::Constant(values) => TokenRows { values, width: node.width },
            _ => TokenRows { values: &self.values[index], width: node.width },
        }
    }

    #[inline(always)]
    fn settle(&self, values: &mut [f32]) {
        if !math::settle(values) {
            self.is_out_of_range.store(true, Ordering::Relaxed);
        }
    }

    /// Evaluates an operator that treats each token by itself.
    fn map_tokens(&self, operator: &GraphOperator, width: usize) -> Vec<f32> {
        let mut values = vec![0.0; self.tokens.len() * width];
        let (batch, to) = (self, &DisjointParts::new(&mut values));
        let step = TASK_ELEMENTS.div_ceil(width);
        parallel!(self.evaluator, for task in 0..self.tokens.len().div_ceil(step), <S> [
            batch: &'t TokenBatch<'t>, operator: &'t GraphOperator,
            to: &'t DisjointParts<'t, f32>, width: usize, step: usize
        ] {
            for token in task * step..batch.tokens.len().min((task + 1) * step) {
                // SAFETY: each token belongs to one task.
                let row = unsafe { to.part(token * width..(token + 1) * width) };
                batch.map_token(operator, token, row);
                batch.settle(row);
            }
        });
        values
    }

    #[inline(always)]
    fn map_token(&self, operator: &GraphOperator, token: usize, to: &mut [f32]) {
        use GraphOperator::*;
        let row = |node: &usize| self.rows(*node).row(token);
        match operator {
            Embedding(matrix) => {
                let weights = matrix.weights(self.evaluator.assets, 0);
                weights.dequantize(self.tokens[token] as usize, to);
            }
            Add { x, y } => math::combine(row(x), row(y), to, |x, y| x + y),
            Mul { x, y } => math::combine(row(x), row(y), to, |x, y| x * y),
            Sigmoid { x } => math::sigmoid(row(x), to),
            RmsNorm { x, size, epsilon } => math::rms_norm(row(x), *size, *epsilon, to),
            Rotations(bases) => math::rotations(bases, self.position + token, to),
            Rope { x, y, head_dim, is_interleaved } => {
                to.copy_from_slice(row(x));
                for head in to.chunks_exact_mut(*head_dim) {
                    math::rotate(head, row(y), *is_interleaved);
                }
            }
            Slice { x, stride, part } => {
                for (to, x) in to.chunks_exact_mut(part.len()).zip(row(x).chunks_exact(*stride)) {
                    to.copy_from_slice(&x[part.clone()]);
                }
            }
            Clamp { x, low, high } => {
                math::combine(row(x), &[*low], to, |x, low| x.max(low).min(*high))
            }
            Softplus { x } => math::softplus(row(x), to),
            Softmax { x } => math::softmax(row(x), to),
            ByPosition { period, values } => {
                to[0] = values[((self.position + token) / period).min(values.len() - 1)];
            }
            Route { x, .. } => math::route(row(x), to),
            Gather { x, route } => {
                let x = row(x);
                to.iter_mut().zip(row(route)).for_each(|(to, expert)| *to = x[*expert as usize]);
            }
            ExpertEmbedding { route, matrix } => {
                let weights = matrix.weights(self.evaluator.assets, 0);
                for (to, expert) in to.chunks_exact_mut(matrix.columns).zip(row(route)) {
                    weights.dequantize(*expert as usize, to);
                }
            }
            WeightedSum { x, y, .. } => math::weighted_sum(row(x), row(y), to),
            Constant(_) | Matmul { .. } | Attention(_) | Convolution { .. } | DeltaRule(_) => {
                unreachable!("see `evaluate`")
            }
        }
    }
}
