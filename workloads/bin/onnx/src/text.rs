//! Makes the tensors that a model takes from a text, by the file `tokenizer.json` of a model on a
//! hub.

use std::path::{Path, PathBuf};

use serde_json::Value;
use tokenizers::utils::truncation::{TruncationParams, truncate_encodings};
use tokenizers::{Encoding, PostProcessor as _, Tokenizer};
use tract_onnx::prelude::*;

use crate::failure::{Failure, note};
use crate::model::{Declaration, Port, asset, settings};
use crate::number;
use crate::request::Text;

/// Larger limits mean that there is none. Transformers writes 1e30.
const TOKENS_MAX: f64 = 1e6;

/// Names of the token that fills the inputs of a model for one length.
const FILLERS: [&str; 3] = ["[PAD]", "<pad>", "<|endoftext|>"];

/// Models whose positions begin behind that of the token that fills a batch, as in RoBERTa.
const LATE_POSITIONS: &[&str] = &[
    "camembert",
    "data2vec-text",
    "esm",
    "ibert",
    "layoutlmv3",
    "lilt",
    "longformer",
    "luke",
    "markuplm",
    "mpnet",
    "roberta",
    "roberta-prelayernorm",
    "xlm-roberta",
    "xlm-roberta-xl",
    "xmod",
];

#[derive(Debug)]
pub struct TextReader {
    tokenizer: Tokenizer,
    /// Number of the token behind the end of a text.
    filler: u32,
    /// The most tokens, with those of the text's ends.
    limit: Option<usize>,
    truncation: TruncationParams,
    prompt: Prompt,
    is_lower_case: bool,
}

/// What stands before each text, by default.
#[derive(Debug, Default)]
struct Prompt {
    text: String,
    tokens: usize,
}

/// Numbers of tokens in a question.
#[derive(Clone, Copy, Debug)]
pub struct TextTokens {
    pub count: usize,
    /// How many of them, at the beginning, are those of the prompt.
    pub prompt: usize,
    /// Whether they are those of two texts.
    pub is_pair: bool,
}

/// Use of an input: the property of each token that its numbers stand for.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Role {
    Id,
    /// 1 for a token, and 0 behind the end of the text.
    IsToken,
    /// 0 for the first of two texts.
    Text,
    Position,
}

/// Parts of names that exporters give to inputs. The first that fits decides.
const ROLES: &[(&str, Role)] = &[
    ("mask", Role::IsToken),
    ("type", Role::Text),
    ("segment", Role::Text),
    ("position", Role::Position),
    ("ids", Role::Id),
    ("tokens", Role::Id),
];

impl Role {
    fn of(port: &Port, model: &Declaration) -> Option<Self> {
        let name = port.name.to_lowercase();
        let named = ROLES.iter().find(|(part, _)| name.contains(part)).map(|(_, role)| *role);
        named.or((model.inputs.len() == 1).then_some(Self::Id))
    }
}

/// Returns the path of the tokenizer. Assets without names follow the model in any order.
pub fn tokenizer(assets: &Path) -> Option<PathBuf> {
    let is_tokenizer = |path: &PathBuf| {
        let content = std::fs::read(path).unwrap_or_default();
        content.starts_with(b"{") && content.windows(14).any(|part| part == b"\"added_tokens\"")
    };
    let nameless = || ["1", "2"].map(|name| assets.join(name)).into_iter().find(is_tokenizer);
    asset(assets, "tokenizer", &["json"], None).or_else(nameless)
}

