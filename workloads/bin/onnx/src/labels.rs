//! Class labels: from the asset `labels`, from `config.json`, or from the model's metadata.

use std::collections::BTreeMap;
use std::path::Path;

use hf_model::text::decode_lossy;
use runtime::Failure;

use crate::model::{ModelInfo, asset_or_position};

/// Metadata keys under which exporters store labels.
const METADATA_KEYS: [&str; 4] = ["names", "labels", "classes", "id2label"];

/// Keys of the labels in `config.json`.
const NAMES_IN_CONFIG: [&str; 2] = ["\"id2label\"", "\"label2id\""];

/// The label of each class index.
#[derive(Debug)]
pub struct Labels {
    names: BTreeMap<usize, String>,
    /// Whether the user supplied the labels.
    is_asset: bool,
}

impl Labels {
    /// Loads the labels. Among unnamed assets, they are the one at `position`.
    pub fn read(info: &ModelInfo, assets: &Path, position: usize) -> Result<Self, Failure> {
        let metadata = || METADATA_KEYS.iter().find_map(|key| info.metadata.get(*key));
        let config = || {
            let config = decode_lossy(&hf_model::assets::json_bytes(assets, "config")?);
            Some(config).filter(|config| in_config(config).is_some())
        };
        let file = asset_or_position(assets, "labels", &["txt", "json"], position);
        let is_asset = file.is_some();
        let unreadable = |error| Failure::Usage(format!("cannot read the labels: {error}"));
        let text = match file {
            Some(file) => decode_lossy(&std::fs::read(file).map_err(unreadable)?),
            None => config().or_else(|| metadata().cloned()).unwrap_or_default(),
        };
        let mut names = parse(&text);
        if names.is_empty() && !is_asset {
            names = info.classes.iter().cloned().enumerate().collect();
        }
        Ok(Self { names, is_asset })
    }

    pub fn len(&self) -> usize {
        self.names.len()
    }

    /// Returns the labels for this number of classes. Indices may start at 1. User-supplied labels
    /// must match the number of classes.
    pub fn for_classes(&self, classes: usize) -> Result<BTreeMap<usize, String>, Failure> {
        let Self { names, is_asset } = self;
        let counts_from_one = !names.contains_key(&0) && names.contains_key(&classes);
        let first = usize::from(counts_from_one);
        let names: BTreeMap<usize, String> =
            names.iter().map(|(index, name)| (index - first, name.clone())).collect();
        if !is_asset || (names.len() == classes && names.keys().all(|index| *index < classes)) {
            return Ok(names);
        }
        let has = names.len();
        Err(Failure::Usage(format!(
            "the asset `labels` has {has} labels, but the model has {classes} classes; write one \
             label per line, in class order or with its index: `0: cat`"
        )))
    }
}

/// Returns the label map in the text of `config.json`.
fn in_config(text: &str) -> Option<&str> {
    let behind = |key: &&str| text.split_once(*key).map(|(_, rest)| rest);
    let names = NAMES_IN_CONFIG.iter().find_map(behind)?;
    Some(names.split_once('}').map_or(names, |(names, _)| names))
}

/// Parses one label per line, optionally with its index, or a list or map in JSON or Python syntax.
fn parse(text: &str) -> BTreeMap<usize, String> {
    let text = text.trim();
    if let Some(names) = in_config(text) {
        return quoted(names);
    }
    if text.starts_with(['{', '[']) {
        return quoted(text);
    }
    let names: Vec<&str> = text.lines().map(str::trim).filter(|name| !name.is_empty()).collect();
    numbered(&names, index_first)
        .or_else(|| numbered(&names, index_last))
        .unwrap_or_else(|| names.iter().map(ToString::to_string).enumerate().collect())
}

/// Parses lines of a label and an index, after an optional header. Returns `None` unless every line
/// has a distinct index.
fn numbered(
    lines: &[&str],
    pair: impl Fn(&str) -> Option<(usize, &str)>,
) -> Option<BTreeMap<usize, String>> {
    let pair = |line: &&str| {
        let (index, name) = pair(line)?;
        Some((index, name.trim().trim_matches('"').to_string()))
    };
    let lines = &lines[usize::from(pair(lines.first()?).is_none())..];
    let names: BTreeMap<usize, String> = lines.iter().map(pair).collect::<Option<_>>()?;
    (names.len() == lines.len() && names.len() > 1).then_some(names)
}

const SEPARATORS: [char; 4] = [':', ',', ';', '\t'];

/// Parses `0: cat` or `0,cat`.
fn index_first(line: &str) -> Option<(usize, &str)> {
    let (index, name) = line.split_once(SEPARATORS)?;
    Some((index.trim().parse().ok()?, name))
}

/// Parses `cat: 0` or `cat,0`.
fn index_last(line: &str) -> Option<(usize, &str)> {
    let (name, index) = line.rsplit_once(SEPARATORS)?;
    Some((index.trim().parse().ok()?, name))
}

/// Parses a list of quoted labels, or a map between indices and labels in either direction. Of
/// several labels for one index, the last is the most readable.
fn quoted(text: &str) -> BTreeMap<usize, String> {
    let is_map = !text.starts_with('[');
    let mut names = BTreeMap::new();
    let mut key = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(|next: char| next.is_ascii_digit() || "'\"".contains(next)) {
        rest = &rest[start..];
        let is_quoted = rest.starts_with(['\'', '"']);
        let (token, after) = if is_quoted { string(rest) } else { digits(rest) };
        rest = after;
        if !is_map {
            names.insert(names.len(), token);
        } else if after.trim_start().starts_with(':') {
            key = token;
        } else {
            let (index, name) = if is_quoted { (&key, &token) } else { (&token, &key) };
            if let Ok(index) = index.parse() {
                names.insert(index, name.clone());
            }
        }
    }
    names
}

/// Splits off a quoted string, without its quotes.
fn string(text: &str) -> (String, &str) {
    let quote = text.chars().next();
    let mut token = String::new();
    let mut escaped = false;
    for (at, next) in text.char_indices().skip(1) {
        match next {
            '\\' if !escaped => escaped = true,
            _ if Some(next) == quote && !escaped => {
                let (whole, rest) = text.split_at(at + 1);
                return (serde_json::from_str(whole).unwrap_or(token), rest);
            }
            _ => {
                token.push(next);
                escaped = false;
            }
        }
    }
    (token, "")
}

fn digits(text: &str) -> (String, &str) {
    let end = text.find(|next: char| !next.is_ascii_digit()).unwrap_or(text.len());
    (text[..end].to_string(), &text[end..])
}
