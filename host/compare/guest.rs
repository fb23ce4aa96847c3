//! `ComparedGuest`: a guest with its job, and the commands that repeat its runs.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use compute_base::node_files::read_up_to;
use compute_base::program;
use compute_base::text::shell_word;
use compute_files::inputs::InputFile;
use compute_jobs::job::RunSettings;
use compute_rerun::{
    Detail, EngineJob, EngineResult, JobInputs, NamedGuest, SliceSource, Verifier,
};
use compute_sandbox::examine::{SectionBytes, Variation};
use compute_sandbox::{EngineKind, JobInput};

use crate::result::{GuestResult, SideResult};

/// Without a seed, random bytes derive from the job, and so differ between guests.
pub const DEFAULT_SEED: u64 = 0;

/// The inputs that a guest gets from its world.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct HiddenInputs {
    pub seed: u64,
    pub time_unix_ms: u64,
}

impl HiddenInputs {
    /// Returns the values by which `run` repeats a variation of the seed or the time.
    pub(crate) const fn varied(self, variation: Variation) -> Self {
        let time_unix_ms = variation.time_unix_ms(self.time_unix_ms);
        Self { seed: variation.seed(self.seed), time_unix_ms }
    }

    /// Returns the time as `--time` takes it.
    pub fn time(self) -> String {
        let time = UNIX_EPOCH + Duration::from_millis(self.time_unix_ms);
        humantime::format_rfc3339(time).to_string()
    }
}

#[derive(Clone)]
pub struct ComparedInput {
    pub file: InputFile,
    /// The name that `run --out` gives to its result.
    pub result_name: PathBuf,
    pub slice: SliceSource,
}

impl ComparedInput {
    /// Returns an input that is in memory, under the name of `file`.
    pub fn of_bytes(file: InputFile, bytes: &[u8]) -> Self {
        Self { result_name: file.below.clone(), file, slice: SliceSource::Bytes(bytes.into()) }
    }

    pub fn read(&self, bytes_max: u64) -> std::io::Result<Vec<u8>> {
        match &self.slice {
            SliceSource::File(path) => read_up_to(path, bytes_max),
            SliceSource::Bytes(bytes) => Ok(bytes.to_vec()),
        }
    }
}

#[derive(Clone)]
pub struct ComparedGuest {
    pub guest: NamedGuest,
    pub settings: RunSettings,
    /// Whether the module is only the interpreter of the author's code.
    pub is_script: bool,
    /// Whether it sees each input under the name of its file.
    pub sees_file_names: bool,
    pub timeout_ms: Option<u64>,
    /// The engine of all inputs.
    pub engine: EngineKind,
    /// The options of `run` for this job, with their values, but for the seed and the time.
    pub options: Vec<(&'static str, OsString)>,
}

impl ComparedGuest {
    /// Returns the size of the code. Most of a module can be debug information or data.
    pub(crate) fn code_bytes(&self) -> u64 {
        SectionBytes::of(self.guest.wasm()).code
    }

    /// `slice` has the content of `file`, or stands in for it.
    pub fn job(&self, file: &InputFile, slice: SliceSource, hidden: HiddenInputs) -> EngineJob {
        let mut settings = self.settings.clone();
        let world = Arc::make_mut(&mut settings.world);
        world.seed = Some(hidden.seed);
        world.time_unix_ms = hidden.time_unix_ms;
        if self.sees_file_names {
            world.input = JobInput::with_alias(&file.guest_name);
        }
        let inputs = JobInputs { slice, settings, timeout_ms: self.timeout_ms };
        let job = EngineJob::new(self.engine, &self.guest.module, &inputs, 1);
        EngineJob { window: None, observes: Some(Detail::Digests), ..job }
    }

    /// Returns a command line for this job, in pieces between which a line may break.
    pub(crate) fn command(
        &self,
        subcommand: &str,
        input: &Path,
        hidden: HiddenInputs,
        more: &[(&'static str, OsString)],
    ) -> Vec<String> {
        let is_like_option = matches!(input.as_os_str().as_encoded_bytes(), [b'-', _, ..]);
        let input = Path::new(if is_like_option { "." } else { "" }).join(input);
        let mut pieces = vec![format!("{} {subcommand}", program::name()), shell_word(input)];
        let hidden = [("--seed", hidden.seed.to_string().into()), ("--time", hidden.time().into())];
        for (option, value) in self.options.iter().chain(&hidden).chain(more) {
            pieces.push(format!("{option} {}", shell_word(value)));
        }
        pieces
    }
}

/// The results of jobs, and the median time of their runs.
pub struct SeriesResults {
    pub results: Vec<SideResult>,
    pub run_time: Duration,
}

/// Runs jobs of one guest.
pub fn run_jobs(verifier: &Verifier, jobs: &[EngineJob]) -> SeriesResults {
    let code_of = |job: &EngineJob| (job.engine, job.variation.varies_code());
    let mut answers = Vec::new();
    for jobs in jobs.chunk_by(|one, other| code_of(one) == code_of(other)) {
        answers.extend(verifier.run_series(jobs));
    }
    let mut durations_us = Vec::new();
    let mut results = Vec::new();
    for (job, (answer, _)) in jobs.iter().zip(answers) {
        if let EngineResult::Found(run) = &answer {
            durations_us.push(run.duration_us);
        }
        results.push(GuestResult::of_answer(answer, &job.inputs.settings));
    }
    durations_us.sort_unstable();
    let median_us = durations_us.get(durations_us.len().saturating_sub(1) / 2);
    SeriesResults { results, run_time: Duration::from_micros(median_us.copied().unwrap_or(0)) }
}
