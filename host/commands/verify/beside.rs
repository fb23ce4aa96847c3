//! The proof beside a file that the user has named in its place.

use std::path::{Path, PathBuf};

use super::VerifyArgs;
use compute_remote::Session;
use compute_verifier::{
    CheckDepth, Evidence, HeldFiles, OpenedResult, PartRole, PartStatus, Signers, check,
};

pub fn is_output(file: &Path) -> bool {
    file.extension() == Some("output".as_ref())
}

fn proof_beside(file: &Path) -> Option<PathBuf> {
    let stems = is_output(file).then(|| file.with_extension("")).into_iter().chain([file.into()]);
    let proofs = |stem: PathBuf| ["proof", "proof.zip"].map(|end| stem.with_added_extension(end));
    stems.flat_map(proofs).find(|proof| proof.is_file())
}

pub fn hint_at_proof(file: &Path) -> Option<String> {
    Some(format!("to check it, name the proof beside it: `{}`", proof_beside(file)?.display()))
}

/// Returns a message if `file` is in the place of a proof's output, and has other content.
pub fn contradiction(
    file: &Path,
    args: &VerifyArgs,
    session: &Session,
) -> anyhow::Result<Option<String>> {
    let Some(proof) = proof_beside(file) else { return Ok(None) };
    let why = format!("`{}` is not the output that `{}` states", file.display(), proof.display());
    let is_named_after = proof.to_string_lossy().starts_with(&*file.to_string_lossy());
    let held = HeldFiles { proof, ..HeldFiles::default() };
    let opened = OpenedResult::open(held, args.proof.job_parts(session)?)?;
    let evidence = Evidence::read(opened.files.clone(), &opened.parts)?;
    // A proof can also have the name of its input.
    if is_named_after && !evidence.files.outputs.iter().any(|output| output == file) {
        return Ok(None);
    }
    let files = HeldFiles { outputs: vec![file.to_owned()], ..opened.files.clone() };
    let evidence = Evidence::read(files, &opened.parts)?;
    let report = check(&evidence, &Signers::new(session, None)?, CheckDepth::Files);
    Ok(report.has(PartRole::Output, PartStatus::Refuted).then_some(why))
}
