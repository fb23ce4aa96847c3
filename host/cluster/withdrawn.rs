//! `node cluster withdrawn`: the results that expulsions have taken back, with their buyers.

use std::path::Path;

use anyhow::Context as _;
use compute_interface::table::Heading::Text;
use compute_interface::table::ListWriter;
use compute_interface::terminal::{ExitStatus, print_error};
use serde_json::json;

use crate::job::OwnerName;
use crate::runner::WithdrawnResult;

pub fn list(state: &Path, of: Option<&OwnerName>, json: bool) -> anyhow::Result<ExitStatus> {
    let mut results = WithdrawnResult::all_in(state).context("cannot list withdrawn results")?;
    results
        .retain(|it| of.zip(it.owner.as_ref()).is_none_or(|(of, owner)| of.to_string() == *owner));
    if results.is_empty() {
        return Ok(ExitStatus::Done);
    }
    let headings = &[Text("owner"), Text("buyer"), Text("slice id"), Text("evidence")];
    let mut table = ListWriter::new(json, headings);
    let mut status = ExitStatus::Done;
    for result @ WithdrawnResult { owner, token, file } in &results {
        let evidence = file.to_string_lossy();
        let proof = match result.proof() {
            Ok(proof) => proof,
            Err(error) => {
                print_error("error", &format_args!("cannot read `{evidence}`: {error}"));
                status = ExitStatus::Error;
                continue;
            }
        };
        let (slice_id, claim) = (proof.slice_id().as_str(), proof.claim_digest());
        let object = json!({
            "owner": owner, "token": token, "slice_id": slice_id, "claim": claim, "file": evidence,
        });
        let [owner, token] = [owner, token].map(|name| name.as_deref().unwrap_or("-"));
        let cells = [owner, token, slice_id, &evidence].map(str::to_owned);
        table.add(&object, &cells.join("  "), cells.into())?;
    }
    Ok(table.finish()?.max(status))
}
