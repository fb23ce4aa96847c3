//! A run as a pack or a page, from what the node has kept and the files that the browser sends.

use std::fs::File;
use std::io::{self, Read, Seek as _};
use std::path::Path;

use axum::body::Bytes;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::{Html, IntoResponse as _, Response};
use compute_base::digest::Digest;
use compute_base::storage::digest_of;
use compute_base::{private_file, program};
use compute_interface::disk::refused;
use compute_interface::pools::RequestMemory;
use compute_interface::problem::HttpProblem;
use compute_interface::response::{ContentLocation, ImmutableContent, with_reservation};
use compute_jobs::export::{EntrySource, JobFileSupply, OmittedPart, PackBuilder};
use compute_jobs::job::{Asset, Tenant};
use compute_layout::{JobFile, JobFileRole, ResultLayout, is_tree};
use compute_proof::{Blob, Job, SliceProof, likely_args};
use compute_sandbox::{ArchiveContent, is_file_name, read_archive};
use compute_tasks::routes::slices::output::EndedRun;
use compute_tasks::routes::slices::upload::FormAsset;
use compute_tasks::service::SliceService;
use flate2::read::GzDecoder;

use super::kept::{kept_module, kept_text, media_name};
use super::list::address;
use super::proof::file_name;

/// First bytes of an output that tell its media type.
const HEAD_BYTES: usize = 16;

/// Space for the headers of an entry, without its name.
const HEADER_BYTES: u64 = 256;

/// Limit on the files in a page that the node makes; `node proof page` takes more.
const PAGE_BYTES_MAX: u64 = 64 << 20;

/// The header with the percent-encoded list of the entries. nginx takes 4 KiB for all headers.
const LISTING: HeaderName = HeaderName::from_static("pack-listing");
const LISTING_BYTES_MAX: usize = 2 << 10;

/// The caller's contribution to a pack.
pub struct PackRequest {
    /// Inputs, assets and outputs, which are found by their digests.
    pub files: Vec<FormAsset>,
    pub has_environment: bool,
    /// The parts that a pack names instead of including them.
    pub omissible: Vec<OmittedPart>,
    pub memory: RequestMemory,
}

/// A pack whose entries are being collected.
pub struct RunPack<'a> {
    service: &'a SliceService,
    tenant: &'a Tenant,
    request: PackRequest,
    pack: PackBuilder<PackedContent>,
}

impl<'a> RunPack<'a> {
    pub fn new(service: &'a SliceService, tenant: &'a Tenant, request: PackRequest) -> Self {
        let pack = PackBuilder::new(String::new(), request.has_environment);
        Self { service, tenant, request, pack }
    }

    /// Adds the proof of a single job with all its files.
    pub fn add_run(&mut self, run: &EndedRun, proof: &SliceProof) -> Result<(), HttpProblem> {
        self.add_input(proof.job().input)?;
        self.add_job(proof.job())?;
        self.add_output(run, proof)
    }

    /// Leaves out a part of a job that its proof contains.
    pub fn skip(&mut self, part: &[u8]) {
        self.pack.skip(part);
    }

    /// Adds all of a job but its input.
    pub fn add_job(&mut self, job: &Job) -> Result<(), HttpProblem> {
        self.add_job_files(job, |_| true)
    }

    pub fn add_file(&mut self, name: impl AsRef<Path>, content: ContentLocation) {
        self.pack.entries.insert(name.as_ref().display().to_string(), PackedContent(Some(content)));
    }

    pub fn add_input(&mut self, blob: Blob) -> Result<(), HttpProblem> {
        if blob.bytes == 0 {
            return Ok(());
        }
        let Some(input) = self.find(blob.blake3)? else {
            self.pack.missing.push(format!("the input ({} bytes)", blob.bytes));
            return Ok(());
        };
        let name = self.sent(blob.blake3).and_then(|file| file.file_name.as_deref());
        let name = format!("input/{}", name.filter(|it| is_entry_name(it)).unwrap_or("input"));
        self.pack.manifest.inputs.push(name.clone());
        self.add_file(name, ContentLocation::Memory(input));
        Ok(())
    }

    pub fn add_module(&mut self, job: &Job) -> Result<(), HttpProblem> {
        self.add_job_files(job, |file| file.role == JobFileRole::Module)
    }

