//! `JobMark`: the end of a finding's name, such as `-job-3f0a7c21b9e4`. It shows that all findings
//! of a job are accepted, also to a corpus that has no record of that job.
//!
//! Its first digits are of the reviewed builds. The others are of those, the job's guests and all
//! its newly named findings, so they fit no other build and no part of the findings.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use compute_sandbox::digest::Digest;

use crate::kept_builds::KeptBuilds;

const LABEL: &str = "-job-";
const REVIEWED_DIGITS: usize = 4;
const DIGITS: usize = 12;

/// The content digits and the marks of a finding's name.
pub type FindingKey = (String, String);

pub struct JobMark {
    reviewed: String,
    guests: Digest,
}

/// The job since the last review that the names of the accepted findings point to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AcceptedJob {
    None,
    /// Only some findings of a job are accepted, or the job had other guests.
    Other,
    OfTheseGuests,
}

impl JobMark {
    pub fn new(reviewed: Option<&KeptBuilds>, guests: &KeptBuilds) -> Self {
        let reviewed = reviewed.map_or(Digest::of(b""), KeptBuilds::digest);
        Self { reviewed: reviewed.to_string(), guests: guests.digest() }
    }

    pub fn accepted_job<'a>(
        &self,
        accepted: impl IntoIterator<Item = (&'a Path, FindingKey)>,
    ) -> AcceptedJob {
        let mut jobs: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (path, finding) in accepted {
            if let (_, Some(digits)) = Self::split(path)
                && digits.starts_with(&self.reviewed[..REVIEWED_DIGITS])
            {
                jobs.entry(format!("{LABEL}{digits}")).or_default().insert(finding);
            }
        }
        if jobs.iter().any(|(ending, findings)| *ending == self.ending(findings)) {
            AcceptedJob::OfTheseGuests
        } else if jobs.is_empty() {
            AcceptedJob::None
        } else {
            AcceptedJob::Other
        }
    }

    pub(crate) fn ending(&self, findings: &BTreeSet<FindingKey>) -> String {
        let mut text = format!("{} {}", self.reviewed, self.guests);
        text.extend(findings.iter().map(|(content, marks)| format!(" {content}-{marks}")));
        let digest = Digest::of(text.as_bytes()).to_string();
        let reviewed = &self.reviewed[..REVIEWED_DIGITS];
        format!("{LABEL}{reviewed}{}", &digest[REVIEWED_DIGITS..DIGITS])
    }

    /// Returns the stem of a file without its mark, and the digits of that.
    pub(crate) fn split(path: &Path) -> (&str, Option<&str>) {
        let stem = path.file_stem().and_then(|it| it.to_str()).unwrap_or_default();
        stem.rsplit_once(LABEL).map_or((stem, None), |(name, end)| (name, end.get(..DIGITS)))
    }
}
