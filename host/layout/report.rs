//! `VerifyReport`: the status of each part of a result, and the verdict that follows from them.

use std::path::{Path, PathBuf};

use crate::verdict::Verdict;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartRole {
    Signature,
    /// A relation between proofs, or a file that records one.
    Link,
    /// Module, arguments, environment and assets.
    Program,
    Input,
    Run,
    Output,
    /// A file that no proof covers.
    File,
}

impl PartRole {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Signature => "signature",
            Self::Link => "link",
            Self::Program => "program",
            Self::Input => "input",
            Self::Run => "run",
            Self::Output => "output",
            Self::File => "file",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartStatus {
    Confirmed,
    Refuted,
    /// The part belongs to another job.
    NotComparable,
    /// The part is needed, and this machine cannot check it.
    Unverifiable,
    /// The user does not have this output. The verdict is on the other parts.
    Absent,
    /// The user has not asked for this check. The verdict is on the other parts.
    Skipped,
}

impl PartStatus {
    pub const fn word(self) -> &'static str {
        match self {
            Self::Confirmed => "confirmed",
            Self::Refuted => "refuted",
            _ => "not checked",
        }
    }
}

#[derive(Clone, Debug)]
pub struct CheckedPart {
    pub role: PartRole,
    pub status: PartStatus,
    pub file: Option<PathBuf>,
    /// The confirmed fact, or else the reason.
    pub detail: String,
}

impl CheckedPart {
    pub fn new(role: PartRole, status: PartStatus, detail: impl Into<String>) -> Self {
        Self { role, status, file: None, detail: detail.into() }
    }

    /// Records a comparison. `confirmed` is the detail if it agrees.
    pub fn of(role: PartRole, verdict: Verdict, confirmed: impl Into<String>) -> Self {
        match verdict {
            Verdict::Agree => Self::new(role, PartStatus::Confirmed, confirmed),
            Verdict::Disagree(why) => Self::new(role, PartStatus::Refuted, why),
            Verdict::NotComparable(why) => Self::new(role, PartStatus::NotComparable, why),
            Verdict::Unverifiable(why) => Self::new(role, PartStatus::Unverifiable, why),
        }
    }

    pub fn of_file(role: PartRole, file: &Path, verdict: Verdict) -> Self {
        let part = Self::of(role, verdict, format!("`{}`", file.display()));
        Self { file: Some(file.to_owned()), ..part }
    }

    pub fn uncovered(file: &Path, status: PartStatus) -> Self {
        let detail = format!("no proof covers `{}`", file.display());
        Self { role: PartRole::File, status, file: Some(file.to_owned()), detail }
    }
}

#[derive(Default)]
pub struct VerifyReport {
    pub parts: Vec<CheckedPart>,
    /// Numbers of the segments, parts or steps that were chosen for a rerun, from 1 on.
    pub sample: Vec<usize>,
    pub engines: Vec<&'static str>,
}

impl VerifyReport {
    /// Agrees only if no part objects, and the list accounts for all that a result consists of.
    pub fn verdict(&self) -> Verdict {
        use PartRole::{Input, Output, Run, Signature};
        let is_settled = |role: &PartRole| {
            self.has(*role, PartStatus::Confirmed) || self.has(*role, PartStatus::Absent)
        };
        let forgotten = [Signature, Input, Run, Output].into_iter().find(|it| !is_settled(it));
        let forgotten = forgotten.map(|role| format!("the {} was not checked", role.name()));
        self.objection().or(forgotten.map(Verdict::Unverifiable)).unwrap_or(Verdict::Agree)
    }

    /// Returns the first refutation, or else the first other part that prevents `agree`.
    pub fn objection(&self) -> Option<Verdict> {
        let objections = self.parts.iter().filter_map(|part| match part.status {
            PartStatus::Refuted => Some(Verdict::Disagree(part.detail.clone())),
            PartStatus::NotComparable => Some(Verdict::NotComparable(part.detail.clone())),
            PartStatus::Unverifiable => Some(Verdict::Unverifiable(part.detail.clone())),
            PartStatus::Confirmed | PartStatus::Absent | PartStatus::Skipped => None,
        });
        objections.min_by_key(|verdict| !matches!(verdict, Verdict::Disagree(_)))
    }

    pub fn has(&self, role: PartRole, status: PartStatus) -> bool {
        self.parts.iter().any(|part| part.role == role && part.status == status)
    }

    /// Returns the files that a proof is about, whether or not they match it.
    pub fn covered(&self) -> impl Iterator<Item = &Path> {
        let parts = self.parts.iter().filter(|part| part.role != PartRole::File);
        parts.filter_map(|part| part.file.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::PartRole::{Input, Link, Output, Run, Signature};
    use super::PartStatus::{Confirmed, NotComparable, Refuted, Skipped, Unverifiable};
    use super::*;

    const COMPLETE: [(PartRole, PartStatus); 4] =
        [(Signature, Confirmed), (Input, Confirmed), (Run, Confirmed), (Output, Confirmed)];

    fn verdict(parts: &[(PartRole, PartStatus)]) -> &'static str {
        let parts = parts.iter().map(|(role, status)| CheckedPart::new(*role, *status, ""));
        VerifyReport { parts: parts.collect(), ..VerifyReport::default() }.verdict().word()
    }

    #[test]
    fn a_forgotten_part_cannot_give_agree() {
        assert_eq!(verdict(&COMPLETE), "agree");
        for index in 0..COMPLETE.len() {
            let mut parts = COMPLETE.to_vec();
            parts[index].1 = Skipped;
            assert_eq!(verdict(&parts), "unverifiable");
            parts.remove(index);
            assert_eq!(verdict(&parts), "unverifiable");
        }
    }

    #[test]
    fn a_refutation_outweighs_all_other_parts() {
        let with = |more: &[_]| verdict(&[&COMPLETE, more].concat());
        assert_eq!(with(&[(Link, Skipped)]), "agree");
        assert_eq!(with(&[(Link, NotComparable), (Link, Unverifiable)]), "not comparable");
        assert_eq!(with(&[(Link, Unverifiable), (Output, Refuted)]), "disagree");
    }
}
