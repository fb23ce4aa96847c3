//! `node verify RESPONSE [BODY]`: checks the response of a handler, as `curl -i` saves it.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use serde_json::json;

use super::{ProofChecker, ShownVerdict, recheck, status_of};
use compute_batch::{Spool, files};
use compute_slices::routes::slices::handler::SavedResponse;

/// Reads a file if it is a response with a proof.
pub fn read(path: &Path) -> Option<SavedResponse> {
    let mut start = [0; 5];
    path.is_file().then(|| File::open(path)?.read_exact(&mut start))?.ok()?;
    SavedResponse::parse((&start == b"HTTP/").then(|| files::read_asset("response", path))?.ok()?)
}

pub(super) fn check(
    checker: &ProofChecker,
    saved: &SavedResponse,
    body: Option<&PathBuf>,
) -> anyhow::Result<ShownVerdict> {
    let body = body.map(|path| files::read_asset("body", path)).transpose()?.unwrap_or_default();
    let (proof, slice) = match saved.check(&body) {
        Ok(job) => job,
        Err(verdict) => {
            let (word, why) = (verdict.word(), verdict.why().unwrap_or_default());
            let (object, line) = (json!({ "verdict": word, "why": why }), format!("{word}: {why}"));
            return Ok(ShownVerdict { status: status_of(&verdict), object, line });
        }
    };
    ensure!(
        proof.job().assets.is_empty() || checker.args.job.inputs.assets().next().is_some(),
        "the handler had files; get them from the node's owner, and name them by --root, and its \
        variables by --env"
    );
    let mut spool = Spool::default();
    recheck::recheck(checker, &spool.keep(&proof.to_bytes())?, &spool.keep(&slice)?)
}
