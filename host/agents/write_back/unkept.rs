//! The files of a step that are not written back: hidden ones, and those outside the directory.
//! They refuse the step only if one may be the last place of a file of the user.

use std::collections::HashSet;

use super::check::database_of;
use super::modes::prefixes_of;
use super::plan::{NewContents, WritePlan, name_of};
use super::refusal::{WriteRefusal, first_of};
use crate::workspace::Workspace;
use compute_base::digest::Digest;
use compute_view::session::{StepHead, StepOutput, is_visible_path};

const MOVED: &str = "has moved to a hidden name or out of the working directory, where it would \
    be lost; use a name without a leading dot within that directory";
const PERHAPS_MOVED: &str = "may have moved out of the working directory, where it would be lost; \
    move it within that directory, or remove it in a call that leaves no file elsewhere";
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

/// The signs by which a file is recognised among the unkept ones, also if it was edited or
/// compressed.
#[derive(Default)]
struct UnkeptFiles<'a> {
    digests: HashSet<Digest>,
    prefixes: HashSet<&'a [u8]>,
    /// Each without its leading dots, and also without each of its extensions.
    names: HashSet<&'a str>,
}

impl<'a> UnkeptFiles<'a> {
    fn of(output: &'a StepOutput) -> Self {
        let mut unkept = Self::default();
        for (path, content) in hidden_files(output).chain(&output.strays) {
            let name = name_of(path).trim_start_matches('.');
            unkept.names.extend(name.match_indices('.').map(|(at, _)| &name[..at]).chain([name]));
            unkept.prefixes.extend(prefixes_of(content));
            unkept.digests.insert(Digest::of(content));
        }
        unkept
    }
}

impl Workspace {
    pub(super) fn check_unkept(
        &self,
        plan: &WritePlan,
        head: &StepHead,
        output: &StepOutput<'_>,
    ) -> Result<(), WriteRefusal> {
        let mut files = head.digests();
        output.apply_to(&mut files);
        let kept: HashSet<_> = files.into_values().chain([Digest::of(b"")]).collect();
        let unkept = UnkeptFiles::of(output);
        let notes = if output.stdout.ends_with(b"]\n") { output.stdout } else { &[] };
        let notes = String::from_utf8_lossy(notes);
        let has_files_outside = notes.contains(OUTSIDE_NOTE);
        let links = notes.split(LINK_NOTE[0]).skip(1).filter_map(|it| it.split_once(LINK_NOTE[1]));
        let links: HashSet<_> = links.map(|(path, _)| path).collect();

        let mut refusal = WriteRefusal::default();
        for (path, change) in plan.changed_files() {
            let Some(former) = change.before.filter(|it| !kept.contains(it)) else { continue };
            let is_recognised = || {
                let prefix = self.prefix_of(change.before, &NewContents::default());
                unkept.names.contains(name_of(path)) || unkept.prefixes.contains(&*prefix)
            };
            // SQLite removes its own files when it writes the database.
            let is_merged =
                plan.changes.get(database_of(path)).is_some_and(|it| it.after.is_some());
            match () {
                () if unkept.digests.contains(&former) => refusal.add(path, MOVED),
                () if change.after.is_some() || is_merged => {}
                () if is_recognised() => refusal.add(path, MOVED),
                () if has_files_outside => refusal.add(path, PERHAPS_MOVED),
                () if links.contains(path.as_str()) => refusal.add(path, LINKED),
                () => {}
            }
        }
        refusal.into_result()
    }
}
