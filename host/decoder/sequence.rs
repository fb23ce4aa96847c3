//! Tokens, their KV cache and their recurrent state.

use std::iter::repeat_n;
use std::sync::Arc;

use crate::batch::{Evaluator, Stop, TokenBatch};
use crate::graph::STATES_MAX;
use crate::kv_cache::KvCache;
use crate::matmul::BATCH_TOKENS;
use crate::recurrence::{PANEL, StateLine};

/// The tokens that one model has processed, and their keys and values. A clone shares the pages.
#[derive(Clone, Debug, Default)]
pub struct Sequence {
    pub(crate) tokens: Vec<u32>,
    #[doc(hidden)]
    pub kv_cache: KvCache,
    /// The points from which a recurrent model can continue, in ascending order.
    #[doc(hidden)]
    pub checkpoints: Vec<StateCheckpoint>,
    is_recurrent: bool,
    /// The tokens before the revocable ones of the last call.
    committed: usize,
    /// Only a run's own calls with sliding layers set this, because gas depends on it.
    pub(crate) returns: Option<WindowReturns>,
}

/// The lengths to which a sequence with sliding layers returns without gas.
#[derive(Clone, Copy, Debug)]
pub struct WindowReturns {
    /// The tokens before the outputs of the last call that paid for some of them.
    prompt: usize,
    /// The tokens before the outputs of the last call. Each greater length is free too.
    before_outputs: usize,
}

/// The recurrent state after some of the first tokens.
#[derive(Clone, Debug)]
pub struct StateCheckpoint {
    tokens: usize,
    pub state: Arc<[StateLine]>,
}

impl Sequence {
    /// Returns whether the sequence has no tokens.
    pub fn is_empty(&self) -> bool {
        self.tokens.is_empty()
    }

    /// Returns how many of the first `tokens` need no evaluation.
    pub fn common_prefix(&self, tokens: &[u32]) -> usize {
        let equal = self.equal_tokens(tokens);
        if !self.is_recurrent {
            return self.kv_cache.usable_prefix(equal);
        }
        let mut lengths = self.checkpoints.iter().map(|checkpoint| checkpoint.tokens);
        let has_window = |length: usize| self.kv_cache.usable_prefix(length) == length;
        lengths.rfind(|length| *length <= equal && has_window(*length)).unwrap_or(0)
    }

    /// Returns how many of the first `tokens` cost no gas. Not all checkpoints and pages count,
    /// because some depend on the prefix cache.
    pub fn paid_prefix(&self, tokens: &[u32]) -> usize {
        let equal = self.equal_tokens(tokens);
        let lengths = match self.returns {
            _ if self.is_recurrent => [self.tokens.len(), self.committed],
            Some(returns) => [equal.max(returns.before_outputs), returns.prompt],
            None => return equal,
        };
        lengths.into_iter().find(|length| *length <= equal).unwrap_or(0)
    }

    fn equal_tokens(&self, tokens: &[u32]) -> usize {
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
        let before_outputs = tokens.len() - outputs;
        let prompt = match self.returns {
            Some(last) if self.paid_prefix(&tokens[..before_outputs]) == before_outputs => {
                last.prompt.min(before_outputs)
            }
            _ => before_outputs,
        };
        self.returns = graph.kv_layout.window.and(Some(WindowReturns { prompt, before_outputs }));
        self.tokens.truncate(self.common_prefix(&tokens[..before_outputs]));
        self.kv_cache.truncate(self.tokens.len());
        self.checkpoints.retain(|checkpoint| checkpoint.tokens <= self.tokens.len());
        self.is_recurrent = graph.state_lines > 0;
        let mut values = vec![];
        self.committed = tokens.len() - graph.revocable(outputs);
        // The last batch is a full one or the revocable tokens, so that it has all outputs.
        let batches = tokens[self.tokens.len()..self.committed].rchunks(BATCH_TOKENS).rev();
        for new in batches.chain(tokens[self.committed..].chunks(BATCH_TOKENS)) {
            let (start, end) = (self.tokens.len(), self.tokens.len() + new.len());
            let mut batch = TokenBatch::new(evaluator, new, start);
            let mut state = self.take_state(graph.state_lines as usize, new.len());
            let cache = &mut self.kv_cache;
            cache.extend(graph.kv_layout, start..end, prompt);
            batch.evaluate(0..graph.head, cache, Arc::make_mut(&mut state), &check)?;
            if self.is_recurrent {
                self.checkpoints.push(StateCheckpoint { tokens: end, state });
            }
            self.tokens.extend(new);
            if end == tokens.len() {
                batch.keep_last(outputs);
                batch.evaluate(graph.head..graph.nodes.len(), cache, &mut [], &check)?;
                values = batch.finish();
            }
        }
        Ok(values)
    }

    /// Returns the state for a batch of `count` tokens to change, so that a batch that fails leaves
    /// no false checkpoint. The state before revocable tokens stays too, and so does that before a
    /// full batch: the next turn of a chat often differs from this prompt in its last tokens.
    fn take_state(&mut self, lines: usize, count: usize) -> Arc<[StateLine]> {
        let Some(last) = self.checkpoints.pop() else {
            return repeat_n([0.0; PANEL], lines).collect();
        };
        if count == BATCH_TOKENS || last.tokens == self.committed {
            if self.checkpoints.len() + 2 > STATES_MAX {
                // The loss of the one that is nearest to its predecessor costs least.
                let length = |index: usize| self.checkpoints[index].tokens;
                let gap = |index: &usize| length(*index) - index.checked_sub(1).map_or(0, length);
                let nearest = (0..self.checkpoints.len()).min_by_key(gap).unwrap_or(0);
                self.checkpoints.remove(nearest);
            }
            self.checkpoints.push(last.clone());
        }
        last.state
    }
}
