//! `node cluster withdrawn`: the results that expulsions have taken back, with their buyers.

use std::collections::HashSet;
use std::path::Path;

use anyhow::Context as _;
use compute_interface::table::Heading::Text;
use compute_interface::table::ListWriter;
use compute_interface::terminal::{ExitStatus, print_error};
use serde_json::json;

use crate::job::OwnerName;
use crate::runner::{EvidenceFile, EvidenceFileKind};

pub fn list(state: &Path, of: Option<&OwnerName>, json: bool) -> anyhow::Result<ExitStatus> {
    let mut files = EvidenceFile::all_in(state).context("cannot list withdrawn results")?;
    files.retain(|it| of.zip(it.owner.as_ref()).is_none_or(|(of, owner)| of.to_string() == *owner));
    if files.is_empty() {
        return Ok(ExitStatus::Done);
    }
    let headings = &[Text("owner"), Text("buyer"), Text("slice id"), Text("evidence")];
    let mut table = ListWriter::new(json, headings);
    let mut status = ExitStatus::Done;
    let mut listed = HashSet::new();
    for file @ EvidenceFile { owner, token, path, kind } in &files {
        if let EvidenceFileKind::Unsold(count) = kind {
            let of = token.as_ref().map_or("the node's owner".into(), |it| format!("token `{it}`"));
            let note = format!(
                "withdrawn results of {of} that are evicted, unsold and so not listed: {count}"
            );
            print_error("note", &note);
        }
        let path = path.to_string_lossy();
        let results = file.results().unwrap_or_else(|error| {
            print_error("error", &format_args!("cannot read `{path}`: {error}"));
            status = ExitStatus::Error;
            Vec::new()
        });
        // A result can be withdrawn twice: once evicted, and once with its proof.
        for (slice_id, claim) in
            results.into_iter().filter(|it| listed.insert((owner, token, it.1)))
        {
            let proof = (*kind == EvidenceFileKind::MemberProof).then_some(&*path);
            let object = json!({
                "owner": owner, "token": token, "slice_id": slice_id, "claim": claim, "file": proof,
            });
            let cells = [owner.as_deref(), token.as_deref(), Some(&slice_id), proof];
            let cells = cells.map(|cell| cell.unwrap_or("-").to_owned());
            table.add(&object, &cells.join("  "), cells.into())?;
        }
    }
    Ok(table.finish()?.max(status))
}
