//! A session as a notebook. Its cells are compared with their proofs, and none runs again.

mod cell;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use anyhow::{Context as _, ensure};
use maud::{Html, html};

pub use self::cell::NotebookCell;
use crate::session::{
    FileHistory, OTHER_INPUT, OTHER_OUTPUT, OutsideChange, StepHead, StepLinks, StepOutput,
    join_output,
};
use crate::text::printable;
use compute_layout::paths::normal_name;
use compute_primitives::digest::{Digest, Hasher};
use compute_proof::{Blob, SliceProof};

/// Length of the HTML after which further cells are only named.
const HTML_BYTES_MAX: usize = 32 << 20;

/// Most changes from outside that are named between two cells, of inputs and of computed files.
const CHANGES_MAX: usize = 20;

/// A journal on a disk or in a pack.
pub trait NotebookSource {
    /// Returns the file with this path below `.session`, if there is one.
    fn file(&self, path: &str) -> anyhow::Result<Option<Cow<'_, [u8]>>>;

    /// Returns the URL of a part of a step's output, if the reader can have it.
    fn address(&self, step: u64, content: &[u8]) -> Option<String>;

    /// Returns whether only this process has written the journal, which saves hashing its slices.
    fn is_trusted(&self) -> bool {
        false
    }
}

/// The steps that are read so far.
#[derive(Default)]
pub struct Notebook {
    html: String,
    pub signers: Vec<String>,
    pub cells: u64,
    pub failed: u64,
    links: StepLinks,
    history: FileHistory,
}

impl Notebook {
    /// Reads the steps up to the end of `shown`. After an error, the earlier cells remain.
    pub fn read(
        &mut self,
        source: &dyn NotebookSource,
        shown: &RangeInclusive<u64>,
    ) -> anyhow::Result<()> {
        for number in 1..=*shown.end() {
            let added = self.add(source, number, shown.contains(&number));
            added.with_context(|| format!("step {number}"))?;
        }
        self.show_changes();
        Ok(())
    }

    fn add(
        &mut self,
        source: &dyn NotebookSource,
        number: u64,
        is_shown: bool,
    ) -> anyhow::Result<()> {
        let part = |extension: &str| required(source, &format!("{number:06}.{extension}"));
        let proof = SliceProof::read(&part("proof")?)?;
        StepLinks::check_job(proof.job())?;
        let line = part("json")?;
        let head = StepHead::read(&line)?;
        let mut archive = part("output")?;
        if head.version > 1 {
            let append = |blob, to: &mut Vec<u8>| kept(source, blob).map(|it| to.extend(&*it));
            archive = join_output(&archive, append)?.0.into();
        }
        ensure!(Digest::of(&archive) == proof.output().blake3, OTHER_OUTPUT);
        let output = StepOutput::read(&archive).ok().filter(|_| proof.outcome().is_done());
        let output = output.as_ref();
        self.links.follow(&proof, &head, output)?;
        self.history.add(number, head.digests(), output);
        let cell = NotebookCell { step: Some((number, &head)), proof: &proof, output };
        if is_shown {
            if !source.is_trusted() {
                ensure!(
                    slice_digest(source, &head, &line)? == proof.job().input.blake3,
                    OTHER_INPUT
                );
            }
            self.show_changes();
            let shown = match self.html.len() {
                ..HTML_BYTES_MAX => cell.render(&|content| source.address(number, content)),
                _ => html! { p .cut { "Truncated: the page has no room for step " (number) "." } },
            };
            self.html += &shown.into_string();
        }
        self.history.changes.clear();
        if let Some(record) = source.file(&format!("{number:06}.restored"))? {
            let paths = serde_json::from_slice(&record).context("its `.restored` is damaged")?;
            self.history.restore(Some(number + 1), paths);
        }
        self.cells = number;
        self.failed += u64::from(cell.has_failed());
        let signer = proof.signer().to_string();
        if !self.signers.contains(&signer) {
            self.signers.push(signer);
        }
        Ok(())
    }

    pub fn html(&self) -> Html {
        Html::from_already_escaped(self.html.clone())
    }

