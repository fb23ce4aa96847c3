//! Language models: they read tokens, and give each word a score for the next place.
//!
//! Reading a text at once gives the same bits as reading it token by token, so a whole answer can
//! be checked in one pass.

mod gpt2;
mod llama;
pub mod t5;
pub mod whisper;

use std::path::Path;

use crate::attention::{Heads, Sight};
use crate::config::Config;
use crate::failure::Failure;
use crate::float::{Norm, add};
use crate::layer::{Layer, Middle};
use crate::matrix::{FineMatrix, Matrix};
use crate::nearness::Nearness;
use crate::rotation::Rotation;
use crate::seen::Seen;
use crate::tensors::Tensors;

/// Tokens that are read at once. More need more memory, and are no faster.
const TOKENS_AT_ONCE: usize = 64;

#[derive(Debug)]
enum Positions {
    /// A vector for each position.
    Vectors(Vec<f32>),
    Rotation(Rotation),
    Nearness(Nearness),
}

/// The vector of each word, and what gives each word its score. Many models use one for both.
#[derive(Debug)]
enum Words {
    Shared(FineMatrix),
    Apart { vectors: Matrix, scores: FineMatrix },
}

#[derive(Debug)]
pub struct Decoder {
    width: usize,
    heads: Heads,
    middle: Middle,
    words: Words,
    positions: Positions,
    layers: Vec<Layer>,
    norm: Norm,
    /// Most tokens of a text.
    pub context: usize,
}

/// What a model keeps of the tokens that it has read.
#[derive(Clone, Debug, Default)]
pub struct Text {
    layers: Vec<Seen>,
    /// What an encoder has heard, for each layer.
    heard: Vec<Seen>,
    pub length: usize,
}

impl Decoder {
    /// Reads a model of the families Llama, Qwen and GPT-2.
    pub fn read(assets: &Path, config: &Config) -> Result<Self, Failure> {
        let mut tensors = Tensors::open(assets)?;
        match config.text("model_type") {
            "gpt2" => gpt2::read(&mut tensors, config),
            _ => llama::read(&mut tensors, config),
        }
    }

    pub fn vocabulary(&self) -> usize {
        match &self.words {
            Words::Shared(words) => words.rows(),
            Words::Apart { scores, .. } => scores.rows(),
        }
    }

    /// Begins a text about what an encoder has heard: a row for each moment.
    pub fn listen(&self, rows: &[f32]) -> Text {
        let width = self.heads.key_width();
        let hear = |layer: &Layer| {
            let cross = layer.cross.as_ref()?;
            let mut heard = Seen::new(&self.heads);
            for row in cross.keys_and_values.times(rows).chunks_exact(2 * width) {
                heard.push(&row[..width], &row[width..]);
            }
            Some(heard)
        };
        Text { heard: self.layers.iter().filter_map(hear).collect(), ..Text::default() }
    }

    /// Reads the next tokens of a text. Returns a vector for each.
    pub fn read_tokens(&self, tokens: &[u32], text: &mut Text) -> Vec<f32> {
        text.layers.resize_with(self.layers.len(), || Seen::new(&self.heads));
        let parts = tokens.chunks(TOKENS_AT_ONCE);
        parts.flat_map(|tokens| self.read_part(tokens, text)).collect()
    }

    /// Returns a score for each word, after each vector.
    pub fn scores(&self, vectors: &[f32]) -> Vec<f32> {
        match &self.words {
            Words::Shared(words) => words.times(vectors),
            Words::Apart { scores, .. } => scores.times(vectors),
        }
    }

    /// Returns the scores after the last of the vectors.
    pub fn last_scores(&self, vectors: &[f32]) -> Vec<f32> {
        self.scores(&vectors[vectors.len() - self.width..])
    }

    /// Returns the vector of each token, before any layer.
    fn vectors(&self, tokens: &[u32]) -> Vec<f32> {
        let mut rows = vec![0.0; tokens.len() * self.width];
        for (token, row) in tokens.iter().zip(rows.chunks_exact_mut(self.width)) {
            match &self.words {
                Words::Shared(words) => words.add_row(*token as usize, row),
                Words::Apart { vectors, .. } => vectors.add_row(*token as usize, row),
            }
        }
        rows
    }

    fn read_part(&self, tokens: &[u32], text: &mut Text) -> Vec<f32> {
        let (width, heads) = (self.width, &self.heads);
        let mut rows = self.vectors(tokens);
        let positions = text.length..text.length + tokens.len();
        let turns: Vec<_> = match &self.positions {
            Positions::Vectors(vectors) => {
                add(&mut rows, &vectors[positions.start * width..positions.end * width]);
                vec![]
            }
            Positions::Rotation(rotation) => positions.map(|at| rotation.turn(at)).collect(),
            Positions::Nearness(_) => vec![],
        };
        let nearby = match &self.positions {
            Positions::Nearness(nearness) => {
                Some(nearness.of_those_before(text.length + tokens.len()))
            }
            _ => None,
        };
        let (queries, keys) = (heads.query_width(), heads.key_width());
        for (index, (layer, seen)) in self.layers.iter().zip(&mut text.layers).enumerate() {
            let mut attention = layer.attention.times(&layer.attention_norm.of(&rows));
            let row_width = queries + 2 * keys;
            for (at, row) in attention.chunks_exact_mut(row_width).enumerate() {
                let (query, rest) = row.split_at_mut(queries);
                let (key, value) = rest.split_at_mut(keys);
                if let Some([of_queries, of_keys]) = &layer.head_norms {
                    of_queries.apply(query);
                    of_keys.apply(key);
                }
                if let Some(turn) = turns.get(at) {
                    turn.apply(query);
                    turn.apply(key);
                }
                seen.push(key, value);
            }
            let found =
                heads.attend((&attention, row_width), (seen, Sight::Before), nearby.as_ref());
            add(&mut rows, &layer.attention_out.times(&found));
            if let (Some(cross), Some(heard)) = (&layer.cross, text.heard.get(index)) {
                let asked = cross.queries.times(&cross.norm.of(&rows));
                let found = heads.attend((&asked, queries), (heard, Sight::All), None);
                add(&mut rows, &cross.out.times(&found));
            }
            let found = layer.think(&layer.inner_norm.of(&rows), self.middle);
            add(&mut rows, &found);
        }
        text.length += tokens.len();
        self.norm.apply(&mut rows);
        rows
    }
}

impl Text {
    /// Forgets the last tokens.
    pub fn truncate(&mut self, tokens: usize) {
        self.layers.iter_mut().for_each(|seen| seen.truncate(tokens));
        self.length = tokens;
    }
}
