//! `courier send --exclude`: patterns in the syntax of `.gitignore`.

use std::cell::Cell;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, ensure};
use ignore::gitignore::{Gitignore, GitignoreBuilder};

pub struct ExcludePatterns(Vec<ExcludePattern>);

/// Each pattern has its own matcher, because a set reports only the last one that matches.
struct ExcludePattern {
    text: String,
    matcher: Gitignore,
    has_matched: Cell<bool>,
}

impl ExcludePatterns {
    pub fn new(patterns: &[String]) -> anyhow::Result<Self> {
        let parse = |text: &String| {
            let matcher = GitignoreBuilder::new(".").add_line(None, text).and_then(|it| it.build());
            let matcher = matcher.with_context(|| format!("cannot use `--exclude {text}`"))?;
            ensure!(
                !matcher.is_empty(),
                "`--exclude {text}` is empty or a comment; write a leading `#` as `\\#`"
            );
            Ok(ExcludePattern { text: text.clone(), matcher, has_matched: Cell::new(false) })
        };
        patterns.iter().map(parse).collect::<anyhow::Result<_>>().map(Self)
    }

    /// Returns whether a path below a folder is excluded. The last pattern that matches decides.
    pub fn excludes(&self, path: &Path, is_folder: bool) -> bool {
        let mut is_excluded = false;
        for pattern in &self.0 {
            let found = pattern.matcher.matched(path, is_folder);
            if !found.is_none() {
                pattern.has_matched.set(true);
                is_excluded = found.is_ignore();
            }
        }
        is_excluded
    }

    /// Returns whether an argument is excluded. Its parents count if it is a path below the working
    /// directory.
    pub fn excludes_argument(&self, path: &Path) -> bool {
        let path: PathBuf = path.components().filter(|it| *it != Component::CurDir).collect();
        let is_below = path.components().all(|it| matches!(it, Component::Normal(_)));
        let paths = path.ancestors().take(if is_below { usize::MAX } else { 1 });
        paths.filter(|it| it.file_name().is_some()).any(|it| self.excludes(it, it.is_dir()))
    }

    pub fn unmatched(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|it| !it.has_matched.get()).map(|it| it.text.as_str())
    }
}
