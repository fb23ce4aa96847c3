//! Files that are not taken into a job, and the notes about them.

use std::collections::HashMap;
use std::fmt;
use std::path::PathBuf;

use compute_base::text::short_list;
use compute_interface::terminal::print_error;
use serde::Serialize;

/// Names or extensions in one note.
const NAMED_MAX: usize = 5;

/// Paths of the files that are skipped in a tree or a list of slices.
#[derive(Default)]
pub struct LeftOut {
    /// Files of a node.
    pub data: Vec<String>,
    /// Sockets, pipes and devices.
    pub special: Vec<String>,
    /// Visible files whose names have other extensions than those of slices.
    pub others: Vec<String>,
    /// Files and directories whose names begin with a dot.
    pub hidden: Vec<String>,
    /// Entries whose names are not UTF-8.
    pub unnamed: Vec<String>,
    pub directory_links: Vec<String>,
    pub excluded: Vec<String>,
    /// Matches of `--exclude` that stay in a tree.
    pub kept_matches: Vec<String>,
}

impl LeftOut {
    pub fn print(&self, subject: &str) {
        self.notes(subject).iter().for_each(|note| print_error("note", note));
    }

    /// Returns a note for each reason.
    pub(crate) fn notes(&self, subject: &str) -> Vec<String> {
        self.groups().iter().map(|group| format!("{subject} is taken without {group}")).collect()
    }

    pub fn groups(&self) -> Vec<LeftOutGroup> {
        use LeftOutReason::*;
        let all = [
            (NodeData, &self.data, "the files of a node never enter a job"),
            (Special, &self.special, "a job has only files, directories and links"),
            (OtherExtension, &self.others, "they have other extensions; name them to include them"),
            (Hidden, &self.hidden, "hidden files and directories need --hidden"),
            (Unnamed, &self.unnamed, "a guest has only names in UTF-8"),
            (
                DirectoryLink,
                &self.directory_links,
                "a link to a directory is followed only if it is named",
            ),
            (Excluded, &self.excluded, "a pattern of --exclude matches"),
        ];
        let found = all.into_iter().filter(|(_, paths, _)| !paths.is_empty());
        found
            .map(|(code, paths, reason)| LeftOutGroup { code, reason, paths: paths.clone() })
            .collect()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LeftOutReason {
    NodeData,
    Special,
    OtherExtension,
    Hidden,
    Unnamed,
    DirectoryLink,
    Excluded,
}

/// The paths that are left out for one reason; at least one.
#[derive(Clone, Serialize)]
pub struct LeftOutGroup {
    pub code: LeftOutReason,
    pub reason: &'static str,
    pub paths: Vec<String>,
}

impl fmt::Display for LeftOutGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", first_of(&self.paths), self.reason)
    }
}

/// Names the first paths, and counts the others.
pub fn first_of(paths: &[String]) -> String {
    short_list(paths.iter().take(NAMED_MAX).map(|path| format!("`{path}`")), paths.len())
}

/// Counts files by their extensions, the most frequent first: `12 .nef, 3 .pdf`.
pub fn count_by_extension(paths: &[PathBuf]) -> String {
    let mut counts: HashMap<String, usize> = HashMap::new();
    for path in paths {
        let extension = path.extension().unwrap_or_default().to_string_lossy();
        *counts.entry(extension.to_lowercase()).or_default() += 1;
    }
    let mut counts: Vec<(String, usize)> = counts.into_iter().collect();
    counts.sort_by(|(extension, count), other| other.1.cmp(count).then(extension.cmp(&other.0)));
    let mut parts: Vec<String> = counts
        .iter()
        .take(NAMED_MAX)
        .map(|(extension, count)| match extension.as_str() {
            "" => format!("{count} without an extension"),
            extension => format!("{count} .{extension}"),
        })
        .collect();
    let more: usize = counts.iter().skip(NAMED_MAX).map(|(_, count)| count).sum();
    parts.extend((more > 0).then(|| format!("{more} more")));
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_counted_by_their_extensions() {
        let paths = ["a.nef", "b/c.NEF", "b.pdf", "README", "d.a", "e.b", "f.c", "g.d", "h.d"];
        let counted = count_by_extension(&paths.map(PathBuf::from));
        assert_eq!(counted, "2 .d, 2 .nef, 1 without an extension, 1 .a, 1 .b, 2 more");
    }
}
