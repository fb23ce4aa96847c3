//! Reads which files git ignores or tracks. Git is never run, because the config of a repository
//! can name programs.

use std::collections::HashMap;
use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use ignore::gitignore::{Gitignore, GitignoreBuilder};

use compute_base::private_file::read_shared;

/// Longest text file, and longest index, which then has about a million files.
const TEXT_BYTES_MAX: u64 = 1 << 20;
const INDEX_BYTES_MAX: u64 = 128 << 20;

/// Most config files of one repository. Their includes may form a cycle.
const CONFIGS_MAX: usize = 100;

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

    /// Does the same, but a path in an ignored directory does not count.
    pub(crate) fn ignores_by_name(&mut self, top: &Path, path: &str) -> bool {
        let rules = top.join(path).parent().and_then(|directory| self.rules_in(top, directory));
        rules.is_some_and(|rules| is_ignored_by(rules.iter().map(Rc::as_ref), top, path))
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
            files.extend(ExcludesFiles::of_repository(&common));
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

/// The values of `core.excludesFile`; see git-config(1).
#[derive(Default)]
struct ExcludesFiles {
    /// The last value that applies in each repository.
    certain: Option<PathBuf>,
    /// The values behind an `includeIf`. They all count, whatever its condition.
    conditional: Vec<PathBuf>,
    configs_read: usize,
}

impl ExcludesFiles {
    fn of_repository(git: &Path) -> impl Iterator<Item = PathBuf> {
        let variable = |name| env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
        let home = env::home_dir().unwrap_or_default();
        let own = variable("XDG_CONFIG_HOME").unwrap_or_else(|| home.join(".config")).join("git");
        let mut configs = vec![variable("GIT_CONFIG_SYSTEM").unwrap_or("/etc/gitconfig".into())];
        match variable("GIT_CONFIG_GLOBAL") {
            Some(global) => configs.push(global),
            None => configs.extend([own.join("config"), home.join(".gitconfig")]),
        }
        configs.push(git.join("config"));
        let mut files = Self::default();
        configs.iter().for_each(|config| files.read(config));
        files.conditional.into_iter().chain([files.certain.unwrap_or(own.join("ignore"))])
    }

    fn read(&mut self, config: &Path) {
        self.configs_read += 1;
        let text = text_of(config).filter(|_| self.configs_read <= CONFIGS_MAX).unwrap_or_default();
        let mut section = String::new();
        for mut line in text.lines().map(str::trim) {
            if let Some((name, rest)) = line.strip_prefix('[').and_then(|it| it.rsplit_once(']')) {
                (section, line) = (name.to_ascii_lowercase(), rest);
            }
            let Some((key, value)) = line.split_once('=') else { continue };
            let (key, path) = (key.trim().to_ascii_lowercase(), path_in(value));
            if key == "excludesfile" {
                self.certain = Some(path);
            } else if key == "path" && section.starts_with("include") {
                let certain = self.certain.clone();
                self.read(&config.with_file_name("").join(path));
                if section.starts_with("includeif") && self.certain != certain {
                    self.conditional.extend(std::mem::replace(&mut self.certain, certain));
                }
            }
        }
    }
}

/// Returns the path in the value of a setting, which may have quotes and a comment.
fn path_in(value: &str) -> PathBuf {
    let path = match value.trim().strip_prefix('"') {
        Some(quoted) => quoted.split('"').next(),
        None => value.split(['#', ';']).next().map(str::trim),
    };
    let path = path.unwrap_or_default();
    match path.strip_prefix("~/").zip(env::home_dir()) {
        Some((below, home)) => home.join(below),
        None => path.into(),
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
