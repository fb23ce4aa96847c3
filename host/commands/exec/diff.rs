//! The changes of a guest as a unified diff. Control characters are escaped, so that no line can
//! hide another one on a terminal.
//!
//! In a pipe, the diff is a patch. If it cannot state each change exactly, it ends with lines for
//! which `git apply` refuses all of it.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::fs;
use std::io::{IsTerminal as _, stdout};
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use similar::TextDiff;

use super::changes::{GuestChange, TreeEntry};
use crate::{print, printable};

/// Time for the shortest diff of one file. After that, the diff is longer, and still correct.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);

/// Limits on each version of a file whose lines are shown. They bound the memory of one diff to
/// about 200 MiB.
const TEXT_BYTES_MAX: usize = 16 << 20;
const LINES_MAX: usize = 1 << 20;

/// Starts of the lines by which `git apply` finds a patch.
const PATCH_STARTS: [&[u8]; 2] = [b"@@ -", b"diff --git "];

/// A hunk without the header of a file.
const REFUSED_HUNK: &str = "@@ -0,0 +0,0 @@";

struct FileDiff {
    text: String,
    /// Whether `git apply` makes this very change.
    is_exact: bool,
}

/// Prints the diff after the `output` of the guest, which is `None` if it was too long to keep.
/// `with_own_mode` finds a path whose new mode is not the one that git would give it.
pub fn print_all(
    changes: &[GuestChange<'_>],
    output: Option<&[u8]>,
    with_own_mode: impl FnOnce() -> anyhow::Result<Option<String>>,
) -> anyhow::Result<()> {
    let changes = Vec::from_iter(changes.iter().filter(|change| change.differs()));
    let is_patch = !stdout().is_terminal();
    let is_of_patch = |line: &[u8]| PATCH_STARTS.iter().any(|start| line.starts_with(start));
    let mut obstacle = match output {
        Some(output) => (output.split(|byte| *byte == b'\n').any(is_of_patch))
            .then(|| "the guest has printed a diff of its own".to_owned()),
        None => Some("the guest's long output may have a diff of its own".to_owned()),
    };
    if output.is_none_or(|output| output.last().is_some_and(|last| *last != b'\n'))
        && (!changes.is_empty() || obstacle.is_some())
    {
        print(b"\n")?;
    }
    for (index, change) in changes.iter().enumerate() {
        let FileDiff { text, is_exact } = diff_of(change, is_patch)?;
        print(text.as_bytes())?;
        if obstacle.is_none() && !is_exact && !follows_from(change, changes.get(index + 1)) {
            let why = match is_relative(&change.shown()) {
                true => "it cannot state the change of",
                false => "git needs a path below the current directory, as from `--dir .`, and not",
            };
            obstacle = Some(format!("{why} `{}`", shown_path(change)));
        }
    }
    if is_patch && obstacle.is_none() {
        obstacle = match emptied_directory(&changes) {
            Some(path) => Some(format!("git would remove the directory `{}`", path.display())),
            None => with_own_mode()?.map(|path| format!("git would lose the mode of `{path}`")),
        };
    }
    match obstacle.filter(|_| is_patch).as_deref().map(printable) {
        Some(why) => {
            print(format!("This is no patch, because {why}.\n{REFUSED_HUNK}\n").as_bytes())
        }
        None => Ok(()),
    }
}

/// Git creates and removes a directory with its first and its last file.
fn follows_from(change: &GuestChange<'_>, next: Option<&&GuestChange<'_>>) -> bool {
    let sides = [&change.before, &change.after];
    sides.into_iter().flatten().all(|entry| *entry == TreeEntry::Directory)
        && next.is_some_and(|next| next.shown().starts_with(change.shown()))
}

/// Returns a directory that stays, and from which the changes remove each entry.
fn emptied_directory(changes: &[&GuestChange<'_>]) -> Option<PathBuf> {
    let real = |change: &&GuestChange<'_>| change.mount.real.join(&change.below);
    let (removals, writes): (Vec<_>, Vec<_>) = changes.iter().partition(|it| it.after.is_none());
    let removed: HashSet<_> = removals.iter().map(real).collect();
    let mut settled: HashSet<_> =
        writes.iter().filter_map(|it| real(it).parent().map(Path::to_owned)).collect();
    removals.iter().find_map(|change| {
        let directory = real(change).parent()?.to_owned();
        let is_open = !removed.contains(&directory) && settled.insert(directory.clone());
        let mut entries = is_open.then(|| fs::read_dir(directory))?.ok()?.flatten();
        // Git keeps the directory in which it runs.
        let shown = change.shown().parent().filter(|it| !it.is_empty())?.to_owned();
        entries.all(|entry| removed.contains(&entry.path())).then_some(shown)
    })
}

fn is_relative(path: &Path) -> bool {
    path.components().all(|name| matches!(name, Component::Normal(_)))
}

fn shown_path(change: &GuestChange<'_>) -> String {
    printable(&change.shown().to_string_lossy())
}

fn diff_of(change: &GuestChange<'_>, is_patch: bool) -> anyhow::Result<FileDiff> {
    let path = shown_path(change);
    let sides = [&change.before, &change.after].map(Option::as_ref);
    let (Some(before), Some(after)) = (lines_of(sides[0]), lines_of(sides[1])) else {
        let [before, after] = sides.map(describe);
        return Ok(FileDiff {
            text: format!("{path}: {before} becomes {after}\n"),
            is_exact: false,
        });
    };
    let shown = change.shown();
    // An empty file that is created or removed has no hunk.
    let mut is_exact = is_relative(&shown) && shown.to_str() == Some(&path) && before != after;
    // `patch` takes a space for the end of a name, unless a tab follows.
    let tab = if path.contains(' ') { "\t" } else { "" };
    let name =
        |side: Option<_>, top| side.map_or("/dev/null".into(), |_| format!("{top}/{path}{tab}"));
    let mut text = format!("--- {}\n+++ {}\n", name(sides[0], "a"), name(sides[1], "b"));
    let diff = TextDiff::configure().timeout(SEARCH_TIME_MAX).diff_slices(&before, &after);
    for hunk in diff.unified_diff().iter_hunks() {
        writeln!(text, "{}", hunk.header())?;
        for line in hunk.iter_changes() {
            // A carriage return at the end of a line hides nothing.
            let (content, end) = match line.value().strip_suffix("\r\n").filter(|_| is_patch) {
                Some(content) => (content, "\r\n"),
                None => (line.value(), ""),
            };
            let safe = escaped(content);
            is_exact &= safe == content;
            write!(text, "{}{safe}{end}", line.tag())?;
            if !line.value().ends_with('\n') {
                text.push_str("\n\\ No newline at end of file\n");
            }
        }
    }
    Ok(FileDiff { text, is_exact })
}

/// Escapes each control character but tabs and line feeds.
pub fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for piece in text.split_inclusive(['\t', '\n']) {
        let content = piece.strip_suffix(['\t', '\n']).unwrap_or(piece);
        safe += &printable(content);
        safe += &piece[content.len()..];
    }
    safe
}

/// Returns the lines of a text file, and none for a missing one; `None` for all else.
fn lines_of<'a>(entry: Option<&TreeEntry<'a>>) -> Option<Vec<&'a str>> {
    let text = match entry {
        None => "",
        Some(TreeEntry::File(bytes)) if bytes.len() <= TEXT_BYTES_MAX => text_of(bytes)?,
        Some(_) => return None,
    };
    let lines = Vec::from_iter(text.split_inclusive('\n').take(LINES_MAX + 1));
    (lines.len() <= LINES_MAX).then_some(lines)
}

fn text_of(bytes: &[u8]) -> Option<&str> {
    if bytes.contains(&0) { None } else { str::from_utf8(bytes).ok() }
}

fn describe(entry: Option<&TreeEntry<'_>>) -> String {
    match entry {
        None => "nothing".to_owned(),
        Some(TreeEntry::Directory) => "a directory".to_owned(),
        Some(TreeEntry::File(bytes)) => {
            let kind = if text_of(bytes).is_some() { "text" } else { "binary" };
            format!("a {kind} file of {} bytes", bytes.len())
        }
        Some(TreeEntry::Link(target)) => {
            format!("a link to `{}`", printable(&String::from_utf8_lossy(target)))
        }
    }
}
