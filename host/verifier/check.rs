//! The one check of all kinds of proofs.

use std::collections::HashSet;
use std::convert::Infallible;
use std::path::Path;

use anyhow::Context as _;
use parking_lot::Mutex;

use crate::evidence::{ClaimedJob, Evidence, HeldSlice, StepKind};
use crate::files::blob_at;
use crate::output_check::OutputCheck;
use crate::outputs::FoundOutputs;
use crate::parallel::try_in_parallel;
use crate::queue::{ProofReruns, QueuedProof, rerun_all};
use crate::report::PartRole::{Input, Output, Program, Run};
use crate::report::{CheckedPart, PartStatus, VerifyReport, fault};
use crate::rerun::Rerunner;
use crate::signers::Signers;
use compute_base::node_files::NodeFiles;
use compute_files::tree::HashWriter;
use compute_layout::{SENDERS_PROGRAM, Verdict};

/// The work of a check beyond signatures, links and files.
pub enum CheckDepth<'a> {
    Files,
    Rerun(Rerunner<'a>),
    /// The completion in this file has been [scored](Rerunner::score) instead of a rerun.
    Scored(&'a Path, Verdict),
}

pub fn check(evidence: &Evidence, signers: &Signers, depth: CheckDepth) -> VerifyReport {
    let mut report = check_before_reruns(evidence, signers, &depth, &Mutex::default());
    let mut reruns = ProofReruns::default();
    if let CheckDepth::Rerun(rerunner) = depth
        && report.objection().is_none()
    {
        let Ok(()) = rerun_all::<_, Infallible>(rerunner, [evidence], |_, ended| {
            reruns = ended;
            Ok(())
        });
    }
    check_after_reruns(evidence, depth, reruns, &mut report);
    report
}

impl QueuedProof for &Evidence {
    fn evidence(&self) -> Option<&Evidence> {
        Some(self)
    }

    fn needs_rerun(&self) -> bool {
        true
    }
}

/// The first half of [`check`]. Jobs run again only if its report has no objection.
pub fn check_before_reruns(
    evidence: &Evidence,
    signers: &Signers,
    depth: &CheckDepth,
    node_files: &Mutex<NodeFiles>,
) -> VerifyReport {
    let mut report = VerifyReport::default();
    if !evidence.signers.is_empty() {
        report.parts.push(signers.check(&evidence.signers));
    }
    report.parts.extend(evidence.links.iter().cloned());
    report.parts.extend(check_inputs(evidence, node_files));
    if let CheckDepth::Rerun(rerunner) = depth {
        report.parts.extend(check_program(evidence, rerunner));
    }
    report
}

/// The second half of [`check`].
pub fn check_after_reruns(
    evidence: &Evidence,
    depth: CheckDepth,
    reruns: ProofReruns,
    report: &mut VerifyReport,
) {
    let mut tree = None;
    match &depth {
        CheckDepth::Rerun(_) if report.objection().is_none() => {
            tree = reruns.add_to(evidence, report);
        }
        CheckDepth::Scored(_, verdict) => report.parts.extend([
            CheckedPart::of(Run, verdict.clone(), "the model generates this completion"),
            CheckedPart::new(Run, PartStatus::Skipped, "the gas; only a rerun counts it"),
        ]),
        _ => report.parts.push(CheckedPart::new(Run, PartStatus::Skipped, "no job ran again")),
    }

    let is_true = report.has(Run, PartStatus::Confirmed);
    let mut files = evidence.files.clone();
    if let CheckDepth::Scored(answer, Verdict::Agree) = depth {
        files.outputs.push(answer.to_owned());
        files.outputs.dedup();
    }
    if let Some(found) = FoundOutputs::of(evidence, &files, tree) {
        report.parts.extend(OutputCheck::run(&found, report));
    }
    if !is_true && !matches!(depth, CheckDepth::Files) {
        let outputs = report.parts.iter_mut().filter(|part| part.role == Output);
        for part in outputs.filter(|part| part.status == PartStatus::Confirmed) {
            part.status = PartStatus::Skipped;
            part.detail += ", as the unconfirmed claim says";
        }
    }

    // A file that the reader of a kind has passed over prevents `agree`.
    let covered: HashSet<&Path> = report.covered().collect();
    let mut held = evidence.files.inputs.iter().chain(&evidence.files.outputs);
    if let Some(file) = held.find(|file| !covered.contains(file.as_path()))
        && report.objection().is_none()
    {
        let why = format!("`{}` was not compared", file.display());
        report.parts.push(CheckedPart::new(Output, PartStatus::Unverifiable, why));
    }
}

/// Compares the slice of each job with its proof, also of those that will not run again.
fn check_inputs(evidence: &Evidence, node_files: &Mutex<NodeFiles>) -> Vec<CheckedPart> {
    let inputs = &evidence.files.inputs;
    match evidence.jobs.first().map(|job| &job.slice) {
        Some(Some(_)) => {}
        Some(None) if inputs.is_empty() => {
            let proof = evidence.files.proof.display();
            let why = format!("the input of `{proof}` is missing; name that file too");
            return vec![CheckedPart::new(Input, PartStatus::Unverifiable, why)];
        }
        // The links have the reason.
        _ => return Vec::new(),
    }
    let compare =
        |job: &ClaimedJob| compare_slice(job, node_files).map_err(|verdict| job.name_in(verdict));
    let confirmed = |file: &_| CheckedPart::of_file(Input, file, Verdict::Agree);
    match try_in_parallel(&evidence.jobs, compare) {
        Err(verdict) => vec![CheckedPart::of(Input, verdict, "")],
        Ok(()) if inputs.is_empty() => {
            vec![CheckedPart::new(Input, PartStatus::Confirmed, "it needs no other file")]
        }
        Ok(()) => inputs.iter().map(|file| confirmed(file)).collect(),
    }
}

fn compare_slice(job: &ClaimedJob, node_files: &Mutex<NodeFiles>) -> Result<(), Verdict> {
    let named = job.proof.job().input;
    match &job.slice {
        None => Ok(()),
        Some(HeldSlice::Made(write, other)) => {
            let mut hasher = HashWriter::default();
            write(&mut hasher).map_err(fault)?;
            if hasher.0.finish() == named.blake3 { Ok(()) } else { Err(other.clone()) }
        }
        Some(HeldSlice::File(path)) => {
            let name = path.display();
            let allowed = node_files.lock().check_path(path);
            allowed.with_context(|| format!("cannot open slice `{name}`")).map_err(fault)?;
            Err(Verdict::NotComparable(match blob_at(path).map_err(fault)? {
                found if found == named => return Ok(()),
                found if found == job.proof.output() && found.bytes > 0 => {
                    format!("`{name}` is what the program wrote; name the file that it has read")
                }
                found => format!(
                    "the proof is of the slice {} ({} bytes), and this is {} ({} bytes)",
                    named.blake3, named.bytes, found.blake3, found.bytes
                ),
            }))
        }
    }
}

fn check_program(evidence: &Evidence, rerunner: &Rerunner) -> Vec<CheckedPart> {
    let parts = rerunner.parts;
    if let Err(verdict) = parts.compare(evidence) {
        return vec![CheckedPart::of(Program, verdict, "")];
    }
    let mut checked = Vec::new();
    let is_senders = |job: &ClaimedJob| parts.is_senders_program(job.proof.job());
    if !parts.packed.is_empty() && evidence.jobs.iter().any(is_senders) {
        let is_process = |job: &ClaimedJob| job.proof.job().world.input().is_stdin();
        let option = if evidence.jobs.iter().any(is_process) { "--dir" } else { "--root" };
        let remedy = format!("name the one that you expect by --module, and its files by {option}");
        let why = format!("{SENDERS_PROGRAM}; {remedy}");
        checked.push(CheckedPart::new(Program, PartStatus::Skipped, why));
    }
    for jobs in evidence.jobs.chunk_by(|one, other| one.step == other.step) {
        let job = &jobs[0];
        if job.proof.job().assets.is_empty() {
            continue;
        }
        for mut part in parts.wording(evidence, job).script_parts() {
            if job.step == StepKind::Reduce {
                part.detail = format!("{}: {}", job.name, part.detail);
            }
            checked.push(part);
        }
    }
    checked
}
