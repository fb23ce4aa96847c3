//! The neural network of a model, which maps tokens to next-token logits.

use std::path::Path;

use hf_model::config::Config;
use runtime::Failure;

use crate::decoder::{Decoder, DecoderState, gpt2, t5};
use crate::graph::HostDecoder;
use crate::llama;
use crate::weights::Weights;

#[derive(Debug)]
pub enum Network {
    /// The Llama family.
    Host(Box<HostDecoder>),
    /// GPT-2, or T5 with its encoder.
    Guest(Box<Decoder>, Option<Box<t5::T5Encoder>>),
}

impl Network {
    pub fn load(assets: &Path, config: &Config) -> Result<Self, Failure> {
        Ok(match config.text("model_type") {
            "gpt2" => Self::Guest(gpt2::load(&Weights::open(assets)?, config)?.into(), None),
            "t5" | "mt5" => {
                let (encoder, decoder) = t5::load(&Weights::open(assets)?, config)?;
                Self::Guest(decoder.into(), Some(encoder.into()))
            }
            _ => Self::Host(llama::load_transformers(assets, config)?.into()),
        })
    }

    pub fn vocab_size(&self) -> usize {
        match self {
            Self::Host(decoder) => decoder.vocab_size,
            Self::Guest(decoder, _) => decoder.vocab_size(),
        }
    }

    /// Returns the maximum number of tokens in a sequence.
    pub fn context_length(&self) -> usize {
        match self {
            Self::Host(decoder) => decoder.context_length,
            Self::Guest(decoder, _) => decoder.context_length,
        }
    }

    pub fn has_encoder(&self) -> bool {
        matches!(self, Self::Guest(_, Some(_)))
    }

    /// Returns the next-token logits for each of the last `outputs` tokens. The tokens before those
    /// must be the same as in the last call with `state`, as far as that had any.
    pub fn logits(
        &self,
        tokens: &[u32],
        outputs: usize,
        state: &mut DecoderState,
    ) -> Result<Vec<f32>, Failure> {
        match self {
            Self::Host(decoder) => decoder.logits(tokens, outputs),
            Self::Guest(decoder, _) => {
                state.truncate(state.length.min(tokens.len() - outputs));
                let new = &tokens[state.length..];
                let hidden = decoder.forward(new, state);
                Ok(decoder.logits(&hidden[hidden.len() / new.len() * (new.len() - outputs)..]))
            }
        }
    }
}
