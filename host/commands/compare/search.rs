//! The options of `compare --search`, and the files of its corpus.

use std::fs::Permissions;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use serde_json::Value;

use super::create_parent;
use crate::ExitStatus;
use compute_base::node_files::{NodeFiles, read_up_to};
use compute_base::private_file;
use compute_base::quantity::{count, counts, duration, sizes};
use compute_compare::{ComparedInput, Comparison, ComparisonReport};
use compute_files::inputs::{InputFile, InputFilter, NoInputs, WantedFiles};
use compute_interface::terminal::on_interrupt;
use compute_rerun::SliceSource;
use compute_search::{GuestCoverage, INPUT_BYTES_MAX, InputSearch, SearchOptions, SearchReport};

const FINDINGS: &str = "findings";

const REPEAT_TIME: Duration = Duration::from_millis(200);

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

#[derive(Args)]
pub struct SearchArgs {
    /// Try N mutations of the inputs, guided by coverage, to find differences, traps and costly
    /// inputs [default: 500000, or fewer for slow guests]
    #[arg(long, value_name = "N", require_equals = true, conflicts_with = "expected")]
    #[arg(value_parser = counts::<u64>(0..=1 << 60))]
    pub search: Option<Option<u64>>,
    /// Save the kept inputs in DIR and the findings in DIR/findings, and go on from the files there
    /// [default: only the findings, in `findings`]
    #[arg(long, value_name = "DIR", requires = "search")]
    corpus: Option<PathBuf>,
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
    coverage: Option<Vec<GuestCoverage>>,
    shows_coverage: bool,
    /// These must not cost the report.
    pub errors: Vec<anyhow::Error>,
}

impl SearchArgs {
    /// Appends the findings to the inputs of the comparison.
    pub fn run(&self, comparison: &mut Comparison<'_>) -> anyhow::Result<SearchResults> {
        let Some(inputs) = self.search else {
            let measure = || InputSearch::compile(comparison)?.coverage(comparison);
            let coverage = self.coverage.then(measure).transpose()?;
            return Ok(SearchResults { coverage, shows_coverage: true, ..Default::default() });
        };
        let earlier = &self.corpus.as_deref().map(open_corpus).transpose()?.unwrap_or_default();
        self.skip_own_files(&mut comparison.inputs);
        let search = InputSearch::compile(comparison)?;
        on_interrupt(end_search)?;
        let options = SearchOptions {
            inputs,
            time: self.search_time,
            seed: self.search_seed,
            bytes_max: self.search_bytes.map(|bytes| bytes as usize),
            earlier,
            findings: &self.corpus.clone().unwrap_or_default().join(FINDINGS),
            is_interrupted: &|| IS_INTERRUPTED.load(Ordering::Relaxed),
        };
        let (mut report, coverage) = search.run(comparison, &options)?;
        Ok(SearchResults {
            errors: self.save(&report).err().into_iter().chain(report.failure.take()).collect(),
            shows_coverage: self.coverage || report.has_only_costly_findings(),
            coverage: Some(coverage),
            search: Some(report),
        })
    }

    /// The corpus may be among the inputs. Its files must not become seeds, which set the limits.
    fn skip_own_files(&self, inputs: &mut Vec<ComparedInput>) {
        let Some(corpus) = self.corpus.as_ref().and_then(|it| it.canonicalize().ok()) else {
            return;
        };
        let is_own = |input: &mut ComparedInput| {
            matches!(&input.slice, SliceSource::File(path) if path.starts_with(&corpus))
                && SearchReport::has_saved(input)
        };
        let own: Vec<_> = inputs.extract_if(.., is_own).collect();
        if inputs.is_empty() {
            inputs.extend(own.into_iter().take(1));
        }
    }

    /// Tries each file, and returns the first error.
    fn save(&self, report: &SearchReport) -> anyhow::Result<()> {
        let mut result = Ok(());
        for finding in &report.findings {
            result = result.and(save_input(&finding.path, &finding.bytes));
        }
        let Some(corpus) = &self.corpus else { return result };
        for new in report.kept.iter().filter(|kept| kept.number > 0) {
            result =
                result.and(save_input(&corpus.join(report.file_name("", &new.bytes)), &new.bytes));
        }
        result
    }
}

impl SearchResults {
    pub fn add_to(&self, report: &mut ComparisonReport) {
        self.search.iter().for_each(|search| search.add_to(report));
        let shown = self.coverage.iter().flatten().filter(|_| self.shows_coverage);
        report.more_rows.push(("unreached", shown.flat_map(GuestCoverage::lines).collect()));
    }

    pub fn json(&self, report: &ComparisonReport) -> serde_json::Result<Value> {
        let mut object = serde_json::to_value(report)?;
        object["search"] = serde_json::to_value(&self.search)?;
        object["coverage"] = serde_json::to_value(&self.coverage)?;
        Ok(object)
    }
}

/// Creates the directory, so that a search does not fail at its end, and returns its files.
fn open_corpus(directory: &Path) -> anyhow::Result<Vec<ComparedInput>> {
    std::fs::create_dir_all(directory)
        .and_then(|()| NodeFiles::default().check_path(directory))
        .and_then(|()| private_file::temporary_in(directory, ".tmp"))
        .with_context(|| format!("cannot write to the corpus `{}`", directory.display()))?;
    let files = match InputFilter::default().search(&[directory.to_owned()], WantedFiles::All) {
        Err(error) if error.is::<NoInputs>() => Vec::new(),
        list => list?.files,
    };
    let input = |file: InputFile| ComparedInput {
        result_name: file.below.clone(),
        slice: SliceSource::File(file.source.clone()),
        file,
    };
    Ok(files.into_iter().map(input).collect())
}

/// Never replaces a file. Its name follows from its content, so one that exists is usually equal.
fn save_input(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    if path.exists() {
        let is_equal = read_up_to(path, bytes.len() as u64).is_ok_and(|it| it == bytes);
        ensure!(is_equal, "`{}` has been changed; rename it, and search again", path.display());
        return Ok(());
    }
    create_parent(path)?;
    let create = || {
        let mut file = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o666))
            .tempfile_in(path.with_file_name(""))?;
        file.write_all(bytes)?;
        private_file::persist_new(file, path)
    };
    create().with_context(|| format!("cannot write `{}`", path.display()))
}

/// Handles the first signal. The second ends the command.
fn end_search() {
    IS_INTERRUPTED.store(true, Ordering::Relaxed);
    // `timeout` and `sudo` deliver one interrupt twice.
    std::thread::sleep(REPEAT_TIME);
    let _ = on_interrupt(|| std::process::exit(ExitStatus::Interrupted as i32));
}
