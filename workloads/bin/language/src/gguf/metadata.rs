//! The keys of a file. Each one that can affect the output is implemented or refused: the loaders
//! take the keys that they implement, and the rest must be harmless.

use std::collections::BTreeMap;

use runtime::Failure;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The keys in the namespaces of the architecture and the tokenizer that do not affect the output,
/// by their ends.
const HARMLESS: [&str; 10] = [
    "_token_id",
    "_token_ids",
    ".vocab_size",
    ".tensor_data_layout",
    ".rope.scaling.original_context_length",
    ".rope.scaling.finetuned",
    ".attention.layer_norm_epsilon",
    ".clean_spaces",
    ".huggingface.json",
    ".chat_templates",
];

/// The keys that are harmless if they are 0 or false, by their ends. Ollama writes an
/// `add_*_token` for each special token.
const OFF: [&str; 9] = [
    ".expert_count",
    ".expert_used_count",
    ".final_logit_softcapping",
    ".attention.sliding_window",
    "_token",
    ".add_space_prefix",
    ".remove_extra_whitespaces",
    ".mirostat",
    ".xtc_probability",
];

/// The keys that are not yet taken.
#[derive(Debug, Default)]
pub struct Metadata(pub(super) BTreeMap<String, Entry>);

#[derive(Debug)]
pub(super) enum Entry {
    /// A number, a boolean or a text.
    Value(Value),
    Numbers(Vec<f64>),
    Strings(Strings),
}

/// Texts in one allocation. A tokenizer has some hundred thousand.
#[derive(Debug, Default)]
pub struct Strings {
    text: String,
    ends: Vec<usize>,
}

impl Strings {
    pub(super) fn push(&mut self, text: &str) {
        self.text.push_str(text);
        self.ends.push(self.text.len());
    }

    pub fn get(&self, index: usize) -> Option<&str> {
        let start = index.checked_sub(1).map_or(Some(&0), |before| self.ends.get(before))?;
        Some(&self.text[*start..*self.ends.get(index)?])
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &str> {
        (0..self.ends.len()).map(|index| self.get(index).unwrap_or_default())
    }
}

impl Metadata {
    pub const ARCHITECTURE: &str = "general.architecture";

    /// Returns the name of the architecture, without taking it.
    pub(super) fn architecture(&self) -> String {
        match self.0.get(Self::ARCHITECTURE) {
            Some(Entry::Value(Value::String(name))) => name.clone(),
            _ => String::new(),
        }
    }

    pub fn contains(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// Takes a number, a boolean or a text.
    pub fn take<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<T>, Failure> {
        self.take_if(key, |_| true)
    }

    /// Takes a value that `is_supported` must accept.
    pub fn take_if<T: DeserializeOwned>(
        &mut self,
        key: &str,
        is_supported: impl FnOnce(&T) -> bool,
    ) -> Result<Option<T>, Failure> {
        let convert = |entry: Entry| {
            let value =
                if let Entry::Value(value) = &entry { T::deserialize(value).ok() } else { None };
            value.filter(is_supported).ok_or_else(|| entry.refusal(key))
        };
        self.0.remove(key).map(convert).transpose()
    }

    /// Takes an array of numbers. A missing one is empty.
    pub fn take_numbers(&mut self, key: &str) -> Result<Vec<f64>, Failure> {
        match self.0.remove(key) {
            None => Ok(vec![]),
            Some(Entry::Numbers(numbers)) => Ok(numbers),
            Some(entry) => Err(entry.refusal(key)),
        }
    }

    /// Takes an array of numbers that `is_supported` must accept. A key of another type stays.
    pub fn take_if_list(
        &mut self,
        key: &str,
        is_supported: impl FnOnce(&[f64]) -> bool,
    ) -> Result<Option<Vec<f64>>, Failure> {
        match self.0.get(key) {
            Some(entry @ Entry::Numbers(list)) => match is_supported(list) {
                true => self.take_numbers(key).map(Some),
                false => Err(entry.refusal(key)),
            },
            _ => Ok(None),
        }
    }

    /// Takes an array of texts. A missing one is empty.
    pub fn take_strings(&mut self, key: &str) -> Result<Strings, Failure> {
        match self.0.remove(key) {
            None => Ok(Strings::default()),
            Some(Entry::Strings(strings)) => Ok(strings),
            Some(entry) => Err(entry.refusal(key)),
        }
    }

    /// Takes a text, and returns the row of `table` that lists it. The names in a row are separated
    /// by spaces.
    pub fn take_choice<T: Copy>(
        &mut self,
        key: &str,
        table: &[(&str, T)],
    ) -> Result<Option<T>, Failure> {
        let Some(name) = self.take::<String>(key)? else { return Ok(None) };
        let row = table.iter().find(|(names, _)| names.split(' ').any(|known| known == name));
        let (_, choice) = row.ok_or_else(|| {
            let names: Vec<&str> = table.iter().flat_map(|(names, _)| names.split(' ')).collect();
            Failure::Input(format!(
                "the model's `{key}` is `{name:.64}`, which is not supported; supported: {}",
                names.join(", ")
            ))
        })?;
        Ok(Some(*choice))
    }

    /// Returns the error for a key that the file must have.
    pub fn missing(key: &str) -> Failure {
        Failure::Input(format!("the model's GGUF file has no `{key}`; convert the model again"))
    }

    /// Checks the remaining keys of the namespaces that llama.cpp reads to run a model. Converters
    /// and publishers have their own, for metadata.
    pub(super) fn check_all_used(&self, architecture: &str) -> Result<(), Failure> {
        let namespaces = [&format!("{architecture}."), "tokenizer.", "general.sampling.", "prism."];
        let is_refused = |(key, entry): &(&String, &Entry)| {
            let is_in = |ends: &[&str]| ends.iter().any(|end| key.ends_with(end));
            let is_off =
                matches!(entry, Entry::Value(it) if *it == false || it.as_f64() == Some(0.0));
            let is_harmless = is_in(&HARMLESS)
                || is_off && is_in(&OFF)
                || key.starts_with("tokenizer.chat_template.");
            !is_harmless && namespaces.iter().any(|namespace| key.starts_with(namespace))
        };
        self.0.iter().find(is_refused).map_or(Ok(()), |(key, entry)| Err(entry.refusal(key)))
    }
}

impl Entry {
    fn refusal(&self, key: &str) -> Failure {
        let value = if let Self::Value(value) = self { value.to_string() } else { "a list".into() };
        Failure::Input(format!(
            "the model's setting `{key:.100}` ({value:.64}) is not supported; use another model"
        ))
    }
}
