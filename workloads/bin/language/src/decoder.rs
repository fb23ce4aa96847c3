//! Transformer decoders that run in the guest: they map tokens to next-token logits.
//!
//! Prefill and token-by-token decoding are bit-identical, so one forward pass can verify a whole
//! completion.

pub mod gpt2;
pub mod t5;
pub mod whisper;

use crate::attention::{Heads, Mask};
use crate::kv_cache::KvCache;
use crate::layer::{FeedForward, Layer};
use crate::math::{Norm, add};
use crate::position_bias::RelativePositionBias;
use crate::quantized::{QuantizedMatrix, QuantizedMatrix16};

/// Tokens in one prefill batch. Larger batches need more memory and are no faster.
const BATCH_TOKENS: usize = 64;

#[derive(Debug)]
enum Positions {
    /// Learned absolute position embeddings.
    Learned(Vec<f32>),
    Relative(RelativePositionBias),
}

/// The input embeddings and the language-model head. Many models tie them.
#[derive(Debug)]
enum TokenEmbeddings {
    Tied(QuantizedMatrix16),
    Untied { input: QuantizedMatrix, lm_head: QuantizedMatrix16 },
}

#[derive(Debug)]
pub struct Decoder {
    dim: usize,
    heads: Heads,
    feed_forward: FeedForward,
    embeddings: TokenEmbeddings,
    positions: Positions,
    layers: Vec<Layer>,
    norm: Norm,
    /// Maximum number of tokens in a sequence.
    pub context_length: usize,
}

/// The KV caches of one sequence.
#[derive(Clone, Debug, Default)]
pub struct DecoderState {
    /// The self-attention cache of each layer.
    layers: Vec<KvCache>,
    /// The projected encoder output for each layer.
    cross_cache: Vec<KvCache>,
    /// The cross-attention queries of each layer. Empty unless they are recorded.
    cross_queries: Vec<Vec<f32>>,
    pub length: usize,
}

impl Decoder {
    pub fn vocab_size(&self) -> usize {
        match &self.embeddings {
            TokenEmbeddings::Tied(embeddings) => embeddings.rows(),
            TokenEmbeddings::Untied { lm_head, .. } => lm_head.rows(),
        }
    }

    /// Starts a sequence that cross-attends to the hidden states of an encoder.
    pub fn init_state(&self, encoded: &[f32]) -> DecoderState {
        let width = self.heads.width();
        let project = |layer: &Layer| {
            let projected = layer.cross_attention.as_ref()?.kv_proj.forward(encoded);
            let mut cache = self.heads.new_cache();
            for row in projected.chunks_exact(2 * width) {
                cache.push(&row[..width], &row[width..]);
            }
            Some(cache)
        };
        let cross_cache = self.layers.iter().filter_map(project).collect();
        DecoderState { cross_cache, ..DecoderState::default() }
    }

    /// Appends tokens to a sequence, and returns the last hidden state of each.
    pub fn forward(&self, tokens: &[u32], state: &mut DecoderState) -> Vec<f32> {
        state.layers.resize_with(self.layers.len(), || self.heads.new_cache());
        let batches = tokens.chunks(BATCH_TOKENS);
        batches.flat_map(|tokens| self.forward_batch(tokens, state)).collect()
    }

    /// Returns the cross-attention logits of each pair of a layer and a head in `heads`: a row for
    /// each of the `tokens`, with a column for each hidden state of the encoder.
    pub fn cross_attention(
        &self,
        tokens: &[u32],
        mut state: DecoderState,
        heads: &[(usize, usize)],
    ) -> impl Iterator<Item = Vec<Vec<f32>>> {
        state.cross_queries = vec![vec![]; self.layers.len()];
        self.forward(tokens, &mut state);
        let Heads { head_dim, scale, .. } = self.heads;
        heads.iter().map(move |&(layer, head)| {
            let logits = |queries: &[f32]| {
                let query = queries[head * head_dim..][..head_dim].iter().map(|x| x * scale);
                state.cross_cache[layer].scores(head, &query.collect::<Vec<_>>())
            };
            state.cross_queries[layer].chunks_exact(self.heads.width()).map(logits).collect()
        })
    }

    /// Returns the next-token logits for each hidden state.
    pub fn logits(&self, hidden: &[f32]) -> Vec<f32> {
        match &self.embeddings {
            TokenEmbeddings::Tied(embeddings) => embeddings.forward(hidden),
            TokenEmbeddings::Untied { lm_head, .. } => lm_head.forward(hidden),
        }
    }

    /// Returns the next-token logits for the last hidden state.
    pub fn last_logits(&self, hidden: &[f32]) -> Vec<f32> {
        self.logits(&hidden[hidden.len() - self.dim..])
    }

    /// Looks up the input embedding of each token.
    fn embed(&self, tokens: &[u32]) -> Vec<f32> {
        let mut hidden = vec![0.0; tokens.len() * self.dim];
        for (token, row) in tokens.iter().zip(hidden.chunks_exact_mut(self.dim)) {
            match &self.embeddings {
                TokenEmbeddings::Tied(embeddings) => embeddings.add_row(*token as usize, row),
                TokenEmbeddings::Untied { input, .. } => input.add_row(*token as usize, row),
            }
        }
        hidden
    }

    fn forward_batch(&self, tokens: &[u32], state: &mut DecoderState) -> Vec<f32> {
        let (dim, heads) = (self.dim, &self.heads);
        let mut hidden = self.embed(tokens);
        let positions = state.length..state.length + tokens.len();
        let bias = match &self.positions {
            Positions::Learned(table) => {
                add(&mut hidden, &table[positions.start * dim..positions.end * dim]);
                None
            }
            Positions::Relative(relative_bias) => Some(relative_bias.causal(positions.end)),
        };
        let width = heads.width();
        for (index, (layer, cache)) in self.layers.iter().zip(&mut state.layers).enumerate() {
            let qkv = layer.qkv_proj.forward(&layer.attention_norm.forward(&hidden));
            for row in qkv.chunks_exact(3 * width) {
                let (key, value) = row[width..].split_at(width);
                cache.push(key, value);
            }
            let output = heads.attend((&qkv, 3 * width), (cache, Mask::Causal), bias.as_ref());
            add(&mut hidden, &layer.o_proj.forward(&output));
            if let (Some(cross), Some(cache)) =
                (&layer.cross_attention, state.cross_cache.get(index))
            {
                let queries = cross.q_proj.forward(&cross.norm.forward(&hidden));
                let output = heads.attend((&queries, width), (cache, Mask::None), None);
                add(&mut hidden, &cross.o_proj.forward(&output));
                if let Some(recorded) = state.cross_queries.get_mut(index) {
                    recorded.extend(queries);
                }
            }
            let output = layer.feed_forward(&layer.ffn_norm.forward(&hidden), self.feed_forward);
            add(&mut hidden, &output);
        }
        state.length += tokens.len();
        self.norm.apply(&mut hidden);
        hidden
    }
}

impl DecoderState {
    /// Rolls the sequence back to its first `tokens` tokens.
    pub fn truncate(&mut self, tokens: usize) {
        self.layers.iter_mut().for_each(|cache| cache.truncate(tokens));
        self.length = tokens;
    }
}
