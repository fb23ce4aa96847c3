//! The response of a handler, as `curl -i` saves it. Its input is the body of the request.

use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::evidence::{ClaimedJob, Evidence, EvidenceKind, HeldFiles, StepKind};
use crate::files::FileIndex;
use crate::report::{CheckedPart, PartRole, PartStatus};
use compute_base::private_file::open_regular;
use compute_files::assets::read_asset;
use compute_layout::Verdict;
use compute_proof::SliceProof;
use compute_tasks::routes::slices::handler::{ResponseJob, SavedResponse};

pub fn is_response(path: &Path) -> bool {
    open_regular(path).is_ok_and(begins_as_response)
}

pub fn begins_as_response(mut file: impl Read) -> bool {
    let mut start = [0; 5];
    file.read_exact(&mut start).is_ok() && &start == b"HTTP/"
}

fn parse(path: &Path) -> anyhow::Result<SavedResponse> {
    SavedResponse::parse(read_asset("response", path)?).with_context(|| {
        format!("the response `{}` is cut off, or has no `slice-proof`", path.display())
    })
}

pub fn proof_of_response(path: &Path) -> Option<SliceProof> {
    parse(path).ok()?.proof().ok()
}

/// Finds the body of a response's request, unless that is empty.
pub fn request_body_of(path: &Path, inputs: &FileIndex) -> Option<PathBuf> {
    let saved = parse(path).ok()?;
    let is_body = |body: Vec<u8>| !matches!(saved.check(&body), Err(Verdict::NotComparable(_)));
    let files = inputs.of_length(saved.request_bytes().filter(|bytes| *bytes > 0)?);
    files.into_iter().find(|file| read_asset("body", file).is_ok_and(is_body))
}

pub fn read(held: HeldFiles) -> anyhow::Result<Evidence> {
    ensure!(
        held.inputs.len() <= 1 && held.outputs.is_empty(),
        "a response is its own output; name only the request's body after it"
    );
    let saved = parse(&held.proof)?;
    let body = held.inputs.first().map(|path| read_asset("body", path)).transpose()?;
    let mut evidence = Evidence::new(EvidenceKind::Response, held);
    let ResponseJob { proof, slice, unproven } = match saved.check(&body.unwrap_or_default()) {
        Ok(job) => job,
        Err(verdict) => {
            let is_request = matches!(verdict, Verdict::NotComparable(_));
            let role = if is_request { PartRole::Input } else { PartRole::Output };
            evidence.links.push(CheckedPart::of(role, verdict, ""));
            return Ok(evidence);
        }
    };
    let line = slice.split(|byte| *byte == b'\n').next().unwrap_or_default().trim_ascii();
    let request = format!("the request `{}`", String::from_utf8_lossy(line));
    let headers = format!("the added headers `{}`", unproven.join("`, `"));
    evidence.links.extend([
        CheckedPart::new(PartRole::Input, PartStatus::Confirmed, request),
        CheckedPart::of_file(PartRole::Output, &evidence.files.proof, Verdict::Agree),
        CheckedPart::new(PartRole::Output, PartStatus::Skipped, headers),
    ]);
    let slice = Some(evidence.keep_bytes(&slice)?);
    evidence.signers.push(proof.signer());
    evidence.jobs.push(ClaimedJob { slice, ..ClaimedJob::new(&proof, StepKind::Only, "") });
    Ok(evidence)
}