impl TextReader {
    /// Returns `None` if there is no tokenizer.
    pub fn read(assets: &Path, model: &Declaration, text: &Text) -> Result<Option<Self>, Failure> {
        let Some(file) = tokenizer(assets) else { return Ok(None) };
        let unfit = |reason: String| {
            Failure::Request(format!("the asset `tokenizer` is no usable tokenizer.json: {reason}"))
        };
        let bytes = std::fs::read(file).map_err(|error| unfit(error.to_string()))?;
        let mut tokenizer =
            Tokenizer::from_bytes(bytes).map_err(|error| unfit(error.to_string()))?;
        let named = || FILLERS.iter().find_map(|name| tokenizer.token_to_id(name));
        let filler = tokenizer.get_padding().map(|padding| padding.pad_id).or_else(named);
        let filler = filler.unwrap_or_default();
        let truncation = tokenizer.get_truncation().cloned();
        let left_over = truncation.as_ref().map(|truncation| truncation.max_length);
        let limit = text.tokens.or_else(|| stated_limit(assets, left_over));
        let limit = model.inputs.iter().filter_map(length).chain(positions(assets)).chain(limit);
        let limit = limit.min();
        let added = added(&tokenizer, false);
        if let Some(limit) = limit.filter(|limit| *limit <= added) {
            return Err(Failure::Request(format!(
                "{limit} tokens are too few for a text; {added} are those of its ends"
            )));
        }
        tokenizer.with_truncation(None).map_err(|error| unfit(error.to_string()))?;
        // Tokens that only fill a batch would cost time.
        tokenizer.with_padding(None);
        let truncation = TruncationParams { stride: 0, ..truncation.unwrap_or_default() };
        let is_lower_case = settings(assets, "sentence_bert_config")["do_lower_case"] == true;
        let prompt = Prompt::read(assets, &tokenizer).map_err(|error| unfit(error.to_string()))?;
        Ok(Some(Self { tokenizer, filler, limit, truncation, prompt, is_lower_case }))
    }

    /// Returns a tensor for each input of the model, by its name, and the number of tokens.
    pub fn tensors(
        &self,
        input: &[u8],
        model: &Declaration,
    ) -> Result<(Vec<(String, Tensor)>, TextTokens), Failure> {
        let (first, second) = texts(input)?;
        let tokens = self
            .tokens(self.prompt.text.clone() + &first, second.as_deref())
            .map_err(|error| Failure::Slice(format!("the text has no tokens: {error}")))?;
        let count = tokens.len();
        let tensor = |port: &Port| {
            let role = Role::of(port, model).ok_or_else(|| {
                Failure::Slice(format!(
                    "the model also takes `{}`, which a text does not have; send tensors in an \
                     .npz",
                    port.name
                ))
            })?;
            let numbers: Vec<i64> = (0..length(port).unwrap_or(count))
                .map(|at| match role {
                    Role::Id => i64::from(*tokens.get_ids().get(at).unwrap_or(&self.filler)),
                    Role::IsToken => i64::from(at < count),
                    Role::Text => i64::from(*tokens.get_type_ids().get(at).unwrap_or(&0)),
                    Role::Position => at as i64,
                })
                .collect();
            let tensor = Tensor::from_shape(&[1, numbers.len()], &numbers);
            let tensor = tensor.map_err(|error| Failure::Slice(error.to_string()))?;
            Ok((port.name.clone(), number::converted(tensor, port.datum, &port.name)?))
        };
        let tensors = model.inputs.iter().map(tensor).collect::<Result<_, Failure>>()?;
        Ok((tensors, TextTokens { count, prompt: self.prompt.tokens, is_pair: second.is_some() }))
    }

    /// Returns the tokens of a text, or of two. If there are too many, says so and leaves out the
    /// last ones.
    fn tokens(&self, first: String, second: Option<&str>) -> tokenizers::Result<Encoding> {
        let encode = |text: &str| match self.is_lower_case {
            true => self.tokenizer.encode_fast(text.to_lowercase(), false),
            false => self.tokenizer.encode_fast(text, false),
        };
        let mut first = encode(&first)?;
        let mut second = second.map(encode).transpose()?;
        if let Some(second) = &mut second {
            second.set_type_ids(vec![1; second.len()]);
        }
        let added = added(&self.tokenizer, second.is_some());
        let all = first.len() + second.as_ref().map_or(0, Encoding::len) + added;
        if let Some(limit) = self.limit.filter(|limit| *limit < all) {
            let max_length = limit.saturating_sub(added);
            let truncation = TruncationParams { max_length, ..self.truncation.clone() };
            (first, second) = truncate_encodings(first, second, &truncation)?;
            note(&format!(
                "the text has {all} tokens, and the model reads {limit}; the rest is cut off"
            ));
        }
        self.tokenizer.post_process(first, second, true)
    }
}

