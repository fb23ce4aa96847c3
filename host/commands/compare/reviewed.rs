//! The builds that a corpus keeps for `compare --accept`.
//!
//! A job that passes keeps its guests as *reviewed*. A job with findings keeps them as *proposed*,
//! and they become the reviewed ones once all those findings are accepted. A cache that only
//! a pass saves has no proposal, but the names of the findings show whether the guests are those.

use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::corpus_file::replace_file;
use compute_base::node_files::read_up_to;
use compute_base::storage::if_exists;
use compute_compare::{
    ComparedGuest, Comparison, ComparisonReport, RecordedResults, content_digits,
};
use compute_layout::Verdict;
use compute_rerun::GuestReader;
use compute_search::{AcceptedJob, JobMark, KeptBuilds, ReviewedBuild};

const REVIEWED: &str = ".reviewed-builds";
const PROPOSED: &str = ".proposed-builds";

/// Release 0.7.0 wrote this file once a search had accepted findings. Its content is not needed.
const HISTORY: &str = ".history.json";

/// Far more than the modules of one comparison.
const FILE_BYTES_MAX: u64 = 4 << 30;

pub struct CorpusReview {
    corpus: PathBuf,
    /// The reviewed builds that differ from the present guests; `None` if none are reviewed.
    pub builds: Option<Vec<ReviewedBuild>>,
    pub job: JobMark,
    pub accepted_job: AcceptedJob,
}

impl CorpusReview {
    /// The `accepted` findings are the last inputs of the comparison.
    pub fn open(
        corpus: &Path,
        comparison: &Comparison<'_>,
        accepted: &[Vec<u8>],
        reader: &GuestReader,
    ) -> anyhow::Result<Self> {
        let files = comparison.inputs.iter().rev().zip(accepted.iter().rev());
        let names: Vec<_> = files
            .map(|(file, it)| (file, content_digits(it), RecordedResults::of(file, it)))
            .collect();
        let is_accepted = |(digits, marks): &(String, String)| {
            names.iter().any(|(_, content, results)| content == digits && results.accepts(marks))
        };
        let present = KeptBuilds::of(&comparison.guests, Vec::new());
        let path = corpus.join(REVIEWED);
        let mut reviewed = read_builds(&path)?;
        let proposed = read_builds(&corpus.join(PROPOSED))?;
        let is_proposed = proposed.as_ref().is_some_and(|it| it.digest() == present.digest());
        if let Some(proposed) = proposed.filter(|it| it.findings.iter().all(is_accepted)) {
            keep_as_reviewed(corpus, &proposed)?;
            reviewed = Some(proposed);
        }
        let keys = names.iter().map(|(file, content, results)| {
            (&*file.file.source, (content.clone(), results.marks().to_owned()))
        });
        let mut job = JobMark::new(reviewed.as_ref(), &present);
        // A proposal also has the findings that an earlier job has named.
        let accepted_job = if is_proposed { AcceptedJob::None } else { job.accepted_job(keys) };
        if accepted_job == AcceptedJob::OfTheseGuests {
            keep_as_reviewed(corpus, &present)?;
            job = JobMark::new(Some(&present), &present);
            reviewed = Some(present);
        }
        let builds = match reviewed {
            Some(kept) if kept.builds.len() == comparison.guests.len() => {
                Some(replaced_builds(kept, comparison, reader).with_context(|| unreadable(&path))?)
            }
            // A corpus of 0.7.0 adopts the present guests.
            None if corpus.join(HISTORY).exists() => Some(Vec::new()),
            _ => None,
        };
        Ok(Self { corpus: corpus.to_owned(), builds, job, accepted_job })
    }

    /// Keeps the guests of a job whose search has ended without an error or an interrupt.
    pub fn keep(&self, guests: &[ComparedGuest], report: &ComparisonReport) -> anyhow::Result<()> {
        let builds = KeptBuilds::of(guests, report.unaccepted.clone());
        if report.verdict == Verdict::Agree {
            keep_as_reviewed(&self.corpus, &builds)
        } else if builds.findings.is_empty() {
            Ok(())
        } else {
            replace_file(&self.corpus.join(PROPOSED), &builds.encode()?)
        }
    }
}

fn keep_as_reviewed(corpus: &Path, builds: &KeptBuilds) -> anyhow::Result<()> {
    replace_file(&corpus.join(REVIEWED), &builds.encode()?)?;
    for path in [PROPOSED, HISTORY].map(|name| corpus.join(name)) {
        if_exists(std::fs::remove_file(&path))
            .with_context(|| format!("cannot remove `{}`", path.display()))?;
    }
    Ok(())
}

/// Returns whether a file has the name of kept builds, and so is no input.
pub fn has_kept_builds(path: &Path) -> bool {
    path.ends_with(REVIEWED) || path.ends_with(PROPOSED)
}

pub fn copy_kept_builds(from: &Path, to: &Path) -> anyhow::Result<()> {
    for name in [REVIEWED, PROPOSED, HISTORY] {
        if let Some(bytes) = read_file(&from.join(name))? {
            replace_file(&to.join(name), &bytes)?;
        }
    }
    Ok(())
}

fn replaced_builds(
    kept: KeptBuilds,
    comparison: &Comparison<'_>,
    reader: &GuestReader,
) -> anyhow::Result<Vec<ReviewedBuild>> {
    let mut replaced = Vec::new();
    for (guest, (kept, present)) in kept.builds.into_iter().zip(&comparison.guests).enumerate() {
        if !kept.is_of(present) {
            let mut build = present.clone();
            build.guest = reader.guest("the reviewed build", kept.wasm)?;
            build.engine = comparison.verifier.engine_for(&build.guest);
            build.settings.args = kept.args.into();
            replaced.push(ReviewedBuild { guest, build });
        }
    }
    Ok(replaced)
}

fn read_builds(path: &Path) -> anyhow::Result<Option<KeptBuilds>> {
    let builds = read_file(path)?.map(|bytes| KeptBuilds::decode(&bytes));
    builds.transpose().with_context(|| unreadable(path))
}

fn read_file(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    if_exists(read_up_to(path, FILE_BYTES_MAX)).with_context(|| unreadable(path))
}

fn unreadable(path: &Path) -> String {
    format!("cannot use the builds in `{}`; restore that file, or remove it", path.display())
}
