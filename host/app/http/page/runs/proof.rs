//! Proof of a run with all its fields, as a part of the run's page.

use compute_base::digest::Digest;
use compute_base::text::printable;
use compute_base::time::timestamp;
use compute_interface::figures::{bytes, count, duration_us, long};
use compute_interface::negotiate::{JSON, PROOF};
use compute_proof::{Blob, SliceProof};
use compute_sandbox::Outcome;
use maud::{Html, html};

use super::list::address;
use super::scope::RunScope;

/// Digits of a digest in a file name; enough to distinguish files.
const FILE_NAME_DIGITS: usize = 16;

/// Returns the name of files about a proof, without an extension.
pub fn file_name(proof: &SliceProof) -> String {
    format!("proof-{:.FILE_NAME_DIGITS$}", proof.claim_digest().to_string())
}

/// Renders all fields of one proof, in the order of its canonical bytes.
pub fn details(proof: &SliceProof, scope: &RunScope) -> Html {
    let (job, observed) = (proof.job(), proof.observed());
    let json = serde_json::to_string_pretty(&proof.to_json()).unwrap_or_default();
    let json = json.lines().map(printable).collect::<Vec<_>>().join("\n");
    let file = file_name(proof);
    let id = proof.slice_id().as_str();
    let source = address("/v1/proofs/", id);
    let link = address("../runs/", id) + "/proof" + &scope.query();
    let link = html! { p { a href=(link) download={ (file) ".proof" } { "Download the proof" } } };
    html! {
        p .actions.scripted {
            button type="button" data-copy="proof-json" { "Copy the JSON" }
            @if scope.is_own() {
                button type="button" data-download=(source) data-accept=(PROOF)
                    data-file={ (file) ".proof" } { "Download the proof" }
                button type="button" data-download=(source) data-accept=(JSON)
                    data-file={ (file) ".json" } { "Download the JSON" }
            }
        }
        @if scope.is_own() { noscript { (link) } } @else { (link) }
        table .record {
            caption { "Signed claim" }
            tbody {
                (row("Outcome", &outcome(proof.outcome())))
                @if let Some(digest) = proof.proof() {
                    (row("Proof", &long(&digest.to_string())))
                }
                (row("Claim", &long(&proof.claim_digest().to_string())))
                (row("Workload", &html! { (printable(&job.workload)) }))
                (row("Module", &long(&job.module.to_string())))
                (row("Input", &blob(&job.input)))
                (row("Arguments", &arguments(&job.args)))
                (row("Assets", &assets(proof)))
                (row("Environment", &arguments(&job.world.environment)))
                (row("Clock at the start", &html! {
                    time { (timestamp(job.world.time_unix_ms)) }
                }))
                (row("Seed", &html! {
                    @match job.world.seed {
                        Some(seed) => (seed.to_string()),
                        None => "that of the job",
                    }
                }))
                (row("Output from", &html! { (printable(&job.world.output)) }))
                @let gas = (proof.claim().gas(), job.limits.gas);
                (row("Gas", &html! { (count(gas.0)) " of " (count(gas.1)) }))
                (row("Memory limit", &html! { (bytes(job.limits.memory_bytes)) }))
                (row("Output limit", &html! { (bytes(job.limits.output_bytes)) }))
                (row("Output", &blob(&proof.output())))
                (row("Execution profile", &long(&job.profile.to_string())))
            }
        }
        table .record {
            caption { "Signed observations of the run" }
            tbody {
                (row("Started", &html! { time { (timestamp(observed.started_unix_ms)) } }))
                (row("Duration", &html! { (duration_us(observed.duration_us)) }))
                (row("Memory", &html! { (bytes(observed.memory_bytes)) }))
                (row("Engine", &html! { (printable(&observed.engine)) }))
                (row("Signed by", &long(&proof.signer().to_string())))
                (row("Signature", &long(&proof.signature().to_string())))
            }
        }
        details {
            summary #json-title { "The proof as JSON" }
            // `tabindex` lets keyboard users focus and scroll this element.
            pre #proof-json tabindex="0" role="region" aria-labelledby="json-title" { (json) }
        }
    }
}

fn row(name: &str, value: &Html) -> Html {
    html! { tr { th scope="row" { (name) } td { (value) } } }
}

fn blob(blob: &Blob) -> Html {
    html! { (count(blob.bytes)) " bytes, " (long(&blob.blake3.to_string())) }
}

fn arguments(args: &Digest) -> Html {
    html! { @if *args == Digest::of(b"") { "none, " } (long(&args.to_string())) }
}

fn assets(proof: &SliceProof) -> Html {
    let assets = &proof.job().assets;
    html! {
        @if assets.is_empty() {
            "none"
        } @else {
            details {
                summary { (count(assets.len() as u64)) }
                ol start="0" { @for asset in assets { li { (long(&asset.to_string())) } } }
            }
        }
    }
}

/// Renders the outcome. A guest's failure is a valid result, but it is marked for the guest's
/// author.
fn outcome(outcome: Outcome) -> Html {
    let (code, failure) = outcome.code();
    html! {
        span .(if outcome == Outcome::Done { "good" } else { "bad" }) {
            (code) @if let Some(failure) = failure { " (" (failure) ")" }
        }
    }
}
