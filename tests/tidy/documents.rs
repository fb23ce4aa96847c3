//! Rules for the documents.

use std::path::{Path, PathBuf};

use super::{COLUMNS_MAX, read, root, sources};

/// A longer map takes more than five minutes to read.
const MAP_BYTES_MAX: usize = 11_500;

/// Phrases that compare the present with the past. A reader needs the present; git has the past.
const DIARY: [&str; 10] = [
    "| before |",
    "as before",
    "before that change",
    "before this change",
    "earlier version",
    "formerly",
    "has been changed",
    "originally",
    "previously",
    "since then",
];

/// The documents of the repository, without those that tools have made or fetched.
fn documents() -> Vec<PathBuf> {
    let found = documents_below(root());
    assert!(found.len() >= 40, "only {} documents were found", found.len());
    found
}

fn documents_below(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy();
        if name.starts_with('.') || name == "target" || name == "node_modules" {
            continue;
        }
        if path.is_dir() {
            found.extend(documents_below(&path));
        } else if name.ends_with(".md") {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// The anchors of a document: one for each heading, as GitHub makes them.
fn anchors(document: &Path) -> Vec<String> {
    let text = read(document);
    let outside_of_code = text.split("\n```").step_by(2);
    let headings = outside_of_code.flat_map(str::lines).filter_map(|line| {
        let heading = line.trim_start_matches('#').strip_prefix(' ')?;
        line.starts_with('#').then_some(heading)
    });
    let anchor = |heading: &str| {
        let kept = heading.chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    headings.map(anchor).collect()
}

#[test]
fn the_architecture_map_is_short() {
    let bytes = read(root().join("ARCHITECTURE.md")).len();
    assert!(
        bytes <= MAP_BYTES_MAX,
        "ARCHITECTURE.md has {bytes} bytes; {MAP_BYTES_MAX} are enough"
    );
}

/// Functions on the map are named as `Type::function`.
#[test]
fn each_function_on_the_architecture_map_exists() {
    let map = read(root().join("ARCHITECTURE.md"));
    let mut host = String::new();
    for source in sources(&root().join("host")) {
        host.push_str(&read(source));
    }
    let mut found = 0;
    for (owner, function) in map.split('`').filter_map(|span| span.split_once("::")) {
        found += 1;
        let exists =
            host.contains(&format!("fn {function}(")) || host.contains(&format!("fn {function}<"));
        assert!(
            exists && host.contains(owner),
            "ARCHITECTURE.md names `{owner}::{function}`, which does not exist"
        );
    }
    assert!(found >= 20, "only {found} functions were found");
}

/// Tables, code and lines with a link may be longer.
#[test]
fn prose_has_at_most_100_columns() {
    for document in documents() {
        let mut is_code = false;
        for (i, line) in read(&document).lines().enumerate() {
            if line.starts_with("```") {
                is_code = !is_code;
            }
            if is_code || line.starts_with('|') || line.contains("](") {
                continue;
            }
            let columns = line.chars().count();
            assert!(
                columns <= COLUMNS_MAX,
                "{}:{} has {columns} columns",
                document.display(),
                i + 1
            );
        }
    }
}

#[test]
fn each_link_between_documents_has_a_target() {
    for document in documents() {
        let folder = document.parent().unwrap();
        let text = read(&document);
        for link in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") {
                continue;
            }
            let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if target.is_empty() { document.clone() } else { folder.join(target) };
            let is_there = target.exists()
                && (anchor.is_empty() || anchors(&target).iter().any(|it| it == anchor));
            assert!(is_there, "{} links to `{link}`", document.display());
        }
    }
}

#[test]
fn each_page_of_the_manual_is_in_its_summary() {
    let folder = root().join("docs");
    let summary = read(folder.join("SUMMARY.md"));
    for page in documents_below(&folder).iter().filter(|page| !page.ends_with("SUMMARY.md")) {
        let link = format!("]({})", page.strip_prefix(&folder).unwrap().display());
        assert!(summary.contains(&link), "docs/SUMMARY.md lacks {}", page.display());
    }
}

/// The changelog is about the past.
#[test]
fn documents_describe_the_present() {
    for document in documents().iter().filter(|document| !document.ends_with("CHANGELOG.md")) {
        let words: Vec<String> = read(document).split_whitespace().map(str::to_lowercase).collect();
        let text = words.join(" ");
        for phrase in DIARY {
            assert!(!text.contains(phrase), "{} says `{phrase}`", document.display());
        }
    }
}
