//! `NotebookCell`: one step with its code, its output, its figures and its files.

use std::time::{Duration, SystemTime};

use maud::{Html, html};

use crate::file::ShownFile;
use crate::session::{StepHead, StepOutput, is_visible_path};
use crate::text::{TEXT_BYTES_MAX, block, printable, text};
use compute_layout::JobWording;
use compute_primitives::digest::Digest;
use compute_proof::SliceProof;
use compute_proof::shown::YEAR_10000_MS;

/// Most figures, written files and removed files that a cell shows, each.
const FILES_MAX: usize = 50;

/// Longest preview of a written file, and the shown end of a long output.
const PREVIEW_BYTES_MAX: usize = 8 << 10;

/// Returns the URL of a part of the output.
type ContentAddress<'a> = &'a dyn Fn(&[u8]) -> Option<String>;

pub struct NotebookCell<'a> {
    /// The number and the head; `None` if the journal is elsewhere.
    pub step: Option<(u64, &'a StepHead)>,
    pub proof: &'a SliceProof,
    /// `None` if the step has changed nothing.
    pub output: Option<&'a StepOutput<'a>>,
}

impl NotebookCell<'_> {
    pub fn has_failed(&self) -> bool {
        self.output.is_none_or(|output| output.failed)
    }

    pub fn render(&self, address: ContentAddress<'_>) -> Html {
        let number = self.step.map(|(number, _)| number);
        let title = number.map_or_else(|| "Step".to_owned(), |number| format!("Step {number}"));
        let runtime = self.known_runtime();
        let outcome = self.proof.outcome();
        let started_s = self.proof.observed().started_unix_ms / 1_000;
        html! {
            div .panel.cell.raised[self.has_failed()] id=[number.map(|it| format!("step-{it}"))] {
                div .marks {
                    h2 { (title) }
                    @if self.has_failed() { span .badge.bad { "failed" } " " }
                    @if runtime.is_none() { span .badge.caution { "unknown runtime" } " " }
                    span .badge { "not run again" }
                }
                @if let Some((number, head)) = self.step {
                    @if number > 1 && head.state.is_empty() {
                        p .note { "It began without the earlier variables." }
                    }
                    // A cut could hide what the code does.
                    div .source { (block(&format!("{title}: code"), head.code.as_bytes())) }
                }
                @match self.output {
                    Some(output) => (results(&title, output, address)),
                    None if outcome.is_done() => p { "It changed nothing: it left no result." },
                    None => p { "It changed nothing: " (outcome) "." },
                }
                p .note.origin {
                    (runtime.unwrap_or("An unknown runtime could compute anything"))
                    @if started_s < YEAR_10000_MS / 1_000 {
                        @let started = SystemTime::UNIX_EPOCH + Duration::from_secs(started_s);
                        " · " (humantime::format_rfc3339_seconds(started))
                    }
                    @if let Some(zone) = self.step.and_then(|(_, head)| head.time_zone.as_ref()) {
                        " · time zone " (printable(&zone.name))
                    }
                    " · proof " (self.proof.claim_digest())
                }
            }
        }
    }

    /// Returns the runtime's name if the job has its module, its root tree and its arguments.
    fn known_runtime(&self) -> Option<&str> {
        let job = self.proof.job();
        let wording = JobWording::new(job, None);
        let args = wording.runtime_args?.join("\0");
        wording.program.filter(|_| Digest::of(args.as_bytes()) == job.args)
    }
}

fn results(title: &str, output: &StepOutput<'_>, address: ContentAddress<'_>) -> Html {
    let files = Vec::from_iter(output.files.iter().filter(|(path, _)| !path.ends_with('/')));
    html! {
        @if !output.stdout.is_empty() { (printed(title, output.stdout, address)) }
        @for (figure, number) in output.figures.iter().zip(1..=FILES_MAX) {
            @let name = format!("{title}: figure {number}");
            div { (ShownFile::whole(&name, figure, address(figure)).preview(PREVIEW_BYTES_MAX)) }
        }
        (omitted(output.figures.len(), "figures"))
        @for (path, bytes) in files.iter().take(FILES_MAX) {
            @let file = ShownFile::whole(path, bytes, address(bytes));
            details open[file.kind() == "image" && !output.figures.contains(bytes)] {
                summary {
                    "Wrote " code { (printable(path)) }
                    @if !is_visible_path(path) { ", which was not kept" }
                }
                (file.preview(PREVIEW_BYTES_MAX))
                p .note { (file.link("Save")) }
            }
        }
        (omitted(files.len(), "written files"))
        @for path in output.removed.iter().take(FILES_MAX) {
            p .note { "Removed " code { (printable(path)) } }
        }
        (omitted(output.removed.len(), "removed files"))
    }
}

/// Also shows the end of a long output, because a traceback is there.
fn printed(title: &str, bytes: &[u8], address: ContentAddress<'_>) -> Html {
    html! {
        div .printed {
            (text(&format!("{title}: output"), bytes))
            @if bytes.len() > TEXT_BYTES_MAX {
                p .cut { "The last " (PREVIEW_BYTES_MAX) " bytes:" }
                (block("End of the output", &bytes[bytes.len() - PREVIEW_BYTES_MAX..]))
                p .note { (ShownFile::whole("stdout.txt", bytes, address(bytes)).link("Save")) }
            }
        }
    }
}

fn omitted(count: usize, what: &str) -> Html {
    html! {
        @if count > FILES_MAX {
            p .cut { "Truncated: the first " (FILES_MAX) " of " (count) " " (what) " are shown." }
        }
    }
}
