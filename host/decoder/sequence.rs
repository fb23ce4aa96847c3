//! Tokens and their KV cache.

use std::iter::repeat_n;

use crate::attention::{KvPage, PAGE_TOKENS};
use crate::batch::{Evaluator, Stop, TokenBatch};
use crate::matmul::BATCH_TOKENS;

/// The tokens that one model has processed, and their keys and values. A clone shares the pages.
#[derive(Clone, Debug, Default)]
pub struct Sequence {
    pub(crate) tokens: Vec<u32>,
    pub(crate) pages: Vec<KvPage>,
}

impl Sequence {
    /// Returns whether the sequence has no tokens.
    pub fn is_empty(&self) -> bool {
        self.tokens.is_empty()
    }

    /// Returns how many of the first `tokens` this sequence has.
    pub fn common_prefix(&self, tokens: &[u32]) -> usize {
        self.tokens.iter().zip(tokens).take_while(|(own, other)| own == other).count()
    }

    /// Makes `tokens` the sequence, and returns the last node's value for the last `outputs` of
    /// them. The graph must [accept](crate::Graph::accepts) both. `check` is called between steps.
    ///
    /// # Errors
    ///
    /// A value is out of range, or `check` fails. The sequence then has some of the first tokens.
    pub fn forward<E>(
        &mut self,
        evaluator: Evaluator<'_>,
        tokens: &[u32],
        outputs: usize,
        check: impl Fn() -> Result<(), E>,
    ) -> Result<Vec<f32>, Stop<E>> {
        let graph = evaluator.graph;
        self.tokens.truncate(self.common_prefix(&tokens[..tokens.len() - outputs]));
        self.pages.truncate(self.tokens.len().div_ceil(PAGE_TOKENS));
        let mut values = vec![];
        // The last batch is a full one, so that it has all outputs.
        for new in tokens[self.tokens.len()..].rchunks(BATCH_TOKENS).rev() {
            let (start, end) = (self.tokens.len(), self.tokens.len() + new.len());
            let empty_page = || repeat_n([0; PAGE_TOKENS], graph.page_lines as usize).collect();
            self.pages.resize_with(end.div_ceil(PAGE_TOKENS), empty_page);
            let mut batch = TokenBatch::new(evaluator, new, start);
            batch.evaluate(0..graph.head, &mut self.pages, &check)?;
            self.tokens.extend(new);
            if end == tokens.len() {
                batch.keep_last(outputs);
                batch.evaluate(graph.head..graph.nodes.len(), &mut [], &check)?;
                values = batch.finish();
            }
        }
        Ok(values)
    }
}
