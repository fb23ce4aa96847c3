//! The tokens of a prompt and its completion, and the logits of the next one.
//!
//! Guesses for the following tokens are evaluated in the same forward pass, as in speculative
//! decoding. The logits are bit-identical with and without them, so a guess only saves time.

use std::collections::VecDeque;

use runtime::Failure;

use crate::decoder::DecoderState;

use super::network::Network;

/// Positions whose logits are computed at once. Each needs memory for the whole vocabulary.
pub const LOGITS_BATCH: usize = 32;

pub struct Sequence<'a> {
    network: &'a Network,
    state: DecoderState,
    /// The prompt or an encoder-decoder model's start token, and then the completion.
    pub tokens: Vec<u32>,
    completion_start: usize,
    /// The evaluated guesses, each with the logits that follow it.
    guessed: VecDeque<(u32, Vec<f32>)>,
}

impl<'a> Sequence<'a> {
    pub fn new(network: &'a Network, state: DecoderState, tokens: Vec<u32>) -> Self {
        Self { network, state, completion_start: tokens.len(), tokens, guessed: VecDeque::new() }
    }

    pub fn completion(&self) -> &[u32] {
        &self.tokens[self.completion_start..]
    }

    /// Removes the completion, and keeps the KV cache of the prompt.
    pub fn restart(&mut self) {
        self.tokens.truncate(self.completion_start);
        self.guessed.clear();
    }

    /// Returns the logits of the next token. `guess` returns the tokens that probably follow.
    pub fn logits(
        &mut self,
        guess: impl FnOnce() -> Result<Vec<u32>, Failure>,
    ) -> Result<Vec<f32>, Failure> {
        if let Some((token, logits)) = self.guessed.pop_front()
            && self.tokens.last() == Some(&token)
        {
            return Ok(logits);
        }
        let vocab_size = self.network.vocab_size();
        let room = self.network.context_length() - self.tokens.len();
        let guesses = guess()?.into_iter().take_while(|token| (*token as usize) < vocab_size);
        let guesses: Vec<u32> = guesses.take(room.min(LOGITS_BATCH - 1)).collect();
        let inputs = [&self.tokens[..], &guesses].concat();
        let mut logits = self.network.logits(&inputs, guesses.len() + 1, &mut self.state)?;
        let rows = logits.chunks_exact(vocab_size).skip(1).map(<[f32]>::to_vec);
        self.guessed = guesses.into_iter().zip(rows).collect();
        logits.truncate(vocab_size);
        Ok(logits)
    }
}
