//! `node verify PROOF VIDEO`: runs the jobs of a video again.

use std::path::Path;

use serde_json::json;

use super::{ProofChecker, ShownVerdict, status_of};
use compute_media::{VideoChecker, VideoVerdict};
use compute_sandbox::EngineKind;

pub fn check(checker: &ProofChecker, proof: &Path, source: &Path) -> anyhow::Result<ShownVerdict> {
    let ProofChecker { args, config, reader, verifier, .. } = checker;
    let engines = args.engines.as_ref();
    let ordered = args.job.inputs.joined();
    let checker = VideoChecker {
        reader,
        verifier,
        engines: engines.map_or(&[EngineKind::Cranelift], |given| &given.own),
        limits: config.limits,
        segments: args.parts,
        ordered: Some(&ordered[..]).filter(|ordered| !ordered.is_empty()),
        on_refuted: None,
    };
    let found = checker.check(proof, source)?;
    let VideoVerdict { verdict, segments, run_again, signer, .. } = &found;
    let word = verdict.word();
    let why = verdict.why();
    let object = json!({
        "verdict": word, "why": why, "parts": segments, "run_again": run_again, "signer": signer,
    });
    let line = format!("{word}: {}", why.map_or_else(|| jobs_run_again(&found), str::to_owned));
    Ok(ShownVerdict { status: status_of(verdict), object, line })
}

/// Names the jobs of a video that ran again.
fn jobs_run_again(found: &VideoVerdict) -> String {
    let steps = if found.has_audio { "split, audio" } else { "split" };
    match found.segments {
        0 => format!("ran {steps} and concatenation again"),
        1 if found.run_again.len() == 1 => {
            format!("ran {steps}, concatenation and the only segment again")
        }
        all if found.run_again.len() == all => {
            format!("ran {steps}, concatenation and all {all} segments again")
        }
        all => {
            let again: Vec<String> = found.run_again.iter().map(usize::to_string).collect();
            format!(
                "ran {steps} and concatenation again, and of {all} segments: {}",
                again.join(", ")
            )
        }
    }
}
