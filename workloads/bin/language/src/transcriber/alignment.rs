//! Word timestamps, by dynamic time warping on the cross-attention of the alignment heads. The
//! method is that of OpenAI's implementation.

use hf_model::config::Config;
use hf_model::tokenizer::Tokenizer;
use runtime::Failure;
use serde_json::Value;

use crate::decoder::{Decoder, DecoderState};
use crate::math::{add, softmax};

const MEDIAN_FILTER_WIDTH: usize = 7;

/// Lower bound of a standard deviation that is a divisor.
const DEVIATION_MIN: f32 = 1e-20;

#[derive(Debug)]
pub struct Aligner {
    /// The layer and the index of each head whose attention follows the speech.
    heads: Vec<(usize, usize)>,
    filter_width: usize,
}

/// A word with its punctuation, and the indices of its tokens without trailing punctuation.
#[derive(Debug, PartialEq)]
pub struct WordTokens {
    pub text: String,
    pub start: usize,
    pub end: usize,
}

impl Aligner {
    /// Without `alignment_heads`, all heads in the upper half of the layers are used.
    pub fn load(config: &Config, generation: &Value) -> Result<Self, Failure> {
        let layers = config.count("decoder_layers")?;
        let count = config.count("decoder_attention_heads")?;
        let listed: Option<Vec<(usize, usize)>> =
            serde_json::from_value(generation["alignment_heads"].clone()).ok();
        // A distilled model can have the list of its deeper teacher.
        let exists = |(layer, head): &(usize, usize)| *layer < layers && *head < count;
        let listed = listed.filter(|heads| !heads.is_empty() && heads.iter().all(exists));
        let upper =
            (layers / 2..layers).flat_map(|layer| (0..count).map(move |head| (layer, head)));
        Ok(Self {
            heads: listed.unwrap_or_else(|| upper.collect()),
            filter_width: config
                .optional_count("median_filter_width")?
                .unwrap_or(MEDIAN_FILTER_WIDTH),
        })
    }

    /// Returns the timestamp at which each token of `text` starts, and the end of the last one.
    /// `prefix` has the special tokens before the text, and the chunk is `length` timestamps long.
    pub fn align(
        &self,
        decoder: &Decoder,
        encoded: &DecoderState,
        [prefix, text]: [&[u32]; 2],
        length: usize,
    ) -> Vec<usize> {
        // A token is heard at the position that predicts it.
        let mut matrix = vec![vec![0.0; length]; text.len() + 1];
        let tokens = [prefix, text].concat();
        for mut rows in decoder.cross_attention(&tokens, encoded.clone(), &self.heads) {
            for row in &mut rows {
                row.truncate(length);
                softmax(row);
            }
            standardize_columns(&mut rows);
            for (sums, row) in matrix.iter_mut().zip(&rows[prefix.len() - 1..]) {
                add(sums, &median_filter(row, self.filter_width));
            }
        }
        warp(&matrix)
    }
}

fn standardize_columns(rows: &mut [Vec<f32>]) {
    let count = rows.len() as f32;
    for column in 0..rows[0].len() {
        let mean = rows.iter().map(|row| row[column]).sum::<f32>() / count;
        let squares = rows.iter().map(|row| (row[column] - mean) * (row[column] - mean));
        let deviation = (squares.sum::<f32>() / count).sqrt().max(DEVIATION_MIN);
        rows.iter_mut().for_each(|row| row[column] = (row[column] - mean) / deviation);
    }
}

fn median_filter(row: &[f32], width: usize) -> Vec<f32> {
    let mut window = Vec::new();
    let median = |at: usize| {
        window.clear();
        window.extend(&row[at.saturating_sub(width / 2)..row.len().min(at + width / 2 + 1)]);
        let middle = window.len() / 2;
        *window.select_nth_unstable_by(middle, f32::total_cmp).1
    };
    (0..row.len()).map(median).collect()
}

/// Finds the monotonic path with the highest sum from the first element of a matrix to its last.
/// Returns the column at which the path enters each row.
pub fn warp(matrix: &[Vec<f32>]) -> Vec<usize> {
    // The sums have an additional first row and column.
    let mut sums = vec![vec![f32::NEG_INFINITY; matrix[0].len() + 1]; matrix.len() + 1];
    sums[0][0] = 0.0;
    let predecessor = |sums: &[Vec<f32>], row: usize, column: usize| {
        let higher = |a: (usize, usize), b: (usize, usize)| {
            if sums[b.0][b.1] > sums[a.0][a.1] { b } else { a }
        };
        higher(higher((row - 1, column - 1), (row - 1, column)), (row, column - 1))
    };
    for (row, values) in (1..).zip(matrix) {
        for (column, value) in (1..).zip(values) {
            let before = predecessor(&sums, row, column);
            sums[row][column] = sums[before.0][before.1] + value;
        }
    }
    let mut starts = vec![0; matrix.len()];
    let (mut row, mut column) = (matrix.len(), matrix[0].len());
    while row > 0 && column > 0 {
        starts[row - 1] = column - 1;
        (row, column) = predecessor(&sums, row, column);
    }
    starts
}

/// Splits tokens into words. `is_spaced` says whether the language has spaces between words;
/// otherwise each token that completes a character counts as a word.
pub fn split_words(
    tokenizer: &Tokenizer,
    tokens: &[u32],
    is_spaced: bool,
) -> Result<Vec<WordTokens>, Failure> {
    let (mut words, mut start) = (Vec::<WordTokens>::new(), 0);
    for end in 1..=tokens.len() {
        let text = tokenizer.decode(&tokens[start..end])?;
        if text.ends_with(char::REPLACEMENT_CHARACTER) && end < tokens.len() {
            continue;
        }
        let is_spoken = text.chars().any(char::is_alphanumeric);
        let is_new = text.starts_with(' ') || is_spoken && !is_spaced;
        match words.last_mut().filter(|_| !is_new) {
            Some(word) => {
                word.text += &text;
                word.end = if is_spoken { end } else { word.end };
            }
            None => words.push(WordTokens { text, start, end }),
        }
        start = end;
    }
    words.retain(|word| !word.text.trim().is_empty());
    Ok(words)
}
