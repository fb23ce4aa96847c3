//! `node verify` on one proof, or on a directory of them. Either may come from a pack.

use std::path::Path;

use anyhow::{anyhow, bail, ensure};
use serde_json::Value;

use super::VerifyArgs;
use super::show::VerdictPrinter;
use crate::{ExitStatus, guest, print_error};
use compute_batch::Session;
use compute_remote::SampleSize;
use compute_slices::verdict::Verdict;
use compute_verifier::pack::{UnpackedFiles, unpack};
use compute_verifier::{
    CheckDepth, Evidence, EvidenceKind, HeldFiles, PathKind, ProofDirectory, Rerunner, Signers,
    VerifyReport, check,
};

const STEP_NEEDS_SESSION: &str = "--step needs the directory or the pack of one session";

/// `listed` replaces the search for proofs in `files`.
pub fn verify(
    args: &VerifyArgs,
    files: HeldFiles,
    listed: Option<ProofDirectory>,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let signers = Signers::new(session, args.proof.key.as_deref())?;
    let mut parts = args.proof.job_parts(session)?;
    let unpacked = match PathKind::of(&files.proof) {
        PathKind::Pack => Some(unpack(&files.proof, false, &mut parts)?),
        PathKind::Page => {
            print_error("not checked", &"page: its script, and the text that it shows");
            Some(unpack(&files.proof, true, &mut parts)?)
        }
        _ => None,
    };
    let rerunner = Rerunner {
        parts: &parts,
        verifier: &guest::verifier(session).on_all_cores(),
        engines: args.engines.as_ref(),
        sample: args.segments.map(|count| SampleSize::Count(count as usize)),
        step: args.step,
        on_refuted: None,
    };
    let (files, own) = match &unpacked {
        Some(unpacked) => (unpacked.files.clone(), files),
        None => (files, HeldFiles::default()),
    };
    let is_scored = args.answer.is_some();
    let printer = VerdictPrinter { parts: &parts, json: args.json, is_scored, unpacked };
    let mut command = VerifyCommand { args, signers: &signers, rerunner, printer };
    let end = match listed {
        Some(directory) => command.many(directory),
        None if PathKind::of(&files.proof) == PathKind::Directory => {
            let is_alone = own.inputs.is_empty() && own.outputs.is_empty();
            ensure!(
                is_alone,
                "a pack of many proofs takes no other files; compare yours with its own"
            );
            ProofDirectory::of(&files).and_then(|directory| command.many(directory))
        }
        None => command.one(files, own),
    };
    end.map_err(|error| match &command.printer.unpacked {
        Some(unpacked) => anyhow!(unpacked.with_names(&format!("{error:#}"))),
        None => error,
    })
}

struct VerifyCommand<'a> {
    args: &'a VerifyArgs,
    signers: &'a Signers,
    rerunner: Rerunner<'a>,
    printer: VerdictPrinter<'a>,
}

impl VerifyCommand<'_> {
    /// `own` has the files that the user compares with a pack.
    fn one(&mut self, mut files: HeldFiles, own: HeldFiles) -> anyhow::Result<ExitStatus> {
        let Self { args, signers, mut rerunner, .. } = *self;
        // A page may lack its input.
        if files.inputs.is_empty() {
            files.inputs.clone_from(&own.inputs);
        }
        let evidence = Evidence::read(files, rerunner.parts)?;
        rerunner.sample = rerunner.sample.or(args.sample);
        ensure!(
            args.sample.is_none()
                || !matches!(evidence.kind, EvidenceKind::Job { .. } | EvidenceKind::Response),
            "--sample needs a directory of proofs, or a proof of many jobs"
        );
        match (args.step, &evidence.kind) {
            (Some(step), EvidenceKind::Session { steps, .. }) => {
                ensure!(step as u64 <= *steps, "--step is {step}, and the last step is {steps}");
            }
            (Some(_), _) => bail!(STEP_NEEDS_SESSION),
            (None, _) => {}
        }
        let depth = args.answer.as_deref().map_or(CheckDepth::Rerun(rerunner), |answer| {
            CheckDepth::Scored(answer, rerunner.score(&[(&evidence, answer)]).remove(0))
        });
        let mut report = check(&evidence, signers, depth);
        if let Some(unpacked) = &mut self.printer.unpacked {
            unpacked.cover(&evidence, &mut report);
            report.parts.extend(unpacked.uncovered());
            report.parts.extend(unpacked.compare(own, signers, rerunner.parts)?);
        }
        self.printer.print(None, &evidence, &report)
    }

    fn many(&mut self, mut directory: ProofDirectory) -> anyhow::Result<ExitStatus> {
        let (args, printer) = (self.args, &mut self.printer);
        ensure!(args.step.is_none(), STEP_NEEDS_SESSION);
        let mut ends = Vec::new();
        let each = |path: &Path, is_sampled, checked: anyhow::Result<(_, VerifyReport)>| {
            match checked {
                Ok((evidence, mut report)) => {
                    printer.unpacked.iter_mut().for_each(|it| it.cover(&evidence, &mut report));
                    if is_sampled || report.objection().is_some() {
                        ends.push(printer.print(Some(path), &evidence, &report)?);
                    }
                }
                Err(error) => {
                    let verdict = Verdict::Unverifiable(format!("{error:#}"));
                    ends.push(printer.print_verdict(Some(path), &verdict, Value::Null, None)?);
                }
            }
            Ok(())
        };
        directory.check(self.signers, self.rerunner, args.sample, args.answer.as_deref(), each)?;
        let agreeing = ends.iter().filter(|end| **end == ExitStatus::Done).count();
        let (checked, all) = (ends.len(), directory.proofs.len());

        let unpacked = printer.unpacked.as_ref();
        let parts = unpacked.map_or_else(|| directory.uncovered(), UnpackedFiles::uncovered);
        printer.print_parts(&parts);
        let others = VerifyReport { parts, ..VerifyReport::default() };
        if let Some(verdict) = others.objection() {
            let top = args.paths.first().map(AsRef::as_ref);
            ends.push(printer.print_verdict(top, &verdict, Value::Null, None)?);
        }
        print_error("note", &format_args!("checked {checked} of {all} proofs; {agreeing} agree"));
        // A refuted proof matters more than one that could not be checked.
        let worst = ends.into_iter().max_by_key(|end| (*end == ExitStatus::No, *end));
        Ok(worst.unwrap_or(ExitStatus::Error))
    }
}
