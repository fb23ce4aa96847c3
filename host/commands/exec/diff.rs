//! The changes of a guest as a unified diff. Control characters are escaped, so that no line can
//! hide another one on a terminal.

use std::fmt::Write as _;
use std::time::Duration;

use similar::{ChangeTag, TextDiff};

use super::changes::{GuestChange, TreeEntry};
use crate::{print, printable};

/// Time for the shortest diff of one file. After that, the diff is longer, and still correct.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);

/// Prints the diff after the `output` of the guest.
pub fn print_all(changes: &[GuestChange<'_>], output: &[u8]) -> anyhow::Result<()> {
    if output.last().is_some_and(|last| *last != b'\n') && changes.iter().any(GuestChange::differs)
    {
        print(b"\n")?;
    }
    let mut differing = changes.iter().filter(|change| change.differs());
    differing.try_for_each(|change| print(diff_of(change)?.as_bytes()))
}

fn diff_of(change: &GuestChange<'_>) -> anyhow::Result<String> {
    let path = printable(&change.shown().to_string_lossy());
    let sides = [&change.before, &change.after].map(Option::as_ref);
    let (Some(before), Some(after)) = (text_of(sides[0]), text_of(sides[1])) else {
        let [before, after] = sides.map(describe);
        return Ok(format!("{path}: {before} becomes {after}\n"));
    };
    // `patch` takes a space for the end of a name, unless a tab follows.
    let tab = if path.contains(' ') { "\t" } else { "" };
    let name =
        |side: Option<_>, top| side.map_or("/dev/null".into(), |_| format!("{top}/{path}{tab}"));
    let mut text = format!("--- {}\n+++ {}\n", name(sides[0], "a"), name(sides[1], "b"));
    let [before, after] = [before, after].map(|text| Vec::from_iter(text.split_inclusive('\n')));
    let diff = TextDiff::configure().timeout(SEARCH_TIME_MAX).diff_slices(&before, &after);
    for hunk in diff.unified_diff().iter_hunks() {
        writeln!(text, "{}", hunk.header())?;
        for line in hunk.iter_changes() {
            let sign = match line.tag() {
                ChangeTag::Equal => ' ',
                ChangeTag::Delete => '-',
                ChangeTag::Insert => '+',
            };
            write!(text, "{sign}{}", escaped(line.value()))?;
            if !line.value().ends_with('\n') {
                text.push_str("\n\\ No newline at end of file\n");
            }
        }
    }
    Ok(text)
}

/// Escapes each control character but tabs and line feeds.
pub fn escaped(text: &str) -> String {
    let line = |line: &str| Vec::from_iter(line.split('\t').map(printable)).join("\t");
    Vec::from_iter(text.split('\n').map(line)).join("\n")
}

/// Returns the text of a file, which is empty if there is none; `None` for all else.
fn text_of<'a>(entry: Option<&TreeEntry<'a>>) -> Option<&'a str> {
    match entry {
        None => Some(""),
        Some(TreeEntry::File(bytes)) if !bytes.contains(&0) => str::from_utf8(bytes).ok(),
        Some(_) => None,
    }
}

fn describe(entry: Option<&TreeEntry<'_>>) -> String {
    match entry {
        None => "nothing".to_owned(),
        Some(TreeEntry::Directory) => "a directory".to_owned(),
        Some(TreeEntry::File(bytes)) => {
            let kind = if text_of(entry).is_some() { "text" } else { "binary" };
            format!("a {kind} file of {} bytes", bytes.len())
        }
        Some(TreeEntry::Link(target)) => {
            format!("a link to `{}`", printable(&String::from_utf8_lossy(target)))
        }
    }
}
