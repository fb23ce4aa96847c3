//! Models that read a whole text at once: BERT and its relatives.

mod family;

use crate::config::Config;
use crate::encoder::{Encoder, Whole};
use crate::failure::Failure;
use crate::float::{Norm, add};
use crate::matrix::Matrix;
use crate::nearness::Nearness;
use crate::tensors::Tensors;
use crate::words::Part;

/// Tokens that are read together. More need more memory, and are no faster.
const TOKENS_AT_ONCE: usize = 1024;

#[derive(Debug)]
pub struct Reader {
    pub width: usize,
    /// A vector for each word, each position, and the first and the second text.
    words: Matrix,
    positions: Vec<f32>,
    texts: Vec<f32>,
    norm: Norm,
    encoder: Encoder,
    nearness: Option<Nearness>,
    /// Number of the first position.
    first: usize,
    /// Most tokens of a text.
    pub context: usize,
}

impl Reader {
    pub fn read(tensors: &mut Tensors, config: &Config) -> Result<Self, Failure> {
        family::read(tensors, config)
    }

    pub fn vocabulary(&self) -> usize {
        self.words.rows()
    }

    /// Returns for each part of a text a row for each token.
    pub fn vectors(&self, parts: &[Part]) -> Vec<Vec<f32>> {
        let (mut vectors, mut rest) = (Vec::with_capacity(parts.len()), parts);
        while !rest.is_empty() {
            let mut tokens = 0;
            let fits = |part: &&Part| {
                tokens += part.tokens.len();
                tokens <= TOKENS_AT_ONCE
            };
            let (together, later) = rest.split_at(rest.iter().take_while(fits).count().max(1));
            vectors.extend(self.vectors_together(together));
            rest = later;
        }
        vectors
    }

    fn vectors_together(&self, parts: &[Part]) -> Vec<Vec<f32>> {
        let width = self.width;
        let mut rows = vec![];
        for part in parts {
            let start = rows.len();
            rows.extend(&self.positions[self.first * width..][..part.tokens.len() * width]);
            let tokens = part.tokens.iter().zip(&part.texts);
            for ((token, text), row) in tokens.zip(rows[start..].chunks_exact_mut(width)) {
                self.words.add_row(*token as usize, row);
                if let Some(vector) = self.texts.chunks_exact(width).nth(*text as usize) {
                    add(row, vector);
                }
            }
        }
        self.norm.apply(&mut rows);
        let whole = |part: &Part| {
            let tokens = part.tokens.len();
            let nearby = self.nearness.as_ref().map(|nearness| nearness.of_all(tokens));
            Whole { tokens, nearby }
        };
        self.encoder.apply(&mut rows, &parts.iter().map(whole).collect::<Vec<_>>());
        let mut rows = rows.into_iter();
        parts.iter().map(|part| rows.by_ref().take(part.tokens.len() * width).collect()).collect()
    }
}
