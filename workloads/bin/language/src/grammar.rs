//! Constrained decoding: llguidance computes the tokens that keep a completion within a grammar.

use std::fmt;
use std::sync::Arc;

use llguidance::api::TopLevelGrammar;
use llguidance::toktrie::{ApproximateTokEnv, TokEnv, TokRxInfo, TokTrie};
use llguidance::{Matcher, ParserFactory, token_bytes_from_tokenizer_json};
use runtime::Failure;
use serde_json::{Value, json};

use crate::gguf_tokenizer::GgufTokenizer;
use crate::prompt::OutputSchema;

const BOUNDS: [&str; 4] = ["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"];

/// llguidance reads a bound as an `f64`, in which larger integers are inexact.
const BOUND_MAX: f64 = (1_u64 << 53) as f64;

/// The bytes of each token.
pub struct Vocabulary(TokEnv);

/// The position of a completion in a grammar.
#[derive(Clone)]
pub struct Constraint {
    matcher: Matcher,
    /// The field of the input that asks for the grammar.
    field: &'static str,
}

/// Returns the expression in llguidance's Lark syntax for the JSON that matches a schema.
pub fn json_rule(output: &OutputSchema) -> String {
    let mut schema = output.schema.clone().map_or_else(|| json!({ "type": "object" }), Value::from);
    let is_lenient = output.strict != Some(true);
    if is_lenient {
        remove_large_bounds(&mut schema);
    }
    // With free whitespace, a small model writes line breaks up to the token limit.
    schema["x-guidance"] = json!({
        "whitespace_flexible": false, "item_separator": ", ", "key_separator": ": ",
        "lenient": is_lenient, "coerce_one_of": is_lenient,
    });
    format!("%json {schema}")
}

/// Removes bounds such as those of a 64-bit integer, for which llguidance refuses the schema.
fn remove_large_bounds(schema: &mut Value) {
    match schema {
        Value::Array(schemas) => schemas.iter_mut().for_each(remove_large_bounds),
        Value::Object(keywords) => keywords.retain(|name, value| {
            if !["const", "enum"].contains(&&**name) {
                remove_large_bounds(value);
            }
            let is_large = value.as_f64().is_some_and(|bound| bound.abs() > BOUND_MAX);
            let is_removed = is_large && BOUNDS.contains(&&**name);
            if is_removed {
                eprintln!("note: the `{name}` {value} of a schema is too large to be enforced");
            }
            !is_removed
        }),
        _ => {}
    }
}

impl Vocabulary {
    /// Returns `None` unless the tokenizer is a BPE that can encode each byte.
    pub fn parse(tokenizer: &Value) -> Option<Self> {
        token_bytes_from_tokenizer_json(tokenizer).ok().map(Self::new)
    }

    pub fn of_gguf(tokenizer: &GgufTokenizer) -> Self {
        let marked = |(bytes, is_control): (&[u8], bool)| match is_control {
            true => [&[TokTrie::SPECIAL_TOKEN_MARKER], bytes].concat(),
            false => bytes.to_vec(),
        };
        Self::new(tokenizer.pieces().map(marked).collect())
    }

    fn new(mut tokens: Vec<Vec<u8>>) -> Self {
        // llguidance needs one end token. A model can have any number, so this is a dummy.
        let end = tokens.len() as u32;
        tokens.push(vec![]);
        let trie = TokTrie::from(&TokRxInfo::new(end + 1, end), &tokens);
        Self(Arc::new(ApproximateTokEnv::new(trie)))
    }

    pub fn bytes(&self, token: u32) -> Vec<u8> {
        self.0.tok_trie().decode(&[token])
    }

    /// Returns `None` unless the token is a control token.
    pub fn control_name(&self, token: u32) -> Option<&str> {
        let trie = self.0.tok_trie();
        let bytes = ((token as usize) < trie.vocab_size()).then(|| trie.token(token))?;
        let name = bytes.strip_prefix(&[TokTrie::SPECIAL_TOKEN_MARKER])?;
        std::str::from_utf8(name).ok().filter(|name| !name.is_empty())
    }

    /// Returns any tokens whose bytes are exactly the text.
    pub fn spell(&self, text: &str) -> Vec<u32> {
        self.0.tok_trie().greedy_tokenize(text.as_bytes())
    }

    /// Compiles a grammar in Lark syntax, for which the input's `field` asks.
    pub fn constraint(&self, grammar: String, field: &'static str) -> Result<Constraint, Failure> {
        let parser =
            ParserFactory::new(&self.0, Default::default(), &[]).and_then(|mut factory| {
                factory.quiet().limits_mut().verbose_errors = false;
                factory.create_parser(TopLevelGrammar::from_lark(grammar))
            });
        let mut constraint = Constraint { matcher: Matcher::new(parser), field };
        if let Some(error) = constraint.matcher.get_error() {
            return Err(constraint.failure(&error));
        }
        for warning in constraint.matcher.grammar_warnings() {
            eprintln!("note: a part of the schema in `{field}` is not enforced: {warning}");
        }
        Ok(constraint)
    }
}

impl fmt::Debug for Vocabulary {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        write!(formatter, "Vocabulary({} tokens)", self.0.tok_trie().vocab_size())
    }
}

impl Constraint {
    /// Returns whether the completion matches the grammar, and nothing can follow.
    pub fn is_complete(&self) -> bool {
        self.matcher.is_stopped()
    }

    /// Excludes each token that would leave the grammar.
    pub fn mask(&mut self, logits: &mut [f32], eos_tokens: &[u32]) -> Result<(), Failure> {
        let may_end = self.matcher.is_accepting().map_err(|error| self.failure(&error))?;
        let allowed = self.matcher.compute_mask().map_err(|error| self.failure(&error))?;
        let end_logit = |token: &u32| Some((*token as usize, *logits.get(*token as usize)?));
        let ends: Vec<_> = eos_tokens.iter().filter_map(end_logit).collect();
        // The last token of the mask is the dummy.
        let (known, padding) = logits.split_at_mut(logits.len().min(allowed.len() - 1));
        padding.fill(f32::NEG_INFINITY);
        for (logits, bits) in known.chunks_mut(u32::BITS as usize).zip(allowed.as_slice()) {
            match *bits {
                0 => logits.fill(f32::NEG_INFINITY),
                u32::MAX => {}
                bits => {
                    let excluded = (0..).zip(logits).filter(|(bit, _)| bits >> bit & 1 == 0);
                    excluded.for_each(|(_, logit): (u32, _)| *logit = f32::NEG_INFINITY);
                }
            }
        }
        for (token, logit) in ends {
            logits[token] = if may_end { logit } else { f32::NEG_INFINITY };
        }
        Ok(())
    }

    pub fn push(&mut self, token: u32) -> Result<(), Failure> {
        self.matcher.consume_token(token).map_err(|error| self.failure(&error))
    }

    /// Drops the lines in which llguidance quotes the grammar.
    fn failure(&self, error: &dyn fmt::Display) -> Failure {
        let error = format!("{error:#}");
        let reason = error.lines().next().unwrap_or_default();
        let reason = reason.split_once("): ").map_or(reason, |(_position, reason)| reason);
        Failure::Input(format!("`{}`: cannot enforce the schema: {reason}", self.field))
    }
}
