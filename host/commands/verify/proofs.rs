//! `node verify` on proofs: tells one result from many, and checks the one.

use std::path::PathBuf;

use anyhow::{anyhow, bail, ensure};

use super::many::{ManyResults, PAGE_NOT_CHECKED, STEP_NEEDS_SESSION};
use super::show::VerdictPrinter;
use super::{EXTRACT_NEEDS_PACK, VerifyArgs};
use crate::{ExitStatus, guest, print_error};
use compute_files::NewFiles;
use compute_files::privacy::private_outside;
use compute_remote::{SampleSize, Session};
use compute_split::SplitProof;
use compute_verifier::{
    CheckDepth, Evidence, EvidenceKind, HeldFiles, OpenedResult, PartStatus, PathKind,
    ProofDirectory, RerunOptions, Rerunner, Signers, check, may_be_pack,
};

/// `listed` replaces the search for proofs in `files`.
pub fn verify(
    args: &VerifyArgs,
    mut files: HeldFiles,
    mut listed: Option<ProofDirectory>,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let signers = Signers::new(session, args.proof.key.as_deref())?;
    let rerun = RerunOptions {
        verifier: &guest::verifier(session).on_all_cores(),
        engines: args.engines.as_ref(),
        segments: args.segments.map(|count| SampleSize::Count(count as usize)),
        sample: args.sample,
        answers: args.answer.as_deref(),
    };
    let kind = PathKind::of(&files.proof);
    let mut source = OpenedResult::open(files.clone(), args.proof.job_parts(session)?);
    let is_several = files.inputs.iter().any(|next| match &source {
        Ok(first) if kind != PathKind::Other => first.is_followed_by_result(next),
        _ => may_be_pack(next),
    });
    if is_several {
        ensure!(args.extract.is_none(), EXTRACT_NEEDS_PACK);
        let inputs = files.inputs.pop_if(|last| PathKind::of(last) == PathKind::Directory);
        let results = [files.proof.clone()].into_iter().chain(files.inputs).collect();
        listed = Some(ProofDirectory::of_results(results, inputs.as_deref(), &files.filter)?);
        files.inputs = Vec::from_iter(inputs);
        let (path, parts) = (files.proof.clone(), args.proof.job_parts(session)?);
        source = Ok(OpenedResult { path, files: files.clone(), parts, unpacked: None });
    }
    let mut source = source?;

    // A pattern of the shell may match only one pack or proof.
    let has_input_directory = (source.unpacked.is_some()
        || files.proof.is_file() && kind == PathKind::Proof)
        && matches!(&*files.inputs, [only] if only.is_dir())
        && !SplitProof::CONTAINER.is_at(&source.files.proof);
    let end =
        if listed.is_some() || source.is_directory() || has_input_directory || args.require_all {
            ensure!(
                files.inputs.len() <= 1 && files.outputs.is_empty(),
                "after the results in `{}`, name only the directory of the inputs",
                files.proof.display()
            );
            let many = ManyResults::new(args, &signers);
            many.verify(&mut source, listed, files.inputs.first(), rerun, session)
        } else {
            if kind == PathKind::Page {
                print_error("not checked", &PAGE_NOT_CHECKED);
            }
            let is_no_proof = kind == PathKind::Other && files.proof.exists();
            one(args, &mut source, files, &signers, rerun)
                .map_err(|error| if is_no_proof { args.without_proof(error) } else { error })
        };
    let Some(unpacked) = &source.unpacked else { return end };
    let end = end.map_err(|error| anyhow!(unpacked.with_names(&format!("{error:#}"))))?;
    match &args.extract {
        Some(directory) if end == ExitStatus::Done => {
            let read = args.paths.iter().map(AsRef::as_ref);
            let new_files = NewFiles::new(session.made_files(), read, "name another directory");
            let new_files = new_files.replace_only("the confirmed file", |_| false);
            let directories = unpacked.directories_below(directory);
            let is_private = |to: &PathBuf| private_outside([source.path.as_path()], to).is_some();
            let new_files = new_files.private_if(directories.iter().any(is_private));
            let count = unpacked.save_confirmed(directory, &new_files)?;
            print_error("note", &format!("extracted {count} files to `{}`", directory.display()));
        }
        Some(_) => print_error("note", &"nothing was extracted, because the check did not pass"),
        None => {}
    }
    Ok(end)
}

/// `own` has the files that the user compares with a pack.
fn one(
    args: &VerifyArgs,
    source: &mut OpenedResult,
    own: HeldFiles,
    signers: &Signers,
    rerun: RerunOptions,
) -> anyhow::Result<ExitStatus> {
    let (mut files, parts) = (source.files.clone(), &source.parts);
    // A page may lack its input.
    if files.inputs.is_empty() {
        files.inputs.clone_from(&own.inputs);
        files.filter.clone_from(&own.filter);
    }
    let evidence = Evidence::read(files, parts)?;
    let sample = rerun.segments.or(args.sample);
    let rerunner = Rerunner { sample, step: args.step, ..rerun.rerunner(parts) };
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
    let unused = source.unused_modules(std::slice::from_ref(&evidence.files.proof));
    let depth = match args.answer.as_deref() {
        Some(answer) => {
            CheckDepth::Scored(answer, rerunner.score(&[(&evidence, answer)]).remove(0))
        }
        None => CheckDepth::Rerun(rerunner),
    };
    let mut report = check(&evidence, signers, depth);
    report.parts.extend(unused);
    if own.inputs.iter().any(|inputs| args.needs_all(inputs)) {
        for part in report.parts.iter_mut().filter(|part| part.status == PartStatus::Absent) {
            part.status = PartStatus::NotComparable;
        }
    }
    if let Some(unpacked) = &mut source.unpacked {
        unpacked.cover(&evidence, &mut report);
        report.parts.extend(unpacked.uncovered());
        report.parts.extend(unpacked.compare(own, signers, parts)?);
    }
    let (is_scored, unpacked) = (args.answer.is_some(), source.unpacked.as_ref());
    let printer = VerdictPrinter { parts, is_scored, is_json: args.json, unpacked };
    if !args.json {
        printer.print_report(&evidence, &report);
    }
    printer.line(None, &evidence, &report).print(args)
}
