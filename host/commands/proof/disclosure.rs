//! `Disclosure`: tells the sender of a pack or a page what it has.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};

use super::privacy::Privacy;
use crate::print_error;
use compute_agents::{Journal, LISTED_MAX, SensitiveFiles, describe_files, files_of_steps};
use compute_files::left_out::first_of;
use compute_verifier::pack::{EntryContent, PackContents};

#[derive(Args)]
pub struct EnvironmentArgs {
    /// Include the job's environment variables
    #[arg(long, conflicts_with = "without_env")]
    with_env: bool,
    /// Omit the job's environment variables; the recipient must name them
    #[arg(long)]
    without_env: bool,
}

impl EnvironmentArgs {
    pub fn choice(&self) -> Option<bool> {
        (self.with_env || self.without_env).then_some(self.with_env)
    }
}

pub struct Disclosure {
    /// `pack` or `page`.
    pub noun: &'static str,
    /// The files and directories that the command line names.
    pub named: Vec<PathBuf>,
    pub has_chosen_environment: bool,
    pub has_chosen_hidden: bool,
    /// The files of a pack have neither their modes, nor the rules of git.
    pub is_from_pack: bool,
}

pub struct DisclosedFiles {
    pub listing: String,
    /// The ignored and the private files of each session, for `--json`.
    pub sensitive: Vec<Value>,
    pub privacy: Privacy,
}

impl Disclosure {
    /// Warns of all that the sender may not expect, and returns the complete list.
    pub fn review(&self, contents: &mut PackContents) -> anyhow::Result<DisclosedFiles> {
        let variables = contents.variables()?;
        let mut privacy = self.privacy(contents.sources());
        if let Some(part) = contents.stored_part() {
            privacy.private_part = Some(format!("`{part}` from the node's store"));
        }
        if !variables.is_empty() {
            privacy.private_part = Some("environment variables".into());
        }
        let mut sensitive = Vec::new();
        for directory in sessions_in(contents) {
            self.name_files(&directory, contents)?;
            if !self.is_from_pack {
                let files = SensitiveFiles::of_session(&Path::new(".").join(&directory))?;
                privacy.add_session(&files);
                sensitive.extend(self.warn_of_sensitive_files(&directory, &files));
            }
        }
        if !self.has_chosen_hidden {
            self.warn_of_hidden_inputs(contents);
        }
        if !self.has_chosen_environment {
            self.warn_of_variables(&variables);
        }
        for part in &contents.uncovered {
            print_error("note", &format_args!("left out: {}", part.detail));
        }
        Ok(DisclosedFiles { listing: contents.listing()?.join("\n") + "\n", sensitive, privacy })
    }

    /// Returns the privacy of a copy of the named paths and of these sources.
    pub fn privacy<'a>(&self, sources: impl Iterator<Item = &'a Path>) -> Privacy {
        // A journal and an opened pack are always private, whatever their files were.
        let is_copy = |it: &Path| self.is_from_pack || it.iter().any(|it| it == Journal::DIRECTORY);
        let originals = sources.filter(|it| !is_copy(it)).map(Path::to_owned);
        let sources = self.named.iter().cloned().chain(originals).collect();
        Privacy { noun: self.noun, private_part: None, sources }
    }

    /// A journal has its files under their digests.
    fn name_files(&self, directory: &Path, contents: &mut PackContents) -> anyhow::Result<()> {
        let Some(journal) = Journal::of(directory) else { return Ok(()) };
        let files = BTreeSet::from_iter(files_of_steps(&journal)?);
        let mut paths: BTreeMap<PathBuf, Vec<&str>> = BTreeMap::new();
        for (path, digest) in &files {
            paths.entry(journal.copy_path(digest)).or_default().push(path);
        }
        let labels = contents.entries.iter().filter_map(|(name, entry)| {
            let EntryContent::File(copy) = &entry.content else { return None };
            Some((name.clone(), paths.get(copy)?.join(", ")))
        });
        let labels = Vec::from_iter(labels);
        contents.labels.extend(labels);
        let note = format!(
            "the {} has every file and variable of the steps, also those that no code has read: \
            {}. `node proof page --shown-only` writes only the cells",
            self.noun,
            describe_files(files.iter().map(|(path, _)| path))
        );
        print_error("note", &note);
        Ok(())
    }

    fn warn_of_sensitive_files(&self, directory: &Path, files: &SensitiveFiles) -> Option<Value> {
        if files.is_empty() {
            return None;
        }
        let (noun, session) = (self.noun, directory.to_string_lossy());
        let warning = format!(
            "the {noun} of `{session}` has {}; `node proof pack --json` lists all. If one is \
            secret, do not send the {noun}: remove `.session`, and repeat the steps with `node mcp \
            --exclude PATTERN`",
            files.describe(LISTED_MAX)
        );
        print_error("warning", &warning);
        let ignored = Vec::from_iter(files.ignored.keys());
        let private = Vec::from_iter(files.private.keys());
        Some(json!({ "session": session, "ignored": ignored, "private": private }))
    }

    /// Up to 0.5.0, `run` made proofs of files such as `.git/config` unasked.
    fn warn_of_hidden_inputs(&self, contents: &PackContents) {
        let is_hidden = |name: &&String| name.starts_with("input/") && name.contains("/.");
        let hidden: Vec<String> = contents.entries.keys().filter(is_hidden).cloned().collect();
        if !hidden.is_empty() {
            let (noun, hidden) = (self.noun, first_of(&hidden));
            let warning = format!(
                "the {noun} has hidden inputs: {hidden}. If one is secret, do not send the {noun}: \
                repeat the run with a new --out"
            );
            print_error("warning", &warning);
        }
    }

    fn warn_of_variables(&self, names: &[String]) {
        if !names.is_empty() {
            let (noun, names) = (self.noun, first_of(names));
            let warning = format!(
                "the {noun} has the values of the environment variables {names}. If one is secret, \
                do not send the {noun}: write it again with --without-env"
            );
            print_error("warning", &warning);
        }
    }
}

fn sessions_in(contents: &PackContents) -> BTreeSet<PathBuf> {
    let directories = contents.sources().filter_map(Path::parent);
    let journals = directories.filter(|it| it.ends_with(Journal::DIRECTORY));
    journals.filter_map(Path::parent).map(Path::to_owned).collect()
}
