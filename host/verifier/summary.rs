//! `VerifySummary`: the facts by which a buyer tells whether many true results are the order.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use crate::describe::StepSummary;
use crate::evidence::{ClaimedJob, Evidence, EvidenceKind, StepKind};
use crate::files::stem_of;
use crate::own_inputs::OwnInputs;
use crate::report::{PartRole, PartStatus};
use crate::results::CheckedResult;
use crate::signers::Signers;
use compute_base::digest::Digest;
use compute_base::text::short_list;
use compute_files::inputs::InputFile;
use compute_interface::figures::counted;
use compute_layout::paths::normal_name;
use compute_sandbox::DEFAULT_INPUT_NAME;

/// Most names in a list, and most jobs and signers.
const NAMED_MAX: usize = 10;

/// A number of files, and the names of the first.
#[derive(Default)]
struct NamedFiles {
    count: u64,
    names: Vec<String>,
}

impl NamedFiles {
    fn add(&mut self, name: &str) {
        self.count += 1;
        self.names.extend((self.names.len() < NAMED_MAX).then(|| name.to_owned()));
    }

    fn text(&self) -> String {
        short_list(self.names.iter().map(|name| format!("`{name}`")), self.count as usize)
    }
}

/// The results that have a job, a signer or an unchecked part in common.
struct ResultGroup {
    text: String,
    object: Value,
    files: NamedFiles,
}

#[derive(Default)]
struct ResultGroups(BTreeMap<String, ResultGroup>);

impl ResultGroups {
    fn add(&mut self, key: String, name: &str, describe: impl FnOnce() -> (String, Value)) {
        let group = self.0.entry(key).or_insert_with(|| {
            let (text, object) = describe();
            ResultGroup { text, object, files: NamedFiles::default() }
        });
        group.files.add(name);
    }

    fn largest(&self) -> impl Iterator<Item = &ResultGroup> {
        let mut groups: Vec<_> = self.0.values().collect();
        groups.sort_by_key(|group| Reverse(group.files.count));
        groups.into_iter().take(NAMED_MAX)
    }
}

#[derive(Default)]
pub struct VerifySummary {
    results: u64,
    jobs: ResultGroups,
    signers: ResultGroups,
    unchecked: ResultGroups,
    unconfirmed: NamedFiles,
    failed: NamedFiles,
    without_output: NamedFiles,
    of_other_inputs: NamedFiles,
    without_result: NamedFiles,
}

impl VerifySummary {
    pub fn add_unconfirmed(&mut self, name: &str) {
        self.results += 1;
        self.unconfirmed.add(name);
    }

    /// Adds a result to which no part objects.
    pub fn add(&mut self, name: &str, result: &CheckedResult, signers: &Signers) {
        let CheckedResult { evidence, report, .. } = result;
        self.results += 1;
        let id = format!("{:.32}", job_id(evidence).to_string());
        self.jobs.add(id.clone(), name, || {
            let steps = StepSummary::all(evidence, result.parts).into_iter();
            let steps: Vec<Value> = steps.map(|step| program_of(step.object)).collect();
            let mut texts: Vec<_> = steps.iter().take(NAMED_MAX).map(describe_program).collect();
            if let Some((text, first)) = texts.first_mut().zip(evidence.jobs.first()) {
                let world = &first.proof.job().world;
                if world.input().has_alias() && !has_own_name(evidence, first) {
                    *text += &format!(", input seen as `{}`", world.input_name);
                }
            }
            (format!("{id:.8} ({})", texts.join("; then ")), json!({ "id": id, "steps": steps }))
        });
        for key in &evidence.signers {
            let describe = || (signers.describe(key), json!({ "signer": key }));
            self.signers.add(key.to_string(), name, describe);
        }
        let skipped = report.parts.iter().filter(|part| part.status == PartStatus::Skipped);
        let of_job = skipped.filter(|part| part.file.is_none() || part.role == PartRole::Program);
        for part in of_job.filter(|_| result.is_sampled) {
            let text = format!("{}: {}", part.role.name(), part.detail);
            let object = json!({ "part": part.role.name(), "detail": part.detail });
            self.unchecked.add(text.clone(), name, || (text, object));
        }
        for (list, is_member) in [
            (&mut self.failed, evidence.jobs.iter().any(|job| !job.proof.outcome().is_done())),
            (&mut self.without_output, report.has(PartRole::Output, PartStatus::Absent)),
            (&mut self.of_other_inputs, result.is_of_other_input),
        ] {
            if is_member {
                list.add(name);
            }
        }
    }

    pub fn add_inputs(&mut self, own: &OwnInputs) {
        own.without_result().for_each(|file| self.without_result.add(&file.to_string_lossy()));
    }

    pub const fn results(&self) -> u64 {
        self.results
    }

    /// Returns the key in JSON, the label and the content of each list.
    const fn lists(&self) -> [(&'static str, &'static str, &NamedFiles); 5] {
        [
            ("not_confirmed", "not confirmed", &self.unconfirmed),
            ("failed", "failed runs", &self.failed),
            ("without_output", "proofs without their output", &self.without_output),
            ("of_other_inputs", "results of other inputs", &self.of_other_inputs),
            ("without_result", "inputs without a result", &self.without_result),
        ]
    }

