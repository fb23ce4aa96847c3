//! `node module upload --if-equal`: a new build gets its name only if no recorded call differs.

use std::path::Path;

use anyhow::Context as _;
use clap::Args;
use serde::Deserialize;
use serde_json::json;

use super::add::{not_stored, read_linked, refusal};
use super::{history, recording};
use crate::driver::DriverArgs;
use crate::waiting::while_showing;
use crate::{ExitStatus, print, print_error, print_one, printable};
use compute_base::time::timestamp;
use compute_compare::Aspect;
use compute_interface::client::ReceivedProblem;
use compute_interface::figures;
use compute_jobs::modules::ModuleName;
use compute_jobs::modules::commands::ModuleReceipt;
use compute_market::Money;
use compute_remote::{ApiPart, Session, modules as remote, parse_cap};
use compute_sandbox::format_of;
use compute_tasks::trial::{CallDifference, TrialReport};

#[derive(Args)]
pub struct TrialArgs {
    /// Move the name only if the module has the results of its present build, on all recorded calls
    #[arg(long)]
    pub if_equal: bool,
    /// The most that these runs may cost, such as 0.50; required if the remote charges
    #[arg(long, value_name = "AMOUNT", requires = "if_equal", value_parser = parse_cap)]
    cost_max: Option<Money>,
}

#[derive(Deserialize)]
struct TriedUpload {
    #[serde(flatten)]
    receipt: ModuleReceipt,
    trial: TrialReport,
}

impl TrialArgs {
    pub fn upload(
        &self,
        file: &Path,
        name: &ModuleName,
        call: &DriverArgs,
        json: bool,
        session: &Session,
    ) -> anyhow::Result<ExitStatus> {
        let Some(wasm) = read_linked(file, call, session)? else { return Ok(ExitStatus::No) };
        format_of(&wasm).with_context(|| format!("cannot use `{}`", file.display()))?;
        if session.remote.is_none() {
            session.node.create()?;
        }
        let api = session.api(ApiPart::Runs)?;
        let parameters = json!({ "name": name, "if_equal": true });
        let send = async |headers| remote::upload(&api.client, wasm, &parameters, headers).await;
        let upload = || match &session.remote {
            Some(order) => api.runtime.block_on(order.order_series(self.cost_max, send)),
            None => api.runtime.block_on(send(Default::default())),
        };
        let error = match while_showing("replaying the recorded calls", upload) {
            Ok(TriedUpload {
                receipt: ModuleReceipt { digest, bytes, new, renamed, .. },
                trial,
            }) => {
                print_error("note", &summary(&trial));
                history::note_move(name, renamed);
                let object = json!({ "digest": digest, "name": name, "bytes": bytes, "new": new, "trial": trial });
                return print_one(json, &object, &format!("{digest}  {name}"));
            }
            Err(error) => error,
        };
        match refusal(&error) {
            Some(ReceivedProblem { code, detail, report: Some(report) }) if code == "not_equal" => {
                let trial =
                    TrialReport::deserialize(report).context("the node has sent no report")?;
                let lines = trial.differences.iter().flat_map(lines_of).chain([summary(&trial)]);
                let text =
                    Vec::from_iter(lines.map(|line| printable(&line).to_string())).join("\n");
                let object = json!({ "digest": trial.digest, "trial": trial });
                print(format!("{}\n", if json { object.to_string() } else { text }).as_bytes())?;
                print_error("error", detail);
            }
            Some(problem) if problem.code == "no_recorded_calls" => {
                print_error("error", &problem.detail)
            }
            _ => return not_stored(file, error),
        }
        Ok(ExitStatus::No)
    }
}

fn summary(
    TrialReport { calls, differing, left_out, present_gas, gas, .. }: &TrialReport,
) -> String {
    let percent = (*gas as f64 / (*present_gas).max(1) as f64 - 1.0) * 100.0;
    let change =
        if gas == present_gas { "the same".to_owned() } else { format!("{percent:+.1} %") };
    let [equal, before, after] =
        [calls - differing.min(calls), *present_gas, *gas].map(figures::count);
    let calls = figures::counted(*calls, "recorded call");
    let line = format!("equal on {equal} of {calls}; gas {before} -> {after} ({change})");
    line + &recording::note_on(*left_out)
}

fn lines_of(difference: &CallDifference) -> Vec<String> {
    let CallDifference { call, aspects, present_outcome, outcome, excerpt } = difference;
    let time = timestamp(call.unix_ms);
    let mut lines = vec![format!("{} of {time} differs in {}", call.name(), Aspect::list(aspects))];
    if present_outcome != outcome {
        lines.extend([format!("  present: {present_outcome}"), format!("  new:     {outcome}")]);
    }
    lines.extend(excerpt.iter().map(|line| format!("  {line}")));
    lines
}
