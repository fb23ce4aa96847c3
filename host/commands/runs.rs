//! `node list`, `logs`, `cancel` and `retry`: tasks and runs.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use indicatif::{HumanBytes, HumanDuration};

use super::{ExitStatus, print, print_error};
use compute_base::text::printable;
use compute_base::time::system_clock;
use compute_interface::client::ApiError;
use compute_interface::table::Heading::{self, Number, Status, Text};
use compute_interface::table::{ListWriter, is_table};
use compute_remote::{ApiPart, PageCursors, Session};
use compute_split::tasks::PartsWork as _;
use compute_split::{SplitProof, SplitWork};
use compute_tasks::runs::{
    CancelRun, ListRuns, PAGE_RUNS_MAX, RetryRun, RunSummary, ShowRun, ShownRun,
};
use compute_verifier::ProofFile;

/// Digits of a slice id and of a digest that identify them among others in a list.
const SHORT: usize = 12;

const HEADINGS: &[Heading<'_>] = &[
    Text("id"),
    Text("module"),
    Status("outcome"),
    Number("input"),
    Number("time"),
    Text("began"),
    Text("file"),
    Text("details"),
];

#[derive(Args)]
pub struct ListArgs {
    #[command(flatten)]
    list: ListRuns,
    /// Number of lines, the newest first
    #[arg(long, value_name = "N", default_value = "20")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=10_000))]
    max: u64,
    /// Print one JSON object a line instead
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub struct LogsArgs {
    /// The run: its slice id, task id or proof id, a prefix of one, or a file with its proof
    #[arg(value_name = "SLICE|TASK|PROOF")]
    run: String,
    #[command(flatten)]
    show: ShowRun,
}

#[derive(Args)]
pub struct CancelArgs {
    /// The tasks: their ids, or prefixes of them
    #[arg(value_name = "TASK", required = true)]
    tasks: Vec<String>,
    #[command(flatten)]
    cancel: CancelRun,
}

pub const LIST_EXAMPLES: &str = "\
Examples:
  node list
  node list --failed
  node list --kind split
  node logs 3f7a
  node cancel 91c0
  node retry 91c0 --gas 10G

The list has the tasks that wait or run, and then all that has ended.
The end of each log is kept beside the proof.";

pub fn list(args: ListArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let ListArgs { mut list, max, json } = args;
    let api = session.api(ApiPart::Runs)?;
    let ListRuns { kind, state, failed, outcome, module, id, search, .. } = &list;
    let has_filter = state.is_some()
        || failed.is_some()
        || [kind, outcome, module, id, search].into_iter().any(Option::is_some);
    let mut cursors = PageCursors::default();
    let mut shown = 0;
    let mut table = ListWriter::new(json, HEADINGS);
    loop {
        let wanted = max as usize - shown;
        list.max = Some(wanted.min(PAGE_RUNS_MAX));
        let page = api.call(&list)?;
        let now_ms = system_clock();
        let mut text = String::new();
        for run in page.runs.iter().take(wanted) {
            shown += 1;
            if is_table(json) {
                table.add_row(row(run, now_ms))?;
                continue;
            }
            if !json && shown == 1 {
                text += &columns(["id", "module", "outcome", "input", "time", "began"]);
                text += "\n";
            }
            text += &if json { serde_json::to_string(run)? + "\n" } else { line(run, now_ms) };
        }
        print(text.as_bytes())?;
        let Some(next) = page.next.filter(|_| page.runs.len() < wanted) else {
            return table.finish();
        };
        if session.remote.is_some() {
            ensure!(
                has_filter || !page.runs.is_empty(),
                "the remote sends an empty page before the end of its list; tell its operator"
            );
            cursors.follow(&next)?;
        }
        list.after = Some(next);
    }
}

pub fn logs(args: LogsArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let runs = runs_named(&args.run)?;
    let api = session.api(ApiPart::Runs)?;
    for (id, label) in runs {
        let ShownRun { summary, log } = api.call(&ShowRun { id, ..args.show.clone() })?;
        let log = log.as_deref().filter(|log| !log.is_empty()).or(summary.reason.as_deref());
        let lines = log.unwrap_or_default().lines();
        let shown: String = lines.map(|line| label.clone() + &printable(line) + "\n").collect();
        print(shown.as_bytes())?;
    }
    Ok(ExitStatus::Done)
}

/// Returns the id of each run that the argument of `logs` names, and the label of its lines.
fn runs_named(run: &str) -> anyhow::Result<Vec<(String, String)>> {
    let path = Path::new(run);
    let unreadable = || format!("cannot read the proof `{run}`");
    if !path.is_file() {
        return Ok(vec![(run.to_owned(), String::new())]);
    }
    if SplitProof::CONTAINER.is_at(path) {
        let split = SplitProof::read(path).with_context(unreadable)?;
        let parts = (1..=split.parts.len()).map(|number| format!("part {number}: "));
        let labels = parts.chain(["the reduce step: ".to_owned()]);
        return Ok(split.proofs().map(|step| step.slice_id().to_string()).zip(labels).collect());
    }
    let proof = ProofFile::read(path).with_context(unreadable)?;
    let proof = proof.with_context(|| format!("`{run}` is no proof"))?;
    Ok(vec![(proof.proof().slice_id().to_string(), String::new())])
}

pub fn cancel(args: CancelArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let api = session.api(ApiPart::Runs)?;
    let mut end = ExitStatus::Done;
    for id in args.tasks {
        match api.call(&CancelRun { id, ..args.cancel.clone() }) {
            Ok(ShownRun { summary, .. }) => print(line(&summary, system_clock()).as_bytes())?,
            Err(error @ ApiError::Refused(_)) => {
                print_error("error", &error);
                end = ExitStatus::Error;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(end)
}

pub fn retry(repeat: RetryRun, session: &Session) -> anyhow::Result<ExitStatus> {
    let ShownRun { summary, .. } = session.api(ApiPart::Runs)?.call(&repeat)?;
    print(line(&summary, system_clock()).as_bytes())?;
    Ok(ExitStatus::Done)
}

fn columns([slice, module, outcome, input, time, began]: [&str; 6]) -> String {
    format!("{slice:SHORT$}  {module:SHORT$}  {outcome:10}  {input:>10}  {time:>8}  {began}")
}

fn line(run: &RunSummary, now_ms: u64) -> String {
    let mut parts = vec![columns(cells(run, now_ms).each_ref().map(String::as_str))];
    parts.extend(details(run));
    printable(&parts.join("  ")) + "\n"
}

fn row(run: &RunSummary, now_ms: u64) -> Vec<String> {
    let file = run.file_name.clone().unwrap_or_default();
    let details = details(run).collect::<Vec<_>>().join("  ");
    cells(run, now_ms).into_iter().chain([file, details]).collect()
}

/// Formats a run: id, module, outcome, input, duration and age.
fn cells(run: &RunSummary, now_ms: u64) -> [String; 6] {
    let age = Duration::from_millis(now_ms.saturating_sub(run.started_unix_ms));
    let module = run.module.get(..SHORT).filter(|_| run.module.len() == 64).unwrap_or(&run.module);
    let id: String = run.id().chars().take(SHORT).collect();
    let duration = run.duration_us.map(|duration_us| format!("{} ms", duration_us / 1000));
    [
        id,
        module.to_owned(),
        run.ending().unwrap_or_else(|| run.state.name()).to_owned(),
        HumanBytes(run.input_bytes).to_string(),
        duration.unwrap_or_default(),
        format!("{} ago", HumanDuration(age)),
    ]
}

fn details(run: &RunSummary) -> impl Iterator<Item = String> {
    let kind = (run.kind == SplitWork::NAME).then(|| "split job".to_owned());
    [kind, run.cost.map(|cost| format!("cost {cost}")), run.reason.clone()].into_iter().flatten()
}
