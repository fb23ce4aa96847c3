//! `FileHistory`: the files that a session has computed, and the changes from outside of it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::step::{FileDigests, StepOutput, is_visible_path};
use compute_primitives::digest::Digest;

/// The content that each path got; `None` if it was removed.
pub type RestoredPaths = BTreeMap<String, Option<Digest>>;

/// A file of a session that is not as the previous step left it.
pub struct OutsideChange {
    /// The step that has found it; none after the last one.
    pub step: Option<u64>,
    pub path: String,
    pub kind: OutsideChangeKind,
    /// The last step that has written the file; none for an input.
    pub computed_by: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum OutsideChangeKind {
    Edited,
    /// The file is gone, or the step did not get it.
    Removed,
    /// A computed file has the computed bytes again.
    PutBack,
    /// `session restore` has undone a step's change.
    Restored,
    Added,
}

/// The files of a session after the steps that are added so far.
#[derive(Default)]
pub struct FileHistory {
    pub files: FileDigests,
    pub changes: Vec<OutsideChange>,
    /// An entry outlasts changes from outside, so that a result never turns into an input.
    computed: BTreeMap<String, ComputedFile>,
    /// The origin of each content that a step has replaced. A restore can bring back only these.
    replaced: HashMap<(String, Option<Digest>), Option<ComputedFile>>,
}

#[derive(Clone, Copy)]
struct ComputedFile {
    step: u64,
    digest: Digest,
    is_untouched: bool,
}

impl OutsideChangeKind {
    pub const fn word(self) -> &'static str {
        match self {
            Self::Edited => "edited",
            Self::Removed => "removed",
            Self::PutBack => "put back",
            Self::Restored => "restored",
            Self::Added => "added",
        }
    }
}

impl OutsideChange {
    /// Returns the words that follow the name of a computed file; `None` for an input.
    pub fn description(&self) -> Option<String> {
        let how = match self.kind {
            OutsideChangeKind::Edited => "edited outside the session",
            OutsideChangeKind::Removed if self.step.is_some() => "removed or left out",
            OutsideChangeKind::Restored => "restored to an earlier state",
            kind => kind.word(),
        };
        let when = self.step.map(|step| format!("before step {step}"));
        let when = when.as_deref().unwrap_or("after the last step");
        Some(format!("was computed by step {} and {how} {when}", self.computed_by?))
    }
}

impl FileHistory {
    /// Adds the next step, which began with `files`.
    pub fn add(&mut self, step: u64, files: FileDigests, output: Option<&StepOutput<'_>>) {
        let paths = files.keys().chain(self.files.keys());
        let changed =
            paths.filter(|it| !it.ends_with('/') && files.get(*it) != self.files.get(*it));
        for path in changed.cloned().collect::<BTreeSet<_>>() {
            let kind = match (files.get(&path), self.computed.get(&path)) {
                (None, _) => OutsideChangeKind::Removed,
                (Some(found), Some(file)) if *found == file.digest => OutsideChangeKind::PutBack,
                (_, None) if !self.files.contains_key(&path) => OutsideChangeKind::Added,
                _ => OutsideChangeKind::Edited,
            };
            self.record(Some(step), &path, kind);
        }
        self.files = files;
        let Some(output) = output else { return };
        for path in output.files.iter().map(|(path, _)| path).chain(&output.removed) {
            let former = (path.clone(), self.files.get(path).copied());
            self.replaced.insert(former, self.computed.get(path).copied());
        }
        output.apply_to(&mut self.files);
        for path in &output.removed {
            self.computed.remove(path);
        }
        let written = output.files.iter().map(|(path, _)| path);
        for path in written.filter(|path| is_visible_path(path) && !path.ends_with('/')) {
            let file = ComputedFile { step, digest: self.files[path], is_untouched: true };
            self.computed.insert(path.clone(), file);
        }
    }

    /// Adds a restore before `step`. Its record has no proof, so it cannot vouch for new content.
    pub fn restore(&mut self, step: Option<u64>, paths: RestoredPaths) {
        for entry in paths.into_iter().filter(|(path, _)| !path.ends_with('/')) {
            let Some(&origin) = self.replaced.get(&entry) else { continue };
            let (path, digest) = entry;
            self.record(step, &path, OutsideChangeKind::Restored);
            self.files.remove(&path);
            self.files.extend(digest.map(|digest| (path.clone(), digest)));
            self.computed.remove(&path);
            self.computed.extend(origin.map(|file| (path, file)));
        }
    }

    pub fn record(&mut self, step: Option<u64>, path: &str, kind: OutsideChangeKind) {
        let computed_by = self.computed.get_mut(path).map(|file| {
            file.is_untouched = false;
            file.step
        });
        self.changes.push(OutsideChange { step, path: path.to_owned(), kind, computed_by });
    }

    /// Returns whether a step has written the file, and nobody has changed it since.
    pub fn is_output(&self, path: &str) -> bool {
        self.computed.get(path).is_some_and(|file| file.is_untouched)
    }

    /// Returns each computed file with the digest that its step gave it.
    pub fn computed_digests(&self) -> FileDigests {
        self.computed.iter().map(|(path, file)| (path.clone(), file.digest)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_computed_file_never_turns_into_an_input() {
        let files = |text: &str| FileDigests::from([("a".into(), Digest::of(text.as_bytes()))]);
        let output = StepOutput { files: vec![("a".into(), b"3")], ..StepOutput::default() };
        let mut history = FileHistory::default();
        history.add(1, files("input"), Some(&output));
        assert!(history.is_output("a"));
        for (step, found) in
            (2..).zip([Some("4"), Some("4"), Some("5"), None, Some("6"), Some("3")])
        {
            history.add(step, found.map(files).unwrap_or_default(), None);
        }
        let told = history.changes.iter().map(|it| (it.step.unwrap(), it.kind.word()));
        let expected = [
            (1, "added"),
            (2, "edited"),
            (4, "edited"),
            (5, "removed"),
            (6, "edited"),
            (7, "put back"),
        ];
        assert_eq!(told.collect::<Vec<_>>(), expected);
        assert_eq!(history.changes[0].computed_by, None);
        assert!(history.changes[1..].iter().all(|it| it.computed_by == Some(1)));
    }
}
