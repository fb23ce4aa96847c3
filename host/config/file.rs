//! `ConfigFile`: changes the tokens in `config.toml`, and leaves all other lines as they are.

use std::fs::File;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, ensure};
use toml::de::{DeTable, DeValue};

use super::Config;
use super::tokens::TokenEntry;
use crate::base::private_file;
use crate::base::text::decoded;

/// A config that no other command changes meanwhile.
pub struct ConfigFile {
    path: PathBuf,
    text: String,
    config: Config,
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
        let config = Config::read(&path)?;
        let text = decoded(&std::fs::read(&path).with_context(failed)?)?;
        Ok(Self { path, text, config, _lock: lock })
    }

    pub const fn config(&self) -> &Config {
        &self.config
    }

    pub fn add_token(&mut self, name: &str, entry: &TokenEntry) -> anyhow::Result<()> {
        self.change(format!("{}\n\n{}", self.text.trim_end(), entry.section(name)))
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
        let mut expected = self.config.clone();
        expected.tokens.remove(name);
        self.change(text)?;
        ensure!(
            self.config == expected,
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
            file.as_file().sync_all()?;
            file.persist(&self.path)?;
            private_file::sync_directory(directory)
        };
        write().with_context(|| format!("cannot write `{}`", self.path.display()))
    }

    fn change(&mut self, text: String) -> anyhow::Result<()> {
        let invalid = |(_, why)| anyhow!("cannot change `{}`: {why}", self.path.display());
        self.config = Config::parse(&text).map_err(invalid)?;
        self.text = text;
        Ok(())
    }
}

/// Adds the places of a value, and of all keys and values in it.
fn add_spans(value: &toml::Spanned<DeValue<'_>>, spans: &mut Vec<Range<usize>>) {
    spans.push(value.span());
    for (key, value) in value.get_ref().as_table().into_iter().flatten() {
        spans.push(key.span());
        add_spans(value, spans);
    }
}
