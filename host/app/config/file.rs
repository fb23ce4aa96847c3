//! `ConfigFile`: changes the tokens in `config.toml`, and leaves all other lines as they are.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::text::{decoded, decoded_lossy};
use toml::de::{DeTable, DeValue};

use super::tokens::TokenEntry;
use super::{Config, FILE_BYTES_MAX};

/// The keys of a token for which no command has an option.
const SET_BY_HAND: [&str; 2] = ["requests_per_second", "policy"];

/// A config that no other command changes meanwhile. Only its syntax must be valid, so that no
/// wrong setting prevents a revocation.
pub struct ConfigFile {
    path: PathBuf,
    text: String,
    /// The table `tokens`, and all others.
    tokens: toml::Table,
    others: toml::Table,
    /// The locked directory. The file itself is replaced, so its lock would be lost.
    _lock: File,
}

impl ConfigFile {
    /// Waits for other commands, and reads the file. Follows a symbolic link.
    pub fn lock(path: &Path) -> anyhow::Result<Self> {
        let failed = || format!("cannot read `{}`", path.display());
        let path = path.canonicalize().with_context(failed)?;
        let lock = File::open(path.parent().unwrap_or(&path)).with_context(failed)?;
        lock.lock().with_context(failed)?;
        let text = decoded(&private_file::read_up_to(File::open(&path)?, FILE_BYTES_MAX)?);
        let (tokens, others) = Default::default();
        let mut file = Self { path, text: String::new(), tokens, others, _lock: lock };
        file.change(text?)?;
        Ok(file)
    }

    /// Returns all settings, if they are valid.
    pub fn config(&self) -> anyhow::Result<Config> {
        self.parse(&self.text)
    }

    fn parse(&self, text: &str) -> anyhow::Result<Config> {
        let path = self.path.display();
        Config::parse(text).map_err(|(line, why)| anyhow!("`{path}`, line {line}: {why}"))
    }

    /// Returns the values outside `tokens`, by keys such as `serve.listen`.
    pub fn settings(&self) -> BTreeMap<String, toml::Value> {
        let tables = self.others.iter().filter_map(|(name, table)| Some((name, table.as_table()?)));
        let entries = tables.flat_map(|(name, table)| {
            table.iter().map(move |(key, value)| (format!("{name}.{key}"), value.clone()))
        });
        entries.collect()
    }

    pub fn token_names(&self) -> impl Iterator<Item = &String> {
        self.tokens.keys()
    }

    /// Returns a token without its rate, its policy and its limits, if it is there and valid.
    pub fn token(&self, name: &str) -> Option<TokenEntry> {
        let mut entry = self.tokens.get(name)?.as_table()?.clone();
        entry.retain(|key, _| !SET_BY_HAND.contains(&key) && key != "limits");
        entry.try_into().ok()
    }

    pub fn add_token(&mut self, name: &str, entry: &TokenEntry) -> anyhow::Result<()> {
        self.change(format!("{}\n\n{}", self.text.trim_end(), entry.section(name)))
    }

    /// Replaces a token, and keeps its rate and its policy.
    pub fn renew_token(&mut self, name: &str, entry: &TokenEntry) -> anyhow::Result<()> {
        let line = |key: &&str| Some(format!("{key} = {}\n", self.tokens.get(name)?.get(key)?));
        let kept: String = SET_BY_HAND.iter().filter_map(line).collect();
        self.remove_token(name)?;
        self.add_token(name, entry)?;
        self.change(format!("{}{kept}", self.text))
    }

    /// Removes each line that has a key or a value of the token.
    pub fn remove_token(&mut self, name: &str) -> anyhow::Result<()> {
        let mut spans = Vec::new();
        let file = DeTable::parse(&self.text)?;
        let tokens = file.get_ref().get("tokens").and_then(|tokens| tokens.get_ref().as_table());
        for (key, token) in tokens.into_iter().flatten().filter(|(key, _)| key.get_ref() == name) {
            spans.push(key.span());
            add_spans(token, &mut spans);
        }
        drop(file);
        let mut end = 0;
        let kept = self.text.split_inclusive('\n').filter(|line| {
            let start = end;
            end += line.len();
            !spans.iter().any(|span| span.start < end && start < span.end)
        });
        let text = kept.collect();
        let mut tokens = self.tokens.clone();
        tokens.remove(name);
        let others = self.others.clone();
        self.change(text)?;
        ensure!(
            self.tokens == tokens && self.others == others,
            "the token `{name}` shares a line with other settings; remove it from `{}` by hand",
            self.path.display()
        );
        Ok(())
    }

    /// Replaces the file atomically, and keeps its permissions.
    pub fn save(self) -> anyhow::Result<()> {
        let write = || {
            let directory = self.path.parent().unwrap_or(&self.path);
            let mut file = private_file::temporary_in(directory, ".config-")?;
            file.write_all(self.text.as_bytes())?;
            file.as_file().set_permissions(self.path.metadata()?.permissions())?;
            private_file::persist_durably(file, &self.path)
        };
        write().with_context(|| format!("cannot write `{}`", self.path.display()))
    }

    fn change(&mut self, text: String) -> anyhow::Result<()> {
        // The error of the whole config has the line.
        let invalid =
            |error: toml::de::Error| self.parse(&text).err().unwrap_or_else(|| error.into());
        let mut others: toml::Table = text.parse().map_err(invalid)?;
        let tokens = others.remove("tokens").map(toml::Value::try_into).transpose();
        self.tokens = tokens.map_err(invalid)?.unwrap_or_default();
        self.others = others;
        self.text = text;
        Ok(())
    }
}

/// Returns the hashes of the token `name` in a config that may be no valid TOML. Each line of such
/// a file is parsed alone, under the header of its table.
pub fn token_hashes(path: &Path, name: &str) -> Vec<Digest> {
    let bytes = private_file::read_shared(path, FILE_BYTES_MAX).unwrap_or_default();
    // A wrong encoding must not prevent a revocation.
    let text = decoded(&bytes).unwrap_or_else(|_| decoded_lossy(&bytes).replace('\0', ""));
    let hash_in = |table: toml::Table| -> Option<Digest> {
        table.get("tokens")?.get(name)?.get("hash")?.as_str()?.parse().ok()
    };
    if let Ok(table) = text.parse() {
        return hash_in(table).into_iter().collect();
    }
    let mut hashes = Vec::new();
    let mut header = "";
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') {
            header = line;
        } else if line.contains("hash") {
            hashes.extend(format!("{header}\n{line}").parse().ok().and_then(hash_in));
            // A second hash belongs to another token, whose header is damaged.
            if line.starts_with("hash") {
                header = "";
            }
        }
    }
    hashes
}

/// Adds the places of a value, and of all keys and values in it.
fn add_spans(value: &toml::Spanned<DeValue<'_>>, spans: &mut Vec<Range<usize>>) {
    spans.push(value.span());
    for (key, value) in value.get_ref().as_table().into_iter().flatten() {
        spans.push(key.span());
        add_spans(value, spans);
    }
}
