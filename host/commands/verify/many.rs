//! `node verify` on many results: a line for each, and a summary.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use serde_json::{Value, json};

use super::VerifyArgs;
use super::show::{VerdictLine, VerdictPrinter, print_parts};
use crate::program::ProgramLanguage;
use crate::verdict::worst;
use crate::{ExitStatus, print_error};
use compute_base::digest::Digest;
use compute_layout::Verdict;
use compute_remote::Session;
use compute_verifier::{
    COMPARE_WITH_RESULTS, CheckedResult, OpenedResult, OwnInputs, PathKind, ProofDirectory,
    RerunOptions, ResultWalk, Signers, VerifyReport, VerifySummary, WalkEvent,
};

pub const STEP_NEEDS_SESSION: &str = "--step needs the directory or the pack of one session";

pub const PAGE_NOT_CHECKED: &str = "page: its script, and the text that it shows";

pub struct ManyResults<'a> {
    args: &'a VerifyArgs,
    signers: &'a Signers,
    end: ExitStatus,
    /// The latest line of `--json`. The last one gets the summary, so that each line is a verdict.
    pending: Option<VerdictLine>,
    tally: ResultTally,
}

#[derive(Default)]
struct ResultTally {
    summary: VerifySummary,
    /// The exit status of each proof that has a verdict.
    ends: Vec<ExitStatus>,
    /// The numbers of confirmed results that have read the named inputs, and other files.
    of_own_inputs: usize,
    of_other_inputs: usize,
    /// The claims of a bill that no rerun has confirmed or refuted.
    unchecked: Option<HashSet<Digest>>,
}

impl<'a> ManyResults<'a> {
    pub fn new(args: &'a VerifyArgs, signers: &'a Signers) -> Self {
        let tally = ResultTally { unchecked: args.billed.clone(), ..ResultTally::default() };
        Self { args, signers, end: ExitStatus::Done, pending: None, tally }
    }

    /// `listed` replaces the search for proofs in `source`.
    pub fn verify(
        mut self,
        source: &mut OpenedResult,
        listed: Option<ProofDirectory>,
        inputs: Option<&PathBuf>,
        rerun: RerunOptions,
        session: &Session,
    ) -> anyhow::Result<ExitStatus> {
        let args = self.args;
        ensure!(args.step.is_none(), STEP_NEEDS_SESSION);
        ensure!(
            inputs.is_some() || !args.require_all,
            "--require-all needs your inputs; name their directory after the results"
        );
        let mut walk = ResultWalk {
            signers: self.signers,
            new_parts: &|| args.proof.job_parts(session),
            rerun: Some(rerun),
            own: inputs.map(|top| OwnInputs::below(top, &args.proof.filter)).transpose()?,
            each: &mut |name, event| self.add(name, event),
        };
        walk.run(source, listed).map_err(|error| args.without_proof(error))?;
        if let Some(own) = walk.own
            && self.tally.summary.results() > 0
        {
            self.tally.summary.add_inputs(&own);
        }
        let shortfall = || {
            let why = self.tally.summary.shortfall()?;
            Some(format!("{why}; to check a part, use --exclude or --partial"))
        };
        let objection = |inputs: &PathBuf| match args.needs_all(inputs) {
            true => shortfall().or_else(|| self.unrelated(inputs)),
            false => self.unrelated(inputs),
        };
        if let Some(why) = inputs.and_then(objection) {
            let top = args.paths[0].to_string_lossy();
            self.print(VerdictLine::of(&top, &Verdict::NotComparable(why)))?;
        }
        self.finish()
    }

    /// Objects to a path in the place of the inputs that may be meant as a guest or as a result.
    fn unrelated(&self, inputs: &Path) -> Option<String> {
        let name = inputs.display();
        match ProgramLanguage::of(inputs) {
            _ if self.tally.of_own_inputs > 0 => None,
            Some(_) => Some(format!("no proof has the input `{name}`; {COMPARE_WITH_RESULTS}")),
            None if self.tally.of_other_inputs == 0 => None,
            None => Some(format!("no result is of `{name}`; name the directory of their inputs")),
        }
    }

