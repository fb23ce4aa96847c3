//! `Disclosure`: tells the sender of a pack or a page what it has, and refuses what the sender
//! has not chosen.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;
use serde_json::{Value, json};

use super::privacy::Privacy;
use crate::print_error;
use compute_agents::{Journal, describe_files, files_of_steps, sensitive_files_of_session};
use compute_files::left_out::first_of;
use compute_files::sensitive::SensitiveFiles;
use compute_verifier::pack::{EntryContent, PackContents};

#[derive(Args)]
pub struct DisclosureArgs {
    /// Include the job's environment variables
    #[arg(long, conflicts_with = "without_env")]
    with_env: bool,
    /// Omit the job's environment variables; the recipient must name them
    #[arg(long)]
    without_env: bool,
    /// Include the files of a tree or session that are private, lie in `.git`, or that git ignores
    #[arg(long)]
    pub with_sensitive: bool,
}

impl DisclosureArgs {
    pub fn with_environment(&self) -> Option<bool> {
        (self.with_env || self.without_env).then_some(self.with_env)
    }
}

pub struct Disclosure {
    /// `pack` or `page`.
    pub noun: &'static str,
    /// The files and directories that the command line names.
    pub named: Vec<PathBuf>,
    pub with_sensitive: bool,
    pub with_hidden: bool,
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
    /// Refuses all that the sender may not expect. Otherwise returns the complete list.
    pub fn review(&self, contents: &mut PackContents) -> anyhow::Result<DisclosedFiles> {
        self.review_tree(&contents.sensitive_files()?)?;
        self.check_hidden_inputs(contents)?;
        let mut privacy = self.privacy(contents.sources());
        if let Some(part) = contents.stored_part() {
            privacy.private_part = Some(format!("`{part}` from the node's store"));
        }
        if !contents.variables()?.is_empty() {
            privacy.private_part = Some("environment variables".into());
        }
        let mut sensitive = Vec::new();
        for directory in sessions_in(contents) {
            let files = self.review_session(&Path::new(".").join(&directory))?;
            self.name_files(&directory, contents)?;
            privacy.add_session(&files);
            if !files.is_empty() {
                let [ignored, private] =
                    [&files.ignored, &files.private].map(|it| Vec::from_iter(it.keys()));
                let session = directory.to_string_lossy();
                sensitive
                    .push(json!({ "session": session, "ignored": ignored, "private": private }));
            }
        }
        for part in &contents.uncovered {
            print_error("note", &format_args!("left out: {}", part.detail));
        }
        Ok(DisclosedFiles { listing: contents.listing()?.join("\n") + "\n", sensitive, privacy })
    }

    /// Returns the sensitive files of a session, if the sender has chosen to include them.
    pub fn review_session(&self, directory: &Path) -> anyhow::Result<SensitiveFiles> {
        if self.is_from_pack {
            return Ok(SensitiveFiles::default());
        }
        let files = sensitive_files_of_session(directory)?;
        let remedy = "remove `.session` and repeat the steps with `node mcp --exclude PATTERN`";
        self.refuse(&files, remedy).map(|()| files)
    }

    /// Refuses the sensitive files of a tree, unless the sender has chosen to include them.
    pub fn review_tree(&self, files: &SensitiveFiles) -> anyhow::Result<()> {
        let remedy = "repeat the run with --exclude PATTERN, or with an archive that lacks them";
        self.refuse(files, remedy)
    }

    fn refuse(&self, files: &SensitiveFiles, remedy: &str) -> anyhow::Result<()> {
        if self.with_sensitive {
            return Ok(());
        }
        files.refuse(&format!("the {}", self.noun), remedy)
    }

    /// Returns the privacy of a copy of the named paths and of these sources.
    pub fn privacy<'a>(&self, sources: impl Iterator<Item = &'a Path>) -> Privacy {
        // A journal and an opened pack are always private, whatever their files were.
        let is_copy = |it: &Path| self.is_from_pack || it.iter().any(|it| it == Journal::DIRECTORY);
        let originals = sources.filter(|it| !is_copy(it)).map(Path::to_owned);
        let sources = self.named.iter().cloned().chain(originals).collect();
        // So a later pack of a project that has this one refuses it.
        let private_part = self.with_sensitive.then(|| "the files of --with-sensitive".into());
        Privacy { noun: self.noun, private_part, sources }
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

    /// Up to 0.5.0, `run` made proofs of files such as `.git/config` unasked.
    fn check_hidden_inputs(&self, contents: &PackContents) -> anyhow::Result<()> {
        if self.with_hidden || self.with_sensitive || self.is_from_pack {
            return Ok(());
        }
        let named = Vec::from_iter(self.named.iter().filter_map(|it| it.canonicalize().ok()));
        let is_named = |path: &Path| path.canonicalize().is_ok_and(|path| named.contains(&path));
        let mut hidden = Vec::new();
        for (name, entry) in &contents.entries {
            if let EntryContent::File(path) = &entry.content
                && name.starts_with("input/")
                && name.contains("/.")
                && !is_named(path)
            {
                hidden.push(name.clone());
            }
        }
        ensure!(
            hidden.is_empty(),
            "the {} would get hidden inputs ({}); repeat the run with a new --out, or add \
            --with-sensitive if none is secret",
            self.noun,
            first_of(&hidden)
        );
        Ok(())
    }
}

fn sessions_in(contents: &PackContents) -> BTreeSet<PathBuf> {
    let directories = contents.sources().filter_map(Path::parent);
    let journals = directories.filter(|it| it.ends_with(Journal::DIRECTORY));
    journals.filter_map(Path::parent).map(Path::to_owned).collect()
}
