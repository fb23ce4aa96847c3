//! Names of classes: from the asset `labels`, from the file `config.json` of a hub, or from the
//! model itself.

use std::collections::BTreeMap;
use std::path::Path;

use crate::failure::Failure;
use crate::model::{Declaration, asset};

/// Keys under which exporters store the names of classes.
const METADATA_KEYS: [&str; 4] = ["names", "labels", "classes", "id2label"];

/// Keys of the names in `config.json`, which has much else.
const NAMES_IN_CONFIG: [&str; 2] = ["\"id2label\"", "\"label2id\""];

/// The name of each class, by its index.
#[derive(Debug)]
pub struct Labels {
    names: BTreeMap<usize, String>,
    /// Whether the names are an asset, and not those of the model.
    is_asset: bool,
}

impl Labels {
    /// Reads the names. Without names of their own, the labels are the asset at `place`.
    pub fn read(declaration: &Declaration, assets: &Path, place: usize) -> Result<Self, Failure> {
        let metadata = || METADATA_KEYS.iter().find_map(|key| declaration.metadata.get(*key));
        let config = || {
            let config = std::fs::read(asset(assets, "config", &["json"], None)?).ok()?;
            Some(text(&config)).filter(|config| in_config(config).is_some())
        };
        let file = asset(assets, "labels", &["txt", "json"], Some(place));
        let is_asset = file.is_some();
        let text = match file {
            Some(file) => {
                let bytes = std::fs::read(&file);
                text(&bytes.map_err(|error| {
                    Failure::Request(format!("the labels cannot be read: {error}"))
                })?)
            }
            None => config().or_else(|| metadata().cloned()).unwrap_or_default(),
        };
        let mut names = parse(&text);
        if names.is_empty() && !is_asset {
            names = declaration.classes.iter().cloned().enumerate().collect();
        }
        Ok(Self { names, is_asset })
    }

    pub fn len(&self) -> usize {
        self.names.len()
    }

    /// Returns the names for a model with this number of classes. Some lists count them from 1.
    /// Names that somebody has given are wrong if there are more or fewer.
    pub fn of_classes(&self, classes: usize) -> Result<BTreeMap<usize, String>, Failure> {
        let Self { names, is_asset } = self;
        let counts_from_one = !names.contains_key(&0) && names.contains_key(&classes);
        let first = usize::from(counts_from_one);
        let names: BTreeMap<usize, String> =
            names.iter().map(|(index, name)| (index - first, name.clone())).collect();
        if !is_asset || (names.len() == classes && names.keys().all(|index| *index < classes)) {
            return Ok(names);
        }
        let has = names.len();
        Err(Failure::Request(format!(
            "the asset `labels` has {has} names, and the model has {classes} classes; write one \
             name a line, in the order of the classes, or with the number of its class: `0: cat`"
        )))
    }
}

/// Returns the dictionary of names in a `config.json`.
fn in_config(text: &str) -> Option<&str> {
    let behind = |key: &&str| text.split_once(*key).map(|(_, rest)| rest);
    let names = NAMES_IN_CONFIG.iter().find_map(behind)?;
    Some(names.split_once('}').map_or(names, |(names, _)| names))
}

/// Reads one name a line, also beside its index; or a list or dictionary, as JSON or Python writes
/// it.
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

/// Reads lines with a name and its index, perhaps below a head. Returns `None` unless all other
/// lines have an index, and each another one.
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

/// Reads `0: cat` or `0,cat`.
fn index_first(line: &str) -> Option<(usize, &str)> {
    let (index, name) = line.split_once(SEPARATORS)?;
    Some((index.trim().parse().ok()?, name))
}

/// Reads `cat: 0` or `cat,0`.
fn index_last(line: &str) -> Option<(usize, &str)> {
    let (name, index) = line.rsplit_once(SEPARATORS)?;
    Some((index.trim().parse().ok()?, name))
}

/// Returns the names in a list, or in a dictionary from indices to names or from names to indices.
/// A name is always quoted. Of several names for an index, the last one is the plainest.
fn quoted(text: &str) -> BTreeMap<usize, String> {
    let is_dictionary = !text.starts_with('[');
    let mut names = BTreeMap::new();
    let mut key = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(|next: char| next.is_ascii_digit() || "'\"".contains(next)) {
        rest = &rest[start..];
        let is_quoted = rest.starts_with(['\'', '"']);
        let (token, after) = if is_quoted { string(rest) } else { digits(rest) };
        rest = after;
        if !is_dictionary {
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

/// Reads text as people save it: in UTF-8, or in UTF-16 with a byte order mark.
pub fn text(bytes: &[u8]) -> String {
    let units = |from: fn([u8; 2]) -> u16| -> Vec<u16> {
        bytes[2..].chunks_exact(2).map(|pair| from([pair[0], pair[1]])).collect()
    };
    match bytes {
        [0xff, 0xfe, ..] => String::from_utf16_lossy(&units(u16::from_le_bytes)),
        [0xfe, 0xff, ..] => String::from_utf16_lossy(&units(u16::from_be_bytes)),
        _ => String::from_utf8_lossy(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)).into(),
    }
}
