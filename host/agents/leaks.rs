//! `LeakWatch`: warns the user of `node mcp` before files leave the directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::file_rules::{FileRules, from_top};
use crate::git::tracks_journal;
use crate::journal::Journal;
use crate::listing::FileListing;
use crate::sensitive::{LISTED_MAX, SensitiveFiles, files_of_steps, name_list};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StepPlace {
    Local,
    Remote,
}

pub struct LeakWatch {
    top: PathBuf,
    pub(crate) rules: FileRules,
    place: StepPlace,
    print: fn(&str),
    warnings: Mutex<LeakWarnings>,
}

#[derive(Default)]
struct LeakWarnings {
    printed: SensitiveFiles,
    /// The files and the other warnings that no result of the tool has had yet.
    unreported: SensitiveFiles,
    others: Vec<String>,
}

impl LeakWatch {
    /// Prints the warnings on the options and the journal.
    pub fn start(
        directory: &Path,
        rules: &FileRules,
        place: StepPlace,
        print: fn(&str),
    ) -> anyhow::Result<Self> {
        let top = directory.canonicalize()?;
        let mut others = rules.unmatched(&top);
        if tracks_journal(&top) == Some(true) {
            others.push(format!(
                "git tracks `.session`, which has a copy of each file that a step has seen; run \
                `git rm -r --cached .session` in `{}`. Earlier commits keep their copies",
                top.display()
            ));
        }
        others.extend(excluded_late(&top, rules));
        others.iter().for_each(|warning| print(warning));
        let warnings = Mutex::new(LeakWarnings { others, ..LeakWarnings::default() });
        Ok(Self { top, rules: rules.clone(), place, print, warnings })
    }

    /// Names each sensitive file once, if a remote will get it.
    pub(crate) fn announce(&self, listing: &FileListing) -> SensitiveFiles {
        let files = SensitiveFiles::among(&self.top, listing.entries.keys());
        if self.place == StepPlace::Remote {
            let mut warnings = self.warnings.lock();
            let new = warnings.printed.add(files.clone());
            upload_warning(&new, usize::MAX).inspect(|warning| (self.print)(warning));
            warnings.unreported.add(new);
        }
        files
    }

    /// The caller holds the lock of the journal.
    pub(crate) fn before_step(&self, listing: &FileListing) -> anyhow::Result<()> {
        self.announce(listing).record(&self.top)
    }

    /// Returns the new warnings for a result, because few users see a server's standard error.
    pub(crate) fn take_notes(&self) -> Vec<String> {
        let mut warnings = self.warnings.lock();
        let upload = upload_warning(&std::mem::take(&mut warnings.unreported), LISTED_MAX);
        let all = upload.into_iter().chain(warnings.others.drain(..));
        all.map(|warning| format!("Tell the user: {warning}.")).collect()
    }
}

fn upload_warning(files: &SensitiveFiles, names_max: usize) -> Option<String> {
    let remedy = "to keep a file on this machine, start `mcp` with --exclude PATTERN";
    let names = files.describe(names_max);
    (!files.is_empty()).then(|| format!("each call sends the remote {names}; {remedy}"))
}

fn excluded_late(top: &Path, rules: &FileRules) -> Option<String> {
    let journal = Journal::of(top).filter(|_| rules.has_exclusions())?;
    let files = match files_of_steps(&journal) {
        Ok(files) => files,
        Err(error) => return Some(format!("earlier steps may have excluded files: {error:#}")),
    };
    let with_cause = |(path, _): (String, _)| {
        let cause = from_top(&path).find(|it| rules.excludes(it))?.to_owned();
        Some((path, cause))
    };
    let excluded: BTreeMap<_, _> = files.into_iter().filter_map(with_cause).collect();
    (!excluded.is_empty()).then(|| {
        format!(
            "earlier steps have files that are now excluded ({}), so they stay in the journal, its \
            packs and perhaps its variables; remove `.session` to begin without them",
            name_list(&excluded, LISTED_MAX)
        )
    })
}

#[cfg(test)]
mod tests;
