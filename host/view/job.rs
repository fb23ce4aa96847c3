//! `JobView`: which program ran on which file, how it ended, and what came out.

use std::time::{Duration, SystemTime};

use maud::{Html, html};

use crate::file::{ShownFile, outputs};
use crate::text::{TEXT_BYTES_MAX, block, printable};
use compute_layout::{JobWording, program_name, split_texts};
use compute_primitives::digest::Digest;
use compute_proof::shown::YEAR_10000_MS;
use compute_proof::{SliceProof, likely_args};

/// Longest end of a log that is shown.
const LOG_BYTES_MAX: usize = 64 << 10;

/// A job with those of its files that are at hand. The caller has compared them with the proof.
#[derive(Default)]
pub struct JobView<'a> {
    /// `None` for a result of many jobs, which gets no summary.
    pub proof: Option<&'a SliceProof>,
    /// The reader's own name of the module.
    pub program: Option<&'a str>,
    pub input_name: Option<&'a str>,
    /// The arguments, joined by zero bytes. Others than the signed ones are not shown.
    pub args: Option<&'a [u8]>,
    pub scripts: Vec<ShownFile<'a>>,
    pub inputs: Vec<ShownFile<'a>>,
    pub outputs: Vec<ShownFile<'a>>,
    pub log: &'a [u8],
}

impl JobView<'_> {
    pub fn render(&self) -> Html {
        let has_failed = self.proof.is_some_and(|proof| !proof.outcome().is_done());
        html! {
            @if let Some(proof) = self.proof { (self.summary(proof)) }
            @if has_failed { (self.log(true)) }
            div .columns {
                @if !self.outputs.is_empty() { div { (outputs(&self.outputs)) } }
                @if !self.scripts.is_empty() || !self.inputs.is_empty() { div { (self.sources()) } }
            }
            @if !has_failed { (self.log(false)) }
        }
    }

    fn summary(&self, proof: &SliceProof) -> Html {
        let program = self.program.or_else(|| program_name(&proof.job().module));
        let names = [
            ("File", self.input_name.or_else(|| Some(self.inputs.first()?.name))),
            ("Program", program.or(Some("an unknown module"))),
            ("Script", self.scripts.first().map(|script| script.name)),
        ];
        let outcome = proof.outcome();
        html! {
            dl .facts.job {
                @for (title, name) in names {
                    @if let Some(name) = name.filter(|name| !name.is_empty()) {
                        div { dt { (title) } dd { (printable(name)) } }
                    }
                }
                div { dt { "Arguments" } dd { (self.arguments(proof)) } }
                div { dt { "Outcome" } dd .bad[!outcome.is_done()] { (outcome.to_string()) } }
                div { dt { "Started" } dd { (date(proof.observed().started_unix_ms)) } }
            }
        }
    }

    fn arguments(&self, proof: &SliceProof) -> Html {
        let Some(joined) = signed_args(proof, self.args) else {
            return html! { span .none { "known only by their digest" } };
        };
        let all = split_texts(&joined);
        // A known runtime starts each script with the same arguments.
        let mut usual = JobWording::new(proof.job(), None).runtime_args;
        if let Some(usual) = &mut usual {
            usual.push(proof.job().world.output.clone());
        }
        let args = all.strip_prefix(&*usual.unwrap_or_default()).unwrap_or(&all);
        html! {
            @if args.is_empty() { span .none { "none" } }
            @for arg in args { code { (printable(arg)) } " " }
        }
    }

    fn sources(&self) -> Html {
        html! {
            // A script is text, even if it looks like an image or a table.
            @for file in &self.scripts { (file.panel("Script", &file.text(TEXT_BYTES_MAX))) }
            @for file in &self.inputs { (file.panel("Input", &file.preview(TEXT_BYTES_MAX))) }
        }
    }

    fn log(&self, is_open: bool) -> Html {
        let size = self.log.len();
        let shown = &self.log[size.saturating_sub(LOG_BYTES_MAX)..];
        html! {
            @if size > 0 {
                details .log open[is_open] {
                    summary { h2 { "Log" } " " span .note { "not signed" } }
                    @if shown.len() < size {
                        p .cut { "Truncated: the last " (shown.len()) " of " (size) " bytes are shown." }
                    }
                    (block("Log", shown))
                }
            }
        }
    }
}

/// Returns the digest of the asset that ran as the script.
pub fn script_of(proof: &SliceProof, args: Option<&[u8]>) -> Option<Digest> {
    JobWording::new(proof.job(), signed_args(proof, args).as_deref()).script()
}

fn signed_args(proof: &SliceProof, args: Option<&[u8]>) -> Option<Vec<u8>> {
    let mut candidates = [args.unwrap_or_default(), &[]].into_iter();
    let signed = candidates.find(|args| Digest::of(args) == proof.job().args);
    signed.map(<[u8]>::to_vec).or_else(|| likely_args(proof.job()))
}

fn date(unix_ms: u64) -> String {
    if unix_ms >= YEAR_10000_MS {
        return format!("{unix_ms} ms after 1970");
    }
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(unix_ms);
    humantime::format_rfc3339_seconds(time).to_string().replace('T', " ").replace('Z', " UTC")
}