    /// Adds a proof, and its output if that is one file.
    pub fn add_result(
        &mut self,
        proof: ContentLocation,
        output: Option<ContentLocation>,
    ) -> Result<ResultLayout, HttpProblem> {
        let head = output.as_ref().map(|output| output.first(HEAD_BYTES));
        let media = head.transpose().map_err(of_disk)?.and_then(|head| media_name(&head));
        let layout = ResultLayout::named(format!("result/{}", media.as_deref().unwrap_or("run")));
        self.pack.manifest.proof = layout.proof().display().to_string();
        self.add_file(layout.proof(), proof);
        if let Some(output) = output {
            let name = if media.is_some() { layout.stem().to_owned() } else { layout.output() };
            self.add_file(name, output);
        }
        Ok(layout)
    }

    fn add_output(&mut self, run: &EndedRun, proof: &SliceProof) -> Result<(), HttpProblem> {
        let signed = ContentLocation::Memory(proof.to_bytes().into());
        if proof.output().bytes == 0 {
            return self.add_result(signed, None).map(drop);
        }
        let kept = run.read(self.service, self.tenant).ok();
        let sent = self.find(proof.output().blake3)?.map(ContentLocation::Memory);
        let Some(output) = kept.or(sent) else {
            self.pack.missing.push(format!("the output ({} bytes)", proof.output().bytes));
            return self.add_result(signed, None).map(drop);
        };
        if !is_tree(proof) {
            return self.add_result(signed, Some(output)).map(drop);
        }
        let bytes = proof.output().bytes as usize;
        self.request.memory.hold(bytes)?;
        let Some(files) = files_of(&output.first(bytes).map_err(of_disk)?.into()) else {
            return self.add_result(signed, Some(output)).map(drop);
        };
        let top = self.add_result(signed, None)?.output();
        for (path, file) in files {
            let name = format!("{}/{path}", top.display());
            let content = (!name.ends_with('/')).then_some(ContentLocation::Memory(file));
            self.pack.entries.insert(name, PackedContent(content));
        }
        Ok(())
    }

    fn add_job_files(
        &mut self,
        job: &Job,
        is_wanted: fn(&JobFile) -> bool,
    ) -> Result<(), HttpProblem> {
        for file in self.pack.new_files(job, is_wanted) {
            let name = file.numbered_name();
            let omissible = self.request.omissible.iter().find(|it| it.blake3 == file.digest);
            let supply = if let Some(OmittedPart { kind, source, .. }) = omissible.cloned() {
                JobFileSupply::Omitted { kind, source }
            } else if let Some(bytes) = self.find_job_file(job, file)? {
                let content = PackedContent(Some(ContentLocation::Memory(bytes)));
                JobFileSupply::Included { name, content }
            } else {
                JobFileSupply::Missing(format!("the job's `{name}`"))
            };
            self.pack.add_job_file(file, supply);
        }
        Ok(())
    }

    fn find_job_file(&mut self, job: &Job, file: JobFile) -> Result<Option<Bytes>, HttpProblem> {
        match (self.find(file.digest)?, file.role) {
            (None, JobFileRole::Arguments) => Ok(likely_args(job).map(Bytes::from)),
            (None, JobFileRole::Module) => {
                let Some(module) = kept_module(self.service, job)? else { return Ok(None) };
                let mut wasm = Vec::new();
                GzDecoder::new(&*module.bytes).read_to_end(&mut wasm).map_err(of_disk)?;
                self.request.memory.hold(wasm.len())?;
                Ok(Some(wasm.into()))
            }
            (found, _) => Ok(found),
        }
    }

    fn sent(&self, digest: Digest) -> Option<&FormAsset> {
        self.request.files.iter().find(|file| file.content.digest() == digest)
    }

    /// Returns a file that the tenant has sent, now or earlier.
    fn find(&mut self, digest: Digest) -> Result<Option<Bytes>, HttpProblem> {
        let sent = self.sent(digest).map(|file| file.content.clone());
        if let Some(file) = sent.or_else(|| self.service.uploaded_assets.find(self.tenant, digest))
        {
            return Ok(Some(Bytes::from_owner(AssetBytes(file))));
        }
        let text = kept_text(self.service, self.tenant, &digest);
        self.request.memory.hold(text.as_ref().map_or(0, Vec::len))?;
        Ok(text.map(Bytes::from))
    }

