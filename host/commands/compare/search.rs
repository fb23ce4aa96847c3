//! The options of `compare --search`, and its results.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::ensure;
use clap::{ArgGroup, Args};
use serde_json::Value;

use super::corpus::{FINDINGS, copy_records, create_corpus, save_input, skip_own_files};
use super::paths::files_below;
use super::reviewed::CorpusReview;
use crate::{ExitStatus, guest};
use compute_base::quantity::{count, counts, duration, sizes};
use compute_compare::{
    ComparedInput, Comparison, ComparisonReport, ReportOptions, ScreeningOptions,
};
use compute_interface::figures::counted;
use compute_interface::terminal::on_interrupt;
use compute_remote::Session;
use compute_search::{
    AcceptedJob, INPUT_BYTES_MAX, InputSearch, SearchCoverage, SearchEnd, SearchOptions,
    SearchReport, SearchReview,
};

const REPEAT_TIME: Duration = Duration::from_millis(200);

const NO_BUILDS: &str = "without a reviewed build, each file excuses only itself; accept the new \
    findings too, so that a --corpus of compiled guests gets one";

const OTHER_JOB: &str = "some files excuse only themselves, because their job had further \
    findings or another build; accept all findings in a commit that leaves the build as it is, or \
    let the CI save the corpus also when the job fails";

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

#[derive(Args)]
#[command(group = ArgGroup::new("searching").args(["search", "minimize"]).multiple(true))]
pub struct SearchArgs {
    /// Try N mutations of the inputs, guided by coverage, to find differences, traps and costly
    /// inputs [default: 500000, or fewer for slow guests]
    #[arg(long, value_name = "N", require_equals = true, conflicts_with = "expected")]
    #[arg(value_parser = counts::<u64>(0..=1 << 60))]
    search: Option<Option<u64>>,
    /// Save the kept inputs in DIR and the findings in DIR/findings, and go on from the files there
    /// [default: only the findings, in `findings`]
    #[arg(long, value_name = "DIR", requires = "searching")]
    corpus: Option<PathBuf>,
    /// Write a minimal corpus to this new directory: the shortest inputs with the same coverage
    #[arg(long, value_name = "DIR", conflicts_with = "expected")]
    minimize: Option<PathBuf>,
    /// Let the findings in this directory pass while their results stay the same; may be repeated
    #[arg(long, value_name = "DIR|FILE", conflicts_with = "expected")]
    pub accept: Vec<PathBuf>,
    /// Choose another sequence of mutations
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = count, requires = "search")]
    search_seed: u64,
    /// End the search after this time, such as 10m
    #[arg(long, value_name = "TIME", value_parser = duration, requires = "search")]
    search_time: Option<Duration>,
    /// The longest mutation [default: twice the longest input, and at least 5000]
    #[arg(long, value_name = "SIZE", value_parser = sizes(1..=INPUT_BYTES_MAX), requires = "search")]
    search_bytes: Option<u64>,
    /// Name the functions with code that no input has reached
    #[arg(long)]
    coverage: bool,
}

/// The results of `--search` and `--coverage`.
#[derive(Default)]
pub struct SearchResults {
    pub search: Option<SearchReport>,
    coverage: Option<SearchCoverage>,
    /// Whether the user has asked for the coverage.
    shows_coverage: bool,
    /// The line about `--minimize`.
    minimized: Option<String>,
    review: Option<CorpusReview>,
    /// These must not cost the report.
    pub errors: Vec<anyhow::Error>,
}

impl SearchArgs {
    /// Returns the value of `--search`. A minimal corpus needs a search, but no mutations.
    pub fn inputs(&self) -> Option<Option<u64>> {
        self.search.or(self.minimize.as_ref().map(|_| Some(0)))
    }

    /// `directory` has no links.
    pub fn saves_findings_below(&self, directory: &Path) -> bool {
        let top = self.corpus.as_deref().unwrap_or(Path::new("."));
        let findings = top.join(FINDINGS).canonicalize();
        let findings = findings.or_else(|_| top.canonicalize().map(|top| top.join(FINDINGS)));
        self.inputs().is_some() && findings.is_ok_and(|it| it.starts_with(directory))
    }

    /// Creates the directories, so that a search does not fail at its end, and returns the files
    /// of the corpus.
    pub fn open_corpus(
        &self,
        inputs: &mut Vec<ComparedInput>,
    ) -> anyhow::Result<Vec<ComparedInput>> {
        if let Some(directory) = &self.minimize {
            create_corpus(directory)?;
            ensure!(
                std::fs::read_dir(directory)?.next().is_none(),
                "`{}` of --minimize is not empty; name a new directory",
                directory.display()
            );
        }
        let Some(directory) = &self.corpus else { return Ok(Vec::new()) };
        create_corpus(directory)?;
        let earlier = files_below(directory)?;
        skip_own_files(&directory.canonicalize()?, inputs);
        Ok(earlier)
    }

