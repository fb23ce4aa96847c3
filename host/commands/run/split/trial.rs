//! Runs on a small sample before a local job. They show what no look at the input can: how the
//! guests read it, and where they write.

use std::collections::HashSet;
use std::io::Write as _;

use futures_util::future::join_all;
use tempfile::NamedTempFile;

use super::compare::{are_alike, excerpt};
use super::steps::{STDOUT_FILE, StepRequests, files_in, part_file, step_file, with_lengths};
use crate::print_error;
use compute_base::digest::Digest;
use compute_interface::client::NodeClient;
use compute_remote::{BatchClient, run_one};
use compute_runner::batch::{BatchFile, BatchRequest};
use compute_runner::{CacheSource, RunAnswer};
use compute_sandbox::{OutputSource, is_file_name};
use compute_split::{CutInputs, GuestFailure, SplitInput, is_text};

/// The files of a tree that are compared. Other formats have random ids, or unrounded numbers.
const COMPARED_EXTENSIONS: [&str; 6] = [".txt", ".csv", ".tsv", ".json", ".md", ".png"];

const SAMPLE: &str = "the sample";

pub struct SampleRuns<'a> {
    pub client: &'a BatchClient,
    /// The slices that these runs have added to the cache.
    pub new_slices: HashSet<Digest>,
    printed: HashSet<String>,
}

/// The comparison of a sample that ran whole and in several cuts.
pub enum SampleFinding {
    /// All cuts give the result of one run, or the job has one part.
    Alike,
    /// `difference` has both results for the first cut that differs.
    Different { difference: String, alike_cuts: usize },
    /// The difference under the first guess of the rule. The second one has none.
    SecondGuess(String),
    /// The reason why nothing was compared.
    NotRun(String),
}

impl<'a> SampleRuns<'a> {
    pub fn new(client: &'a BatchClient) -> Self {
        Self { client, new_slices: HashSet::new(), printed: HashSet::new() }
    }

    /// Prints a message that the jobs of many files may share.
    pub fn print_once(&mut self, kind: &str, message: String) {
        if !self.printed.contains(&message) {
            print_error(kind, &message);
            self.printed.insert(message);
        }
    }

    pub async fn compare(
        &mut self,
        requests: &StepRequests,
        cut: &CutInputs,
    ) -> anyhow::Result<SampleFinding> {
        if cut.parts.len() == 1 {
            return Ok(SampleFinding::Alike);
        }
        let not_run = |why: &str| Ok(SampleFinding::NotRun(why.to_owned()));
        if matches!(self.client, NodeClient::Remote(_)) {
            return not_run("a remote may charge for it; try a small input without --on");
        }
        let Some(sample) = cut.sample()? else { return not_run("each part is a whole file") };
        let input = &cut.inputs[sample.input];
        let name = &input.name;
        let whole = match self.result_of(requests, input, &[sample.whole()?]).await {
            Ok(whole) => whole,
            Err(error) => {
                return not_run(&format!("they fail on the start of `{name}`: {error:#}"));
            }
        };
        let mut difference = None;
        let mut alike_cuts = 0;
        for parts in sample.cuts() {
            let parts = parts?;
            let (whole, in_parts) = match self.result_of(requests, input, &parts).await {
                Ok(in_parts) if are_alike(&whole, &in_parts) => {
                    alike_cuts += 1;
                    continue;
                }
                Ok(in_parts) => (excerpt(&whole, &in_parts), excerpt(&in_parts, &whole)),
                Err(error) => (excerpt(&whole, ""), format!("a failure ({error:#})")),
            };
            difference.get_or_insert_with(|| {
                format!(
                    "the result depends on the cut: the start of `{name}` gives {whole} in one \
                    part, and {in_parts} in {} parts",
                    parts.len()
                )
            });
        }
        let different = |difference| SampleFinding::Different { difference, alike_cuts };
        Ok(difference.map_or(SampleFinding::Alike, different))
    }

