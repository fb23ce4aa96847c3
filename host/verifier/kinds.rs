//! Reads each kind of proof into `Evidence`.

mod video;
mod split;
mod session;
mod response;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

pub use self::response::{begins_as_response, is_response, proof_of_response, request_body_of};
use crate::any_proof::AnyProof;
use crate::evidence::{ClaimedJob, Evidence, EvidenceKind, HeldFiles, HeldSlice, StepKind};
use crate::files::{FileIndex, has_digest, is_same_path, siblings, stem_of};
use crate::job_parts::JobParts;
use crate::outputs;
use crate::report::{CheckedPart, PartRole, PartStatus};
use compute_agents::Journal;
use compute_layout::ResultLayout;
use compute_proof::SliceProof;

impl Evidence {
    /// Reads any kind of proof. Files that the user has not named are looked for beside it.
    pub fn read(files: HeldFiles, parts: &JobParts) -> anyhow::Result<Self> {
        if let Some(journal) = Journal::of(&files.proof) {
            return session::read(&journal, files);
        }
        if is_response(&files.proof) {
            return response::read(files);
        }
        let proof = AnyProof::read_signed(&files.proof);
        if let (Err(_), [input]) = (&proof, &*files.inputs)
            && AnyProof::read_signed(input).is_ok()
        {
            bail!("`{}` is the proof; name it first, then its slice", input.display());
        }
        Self::with_files_beside(&proof?, files, parts)
    }

    pub(crate) fn with_files_beside(
        proof: &AnyProof,
        mut files: HeldFiles,
        parts: &JobParts,
    ) -> anyhow::Result<Self> {
        if files.inputs.is_empty() {
            let input = proof.proofs()[0].job().input;
            let near = siblings(&files.proof)
                .filter(|file| outputs::may_be_input(proof.proof(), &files.proof, file));
            files.inputs.extend(match proof {
                AnyProof::Split(_) => {
                    let name = stem_of(&files.proof);
                    (name.exists() && name != files.proof).then_some(name)
                }
                _ if input.bytes == 0 => None,
                _ => FileIndex::of(near).find(input).iter().min().cloned(),
            });
        }
        Self::with_outputs_beside(proof, files, parts)
    }

    pub(crate) fn with_outputs_beside(
        proof: &AnyProof,
        mut files: HeldFiles,
        parts: &JobParts,
    ) -> anyhow::Result<Self> {
        let layout = ResultLayout::of_proof(&files.proof);
        let name = layout.stem();
        let present = |path: &Path| (path.exists() && path != files.proof).then(|| path.to_owned());
        let joined =
            if files.outputs.is_empty() { session::whole_output(&files.proof)? } else { None };
        files.outputs.extend(joined.as_deref().map(Path::to_owned));
        let looks_beside = files.outputs.is_empty();
        files.outputs.extend(match proof {
            AnyProof::Video(_) if looks_beside => present(name),
            AnyProof::Split(_) if looks_beside => present(&layout.output()),
            _ => None,
        });
        let mut evidence = Self::of(proof, files)?;
        evidence.temporary.extend(joined);
        if let AnyProof::Job(file) = proof {
            let args = parts.args(&evidence, &evidence.jobs[0]).unwrap_or_default();
            if looks_beside {
                evidence.files.outputs = outputs::beside(file.proof(), &evidence.files, &args);
                evidence.kind = EvidenceKind::Job { looks_beside };
            }
            // The arguments of a conversion name its files.
            evidence.add_text(args);
            evidence.links.extend(exchanged_input(file.proof(), &evidence.files));
        }
        let HeldFiles { proof, inputs, outputs, .. } = &evidence.files;
        let is_held =
            || inputs.iter().chain(outputs).chain([proof]).any(|it| is_same_path(it, name));
        if name.is_file() && !is_held() {
            evidence.links.push(CheckedPart::uncovered(name, PartStatus::Skipped));
        }
        Ok(evidence)
    }