    /// Returns the pack if it is complete. Its file counts as the tenant's until it is sent.
    pub fn respond(self) -> Result<Response, HttpProblem> {
        if !self.pack.missing.is_empty() {
            let detail = format!(
                "the pack would lack {}, which this node does not keep; choose the files on the \
                page of the run, or use `{} proof pack` where they are",
                self.pack.missing.join(" and "),
                program::name()
            );
            return Err(HttpProblem::new(410, "input_gone", detail));
        }
        let pools = &self.service.pools;
        let sizes =
            self.pack.entries.iter().map(|(name, file)| 2 * name.len() as u64 + file.bytes());
        let bytes = sizes.map(|bytes| HEADER_BYTES + bytes).sum();
        pools.check_spool(self.tenant, bytes)?;
        let share = pools.spool.reserve(self.tenant, bytes)?;
        pools.reserve.check(bytes).map_err(|error| refused(&error))?;
        let file = private_file::temporary_in(&pools.directory, "pack-").map_err(of_disk)?;
        let listing = [(LISTING, self.listing()?)];
        let pack = self.write(file.into_file()).map_err(of_disk)?;
        Ok(with_reservation((listing, pack.respond(&HeaderMap::new())?), share))
    }

    /// Returns the page, which may be incomplete.
    pub fn respond_with_page(mut self, of: &SliceProof) -> Result<Response, HttpProblem> {
        let packed = self.pack.for_page(file_name(of), PAGE_BYTES_MAX).map_err(of_disk)?;
        let saved = format!("attachment; filename=\"{}.html\"", packed.title);
        let headers = [
            (CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox; frame-ancestors 'none'")),
            (CONTENT_DISPOSITION, HeaderValue::try_from(saved)?),
            (LISTING, self.listing()?),
        ];
        Ok((headers, Html(packed.page())).into_response())
    }

    fn listing(&self) -> Result<HeaderValue, HttpProblem> {
        let lines = self.pack.listing().map_err(of_disk)?;
        let mut text = String::new();
        for (index, line) in lines.iter().enumerate() {
            let line = address(if index > 0 { ", " } else { "" }, line.trim());
            if text.len() + line.len() > LISTING_BYTES_MAX {
                text += &format!(" and {} more", lines.len() - index);
                break;
            }
            text += &line;
        }
        Ok(text.try_into()?)
    }

    fn write(self, file: File) -> io::Result<ImmutableContent> {
        let mut file = self.pack.write(file)?;
        file.rewind()?;
        let digest = digest_of(&mut file)?;
        let bytes = ContentLocation::File { bytes: file.metadata()?.len(), file };
        Ok(ImmutableContent { media_type: "application/zip", digest, bytes })
    }
}

/// A directory has no content.
struct PackedContent(Option<ContentLocation>);

impl EntrySource for PackedContent {
    fn bytes(&self) -> u64 {
        self.0.as_ref().map_or(0, ContentLocation::size)
    }

    fn is_directory(&self) -> bool {
        self.0.is_none()
    }

    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        Ok(match &self.0 {
            None => Box::new(io::empty()),
            Some(ContentLocation::Memory(all)) => Box::new(&all[..]),
            Some(ContentLocation::File { file, bytes }) => {
                let mut file: &File = file;
                file.rewind()?;
                Box::new(file.take(*bytes))
            }
        })
    }
}

struct AssetBytes(Asset);

impl AsRef<[u8]> for AssetBytes {
    fn as_ref(&self) -> &[u8] {
        self.0.bytes()
    }
}

/// Returns whether a name is one component of a path, also on Windows.
fn is_entry_name(name: &str) -> bool {
    is_file_name(name) && !name.contains('\\')
}

/// Returns the paths and contents of a tree, beginning with its top; `None` if a pack cannot have
/// one of them.
fn files_of(archive: &Bytes) -> Option<Vec<(String, Bytes)>> {
    let mut files = vec![Some((String::new(), Bytes::new()))];
    let read = read_archive::<Box<dyn std::error::Error>>(archive, |entry| {
        let path = String::from_utf8(entry.path)?;
        files.push(match entry.content {
            _ if !path.split_terminator('/').all(is_entry_name) => None,
            ArchiveContent::File(part) => Some((path, archive.slice(part))),
            ArchiveContent::Directory => Some((path, Bytes::new())),
            ArchiveContent::Link(_) | ArchiveContent::SameFile(_) => None,
        });
        Ok(())
    });
    read.ok().and_then(|()| files.into_iter().collect())
}

fn of_disk(error: impl std::fmt::Display) -> HttpProblem {
    HttpProblem::of_host("store", &error)
}