    /// Runs the map step with a tree as its output. Returns the file that must be the output of a
    /// part, and fails if the job cannot deliver all that the script writes.
    pub async fn find_output(
        &mut self,
        as_tree: &BatchRequest,
        cut: &CutInputs,
    ) -> anyhow::Result<Option<OutputSource>> {
        let sample = cut.sample()?;
        let input = &cut.inputs[sample.as_ref().map_or(0, |sample| sample.input)];
        let sample = sample.map(|it| it.whole()).transpose()?;
        let slice =
            part_file(input, SAMPLE, sample.as_ref().map_or(&input.path, NamedTempFile::path))?;
        // The job itself reports a failure.
        let Ok(tree) = self.output_of(as_tree.clone(), slice).await else { return Ok(None) };
        let mut files = files_in(&tree)?;
        let has_printed = files.remove(STDOUT_FILE).is_some_and(|text| !text.is_empty());
        let Some((first, content)) = files.first_key_value() else { return Ok(None) };
        if files.len() == 1 && !has_printed && is_text(content) && is_file_name(first) {
            let why = "the script prints nothing, so the output of each part is its file";
            self.print_once("note", format!("{why} `{first}`"));
            return Ok(Some(OutputSource::File(first.clone())));
        }
        let names: Vec<_> = files.keys().map(String::as_str).collect();
        anyhow::bail!(
            "the script writes `{}`, but a part has only one output; choose it by `--output-from \
            stdout` or `--output-from file:NAME`, or write the files in a reduce step, with \
            `--output-from tree`",
            names.join("`, `")
        )
    }

    /// Runs all steps on these parts, and returns the result as text.
    async fn result_of(
        &mut self,
        requests: &StepRequests,
        input: &SplitInput,
        parts: &[NamedTempFile],
    ) -> anyhow::Result<String> {
        let mut joined = NamedTempFile::new()?;
        let mut lengths = Vec::new();
        let mut runs = Vec::new();
        for part in parts {
            runs.push(self.run(requests.map.clone(), part_file(input, SAMPLE, part.path())?));
        }
        let answers = join_all(runs).await;
        // All answers are recorded, also those after a failure.
        let outputs: Vec<_> = answers.into_iter().map(|answer| self.record(&answer?)).collect();
        for output in outputs {
            let output = output?;
            joined.write_all(&output)?;
            writeln!(lengths, "{}", output.len())?;
        }
        let Some(reduce) = requests.reduce_as_tree.as_ref().or(requests.reduce.as_ref()) else {
            return Ok(as_text(&std::fs::read(joined.path())?));
        };
        let slice = step_file(SAMPLE, joined.path())?;
        let output = self.output_of(with_lengths(reduce, lengths), slice).await?;
        if reduce.job.world.output != OutputSource::Tree {
            return Ok(as_text(&output));
        }
        let mut files = files_in(&output)?;
        let printed = as_text(files.remove(STDOUT_FILE).unwrap_or_default());
        files.retain(|name, _| COMPARED_EXTENSIONS.iter().any(|end| name.ends_with(end)));
        let texts = files.iter().map(|(name, content)| format!("{name}:\n{}\n", as_text(content)));
        Ok(printed + &texts.collect::<String>())
    }

    async fn output_of(
        &mut self,
        request: BatchRequest,
        slice: BatchFile,
    ) -> anyhow::Result<Vec<u8>> {
        let answer = self.run(request, slice).await?;
        self.record(&answer)
    }

    async fn run(&self, request: BatchRequest, slice: BatchFile) -> anyhow::Result<RunAnswer> {
        run_one(self.client, BatchRequest { files: vec![slice], ..request }).await
    }

    /// Records the slice of a new run, and returns the output.
    fn record(&mut self, answer: &RunAnswer) -> anyhow::Result<Vec<u8>> {
        if answer.source == CacheSource::Run {
            self.new_slices.insert(answer.result.proof.job().input.blake3);
        }
        anyhow::ensure!(answer.result.outcome.is_done(), GuestFailure(answer.result.reason()));
        Ok(answer.result.output.clone().unwrap_or_default())
    }
}

fn as_text(bytes: &[u8]) -> String {
    match is_text(bytes) {
        true => String::from_utf8_lossy(bytes).into_owned(),
        false => format!("{} bytes with the digest {}", bytes.len(), Digest::of(bytes)),
    }
}