    /// Joins a proof with exactly these files.
    pub fn of(proof: &AnyProof, files: HeldFiles) -> anyhow::Result<Self> {
        ensure!(
            files.inputs.len() <= 1 || matches!(proof, AnyProof::Split(_)),
            "only the proof of a job of many parts can have several inputs"
        );
        for (role, paths) in [("open slice", &files.inputs), ("read", &files.outputs)] {
            for path in paths {
                path.metadata().with_context(|| format!("cannot {role} `{}`", path.display()))?;
            }
        }
        let evidence = match proof {
            AnyProof::Job(file) => of_job(file.proof(), files)?,
            AnyProof::Video(video) => video::read(video, files)?,
            AnyProof::Split(split) => split::read(split, files)?,
        };
        Ok(Self { signers: proof.signers(), ..evidence })
    }
}

/// Returns the proofs of all jobs of a file or a session. A damaged response has none.
pub fn proofs_in(path: &Path) -> anyhow::Result<Vec<SliceProof>> {
    if let Some(journal) = Journal::of(path) {
        return (1..=journal.steps()?).map(|number| journal.proof(number)).collect();
    }
    if is_response(path) {
        return Ok(proof_of_response(path).into_iter().collect());
    }
    Ok(AnyProof::read_signed(path)?.proofs().into_iter().cloned().collect())
}

/// Objects to each named module that none of these proofs uses, unless the check of a proof will
/// object: because it is damaged, or because the only named module is not its own.
pub fn unused_modules(paths: &[PathBuf], parts: &JobParts) -> Vec<CheckedPart> {
    let mut unused: Vec<_> = parts.given.modules.iter().zip(&parts.given.module_names).collect();
    let mut libraries: Vec<_> = parts.given.libraries.iter().collect();
    let count = unused.len() + libraries.len();
    if count == 0 || count == 1 && !parts.given.is_for_bill {
        return Vec::new();
    }
    for path in paths {
        let proofs = proofs_in(path).unwrap_or_default();
        unused.retain(|(guest, _)| proofs.iter().all(|proof| proof.job().module != guest.digest));
        libraries.retain(|it| proofs.iter().all(|proof| !parts.may_give(it, &proof.job().module)));
        if proofs.is_empty() || unused.is_empty() && libraries.is_empty() {
            return Vec::new();
        }
    }
    let objection = |name: &PathBuf| {
        let why = format!("no proof uses the module `{}`", name.display());
        CheckedPart::new(PartRole::Program, PartStatus::NotComparable, why)
    };
    let names = unused.into_iter().map(|(_, name)| name);
    names.chain(libraries.into_iter().map(|library| &library.name)).map(objection).collect()
}

/// Objects if the input of one result of `run` has the name of another's, and its own name holds
/// another file.
fn exchanged_input(proof: &SliceProof, held: &HeldFiles) -> Option<CheckedPart> {
    let (input, layout) = (held.inputs.first()?, ResultLayout::of_proof(&held.proof));
    let expected = input.with_file_name(layout.stem().file_name()?);
    let other = ResultLayout::of_input(held.proof.parent()?, input);
    let is_input = |file: &Path| has_digest(file, proof.job().input.blake3).ok();
    let are_of_run = expected != *input && layout.output().exists() && other.proof().exists();
    (are_of_run && !is_input(&expected)? && is_input(input)?).then(|| {
        let why = format!("it is the proof for `{}`, under another name", input.display());
        CheckedPart::new(PartRole::Input, PartStatus::NotComparable, why)
    })
}

fn of_job(proof: &SliceProof, files: HeldFiles) -> anyhow::Result<Evidence> {
    let mut evidence = Evidence::new(EvidenceKind::Job { looks_beside: false }, files);
    let slice = match evidence.files.inputs.first() {
        None if proof.job().input.bytes == 0 => Some(evidence.keep_bytes(&[])?),
        input => input.cloned().map(HeldSlice::File),
    };
    evidence.jobs.push(ClaimedJob { slice, ..ClaimedJob::new(proof, StepKind::Only, "") });
    Ok(evidence)
}
