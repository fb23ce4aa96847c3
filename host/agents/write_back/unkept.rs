//! The files of a step that are not written back: hidden ones, and those outside the directory.
//! They refuse the step only if one may be the last place of a file of the user.

use std::collections::{HashMap, HashSet};

use compute_base::digest::Digest;
use compute_layout::paths::is_system_entry;
use compute_view::session::{StepHead, StepOutput, is_visible_path};
use compute_write_back::{WritePlan, WriteRefusal, database_of, first_of};

const MOVED: &str = "has moved to a hidden name or out of the working directory, where it would \
    be lost; use a name without a leading dot within that directory";
const LINKED: &str = "a link has replaced it, and a link cannot be kept; make a copy";

/// The output has no link, and no file outside `/out`. The driver names those only in notes at the
/// end of the printed text.
const OUTSIDE_NOTE: &str = "[not kept, because only files in the working directory are: `/";
const LINK_NOTE: [&str; 2] = ["[the link `", "` is not kept]\n"];

fn hidden_files<'a>(output: &'a StepOutput) -> impl Iterator<Item = &'a (String, &'a [u8])> {
    output.files.iter().filter(|(path, _)| !is_visible_path(path))
}

pub fn notes_on_unkept(output: &StepOutput<'_>) -> Vec<String> {
    let hidden = Vec::from_iter(hidden_files(output).map(|(path, _)| path.clone()));
    let strays = Vec::from_iter(output.strays.iter().map(|(path, _)| path.clone()));
    [(hidden, "no name may begin with a dot"), (strays, "only files in the working directory are")]
        .into_iter()
        .filter(|(paths, _)| !paths.is_empty())
        .map(|(paths, why)| format!("not kept, because {why}: {}", first_of(&paths)))
        .collect()
}

pub fn check_unkept(
    plan: &WritePlan,
    head: &StepHead,
    output: &StepOutput<'_>,
) -> Result<(), WriteRefusal> {
    let mut files = head.digests();
    output.apply_to(&mut files);
    let empty = Digest::of(b"");
    let kept: HashSet<_> = files.into_values().chain([empty]).collect();
    let notes = if output.stdout.ends_with(b"]\n") { output.stdout } else { &[] };
    let notes = String::from_utf8_lossy(notes);
    let links = notes.split(LINK_NOTE[0]).skip(1).filter_map(|it| it.split_once(LINK_NOTE[1]));
    let links: HashSet<_> = links.map(|(path, _)| path).collect();

    // Any new content may be an archive or a conversion of a removed file.
    let outside = notes.split(OUTSIDE_NOTE).skip(1).filter_map(|it| it.split('`').next());
    let mut dropped = Vec::from_iter(outside.map(|path| format!("/{path}")));
    let mut unkept = HashMap::new();
    for (path, content) in hidden_files(output).chain(&output.strays) {
        let digest = Digest::of(content);
        if !kept.contains(&digest) && !is_system_entry(path) {
            dropped.push(path.clone());
        }
        unkept.insert(digest, *content);
    }
    let perhaps_moved = format!(
        "its content may be in {}, which cannot be kept; use a name without a leading dot in the \
        working directory, or remove it in a later call",
        first_of(&dropped)
    );
    let figures: HashSet<_> = output.figures.iter().map(|it| Digest::of(it)).collect();
    let written: HashMap<_, _> = output.files.iter().map(|(path, bytes)| (path, *bytes)).collect();

    let mut refusal = WriteRefusal::default();
    for (path, change) in plan.changed_files() {
        let Some(former) = change.before.filter(|it| !kept.contains(it)) else { continue };
        // SQLite removes its own files when it writes the database.
        let successor = change.after.or_else(|| plan.changes.get(database_of(path))?.after);
        match unkept.get(&former) {
            Some(copy) if written.get(path).is_some_and(|new| new.starts_with(copy)) => {}
            Some(_) => refusal.add(path, MOVED),
            None if successor.is_some_and(|it| it != empty) => {}
            None if figures.contains(&former) => refusal.add(path, MOVED),
            None if !dropped.is_empty() => refusal.add(path, &perhaps_moved),
            None if links.contains(path.as_str()) => refusal.add(path, LINKED),
            None => {}
        }
    }
    refusal.into_result()
}
