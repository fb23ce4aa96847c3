//! `node verify` on one proof, or on a directory of them. Either may come from a pack.

use std::path::{Path, PathBuf};

use anyhow::{anyhow, bail, ensure};
use serde_json::Value;

use super::VerifyArgs;
use super::show::VerdictPrinter;
use crate::program::ProgramLanguage;
use crate::{ExitStatus, guest, print_error};
use compute_batch::Session;
use compute_remote::SampleSize;
use compute_slices::verdict::Verdict;
use compute_verifier::pack::{UnpackedFiles, unpack};
use compute_verifier::{
    COMPARE_WITH_RESULTS, CheckDepth, CheckedPart, Evidence, EvidenceKind, HeldFiles, PartRole,
    PartStatus, PathKind, ProofDirectory, Rerunner, Signers, VerifyReport, check, unused_modules,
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
    let kind = PathKind::of(&files.proof);
    let end = match listed {
        Some(directory) => command.many(directory, None),
        None if kind == PathKind::Directory => {
            let is_alone = own.inputs.is_empty() && own.outputs.is_empty();
            ensure!(
                is_alone,
                "a pack of many proofs takes no other files; compare yours with its own"
            );
            command.directory(&files)
        }
        None if kind == PathKind::Other && files.proof.exists() => {
            command.one(files, own).map_err(|error| args.without_proof(error))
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
        let unused = self.unused_modules(std::slice::from_ref(&evidence.files.proof));
        let depth = match args.answer.as_deref() {
            Some(answer) => {
                CheckDepth::Scored(answer, rerunner.score(&[(&evidence, answer)]).remove(0))
            }
            None => CheckDepth::Rerun(rerunner),
        };
        let mut report = check(&evidence, signers, depth);
        report.parts.extend(unused);
        if let Some(unpacked) = &mut self.printer.unpacked {
            unpacked.cover(&evidence, &mut report);
            report.parts.extend(unpacked.uncovered());
            report.parts.extend(unpacked.compare(own, signers, rerunner.parts)?);
        }
        self.printer.print(None, &evidence, &report)
    }

    fn unused_modules(&self, proofs: &[PathBuf]) -> Vec<CheckedPart> {
        let mut parts = unused_modules(proofs, self.rerunner.parts);
        for part in &mut parts {
            part.detail += &format!("; {COMPARE_WITH_RESULTS}");
        }
        parts
    }

    fn directory(&mut self, files: &HeldFiles) -> anyhow::Result<ExitStatus> {
        let directory = ProofDirectory::of(files).map_err(|it| self.args.without_proof(it))?;
        // Before the reruns, whose many lines of `agree` would hide the refusal.
        if let Some(end) = self.print_objection(self.unused_modules(&directory.proofs))? {
            return Ok(end);
        }
        let program = files.inputs.iter().find(|input| ProgramLanguage::of(input).is_some());
        self.many(directory, program)
    }

    /// `program` stands in the place of the inputs, so it must be the input of a proof.
    fn many(
        &mut self,
        mut directory: ProofDirectory,
        mut program: Option<&PathBuf>,
    ) -> anyhow::Result<ExitStatus> {
        let (args, printer) = (self.args, &mut self.printer);
        ensure!(args.step.is_none(), STEP_NEEDS_SESSION);
        let mut ends = Vec::new();
        let each = |path: &Path, is_sampled, checked: anyhow::Result<(Evidence, _)>| {
            match checked {
                Ok((evidence, mut report)) => {
                    program.take_if(|program| evidence.files.inputs.contains(program));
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
        let mut parts = unpacked.map_or_else(|| directory.uncovered(), UnpackedFiles::uncovered);
        if let Some(program) = program {
            let why =
                format!("no proof has the input `{}`; {COMPARE_WITH_RESULTS}", program.display());
            parts.push(CheckedPart::new(PartRole::Input, PartStatus::NotComparable, why));
        }
        ends.extend(self.print_objection(parts)?);
        print_error("note", &format_args!("checked {checked} of {all} proofs; {agreeing} agree"));
        // A refuted proof matters more than one that could not be checked.
        let worst = ends.into_iter().max_by_key(|end| (*end == ExitStatus::No, *end));
        Ok(worst.unwrap_or(ExitStatus::Error))
    }

    /// Prints the parts that belong to no single proof, and a verdict if one of them objects.
    fn print_objection(&self, parts: Vec<CheckedPart>) -> anyhow::Result<Option<ExitStatus>> {
        self.printer.print_parts(&parts);
        let report = VerifyReport { parts, ..VerifyReport::default() };
        let Some(verdict) = report.objection() else { return Ok(None) };
        let top = self.args.paths.first().map(AsRef::as_ref);
        self.printer.print_verdict(top, &verdict, Value::Null, None).map(Some)
    }
}
