//! `FileRules`: the patterns of `mcp --exclude` and `--read-only`.

use std::path::{Component, Path};

use anyhow::{Context as _, ensure};
use compute_files::git::{from_top, is_ignored_by};
use ignore::WalkBuilder;
use ignore::gitignore::{Gitignore, GitignoreBuilder};

/// Most entries that are searched for a match of each pattern, which delays the start.
const SEARCHED_MAX: usize = 100_000;

#[derive(Clone, Default)]
pub struct FileRules {
    excluded: Vec<FilePattern>,
    read_only: Vec<FilePattern>,
}

#[derive(Clone)]
struct FilePattern {
    option: &'static str,
    line: String,
    matcher: Gitignore,
}

impl FileRules {
    /// The pattern for the whole directory. Unlike `*`, it lets `!out/` exempt a directory.
    pub const ALL: &str = "/*";

    pub fn new(top: &Path, excluded: &[String], read_only: &[String]) -> anyhow::Result<Self> {
        let parse = |option, texts: &[String]| -> anyhow::Result<Vec<_>> {
            let one = |text: &String| {
                let pattern = FilePattern::new(top, option, text);
                pattern.with_context(|| format!("cannot use {option} `{text}`"))
            };
            texts.iter().map(one).collect()
        };
        let excluded = parse("--exclude", excluded)?;
        Ok(Self { excluded, read_only: parse("--read-only", read_only)? })
    }

    pub(crate) fn has_exclusions(&self) -> bool {
        !self.excluded.is_empty()
    }

    pub(crate) fn excludes(&self, path: &str) -> bool {
        covers(&self.excluded, path)
    }

    pub(crate) fn forbids(&self, path: &str) -> Option<String> {
        if self.excludes(path) {
            return Some("the user has excluded this name with --exclude".into());
        }
        covers(&self.read_only, path).then(|| "the user has protected it with --read-only".into())
    }

    /// Returns sentences for the description of the tool, each after a space.
    pub(crate) fn description(&self) -> String {
        let sentence = |patterns: &[FilePattern], rule: &str| {
            let lines: Vec<_> = patterns.iter().map(|it| format!("`{}`", it.line)).collect();
            let files = match patterns.last() {
                None => return String::new(),
                Some(last) if last.line == Self::ALL => "All files".to_owned(),
                Some(_) => format!("Files that match {} (gitignore syntax)", lines.join(", ")),
            };
            format!(" {files} are {rule} is refused as a whole.")
        };
        sentence(&self.excluded, "excluded: code cannot see them, and a call that creates one")
            + &sentence(&self.read_only, "read-only: a call that creates, changes or removes one")
    }

    /// Returns a warning on each pattern that matches nothing.
    pub(crate) fn unmatched(&self, top: &Path) -> Vec<String> {
        let all = self.excluded.iter().chain(&self.read_only);
        let mut unmatched: Vec<_> = all.filter(|it| it.line != Self::ALL).collect();
        let mut walk = WalkBuilder::new(top);
        // No step gets a hidden name, so a match of the name itself is enough.
        walk.standard_filters(false).filter_entry(|entry| {
            let above = entry.path().parent().and_then(Path::file_name).unwrap_or_default();
            entry.depth() < 2 || !above.as_encoded_bytes().starts_with(b".")
        });
        let mut entries = walk.build().flatten().skip(1);
        for entry in entries.by_ref().take(SEARCHED_MAX) {
            let path = entry.path().strip_prefix(top).unwrap_or(entry.path());
            let is_directory = entry.file_type().is_some_and(|it| it.is_dir());
            unmatched.retain(|it| it.matcher.matched(path, is_directory).is_none());
            if unmatched.is_empty() {
                break;
            }
        }
        let part = entries.next().map(|_| format!("the first {SEARCHED_MAX} entries of "));
        let place = format!("{}`{}`", part.unwrap_or_default(), top.display());
        let warning = |FilePattern { option, line, .. }: &FilePattern| {
            format!("{option} `{line}` matches nothing in {place}; patterns are relative to --dir")
        };
        unmatched.into_iter().map(warning).collect()
    }
}

impl FilePattern {
    fn new(top: &Path, option: &'static str, text: &str) -> anyhow::Result<Self> {
        ensure!(!text.contains('\n'), "it has several lines; repeat the option for each");
        let (negation, pattern) = text.split_at(usize::from(text.starts_with('!')));
        ensure!(!pattern.trim().is_empty(), "the pattern is empty");
        ensure!(!text.starts_with('#'), "`#` begins a comment; write `\\#`");
        let line = format!("{negation}{}", relative_pattern(top, pattern)?);
        let mut builder = GitignoreBuilder::new(".");
        let matcher = builder.allow_unclosed_class(false).add_line(None, &line)?.build()?;
        Ok(Self { option, line, matcher })
    }
}

/// Turns `./x` and an absolute path below `top` into `/x`. Git would match neither.
fn relative_pattern(top: &Path, pattern: &str) -> anyhow::Result<String> {
    const OUTSIDE: &str = "it must be below --dir; write it relative to that, without `..` or `~`";
    let mut path = Path::new(pattern);
    let leaves = path.starts_with("~") || path.components().any(|it| it == Component::ParentDir);
    ensure!(!leaves, OUTSIDE);
    let anchor = if path.is_absolute() || path.starts_with(".") { "/" } else { "" };
    if path.is_absolute() {
        let top = top.canonicalize().or_else(|_| std::path::absolute(top))?;
        let is_top = |it: &&Path| *it == top || it.canonicalize().is_ok_and(|it| it == top);
        if let Some(above) = path.ancestors().find(is_top) {
            path = path.strip_prefix(above)?;
        } else {
            ensure!(!path.is_file() || top.join(path.strip_prefix("/")?).exists(), OUTSIDE);
        }
    }
    let text = path.to_string_lossy();
    let names: Vec<_> = text.split('/').filter(|name| !["", "."].contains(name)).collect();
    if names.is_empty() {
        return Ok(FileRules::ALL.into());
    }
    Ok(format!("{anchor}{}{}", names.join("/"), if pattern.ends_with('/') { "/" } else { "" }))
}

/// As in git, the last matching pattern decides, and a directory decides for all below it.
fn covers(patterns: &[FilePattern], path: &str) -> bool {
    from_top(path).any(|path| {
        let matchers = patterns.iter().map(|it| &it.matcher);
        is_ignored_by(matchers, Path::new(""), path)
    })
}
