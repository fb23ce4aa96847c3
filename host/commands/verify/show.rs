//! Prints the verdict on a proof to standard output, and its report to standard error.

use serde_json::{Value, json};

use super::VerifyArgs;
use crate::verdict::exit_status;
use crate::{ExitStatus, print, print_error, printable};
use compute_agents::{OutsideChange, OutsideChangeKind};
use compute_base::text::short_list;
use compute_interface::color;
use compute_interface::terminal::is_broken_pipe;
use compute_layout::Verdict;
use compute_verifier::pack::UnpackedFiles;
use compute_verifier::{
    CheckedPart, Evidence, EvidenceKind, JobParts, PartRole, PartStatus, StepSummary, VerifyReport,
};

/// Most files of a session in the verdict's line, and most parts of one kind on standard error.
const NAMED_MAX: usize = 10;

/// Result of a check without a run.
const ONE_PASS: &str = "the model generates this completion; it was verified in one forward pass, \
                        without repeating the run";

/// A verdict for programs and for people.
pub struct VerdictLine {
    pub object: Value,
    /// The file and the verdict, escaped and in colour.
    head: String,
    /// The text after the verdict.
    pub text: String,
    pub end: ExitStatus,
}

impl VerdictLine {
    pub fn of(file: &str, verdict: &Verdict) -> Self {
        Self::new(Some(file), verdict, verdict.why())
    }

    fn new(file: Option<&str>, verdict: &Verdict, why: Option<&str>) -> Self {
        let mut object = json!({ "verdict": verdict.word(), "why": why });
        if let Some(file) = file {
            object["file"] = json!(file);
        }
        let file = file.map(|file| printable(file) + ": ").unwrap_or_default();
        let head = file + &color::verdict(verdict.word());
        let text = why.map(|why| format!(": {why}")).unwrap_or_default();
        Self { object, head, text, end: exit_status(verdict) }
    }

    pub fn print(&self, args: &VerifyArgs) -> anyhow::Result<ExitStatus> {
        let line = if args.json {
            self.object.to_string()
        } else {
            self.head.clone() + &printable(&self.text)
        };
        print_verdict_text(&format!("{line}\n")).map(|()| self.end)
    }
}

pub struct VerdictPrinter<'a> {
    pub parts: &'a JobParts,
    /// Whether `--answer` has replaced the reruns.
    pub is_scored: bool,
    pub is_json: bool,
    /// The pack or page that has the files.
    pub unpacked: Option<&'a UnpackedFiles>,
}

impl VerdictPrinter<'_> {
    pub fn print_report(&self, evidence: &Evidence, report: &VerifyReport) {
        let steps = StepSummary::all(evidence, self.parts);
        steps.iter().for_each(|step| print_error("claim", &self.named(&step.line)));
        print_parts(&report.parts, |text| self.named(text));
        if let EvidenceKind::Session { from_outside, .. } = &evidence.kind {
            let edits = from_outside.iter().filter(|it| it.kind == OutsideChangeKind::Edited);
            edits
                .filter_map(of_computed)
                .for_each(|edit| print_error("warning", &printable(&edit)));
        }
    }

    /// `file` names one of many proofs.
    pub fn line(
        &self,
        file: Option<&str>,
        evidence: &Evidence,
        report: &VerifyReport,
    ) -> VerdictLine {
        let (mut fields, summary) = self.of_kind(evidence, report);
        let verdict = report.verdict();
        let why = verdict.why().map(|why| self.named(why));
        let mut line = VerdictLine::new(file, &verdict, why.as_deref());
        line.text.extend(summary.filter(|_| why.is_none()).map(|summary| format!(": {summary}")));
        if !self.is_json {
            return line;
        }
        let steps = StepSummary::all(evidence, self.parts);
        let check = |CheckedPart { role, status, file, detail }: &CheckedPart| {
            let file = file.as_ref().map(|file| self.named(&file.to_string_lossy()));
            let (part, status, detail) = (role.name(), status.word(), self.named(detail));
            json!({ "part": part, "status": status, "file": file, "detail": detail })
        };
        fields["signers"] = json!(evidence.signers);
        fields["claims"] = steps.into_iter().map(|step| step.object).collect();
        fields["checks"] = report.parts.iter().map(check).collect();
        for (name, value) in fields.as_object().cloned().into_iter().flatten() {
            line.object[name] = value;
        }
        line
    }

    fn named(&self, text: &str) -> String {
        self.unpacked.as_ref().map_or_else(|| text.to_owned(), |files| files.with_names(text))
    }

    /// Returns the fields and the summary that only this kind of proof has.
    fn of_kind(&self, evidence: &Evidence, report: &VerifyReport) -> (Value, Option<String>) {
        let last = evidence.jobs.last().map(|job| &job.proof);
        let claim = last.map(|proof| proof.claim_digest().to_string());
        let (parts, sample) = (evidence.parts(), &report.sample);
        let mut fields = json!({ "engines": report.engines, "signer": evidence.signers.first() });
        let summary = match &evidence.kind {
            EvidenceKind::Job { .. } | EvidenceKind::Response => {
                // Of a certificate, this is the first owner.
                fields["signer"] = json!(last.map(|proof| proof.signer()));
                fields["claim"] = json!(claim);
                fields["checked"] = json!(if self.is_scored { "answer" } else { "run" });
                return (fields, self.is_scored.then(|| ONE_PASS.to_owned()));
            }
            EvidenceKind::Video { has_audio, .. } => {
                (fields["parts"], fields["run_again"]) = (json!(parts), json!(sample));
                video_summary(*has_audio, parts, sample)
            }
            EvidenceKind::Split { rules, is_reduced } => {
                (fields["parts"], fields["run_again"]) = (json!(parts), json!(sample));
                (fields["reduced"], fields["records"]) = (json!(is_reduced), json!(rules));
                let reduce = if *is_reduced { " and the reduce step" } else { "" };
                let is_absent = report.has(PartRole::Output, PartStatus::Absent);
                let absent = if is_absent { "; no output is beside the proof" } else { "" };
                let ran = sample.len();
                format!("the parts cover the input; ran {ran} of {parts}{reduce} again{absent}")
            }
            EvidenceKind::Session { steps, from_outside } => {
                let change = |it: &OutsideChange| {
                    json!({
                        "step": it.step, "path": it.path, "change": it.kind.word(),
                        "computed_by": it.computed_by,
                    })
                };
                (fields["steps"], fields["claim"]) = (json!(steps), json!(claim));
                fields["from_outside"] = from_outside.iter().map(change).collect();
                let (claim, changes) = (claim.unwrap_or_default(), outside_summary(from_outside));
                fields["run_again"] = json!(sample);
                let ran = match sample.as_slice() {
                    all if all.len() == parts => String::new(),
                    [step] => format!("; ran only step {step} again"),
                    some => format!("; ran only {} steps again", some.len()),
                };
                format!("the chain is complete up to step {steps}, proof {claim}{ran}{changes}")
            }
        };
        (fields, Some(summary))
    }
}