    fn add(&mut self, name: &str, event: WalkEvent) -> anyhow::Result<()> {
        match event {
            WalkEvent::Checked(result) => self.add_result(name, &result),
            WalkEvent::Unreadable(_, why) => {
                self.tally.summary.add_unconfirmed(name);
                self.tally.ends.push(ExitStatus::Error);
                self.print(VerdictLine::of(name, &Verdict::Unverifiable(why)))
            }
            WalkEvent::Rest(parts) => {
                print_parts(&parts, str::to_owned);
                let objection = VerifyReport { parts, ..VerifyReport::default() }.objection();
                objection.map_or(Ok(()), |verdict| self.print(VerdictLine::of(name, &verdict)))
            }
        }
    }

    fn add_result(&mut self, name: &str, result: &CheckedResult) -> anyhow::Result<()> {
        let CheckedResult { evidence, report, parts, unpacked, is_sampled, .. } = result;
        let is_in_order = match is_sampled {
            true => report.verdict().why().is_none(),
            false => report.objection().is_none(),
        };
        if is_in_order {
            self.tally.summary.add(name, result, self.signers);
        } else {
            self.tally.summary.add_unconfirmed(name);
        }
        match result.is_of_other_input {
            _ if evidence.files.inputs.is_empty() => {}
            true => self.tally.of_other_inputs += 1,
            false => self.tally.of_own_inputs += 1,
        }
        if is_in_order && !is_sampled {
            return Ok(());
        }
        let is_scored = self.args.answer.is_some();
        let printer =
            VerdictPrinter { parts, is_scored, is_json: self.args.json, unpacked: *unpacked };
        if !is_in_order && !self.args.json {
            printer.print_report(evidence, report);
        }
        let mut line = printer.line(Some(name), evidence, report);
        let failure = evidence.jobs.iter().map(|job| job.proof.outcome()).find(|it| !it.is_done());
        if let Some(outcome) = failure.filter(|_| is_in_order) {
            line.text += &format!(": the run failed: {outcome}");
        }
        if unpacked.is_some() && PathKind::of(name.as_ref()) == PathKind::Page {
            line.text += &format!("; not checked: {PAGE_NOT_CHECKED}");
        }
        if let Some(unchecked) = &mut self.tally.unchecked
            && *is_sampled
            && line.end != ExitStatus::Error
        {
            evidence.jobs.iter().for_each(|job| _ = unchecked.remove(&job.proof.claim_digest()));
        }
        self.tally.ends.push(line.end);
        self.print(line)
    }

    fn print(&mut self, line: VerdictLine) -> anyhow::Result<()> {
        self.end = worst(self.end, line.end);
        let ready = if self.args.json { self.pending.replace(line) } else { Some(line) };
        ready.map_or(Ok(()), |line| line.print(self.args).map(drop))
    }

    fn finish(self) -> anyhow::Result<ExitStatus> {
        let agreeing = self.tally.ends.iter().filter(|end| **end == ExitStatus::Done).count();
        let (checked, all) = (self.tally.ends.len(), self.tally.summary.results());
        if let Some(mut last) = self.pending {
            let mut summary: Value = self.tally.summary.to_json();
            (summary["checked"], summary["agree"]) = (json!(checked), json!(agreeing));
            if let Some(unchecked) = &self.tally.unchecked {
                summary["unchecked_jobs"] = json!(unchecked.len());
            }
            last.object["summary"] = summary;
            last.print(self.args)?;
        }
        self.tally.summary.lines().iter().for_each(|(label, text)| print_error(label, text));
        if all > 0 {
            let note = format!("checked {checked} of {all} proofs; {agreeing} agree");
            print_error("note", &note);
        }
        Ok(if checked == 0 { worst(self.end, ExitStatus::Error) } else { self.end })
    }
}