    fn show_changes(&mut self) {
        let (computed, inputs): (Vec<_>, Vec<_>) =
            self.history.changes.iter().partition(|change| change.computed_by.is_some());
        let shown = html! {
            @if !inputs.is_empty() { p .note.outside { "Inputs: " (change_list(&inputs)) } }
            @if !computed.is_empty() {
                p .outside {
                    span .badge.caution { "changed outside the code" } " " (change_list(&computed))
                }
            }
        };
        self.html += &shown.into_string();
    }
}

fn change_list(changes: &[&OutsideChange]) -> Html {
    html! {
        @for (index, change) in changes.iter().take(CHANGES_MAX).enumerate() {
            @if index > 0 { ", " }
            code { (printable(&change.path)) } " ("
            @if let Some(step) = change.computed_by { "computed by step " (step) ", then " }
            (change.kind.word()) ")"
        }
        @if changes.len() > CHANGES_MAX { ", and " (changes.len() - CHANGES_MAX) " more" }
    }
}

fn required<'a>(source: &'a dyn NotebookSource, path: &str) -> anyhow::Result<Cow<'a, [u8]>> {
    source.file(path)?.with_context(|| format!("`.session/{path}` is missing"))
}

/// Returns a content of the journal, which does not keep empty ones.
fn kept(source: &dyn NotebookSource, blob: Blob) -> anyhow::Result<Cow<'_, [u8]>> {
    let path = format!("files/{}", blob.blake3);
    let content = if blob.bytes == 0 { Cow::default() } else { required(source, &path)? };
    let found = Blob { blake3: Digest::of(&content), bytes: content.len() as u64 };
    ensure!(found == blob, "`.session/{path}` is changed");
    Ok(content)
}

/// A proof signs the code only as a part of the whole slice.
fn slice_digest(
    source: &dyn NotebookSource,
    head: &StepHead,
    line: &[u8],
) -> anyhow::Result<Digest> {
    let mut hasher = Hasher::default();
    for layer in &head.state {
        hasher.update(&kept(source, Blob { blake3: layer.blake3, bytes: layer.bytes })?);
    }
    hasher.update(line);
    for file in &head.files {
        hasher.update(&kept(source, Blob { blake3: file.blake3, bytes: file.bytes })?);
    }
    Ok(hasher.finish())
}

struct PackedSession<'a> {
    files: &'a BTreeMap<String, &'a [u8]>,
    address: &'a dyn Fn(&[u8]) -> String,
}

impl NotebookSource for PackedSession<'_> {
    fn file(&self, path: &str) -> anyhow::Result<Option<Cow<'_, [u8]>>> {
        Ok(self.files.get(&format!(".session/{path}")).map(|bytes| Cow::Borrowed(*bytes)))
    }

    fn address(&self, _: u64, content: &[u8]) -> Option<String> {
        Some((self.address)(content))
    }
}

impl PackedSession<'_> {
    fn notebook(&self) -> anyhow::Result<Notebook> {
        let last = self.file("last")?.unwrap_or(Cow::Borrowed(b"0"));
        let last = String::from_utf8_lossy(&last).trim().parse::<u32>();
        let mut steps = u64::from(last.context("`.session/last` is damaged")?);
        while self.file(&format!("{:06}.proof", steps + 1))?.is_some() {
            steps += 1;
        }
        ensure!(steps > 0, "the session has no step");
        let mut notebook = Notebook::default();
        notebook.read(self, &(1..=steps))?;
        for (path, digest) in &notebook.history.files {
            let held = self.files.get(&normal_name(path));
            let held = held.filter(|_| notebook.history.is_output(path));
            ensure!(
                held.is_none_or(|content| Digest::of(content) == *digest),
                "`{path}` is not what the session has computed"
            );
        }
        Ok(notebook)
    }
}

/// Renders a session from the files of its directory, unless one differs from what is signed.
pub fn of_pack(
    files: &BTreeMap<String, &[u8]>,
    address: &dyn Fn(&[u8]) -> String,
) -> Result<Notebook, String> {
    PackedSession { files, address }.notebook().map_err(|error| printable(&format!("{error:#}")))
}
