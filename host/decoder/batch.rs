//! The evaluation of a graph for one batch of tokens: node by node, each by a parallel loop.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::attention::{AttentionLayer, HeadQuery, KvPage, TILE_QUERIES};
use crate::format::GROUP;
use crate::graph::{AssetMatrix, AssetSlices, Graph, GraphOperator};
use crate::instruction_set::InstructionSet;
use crate::math::{self, TokenRows};
use crate::matmul::{BATCH_TOKENS, MatrixInputs, QuantizedGroup, TASK_ROWS};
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
    /// The inputs of the last product, with their node and the zero of the format.
    inputs: Option<((usize, Option<i32>), MatrixInputs)>,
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
        let Evaluator { threads, instructions, .. } = $evaluator;
        threads.for_each($tasks, &|task| instructions.run(Task(task, $($name),*)));
    }};
}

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
        pages: &mut [KvPage],
        check: &impl Fn() -> Result<(), E>,
    ) -> Result<(), Stop<E>> {
        for index in nodes {
            check().map_err(Stop::Interrupted)?;
            let node = &self.evaluator.graph.nodes[index];
            self.values[index] = match &node.operator {
                GraphOperator::Constant(_) => vec![],
                GraphOperator::Matmul { x, matrix } => self.multiply(*x, matrix),
                GraphOperator::Attention { q, k, v, layer } => {
                    self.store(pages, layer, [*k, *v]);
                    self.attend(pages, layer, *q)
                }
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
                matrix.weights(self.evaluator.assets).dequantize(self.tokens[token] as usize, to);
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
            Constant(_) | Matmul { .. } | Attention { .. } => unreachable!("see `evaluate`"),
        }
    }

    fn quantize(&self, x: usize, zero: i32) -> MatrixInputs {
        let (inputs, tokens) = (self.rows(x), self.tokens.len());
        let (groups, step) = (inputs.width / GROUP, TASK_ELEMENTS / GROUP / tokens);
        let mut quantized = vec![QuantizedGroup::default(); groups * tokens];
        let to = &DisjointParts::new(&mut quantized);
        parallel!(self.evaluator, for task in 0..groups.div_ceil(step), <S> [
            inputs: TokenRows<'t>, to: &'t DisjointParts<'t, QuantizedGroup>,
            zero: i32, tokens: usize, groups: usize, step: usize
        ] {
            for group in task * step..groups.min((task + 1) * step) {
                // SAFETY: each group belongs to one task.
                let to = unsafe { to.part(group * tokens..(group + 1) * tokens) };
                for (token, to) in to.iter_mut().enumerate() {
                    *to = QuantizedGroup::of(&inputs.row(token).as_chunks().0[group], zero);
                }
            }
        });
        MatrixInputs::Quantized(quantized)
    }

    fn multiply(&mut self, x: usize, matrix: &AssetMatrix) -> Vec<f32> {
        let (tokens, key) = (self.tokens.len(), (x, matrix.format.zero()));
        let prepared = match (self.inputs.take(), key.1) {
            (Some((same, inputs)), _) if same == key => inputs,
            (_, Some(zero)) => self.quantize(x, zero),
            (_, None) => MatrixInputs::floats(self.rows(x), tokens),
        };
        let mut values = vec![0.0; tokens * matrix.rows];
        let (batch, inputs, to) = (&*self, &prepared, &DisjointParts::new(&mut values));
        parallel!(self.evaluator, for task in 0..matrix.rows.div_ceil(TASK_ROWS), <S> [
            batch: &'t TokenBatch<'t>, matrix: &'t AssetMatrix, inputs: &'t MatrixInputs,
            to: &'t DisjointParts<'t, f32>
        ] {
            let (first, weights) = (task * TASK_ROWS, matrix.weights(batch.evaluator.assets));
            let products = &mut [[0.0; TASK_ROWS]; BATCH_TOKENS][..batch.tokens.len()];
            weights.multiply::<S>(first, inputs, products);
            batch.settle(products.as_flattened_mut());
            let count = TASK_ROWS.min(matrix.rows - first);
            for (token, products) in products.iter().enumerate() {
                let start = token * matrix.rows + first;
                // SAFETY: each row belongs to one task.
                unsafe { to.part(start..start + count) }.copy_from_slice(&products[..count]);
            }
        });
        self.inputs = Some((key, prepared));
        values
    }

    fn store(&self, pages: &mut [KvPage], layer: &AttentionLayer, nodes: [usize; 2]) {
        for token in 0..self.tokens.len() {
            let rows = nodes.map(|node| self.rows(node).row(token));
            if !layer.store(pages, self.position + token, rows) {
                self.is_out_of_range.store(true, Ordering::Relaxed);
            }
        }
    }

    fn attend(&self, pages: &[KvPage], layer: &AttentionLayer, q: usize) -> Vec<f32> {
        let mut values = vec![0.0; self.tokens.len() * self.rows(q).width];
        let (batch, to) = (self, &DisjointParts::new(&mut values));
        let tiles = (self.tokens.len() * layer.q_heads / layer.kv_heads).div_ceil(TILE_QUERIES);
        parallel!(self.evaluator, for task in 0..layer.kv_heads * tiles, <S> [
            batch: &'t TokenBatch<'t>, pages: &'t [KvPage], layer: &'t AttentionLayer,
            to: &'t DisjointParts<'t, f32>, q: usize, tiles: usize
        ] {
            // The queries of a key-value head are numbered token by token.
            let (head, first) = (task / tiles, task % tiles * TILE_QUERIES);
            let (group, dim) = (layer.q_heads / layer.kv_heads, layer.head_dim);
            let queries = batch.rows(q);
            let count = TILE_QUERIES.min(batch.tokens.len() * group - first);
            let place = |index: usize| {
                let query = first + index.min(count - 1);
                (query / group, (head * group + query % group) * dim)
            };
            let query = |index: usize| {
                let (token, start) = place(index);
                let values = &queries.row(token)[start..][..dim];
                HeadQuery { values, position: batch.position + token }
            };
            let mut outputs = match count {
                1 => layer.attend::<S, 1>(pages, head, [query(0)]),
                _ => layer.attend::<S, TILE_QUERIES>(pages, head, std::array::from_fn(query)),
            };
            for (index, output) in outputs.chunks_mut(layer.padded_dim()).take(count).enumerate() {
                batch.settle(&mut output[..dim]);
                let start = place(index).0 * queries.width + place(index).1;
                // SAFETY: each query belongs to one task.
                unsafe { to.part(start..start + dim) }.copy_from_slice(&output[..dim]);
            }
        });
        values
    }
}
