//! Reads all that `node verify` takes, and compares its files without a rerun.

use std::io;
use std::path::Path;

use crate::proof_args::ProofArgs;
use crate::verdict::{exit_status, worst};
use crate::{ExitStatus, print_error};
use compute_files::Spool;
use compute_files::inputs::InputFilter;
use compute_layout::Verdict;
use compute_remote::Session;
use compute_verifier::{
    AnyProof, CheckedPart, CheckedResult, EvidenceKind, HeldFiles, NotValid, OpenedResult,
    OwnInputs, PartRole, PartStatus, PathKind, ProofFile, ResultWalk, Signers, VerifyReport,
    WalkEvent, is_response,
};

pub struct SignedResult<'a> {
    /// Of a session, the proof of its last step.
    pub content: AnyProof,
    pub checked: &'a CheckedResult<'a>,
    /// The verdict on a file that came with the proof, and does not match it.
    pub objection: Option<Verdict>,
}

pub struct ReadResult<'a> {
    pub name: &'a str,
    pub is_one_of_many: bool,
    pub signed: io::Result<Result<SignedResult<'a>, NotValid>>,
}

/// Passes each proof at `path` to `each`, and returns the worst exit status.
pub fn read_each(
    path: &Path,
    input: Option<(&Path, &InputFilter)>,
    session: &Session,
    mut each: impl FnMut(ReadResult) -> anyhow::Result<ExitStatus>,
) -> anyhow::Result<ExitStatus> {
    let (input, filter) = input.unzip();
    let options = ProofArgs { filter: filter.cloned().unwrap_or_default(), ..ProofArgs::default() };
    let mut spool = Spool::default();
    let paths: Vec<_> = [path].into_iter().chain(input).map(Path::to_owned).collect();
    let files: HeldFiles = options.held_files(&paths, session, &mut spool)?;
    let top = &*path.to_string_lossy();
    let mut source = match OpenedResult::open(files, options.job_parts(session)?) {
        Ok(source) => source,
        Err(error) => {
            let signed = Ok(Err(NotValid { code: "damaged", why: format!("{error:#}") }));
            return each(ReadResult { name: top, is_one_of_many: false, signed });
        }
    };
    let (is_one_of_many, mut end) = (source.is_directory(), ExitStatus::Done);
    let mut on_event = |name: &str, event: WalkEvent| {
        let name = if is_one_of_many { name } else { top };
        let status = match event {
            WalkEvent::Checked(checked) => {
                each(ReadResult { name, is_one_of_many, signed: signed(&checked) })?
            }
            WalkEvent::Unreadable(file, why) => {
                each(ReadResult { name, is_one_of_many, signed: explain(file, why).map(Err) })?
            }
            WalkEvent::Rest(parts) => report(name, objection_of(parts).as_ref()),
        };
        end = worst(end, status);
        Ok(())
    };
    let own = input.filter(|_| is_one_of_many).map(|top| OwnInputs::below(top, &options.filter));
    ResultWalk {
        signers: &Signers::new(session, None)?,
        new_parts: &|| options.job_parts(session),
        rerun: None,
        own: own.transpose()?,
        each: &mut on_event,
    }
    .run(&mut source, None)?;
    Ok(end)
}

/// Prints an objection to standard error.
pub fn report(name: &str, objection: Option<&Verdict>) -> ExitStatus {
    let Some(verdict) = objection else { return ExitStatus::Done };
    print_error(verdict.word(), &format_args!("{name}: {}", verdict.why().unwrap_or_default()));
    exit_status(verdict)
}

/// Tells a damaged proof or pack from another error.
fn explain(file: &Path, why: String) -> io::Result<NotValid> {
    match PathKind::of(file) {
        _ if file.is_dir() => Err(io::Error::other(why)),
        PathKind::Proof | PathKind::Other if !is_response(file) => {
            AnyProof::read(file)?.err().ok_or_else(|| io::Error::other(why))
        }
        _ => Ok(NotValid { code: "damaged", why }),
    }
}

fn signed<'a>(checked: &'a CheckedResult<'a>) -> io::Result<Result<SignedResult<'a>, NotValid>> {
    let (evidence, objection) = (&checked.evidence, objection_to(checked));
    let why = objection.as_ref().and_then(Verdict::why).unwrap_or_default().to_owned();
    let content = match (&evidence.kind, evidence.jobs.last()) {
        (EvidenceKind::Session { .. } | EvidenceKind::Response, last) => match last {
            Some(job) => Ok(AnyProof::Job(ProofFile::Proof(job.proof.clone().into()))),
            None if matches!(objection, Some(Verdict::Disagree(_))) => {
                Err(NotValid { code: "damaged", why })
            }
            None => return Err(io::Error::other(why)),
        },
        _ => AnyProof::read(&evidence.files.proof)?,
    };
    Ok(content.map(|content| SignedResult { content, checked, objection }))
}

/// A loose proof needs none of its files, and a page needs no input.
fn objection_to(checked: &CheckedResult) -> Option<Verdict> {
    let is_loose = checked.unpacked.is_none() && !checked.evidence.jobs.is_empty();
    let mut parts = checked.report.parts.clone();
    parts.retain(|part| match (part.role, part.status) {
        (PartRole::Input, PartStatus::Unverifiable) => {
            !is_loose && !checked.evidence.files.inputs.is_empty()
        }
        (PartRole::Output, PartStatus::Unverifiable) => !is_loose || part.file.is_some(),
        _ => true,
    });
    if let Some(unpacked) = checked.unpacked {
        parts.iter_mut().for_each(|part| part.detail = unpacked.with_names(&part.detail));
    }
    let other = || Verdict::NotComparable("its input is not among those of --input".into());
    objection_of(parts).or_else(|| checked.is_of_other_input.then(other))
}

fn objection_of(parts: Vec<CheckedPart>) -> Option<Verdict> {
    VerifyReport { parts, ..VerifyReport::default() }.objection()
}
