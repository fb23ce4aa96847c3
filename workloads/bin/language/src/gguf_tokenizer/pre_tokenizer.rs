//! Splits a text into words. A GGUF file has only the name of its regular expressions.

use regex_automata::meta::Regex;
use regex_automata::{Input, PatternID};
use runtime::Failure;

use crate::gguf::Metadata;

const GPT_2: Split =
    Split::Words(&[r"'s|'t|'re|'ve|'m|'ll|'d| ?\p{L}+| ?\p{N}+| ?[^\s\p{L}\p{N}]+"]);
const LLAMA_3: Split = Split::Words(&[LETTERS, r"|\p{N}{1,3}", SYMBOLS, LINE_BREAKS]);
const QWEN_2: Split = Split::Words(&[LETTERS, r"|\p{N}", SYMBOLS, LINE_BREAKS]);
const QWEN_35: Split = Split::Words(&[WITH_MARKS, LINE_BREAKS]);
const TEKKEN: Split = Split::Words(&[CASED, r"|\p{N}", SYMBOLS_AND_SLASHES, LINE_BREAKS]);
const GPT_4O: Split =
    Split::Words(&[CASED, CONTRACTION, r"|\p{N}{1,3}", SYMBOLS_AND_SLASHES, LINE_BREAKS]);

const LETTERS: &str = r"(?i-u:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+";
const WITH_MARKS: &str = concat!(
    r"(?i-u:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?[\p{L}\p{M}]+",
    r"|\p{N}| ?[^\s\p{L}\p{M}\p{N}]+[\r\n]*",
);
const CASED: &str = concat!(
    r"(?:[^\r\n\p{L}\p{N}]?[\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}]*[\p{Ll}\p{Lm}\p{Lo}\p{M}]+",
    r"|[^\r\n\p{L}\p{N}]?[\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}]+[\p{Ll}\p{Lm}\p{Lo}\p{M}]*)",
);
const CONTRACTION: &str = r"(?i-u:'s|'t|'re|'ve|'m|'ll|'d)?";
const SYMBOLS: &str = r"| ?[^\s\p{L}\p{N}]+[\r\n]*";
const SYMBOLS_AND_SLASHES: &str = r"| ?[^\s\p{L}\p{N}]+[\r\n/]*";
const LINE_BREAKS: &str = r"|\s*[\r\n]+";

/// The splits of a file that names none.
const DEFAULT: Rules = Rules::plain(&[
    Split::Matches(r"[\p{P}$+<=>^~|]+"),
    GPT_2,
    Split::Matches(r"\p{N}+"),
    Split::Matches("[0-9]{3}"),
]);

/// The values of `tokenizer.ggml.pre`.
const RULES: [(&str, Rules); 10] = [
    ("default", DEFAULT),
    ("gpt-2 phi-2 mpt olmo", Rules::plain(&[GPT_2])),
    ("smollm starcoder refact command-r", Rules::plain(&[Split::Matches(r"\p{N}"), GPT_2])),
    ("llama-bpe llama3 llama-v3 falcon3", Rules { splits: &[LLAMA_3], is_like_llama_3: true }),
    ("dbrx smaug-bpe", Rules::plain(&[LLAMA_3])),
    ("qwen2 deepseek-r1-qwen stablelm2", Rules::plain(&[QWEN_2])),
    ("qwen35", Rules::plain(&[QWEN_35])),
    ("tekken pixtral", Rules { splits: &[TEKKEN], is_like_llama_3: true }),
    ("gpt-4o", Rules::plain(&[GPT_4O])),
    (
        "deepseek-coder",
        Rules::plain(&[
            Split::Matches(r"[\r\n]"),
            Split::Matches(r"\s?\p{L}+"),
            Split::Matches(r"\s?\p{P}+"),
            Split::Matches(r"[\u4e00-\u9fa5\u0800-\u4e00\uac00-\ud7ff]+"),
            Split::Matches(r"\p{N}"),
        ]),
    ),
];

#[derive(Clone, Copy)]
struct Rules {
    splits: &'static [Split],
    /// Whether the tokenizer ignores merges, and adds a BOS token by default.
    is_like_llama_3: bool,
}

/// One pass over the words so far. Each match is a word, and so is the text between two matches.
#[derive(Clone, Copy)]
enum Split {
    Matches(&'static str),
    /// The parts of an expression that goes on with `|\s+(?!\S)|\s+`.
    Words(&'static [&'static str]),
}

#[derive(Debug)]
pub struct PreTokenizer {
    splits: Vec<Regex>,
    /// Whether a word in the vocabulary is one token, even if no merges lead to it.
    pub ignores_merges: bool,
    pub adds_bos_by_default: bool,
}

impl Rules {
    const fn plain(splits: &'static [Split]) -> Self {
        Self { splits, is_like_llama_3: false }
    }
}

impl PreTokenizer {
    pub fn load(metadata: &mut Metadata) -> Result<Self, Failure> {
        let rules = metadata.take_choice("tokenizer.ggml.pre", &RULES)?.unwrap_or(DEFAULT);
        let compile = |split: &Split| {
            let regex = match split {
                Split::Matches(pattern) => Regex::new(pattern),
                Split::Words(parts) => Regex::new_many(&[&parts.concat(), r"\s+"]),
            };
            regex.expect("a test compiles each expression")
        };
        let pre_tokenizer = Self {
            splits: rules.splits.iter().map(compile).collect(),
            ignores_merges: rules.is_like_llama_3,
            adds_bos_by_default: rules.is_like_llama_3,
        };
        // The automata are built lazily. This puts their usual states into the snapshot.
        let ascii = || ('\t'..='\n').chain(' '..='~');
        let sample = " \n'.1aA".chars().flat_map(|one| ascii().flat_map(move |it| [one, it, it]));
        pre_tokenizer.split(&sample.collect::<String>());
        Ok(pre_tokenizer)
    }

    pub fn split<'a>(&self, text: &'a str) -> Vec<&'a str> {
        self.splits.iter().fold(vec![text], |parts, regex| {
            let mut words = vec![];
            parts.into_iter().for_each(|part| split(regex, part, &mut words));
            words.retain(|word| !word.is_empty());
            words
        })
    }
}

fn split<'a>(regex: &Regex, text: &'a str, words: &mut Vec<&'a str>) {
    let mut start = 0;
    while let Some(found) = regex.search(&Input::new(text).range(start..)) {
        let mut end = found.end();
        // The lookahead: whitespace leaves its last character to the word after it.
        if found.pattern() != PatternID::ZERO && end < text.len() {
            let last = text.floor_char_boundary(end - 1);
            end = if last > found.start() { last } else { end };
        }
        words.extend([&text[start..found.start()], &text[found.start()..end]]);
        start = end;
    }
    words.push(&text[start..]);
}