    const fn groups(&self) -> [(&'static str, &'static str, &ResultGroups); 3] {
        [
            ("not_checked", "not checked", &self.unchecked),
            ("jobs", "job", &self.jobs),
            ("signers", "signer", &self.signers),
        ]
    }

    /// Explains why not each input has a successful result of one and the same job.
    pub fn shortfall(&self) -> Option<String> {
        let lists = self.lists().into_iter().filter(|(.., files)| files.count > 0);
        let mut facts: Vec<_> =
            lists.map(|(_, label, it)| format!("{label}: {}", it.count)).collect();
        facts.extend((self.jobs.0.len() > 1).then(|| format!("jobs: {}", self.jobs.0.len())));
        let rule = "each input must have a successful result of the same job";
        (!facts.is_empty()).then(|| format!("{rule}; {}", facts.join("; ")))
    }

    /// Returns the label and the text of each line.
    pub fn lines(&self) -> Vec<(&'static str, String)> {
        let mut lines = Vec::new();
        for (_, label, groups) in self.groups() {
            for ResultGroup { text, files, .. } in groups.largest() {
                let is_minority = 2 * files.count <= self.results;
                let names = if is_minority { format!(": {}", files.text()) } else { String::new() };
                lines.push((label, format!("{text}: {}{names}", counted(files.count, "result"))));
            }
            let more = groups.0.len().saturating_sub(NAMED_MAX);
            lines.extend((more > 0).then(|| (label, format!("{more} more"))));
        }
        let lists = self.lists().into_iter().filter(|(.., files)| files.count > 0);
        lines.extend(lists.map(|(_, label, files)| (label, files.text())));
        lines
    }

    pub fn to_json(&self) -> Value {
        let with_files = |mut object: Value, files: &NamedFiles| {
            (object["count"], object["names"]) = (json!(files.count), json!(files.names));
            object
        };
        let mut summary = json!({ "proofs": self.results });
        for (key, _, groups) in self.groups() {
            let largest = groups.largest().map(|it| with_files(it.object.clone(), &it.files));
            summary[key] = json!({ "count": groups.0.len(), "largest": Value::from_iter(largest) });
        }
        for (key, _, files) in self.lists() {
            summary[key] = with_files(json!({}), files);
        }
        summary
    }
}

/// Returns whether the guest has seen its input under the name of the file.
fn has_own_name(evidence: &Evidence, claimed: &ClaimedJob) -> bool {
    let seen = normal_name(&claimed.proof.job().world.input_name);
    let is_own = |path: &Path| {
        let file = InputFile::regular(path);
        normal_name(&file.guest_name) == seen
            || claimed.step == StepKind::Part && normal_name(file.name_of_parts()) == seen
    };
    match &evidence.files.inputs[..] {
        // Nobody looks for an empty input.
        [] => is_own(&stem_of(&evidence.files.proof)),
        inputs => inputs.iter().any(|input| is_own(input)),
    }
}

/// Returns a digest of the job without its limits, and without all that follows from its input.
fn job_id(evidence: &Evidence) -> Digest {
    let of_job = |claimed: &ClaimedJob| {
        let mut job = claimed.proof.job().clone();
        if has_own_name(evidence, claimed) {
            // Without the alias, only a file that ran alone had its own name.
            let has_alias = job.world.input().has_alias();
            job.world.input_name = if has_alias { "" } else { DEFAULT_INPUT_NAME }.to_owned();
        }
        if matches!(evidence.kind, EvidenceKind::Response) {
            (job.world.time_unix_ms, job.world.seed) = (0, None);
        }
        // The last asset has the lengths of the parts' outputs.
        job.assets.pop_if(|_| claimed.step == StepKind::Reduce);
        json!([job.module, job.args, job.assets, job.world])
    };
    let ends = || evidence.jobs.first().into_iter().chain(evidence.jobs.last());
    let key = match &evidence.kind {
        EvidenceKind::Video { to, .. } => json!(to),
        // The code of a session is in its inputs.
        EvidenceKind::Session { .. } => ends().map(|it| json!(it.proof.claim_digest())).collect(),
        EvidenceKind::Split { rules, .. } => {
            json!([rules.first(), Value::from_iter(ends().map(of_job))])
        }
        _ => ends().map(of_job).collect(),
    };
    Digest::of(key.to_string().as_bytes())
}

/// Removes the fields of a claim that differ between the results of one job.
fn program_of(mut claim: Value) -> Value {
    if let Some(fields) = claim.as_object_mut() {
        fields.retain(|key, _| key != "jobs" && key != "outcome");
    }
    claim
}

fn describe_program(claim: &Value) -> String {
    let module = || format!("module {:.16}…", claim["module"].as_str().unwrap_or_default());
    let mut text = claim["program"].as_str().map_or_else(module, |name| format!("`{name}`"));
    text.extend(claim["script"].as_str().map(|digest| format!(", script {digest:.16}…")));
    for (key, label) in [("args", "arguments"), ("assets", "assets"), ("variables", "variables")] {
        let values = claim[key].as_array().into_iter().flatten();
        let values: Vec<_> = values.filter_map(Value::as_str).collect();
        if !values.is_empty() {
            text += &format!(", {label} `{}`", values.join("` `"));
        }
    }
    text
}