pub fn print_parts(parts: &[CheckedPart], named: impl Fn(&str) -> String) {
    let key = |part: &CheckedPart| (part.role, part.status);
    for alike in parts.chunk_by(|one, other| key(one) == key(other)) {
        let (status, role) = (alike[0].status.word(), alike[0].role.name());
        for part in alike.iter().take(NAMED_MAX) {
            print_error(status, &format_args!("{role}: {}", named(&part.detail)));
        }
        if alike.len() > NAMED_MAX {
            print_error(status, &format_args!("{role}: {} more", alike.len() - NAMED_MAX));
        }
    }
}

fn video_summary(has_audio: bool, segments: usize, sample: &[usize]) -> String {
    let steps = if has_audio { "split, audio" } else { "split" };
    match segments {
        0 => format!("ran {steps} and concatenation again"),
        1 => format!("ran {steps}, concatenation and the only segment again"),
        all if sample.len() == all => {
            format!("ran {steps}, concatenation and all {all} segments again")
        }
        all => {
            let sample = sample.iter().map(usize::to_string).collect::<Vec<_>>().join(", ");
            format!("ran {steps} and concatenation again, and of {all} segments: {sample}")
        }
    }
}

fn of_computed(change: &OutsideChange) -> Option<String> {
    Some(format!("`{}` {}", change.path, change.description()?))
}

fn outside_summary(changes: &[OutsideChange]) -> String {
    // Many inputs must not hide a changed result.
    let mut sorted: Vec<_> = changes.iter().collect();
    sorted.sort_by_key(|it| {
        (it.computed_by.is_none(), it.computed_by.map(|_| it.kind), it.step == Some(1))
    });
    let computed = sorted.iter().take(NAMED_MAX).filter_map(|it| of_computed(it));
    let computed: String = computed.flat_map(|it| ["; ".to_owned(), it]).collect();
    let shown = sorted.into_iter().map(|OutsideChange { step, path, .. }| match step {
        Some(step) => format!("`{path}` (step {step})"),
        None => format!("`{path}` (after the last step)"),
    });
    let shown = short_list(shown.take(NAMED_MAX), changes.len());
    match changes.len() {
        0 => String::new(),
        _ => format!("; changed from outside: {shown}{computed}"),
    }
}

/// Prints to standard output. The check goes on without a reader, so the exit code is the verdict.
pub fn print_verdict_text(text: &str) -> anyhow::Result<()> {
    match print(text.as_bytes()) {
        Err(error) if is_broken_pipe(&error) => Ok(()),
        printed => printed,
    }
}