impl Prompt {
    /// Reads the prompt that sentence-transformers puts before each text if nobody names one.
    fn read(assets: &Path, tokenizer: &Tokenizer) -> tokenizers::Result<Self> {
        let settings = settings(assets, "config_sentence_transformers");
        let name = settings["default_prompt_name"].as_str().unwrap_or_default();
        let text = settings["prompts"][name].as_str().unwrap_or_default().to_string();
        if text.is_empty() {
            return Ok(Self::default());
        }
        let tokens = tokenizer.encode_fast(text.trim(), true)?;
        // The end of a text stands behind the text, and not behind its prompt.
        let has_end = tokens.get_special_tokens_mask().last() == Some(&1);
        Ok(Self { text, tokens: tokens.len() - usize::from(has_end) })
    }
}

/// Returns the number of tokens that stand at the ends of a text, or of two.
fn added(tokenizer: &Tokenizer, is_pair: bool) -> usize {
    tokenizer.get_post_processor().map_or(0, |ends| ends.added_tokens(is_pair))
}

/// Returns the most tokens that the files of a model name. `left_over` is from the training of the
/// tokenizer, and counts only if no other file has a limit.
fn stated_limit(assets: &Path, left_over: Option<usize>) -> Option<usize> {
    let limit = |name, key| settings(assets, name)[key].as_f64().filter(|limit| *limit >= 1.0);
    let limit = limit("sentence_bert_config", "max_seq_length")
        .or_else(|| limit("tokenizer_config", "model_max_length"));
    match limit {
        Some(limit) => (limit < TOKENS_MAX).then_some(limit as usize),
        None => left_over,
    }
}

/// Returns the number of tokens for which a model has learned positions.
fn positions(assets: &Path) -> Option<usize> {
    let config = settings(assets, "config");
    let positions = usize::try_from(config["max_position_embeddings"].as_u64()?).ok()?;
    let is_late = config["model_type"].as_str().is_some_and(|kind| LATE_POSITIONS.contains(&kind));
    let first = if is_late { config["pad_token_id"].as_u64().unwrap_or(1) as usize + 1 } else { 0 };
    positions.checked_sub(first).filter(|positions| *positions > 0)
}

/// Reads one text, or two in JSON, as the service of a model hub takes them.
fn texts(input: &[u8]) -> Result<(String, Option<String>), Failure> {
    let text = text(input)?;
    let pair: Value = match text.starts_with('{') {
        true => serde_json::from_str(&text).unwrap_or_default(),
        false => Value::Null,
    };
    Ok(match (&pair["text"], &pair["text_pair"]) {
        (Value::String(first), Value::String(second)) => (first.clone(), Some(second.clone())),
        _ => (text, None),
    })
}

/// Returns the number of tokens that an input takes, if the model does not leave it open.
fn length(port: &Port) -> Option<usize> {
    match port.shape.as_deref()? {
        [_, tokens] => *tokens,
        _ => None,
    }
}

/// Reads text as people save it, with the ends of lines as on Unix, and without space around it.
/// Libraries for Python do so, too.
fn text(bytes: &[u8]) -> Result<String, Failure> {
    let units = |from: fn([u8; 2]) -> u16| -> Vec<u16> {
        bytes[2..].chunks(2).map(|pair| from([pair[0], *pair.get(1).unwrap_or(&0)])).collect()
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => String::from_utf16(&units(u16::from_le_bytes)).ok(),
        [0xfe, 0xff, ..] => String::from_utf16(&units(u16::from_be_bytes)).ok(),
        _ => std::str::from_utf8(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes))
            .ok()
            .map(str::to_string),
    };
    let text = text.filter(|text| !text.contains('\0')).ok_or_else(|| {
        Failure::Slice("the slice is no text in UTF-8; save it as UTF-8, or convert it".into())
    })?;
    match text.trim() {
        "" => Err(Failure::Slice("the text is empty; write something in it".into())),
        text => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
    }
}
