//! The entries that a walk of a user's directory leaves out: the files of systems, and the matches
//! of `--exclude`, in the syntax of `.gitignore`.

use std::cell::Cell;
use std::io;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use compute_layout::paths::is_of_system;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use rustix::fs::{Access, AtFlags, CWD};
use rustix::io::Errno;

pub const UNREADABLE_REMEDY: &str = "make it readable, or leave it out with --exclude";

const ANCHOR_RULE: &str = "a pattern with a `/` starts inside the folder, as in its .gitignore";

/// Returns whether a system has made the entry at `path`, and not its user.
///
/// `mkfs` makes `lost+found` at the top of a volume. That directory is empty, and only root can
/// read it. One in which this user finds files is kept, because these are recovered or own files.
pub fn is_system_file(path: &Path) -> bool {
    let shows_no_file = || match path.read_dir() {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == io::ErrorKind::PermissionDenied,
    };
    let is_directory = || path.symlink_metadata().is_ok_and(|found| found.is_dir());
    let name = path.file_name().unwrap_or_default();
    is_of_system(name) || name == "lost+found" && is_directory() && shows_no_file()
}

/// Returns whether this user lacks the permission to read `path`, or it is a broken link.
pub fn is_unreadable(path: &Path) -> bool {
    match rustix::fs::accessat(CWD, path, Access::READ_OK, AtFlags::EACCESS) {
        Err(Errno::ACCESS) => true,
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => path.is_symlink(),
        _ => false,
    }
}

#[derive(Default)]
pub struct ExcludePatterns(Vec<ExcludePattern>);

/// Each pattern has its own matcher, because a set reports only the last one that matches.
struct ExcludePattern {
    text: String,
    matcher: Gitignore,
    has_matched: Cell<bool>,
}

impl ExcludePatterns {
    pub fn new(patterns: &[String]) -> anyhow::Result<Self> {
        Self::of_option("--exclude", patterns)
    }

    /// Parses the values of another option with the same syntax.
    pub fn of_option(option: &str, patterns: &[String]) -> anyhow::Result<Self> {
        let parse = |text: &String| {
            let matcher = GitignoreBuilder::new(".").add_line(None, text).and_then(|it| it.build());
            let matcher = matcher.with_context(|| format!("cannot use `{option} {text}`"))?;
            ensure!(
                !matcher.is_empty(),
                "`{option} {text}` is empty or a comment; write a leading `#` as `\\#`"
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
    pub fn excludes_named(&self, path: &Path, is_in_list: bool) -> bool {
        // The patterns of `photos --exclude '*' --exclude '!*.jpg'` mean the folder's entries.
        if self.0.is_empty() || path == Path::new("-") || !is_in_list && path.is_dir() {
            return false;
        }
        let path = without_dots(path);
        let is_below = path.components().all(|it| matches!(it, Component::Normal(_)));
        let paths = path.ancestors().take(if is_below { usize::MAX } else { 1 });
        paths.filter(|it| it.file_name().is_some()).any(|it| self.excludes(it, it.is_dir()))
    }

    /// Refuses a pattern that has matched nothing so far, and is written as a path from outside of
    /// one of the folders, as for tar. The files that it means would not be left out.
    pub fn check_unmatched(&self, folders: &[&Path]) -> anyhow::Result<()> {
        for ExcludePattern { text, .. } in self.0.iter().filter(|it| !it.has_matched.get()) {
            let path = without_dots(Path::new(text));
            let mut meant = text.starts_with("./").then_some(path.as_path());
            for folder in folders {
                for prefix in [without_dots(folder), std::path::absolute(folder)?] {
                    // `app/cache` is right for the folder `app` if that has another `app`.
                    let inner = folder.join(prefix.strip_prefix("/").unwrap_or(&prefix));
                    if let Ok(rest) = path.strip_prefix(&prefix)
                        && !(inner.exists() || rest.as_os_str().is_empty())
                    {
                        meant = Some(rest);
                    }
                }
            }
            if let Some(meant) = meant {
                let meant = meant.display();
                bail!(
                    "`--exclude {text}` matches nothing; {ANCHOR_RULE}; write `--exclude /{meant}`"
                );
            }
        }
        Ok(())
    }

    /// Returns a warning for each pattern that has matched nothing so far.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let unmatched = self.0.iter().filter(|it| !it.has_matched.get());
        unmatched.map(|it| format!("`--exclude {}` matches nothing; {ANCHOR_RULE}", it.text))
    }
}

fn without_dots(path: &Path) -> PathBuf {
    path.components().filter(|name| *name != Component::CurDir).collect()
}
