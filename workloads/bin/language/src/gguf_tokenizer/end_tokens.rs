//! The tokens that end a completion in llama.cpp, although many files do not say so.

use crate::gguf::Strings;

use super::TokenKind;

/// End tokens that some files do not even mark as control tokens.
pub const ALWAYS_CONTROL: [&str; 17] = [
    "<|eot_id|>",
    "<|eom_id|>",
    "<|im_end|>",
    "<|end|>",
    "<end_of_turn>",
    "<end_of_utterance>",
    "<|endoftext|>",
    "<|end_of_text|>",
    "<｜end▁of▁sentence｜>",
    "<|return|>",
    "<|call|>",
    "<turn|>",
    "<|tool_response>",
    // A model that fills in the middle of a file goes on to the next file with these.
    "<|fim_pad|>",
    "<|fim_repo|>",
    "<|repo_name|>",
    "<|file_sep|>",
];

/// Names that end a completion if they are control tokens. In other vocabularies they are text,
/// such as the HTML tag `</s>`.
const IF_CONTROL: [&str; 14] = [
    "</s>",
    "<eos>",
    "<|eot|>",
    "<EOT>",
    "_<EOT>",
    "[EOT]",
    "[EOS]",
    "<PAD>",
    "[PAD]",
    "<fim-pad>",
    "<fim_pad>",
    "<fim-repo>",
    "<REPO>",
    "<reponame>",
];

/// Returns the tokens that their names show to be end tokens.
pub fn named(names: &Strings, pieces: &[(Box<[u8]>, TokenKind)]) -> Vec<u32> {
    let is_end = |name: &str| ALWAYS_CONTROL.contains(&name) || IF_CONTROL.contains(&name);
    let mut ends: Vec<(u32, &str)> = (0..)
        .zip(names.iter())
        .filter(|(id, name)| pieces[*id as usize].1 == TokenKind::Control && is_end(name))
        .collect();
    // In gpt-oss, `<|end|>` ends only one of the messages of a turn.
    if ends.iter().any(|(_, name)| *name == "<|return|>") {
        ends.retain(|(_, name)| *name != "<|end|>");
    }
    ends.into_iter().map(|(id, _)| id).collect()
}