    /// Appends the findings to the inputs of the comparison, and completes the options of its
    /// `report`.
    pub fn run(
        &self,
        comparison: &mut Comparison<'_>,
        earlier: &[ComparedInput],
        report: &mut ReportOptions,
        session: &Session,
    ) -> anyhow::Result<SearchResults> {
        let Some(inputs) = self.inputs() else {
            let measure = || InputSearch::compile(comparison, None)?.coverage(comparison);
            let coverage = self.coverage.then(measure).transpose()?;
            return Ok(SearchResults { coverage, shows_coverage: true, ..Default::default() });
        };
        let kept = self.open_review(comparison, &report.accepted, session)?;
        let review = report.accepts.then(|| SearchReview {
            accepted: &report.accepted,
            builds: kept.as_ref().and_then(|it| it.builds.as_deref()),
        });
        let search = InputSearch::compile(comparison, review.as_ref())?;
        let replaced = review.and_then(|it| it.builds?.last());
        let of_last = replaced.filter(|it| it.guest + 1 == comparison.guests.len());
        report.reviewed = of_last.map(|it| it.build.clone());
        on_interrupt(end_search)?;
        let options = SearchOptions {
            inputs,
            time: self.search_time,
            seed: self.search_seed,
            bytes_max: self.search_bytes.map(|bytes| bytes as usize),
            earlier,
            findings: &self.corpus.clone().unwrap_or_default().join(FINDINGS),
            job: kept.as_ref().map(|it| &it.job),
            screening: ScreeningOptions {
                accepted: &report.accepted,
                is_interrupted: &|| IS_INTERRUPTED.load(Ordering::Relaxed),
            },
        };
        let (mut found, coverage) = search.run(comparison, &options)?;
        report.search = Some(found.totals());
        report.excused_inputs = std::mem::take(&mut found.excused_seeds);
        Ok(SearchResults {
            errors: self.save(&found).err().into_iter().chain(found.failure.take()).collect(),
            review: kept,
            shows_coverage: self.coverage,
            coverage: Some(coverage),
            minimized: self.minimize.as_ref().map(|directory| match &found.minimal {
                Some(inputs) => {
                    format!(
                        "{} in `{}`",
                        counted(inputs.len() as u64, "input"),
                        directory.display()
                    )
                }
                None => "nothing, because not all inputs had run before the interrupt".to_owned(),
            }),
            search: Some(found),
        })
    }

    /// A script is no build, so nothing is kept beside one.
    fn open_review(
        &self,
        comparison: &Comparison<'_>,
        accepted: &[Vec<u8>],
        session: &Session,
    ) -> anyhow::Result<Option<CorpusReview>> {
        let has_script = comparison.guests.iter().any(|guest| guest.is_script);
        let Some(corpus) = self.corpus.as_ref().filter(|_| !self.accept.is_empty() && !has_script)
        else {
            return Ok(None);
        };
        CorpusReview::open(corpus, comparison, accepted, &guest::caching_reader(session)?).map(Some)
    }

    /// Writes the files of the corpus that depend on the verdict.
    pub fn save_records(
        &self,
        results: &SearchResults,
        comparison: &Comparison<'_>,
        report: &ComparisonReport,
    ) -> anyhow::Result<()> {
        let Some((corpus, search)) = self.corpus.as_ref().zip(results.search.as_ref()) else {
            return Ok(());
        };
        let is_complete = results.errors.is_empty() && search.end != SearchEnd::Interrupt;
        if let Some(review) = results.review.as_ref().filter(|_| is_complete) {
            review.keep(&comparison.guests, report)?;
        }
        match self.minimize.as_ref().filter(|_| search.minimal.is_some()) {
            Some(directory) => copy_records(corpus, directory),
            None => Ok(()),
        }
    }

    /// Tries each file, and returns the first error.
    fn save(&self, report: &SearchReport) -> anyhow::Result<()> {
        let mut result = Ok(());
        for finding in &report.findings {
            result = result.and(save_input(&finding.path, &finding.bytes));
        }
        let new = report.kept.iter().filter(|kept| kept.number > 0);
        let kept = new.flat_map(|input| Some((self.corpus.as_ref()?, input)));
        let minimal =
            report.minimal.iter().flatten().flat_map(|it| Some((self.minimize.as_ref()?, it)));
        for (directory, input) in kept.chain(minimal) {
            let path = directory.join(report.file_name(&input.bytes));
            result = result.and(save_input(&path, &input.bytes));
        }
        result
    }
}

impl SearchResults {
    pub fn add_to(&self, report: &mut ComparisonReport) {
        self.search.iter().for_each(|search| search.add_to(report));
        report.more_rows.push(("minimized", Vec::from_iter(self.minimized.clone())));
        if self.search.is_some() && report.has_accepted_and_new_findings() {
            let why = match &self.review {
                Some(review) if review.accepted_job == AcceptedJob::Other => Some(OTHER_JOB),
                Some(review) if review.builds.is_some() => None,
                _ => Some(NO_BUILDS),
            };
            report.more_rows.push(("accepted", Vec::from_iter(why.map(str::to_owned))));
        }
        // The coverage says how much an agreement is worth.
        let agrees = !self.search.as_ref().is_some_and(SearchReport::has_difference_or_trap);
        if let Some(coverage) = self.coverage.as_ref().filter(|_| agrees || self.shows_coverage) {
            report.more_rows.extend(coverage.rows(self.shows_coverage));
        }
    }

    pub fn json(&self, report: &ComparisonReport) -> serde_json::Result<Value> {
        let mut object = serde_json::to_value(report)?;
        object["search"] = serde_json::to_value(&self.search)?;
        let coverage = serde_json::to_value(&self.coverage)?;
        for key in ["coverage", "changes"] {
            object[key] = coverage[key].clone();
        }
        Ok(object)
    }
}

/// Handles the first signal. The second ends the command.
fn end_search() {
    IS_INTERRUPTED.store(true, Ordering::Relaxed);
    // `timeout` and `sudo` deliver one interrupt twice.
    std::thread::sleep(REPEAT_TIME);
    let _ = on_interrupt(|| std::process::exit(ExitStatus::Interrupted as i32));
}
