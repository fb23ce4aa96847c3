//! The output of a run as files: for the view of its job, and as downloads.

use axum::body::Bytes;
use axum::http::HeaderMap;
use axum::http::header::{CONTENT_DISPOSITION, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use axum::response::Response;
use compute_base::digest::Digest;
use compute_interface::negotiate::BYTES;
use compute_interface::pools::RequestMemory;
use compute_interface::problem::HttpProblem;
use compute_interface::response::{ContentLocation, ImmutableContent};
use compute_layout::is_tree;
use compute_tasks::runs::{ShownRun, TaskFile};
use compute_tasks::service::SliceService;
use compute_view::{ShownFile, TEXT_BYTES_MAX, brief, media_type, text, tree_files};
use maud::{Html, html};

use super::list::{address, outcome};
use super::scope::RunScope;

/// Longest tree that is read from the disk for its files. A longer one is offered as an archive.
const TREE_BYTES_MAX: u64 = 64 << 20;

/// Bytes by which media are recognised.
const HEAD_BYTES: usize = 16;

/// An output, as far as a page shows it.
pub struct LoadedOutput {
    bytes: Bytes,
    size: u64,
    is_tree: bool,
    /// `None` unless the output is a tree that was read.
    files: Option<Vec<(String, Bytes)>>,
    /// The address below `/`.
    address: String,
    _memory: RequestMemory,
}

impl LoadedOutput {
    pub fn read(service: &SliceService, scope: &RunScope, id: &str) -> Result<Self, HttpProblem> {
        let (content, is_tree) = open(service, scope, id)?;
        let size = content.bytes.size();
        let mut memory = service.pools.memory_of(&scope.caller.tenant)?;
        let bytes = match content.bytes {
            ContentLocation::Memory(bytes) => bytes,
            file @ ContentLocation::File { .. } => {
                let fits = is_tree && size <= TREE_BYTES_MAX && memory.hold(size as usize).is_ok();
                head(&file, if fits { size as usize } else { TEXT_BYTES_MAX })?.into()
            }
        };
        let files = (is_tree && bytes.len() as u64 == size).then(|| files_in(&bytes)).flatten();
        let address = format!("{}/output{}", address("runs/", id), scope.query());
        Ok(Self { bytes, size, is_tree, files, address, _memory: memory })
    }

    /// Returns the files for a page from which `root` leads to `/`.
    pub fn files(&self, root: &str) -> Vec<ShownFile<'_>> {
        let address = format!("{root}{}", self.address);
        let Some(files) = &self.files else {
            let name = if self.is_tree { "output.tar" } else { "" };
            let address = Some(address);
            return vec![ShownFile { name, bytes: &self.bytes, size: self.size, address }];
        };
        let separator = if address.contains('?') { '&' } else { '?' };
        let shown = files.iter().enumerate().map(|(number, (name, bytes))| {
            ShownFile::whole(name, bytes, Some(format!("{address}{separator}file={number}")))
        });
        shown.collect()
    }

    /// Renders the link to all files of a tree.
    pub fn archive_link(&self, root: &str) -> Html {
        html! {
            @match self.files.as_deref() {
                None => {}
                Some([]) => p .none { "The output has no files." },
                Some(_) => p {
                    a href={ (root) (self.address) } download="output.tar" { "Save all files" }
                },
            }
        }
    }
}

fn files_in(archive: &Bytes) -> Option<Vec<(String, Bytes)>> {
    let files = tree_files(archive)?.into_iter();
    Some(files.map(|(name, bytes)| (name, archive.slice_ref(bytes))).collect())
}

/// Returns the output of a run, a video or a split job, and whether it is a tree.
fn open(
    service: &SliceService,
    scope: &RunScope,
    id: &str,
) -> Result<(ImmutableContent, bool), HttpProblem> {
    let tenant = &scope.tenant;
    if let Some(task) = service.runs.task(tenant, id)?
        && let Some(content) = task.queue.open(tenant, &task.id, TaskFile::Output)?
    {
        return Ok((content, false));
    }
    let run = scope.readable_run(service, id)?;
    let bytes = run.read(service, tenant)?;
    let is_tree = service.runner.proof(tenant, &run.slice_id)?.as_ref().is_some_and(is_tree);
    Ok((ImmutableContent { media_type: BYTES, digest: run.output.blake3, bytes }, is_tree))
}

fn head(content: &ContentLocation, bytes: usize) -> Result<Vec<u8>, HttpProblem> {
    content.first(bytes).map_err(|error| HttpProblem::of_host("store", &error))
}

/// Renders the reason why an output cannot be shown.
pub fn absence(problem: &HttpProblem) -> Html {
    html! { p .none { "No preview: " (problem.detail()) "." } }
}

/// Renders the beginning of the output for the start page, after the log of a failure.
pub fn card(service: &SliceService, scope: &RunScope, id: &str) -> Result<Html, HttpProblem> {
    let ShownRun { summary: run, log } = service.runs.show(&scope.tenant, id)?;
    Ok(html! {
        @if run.has_failed() {
            p { (outcome(&run)) }
            @if let Some(log) = log.filter(|log| !log.is_empty()) { (text("Log", log.as_bytes())) }
        }
        @if run.output_bytes.is_some_and(|bytes| bytes > 0 || !run.has_failed()) {
            @match LoadedOutput::read(service, scope, run.id()) {
                Ok(output) => (brief(&output.files(""))),
                Err(problem) => (absence(&problem)),
            }
        }
    })
}

/// Returns the whole output.
pub fn respond(
    service: &SliceService,
    scope: &RunScope,
    id: &str,
    headers: &HeaderMap,
) -> Result<Response, HttpProblem> {
    let (content, is_tree) = open(service, scope, id)?;
    let name = if is_tree { "output.tar" } else { "output" };
    download(content, &format!("filename=\"{name}\""), headers)
}

/// Returns one file of a tree.
pub fn respond_with_file(
    service: &SliceService,
    scope: &RunScope,
    id: &str,
    number: usize,
    headers: &HeaderMap,
) -> Result<Response, HttpProblem> {
    let output = LoadedOutput::read(service, scope, id)?;
    let (path, bytes) = output.files.iter().flatten().nth(number).ok_or_else(|| {
        let detail = format!("the output has no file {number}; the run's page lists its files");
        HttpProblem::new(404, "not_found", detail)
    })?;
    let digest = Digest::of(bytes);
    // A slow client must not keep the whole archive in memory.
    let bytes = ContentLocation::Memory(Bytes::copy_from_slice(bytes));
    let file = ImmutableContent { media_type: BYTES, digest, bytes };
    let name = address("filename*=UTF-8''", path.rsplit('/').next().unwrap_or_default());
    download(file, &name, headers)
}

/// Returns media with their type, and all else as an attachment, which no browser interprets.
pub fn download(
    content: ImmutableContent,
    name_parameter: &str,
    headers: &HeaderMap,
) -> Result<Response, HttpProblem> {
    let media = media_type(&head(&content.bytes, HEAD_BYTES)?);
    let content = ImmutableContent { media_type: media.unwrap_or(BYTES), ..content };
    let mut response = content.respond(headers)?;
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if media.is_none() {
        let saved = HeaderValue::try_from(format!("attachment; {name_parameter}"))?;
        response.headers_mut().insert(CONTENT_DISPOSITION, saved);
    }
    Ok(response)
}
