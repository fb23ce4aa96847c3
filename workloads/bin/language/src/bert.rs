//! BERT and related encoder-only models.

mod architectures;
pub mod from_gguf;

use hf_model::config::Config;
use hf_model::tokenizer::Window;
use runtime::Failure;

use crate::encoder::{Encoder, Sequence};
use crate::math::{Norm, add};
use crate::position_bias::RelativePositionBias;
use crate::quantized::QuantizedMatrix;
use crate::weights::Weights;

/// Tokens in one packed batch. Larger batches need more memory and are no faster.
const BATCH_TOKENS: usize = 1024;

#[derive(Debug)]
pub struct Bert {
    pub dim: usize,
    word_embeddings: QuantizedMatrix,
    position_embeddings: Vec<f32>,
    type_embeddings: Vec<f32>,
    norm: Norm,
    encoder: Encoder,
    relative_bias: Option<RelativePositionBias>,
    /// Position ID of the first token.
    position_offset: usize,
    /// Maximum number of tokens in a sequence.
    pub context_length: usize,
}

impl Bert {
    pub fn load(weights: &Weights, config: &Config) -> Result<Self, Failure> {
        architectures::load(weights, config)
    }

    pub fn vocab_size(&self) -> usize {
        self.word_embeddings.rows()
    }

    /// Returns the last hidden states of each window.
    pub fn hidden_states(&self, windows: &[Window]) -> Vec<Vec<f32>> {
        let (mut outputs, mut rest) = (Vec::with_capacity(windows.len()), windows);
        while !rest.is_empty() {
            let mut tokens = 0;
            let fits = |window: &&Window| {
                tokens += window.tokens.len();
                tokens <= BATCH_TOKENS
            };
            let (batch, later) = rest.split_at(rest.iter().take_while(fits).count().max(1));
            outputs.extend(self.forward_batch(batch));
            rest = later;
        }
        outputs
    }

    fn forward_batch(&self, windows: &[Window]) -> Vec<Vec<f32>> {
        let dim = self.dim;
        let mut hidden = vec![];
        for window in windows {
            let start = hidden.len();
            hidden.extend(
                &self.position_embeddings[self.position_offset * dim..]
                    [..window.tokens.len() * dim],
            );
            let tokens = window.tokens.iter().zip(&window.type_ids);
            for ((token, type_id), row) in tokens.zip(hidden[start..].chunks_exact_mut(dim)) {
                self.word_embeddings.add_row(*token as usize, row);
                if let Some(embedding) =
                    self.type_embeddings.chunks_exact(dim).nth(*type_id as usize)
                {
                    add(row, embedding);
                }
            }
        }
        self.norm.apply(&mut hidden);
        let sequence = |window: &Window| {
            let tokens = window.tokens.len();
            let bias = self.relative_bias.as_ref().map(|bias| bias.bidirectional(tokens));
            Sequence { tokens, bias }
        };
        self.encoder.apply(&mut hidden, &windows.iter().map(sequence).collect::<Vec<_>>());
        let mut hidden = hidden.into_iter();
        windows
            .iter()
            .map(|window| hidden.by_ref().take(window.tokens.len() * dim).collect())
            .collect()
    }
}
