//! `LeakWatch`: keeps the sensitive files of `node mcp` from a remote, and warns of the journal.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::file_rules::FileRules;
use crate::journal::Journal;
use crate::listing::FileListing;
use crate::sensitive::{files_of_steps, record};
use compute_files::git::{from_top, tracks};
use compute_files::sensitive::{SensitiveFiles, name_list};

/// Whether a step may get the sensitive files of the directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SensitiveAccess {
    /// The steps run here, or the user has consented.
    Allowed,
    Refused,
}

pub struct LeakWatch {
    top: PathBuf,
    pub(crate) rules: FileRules,
    access: SensitiveAccess,
    returned: Mutex<ReturnedFiles>,
    /// The warnings that no result of the tool has had yet.
    warnings: Mutex<Vec<String>>,
}

/// The files that the steps of this process have written. The remote knows them.
struct ReturnedFiles {
    paths: HashSet<String>,
    /// The last step whose files are either in `paths`, or from an earlier process.
    step: u64,
}

impl LeakWatch {
    /// Prints the warnings on the options and the journal.
    pub fn start(
        directory: &Path,
        rules: &FileRules,
        access: SensitiveAccess,
        print: fn(&str),
    ) -> anyhow::Result<Self> {
        let top = directory.canonicalize()?;
        let journal = Journal::of(&top);
        let mut warnings = rules.unmatched(&top);
        let first = journal.as_ref().map(|journal| journal.path(1, "json"));
        if first.and_then(|first| tracks(&top, &first, "ion/000001.json")) == Some(true) {
            warnings.push(format!(
                "git tracks `.session`, which has a copy of each file that a step has seen; run \
                `git rm -r --cached .session` in `{}`. Earlier commits keep their copies",
                top.display()
            ));
        }
        warnings.extend(excluded_late(&top, rules));
        warnings.iter().for_each(|warning| print(warning));
        let step = journal.map_or(Ok(0), |journal| journal.steps())?;
        let returned = Mutex::new(ReturnedFiles { paths: HashSet::new(), step });
        Ok(Self { top, rules: rules.clone(), access, returned, warnings: Mutex::new(warnings) })
    }

    /// Returns the sensitive files of a listing. Fails if the next step may not get one of them.
    pub(crate) fn check(&self, listing: &FileListing) -> anyhow::Result<SensitiveFiles> {
        let files = SensitiveFiles::among(&self.top, listing.entries.keys());
        if self.access == SensitiveAccess::Refused && !files.is_empty() {
            let mut returned = self.returned.lock();
            returned.update(&self.top)?;
            let unknown = files.clone().filter(|path| !returned.paths.contains(path));
            unknown.refuse("the remote", "start `mcp` with --exclude PATTERN")?;
        }
        Ok(files)
    }

    /// The caller holds the lock of the journal.
    pub(crate) fn before_step(&self, listing: &FileListing) -> anyhow::Result<()> {
        record(self.check(listing)?, &self.top)
    }

    /// Returns the new warnings for a result, because few users see a server's standard error.
    pub(crate) fn take_notes(&self) -> Vec<String> {
        let mut warnings = self.warnings.lock();
        warnings.drain(..).map(|warning| format!("Tell the user: {warning}.")).collect()
    }
}

impl ReturnedFiles {
    fn update(&mut self, top: &Path) -> anyhow::Result<()> {
        let Some(journal) = Journal::of(top) else { return Ok(()) };
        let last = journal.steps()?;
        for number in self.step + 1..=last {
            let step = journal.step(number)?;
            let files = step.output().into_iter().flat_map(|it| [it.files, it.strays].concat());
            self.paths.extend(files.map(|(path, _)| path));
        }
        self.step = last;
        Ok(())
    }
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
            name_list(&excluded)
        )
    })
}

#[cfg(test)]
mod tests;
