//! Runs on a small sample before a local job. They show what no look at the input can: how the
//! guests read it, and where they write.

use std::collections::HashSet;
use std::io::Write as _;
use std::path::Path;

use tempfile::NamedTempFile;

use super::compare::{are_alike, excerpt};
use super::steps::{STDOUT_FILE, StepRequests, files_in, run_on, with_lengths};
use crate::print_error;
use compute_base::digest::Digest;
use compute_batch::BatchClient;
use compute_sandbox::{OutputSource, is_file_name};
use compute_slices::batch::BatchRequest;
use compute_slices::job::PolicyChoice;
use compute_slices::runner::CacheSource;
use compute_split::{CutInputs, GuestFailure, is_text};

/// The files of a tree that are compared. Other formats have random ids, or unrounded numbers.
const COMPARED_EXTENSIONS: [&str; 6] = [".txt", ".csv", ".tsv", ".json", ".md", ".png"];

pub struct SampleRuns<'a> {
    pub client: &'a BatchClient,
    /// The slices that these runs have added to the cache.
    pub new_slices: HashSet<Digest>,
}

/// The comparison of a sample that ran whole and in two parts.
pub enum SampleFinding {
    Alike,
    /// The warning, with both results.
    Different(String),
    /// The reason why the whole sample has no result.
    Failed(String),
    /// The job has one part, or no input can be cut.
    NotRun,
}

impl<'a> SampleRuns<'a> {
    pub fn new(client: &'a BatchClient) -> Self {
        Self { client, new_slices: HashSet::new() }
    }

    pub async fn compare(
        &mut self,
        requests: &StepRequests,
        cut: &CutInputs,
    ) -> anyhow::Result<SampleFinding> {
        let sample = if cut.parts.len() > 1 { cut.sample()? } else { None };
        let Some(sample) = sample else { return Ok(SampleFinding::NotRun) };
        let whole = match self.result_of(requests, &[sample.whole]).await {
            Ok(whole) => whole,
            Err(error) => return Ok(SampleFinding::Failed(format!("{error:#}"))),
        };
        let (whole, in_parts) = match self.result_of(requests, &sample.parts).await {
            Ok(in_parts) if are_alike(&whole, &in_parts) => return Ok(SampleFinding::Alike),
            Ok(in_parts) => (excerpt(&whole, &in_parts), excerpt(&in_parts, &whole)),
            Err(error) => (excerpt(&whole, ""), format!("a failure ({error:#})")),
        };
        Ok(SampleFinding::Different(format!(
            "the result depends on the cut: the start of `{}` gives {whole} in one part, and \
            {in_parts} in two; check that the guest expects the header that each part has, and \
            that the outputs can be combined: sums and counts can, but means cannot",
            cut.inputs[sample.input].name
        )))
    }

    /// Runs the map step with a tree as its output. Returns the file that must be the output of a
    /// part, and warns of files that the job cannot deliver.
    pub async fn find_output(
        &mut self,
        as_tree: &BatchRequest,
        cut: &CutInputs,
    ) -> anyhow::Result<Option<OutputSource>> {
        let sample = cut.sample()?;
        let slice = sample.as_ref().map_or(&*cut.inputs[0].path, |it| it.whole.path());
        // The job itself reports a failure.
        let Ok(tree) = self.output_of(as_tree.clone(), slice).await else { return Ok(None) };
        let mut files = files_in(&tree)?;
        let has_printed = files.remove(STDOUT_FILE).is_some_and(|text| !text.is_empty());
        let Some((first, content)) = files.first_key_value() else { return Ok(None) };
        if files.len() == 1 && !has_printed && is_text(content) && is_file_name(first) {
            let why = "the script prints nothing, so the output of each part is its file";
            print_error("note", &format_args!("{why} `{first}`"));
            return Ok(Some(OutputSource::File(first.clone())));
        }
        let names: Vec<_> = files.keys().map(String::as_str).collect();
        let warning = format!(
            "the script writes `{}`, but a part keeps only its standard output; choose one file \
            by `--output-from file:NAME`, or write the files in a reduce step",
            names.join("`, `")
        );
        print_error("warning", &warning);
        Ok(None)
    }

    /// Runs all steps on these parts, and returns the result as text.
    async fn result_of(
        &mut self,
        requests: &StepRequests,
        parts: &[NamedTempFile],
    ) -> anyhow::Result<String> {
        let mut joined = NamedTempFile::new()?;
        let mut lengths = Vec::new();
        for part in parts {
            let output = self.output_of(requests.map.clone(), part.path()).await?;
            joined.write_all(&output)?;
            writeln!(lengths, "{}", output.len())?;
        }
        let Some(reduce) = requests.reduce_as_tree.as_ref().or(requests.reduce.as_ref()) else {
            return Ok(as_text(&std::fs::read(joined.path())?));
        };
        let output = self.output_of(with_lengths(reduce, lengths), joined.path()).await?;
        if reduce.world.output != OutputSource::Tree {
            return Ok(as_text(&output));
        }
        let mut files = files_in(&output)?;
        let printed = as_text(files.remove(STDOUT_FILE).unwrap_or_default());
        files.retain(|name, _| COMPARED_EXTENSIONS.iter().any(|end| name.ends_with(end)));
        let texts = files.iter().map(|(name, content)| format!("{name}:\n{}\n", as_text(content)));
        Ok(printed + &texts.collect::<String>())
    }

    async fn output_of(&mut self, request: BatchRequest, slice: &Path) -> anyhow::Result<Vec<u8>> {
        let request = BatchRequest { policy: PolicyChoice::default(), ..request };
        let answer = run_on(self.client, request, "the sample", slice, None).await?;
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
