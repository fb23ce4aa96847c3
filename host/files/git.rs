//! Reads which files git ignores or tracks. Git is never run, because the config of a repository
//! can name programs.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use ignore::gitignore::{Gitignore, GitignoreBuilder, gitconfig_excludes_path};

use compute_base::private_file::read_shared;

/// Longest text file, and longest index, which then has about a million files.
const TEXT_BYTES_MAX: u64 = 1 << 20;
const INDEX_BYTES_MAX: u64 = 128 << 20;

/// The rules in each directory, the weakest first; `None` if the directory is itself ignored.
#[derive(Default)]
pub struct GitIgnores(HashMap<PathBuf, Option<Vec<Rc<Gitignore>>>>);

impl GitIgnores {
    /// Returns whether git ignores a path below the canonical `top`. The path need not exist.
    pub fn ignores(&mut self, top: &Path, path: &str) -> bool {
        let whole = top.join(path);
        let rules = whole.parent().and_then(|directory| self.rules_in(top, directory));
        rules.is_none_or(|rules| is_ignored_by(rules.iter().map(Rc::as_ref), top, path))
    }

    fn rules_in(&mut self, top: &Path, directory: &Path) -> Option<Vec<Rc<Gitignore>>> {
        let unknown: Vec<_> =
            directory.ancestors().take_while(|it| !self.0.contains_key(*it)).collect();
        for directory in unknown.into_iter().rev() {
            self.0.insert(directory.to_owned(), self.read(top, directory));
        }
        self.0.get(directory)?.clone()
    }

    fn read(&self, top: &Path, directory: &Path) -> Option<Vec<Rc<Gitignore>>> {
        let git = git_directory(directory);
        let mut rules = Vec::new();
        // The rules around the repository of `top` do not apply.
        if let Some(above) = directory.parent()
            && !(git.is_some() && top.starts_with(directory))
        {
            rules = self.0.get(above)?.clone()?;
            let name = format!("{}/", directory.file_name()?.display());
            if is_ignored_by(rules.iter().map(Rc::as_ref), above, &name) {
                return None;
            }
        }
        let mut files = Vec::new();
        if let Some(git) = git {
            let common = git.join(text_of(&git.join("commondir")).unwrap_or_default().trim());
            files.extend(excludes_file(&common).or_else(gitconfig_excludes_path));
            files.push(common.join("info/exclude"));
        }
        files.push(".gitignore".into());
        for text in files.iter().filter_map(|file| text_of(&directory.join(file))) {
            rules.extend(parse_rules(directory, &text).map(Rc::new));
        }
        Some(rules)
    }
}

/// Parses the `.gitignore` of a directory.
pub(crate) fn parse_rules(directory: &Path, text: &str) -> Option<Gitignore> {
    let mut builder = GitignoreBuilder::new(directory);
    for line in text.trim_start_matches('\u{feff}').lines() {
        // Git skips an invalid pattern too.
        builder.add_line(None, line).ok();
    }
    builder.build().ok()
}

/// Returns whether the last of the rules that match a path below `top` ignores it.
pub fn is_ignored_by<'a>(
    rules: impl DoubleEndedIterator<Item = &'a Gitignore>,
    top: &Path,
    path: &str,
) -> bool {
    let whole = top.join(path.trim_end_matches('/'));
    let mut matches = rules.rev().map(|it| it.matched(&whole, path.ends_with('/')));
    matches.find(|found| !found.is_none()).is_some_and(|found| found.is_ignore())
}

/// Returns the directories above a path, each with its `/`, and then the path.
pub fn from_top(path: &str) -> impl Iterator<Item = &str> {
    path.trim_end_matches('/').match_indices('/').map(|(at, _)| &path[..=at]).chain([path])
}

/// Some file systems ignore the case.
pub(crate) fn is_git(name: &OsStr) -> bool {
    name.eq_ignore_ascii_case(".git")
}

fn text_of(file: &Path) -> Option<String> {
    let bytes = read_shared(&file.canonicalize().ok()?, TEXT_BYTES_MAX).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns `core.excludesFile` of a repository's own config.
fn excludes_file(git: &Path) -> Option<PathBuf> {
    let config = text_of(&git.join("config"))?;
    let mut settings = config.lines().filter_map(|line| line.split_once('='));
    let (_, value) = settings.rfind(|(key, _)| key.trim().eq_ignore_ascii_case("excludesfile"))?;
    let value = value.trim().trim_matches('"');
    match value.strip_prefix("~/") {
        Some(below) => Some(std::env::home_dir()?.join(below)),
        None => Some(value.into()),
    }
}

/// In a linked worktree or a submodule, `.git` is a file that names the directory.
fn git_directory(root: &Path) -> Option<PathBuf> {
    let git = root.join(".git");
    if git.is_dir() {
        return Some(git);
    }
    Some(root.join(text_of(&git)?.strip_prefix("gitdir:")?.trim()))
}

/// Returns whether git's index has a file below the canonical `top`; see gitformat-index(5).
/// Version 4 omits the prefix that a name shares with the previous one, so only `end` counts there.
pub fn tracks(top: &Path, file: &Path, end: &str) -> Option<bool> {
    let (root, git) = top.ancestors().find_map(|it| Some((it, git_directory(it)?)))?;
    let name = file.strip_prefix(root).ok()?.as_os_str().as_encoded_bytes();
    let index = read_shared(&git.join("index"), INDEX_BYTES_MAX).ok()?;
    let entry = match index.get(7)? {
        4 => [end.as_bytes(), b"\0"].concat(),
        _ => [&name.len().to_le_bytes()[..1], name].concat(),
    };
    Some(index.windows(entry.len()).any(|bytes| bytes == entry))
}
