//! A run as a pack, from what the node has kept and the files that the browser sends.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read as _, Seek as _};

use axum::body::Bytes;
use axum::http::HeaderMap;
use axum::response::Response;
use flate2::read::GzDecoder;

use super::buyer::{kept_module, kept_text, media_name};
use crate::base::{private_file, program};
use crate::digest::Digest;
use crate::export::{OmittedKind, OmittedPart, PackManifest, PackWriter};
use crate::job::{Asset, Tenant};
use crate::proof::{Blob, Job, SliceProof, likely_args};
use crate::routes::slices::output::EndedRun;
use crate::routes::slices::upload::FormAsset;
use crate::sandbox::{ArchiveContent, OutputSource, is_file_name, read_archive};
use crate::service::SliceService;
use crate::storage::digest_of;
use compute_interface::disk::refused;
use compute_interface::pools::RequestMemory;
use compute_interface::problem::HttpProblem;
use compute_interface::response::{ContentLocation, ImmutableContent, with_reservation};

/// First bytes of an output that tell its media type.
const HEAD_BYTES: usize = 16;

/// Space for the headers of an entry, without its name.
const HEADER_BYTES: u64 = 256;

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
    manifest: PackManifest,
    /// The name of a directory ends with a slash.
    entries: Vec<(String, ContentLocation)>,
    job_parts: HashSet<Digest>,
    missing: Vec<String>,
}

impl<'a> RunPack<'a> {
    pub fn new(service: &'a SliceService, tenant: &'a Tenant, request: PackRequest) -> Self {
        let manifest = PackManifest {
            version: PackManifest::VERSION,
            proof: String::new(),
            inputs: Vec::new(),
            omitted: Vec::new(),
        };
        let job_parts = HashSet::from([Digest::of(b"")]);
        Self { service, tenant, request, manifest, entries: vec![], job_parts, missing: vec![] }
    }

    /// Adds the proof of a single job with all its files.
    pub fn add_run(&mut self, run: &EndedRun) -> Result<(), HttpProblem> {
        let proof = run.proof(self.service, self.tenant)?;
        self.add_input(proof.job().input)?;
        self.add_job(proof.job())?;
        self.add_output(run, &proof)
    }

    /// Leaves out a part of a job that its proof contains.
    pub fn skip(&mut self, part: &[u8]) {
        self.job_parts.insert(Digest::of(part));
    }

    /// Adds all of a job but its input.
    pub fn add_job(&mut self, job: &Job) -> Result<(), HttpProblem> {
        self.add_module(job)?;
        self.add_job_part(job.args, "arguments", |_| Ok(likely_args(job).map(Bytes::from)))?;
        let blake3 = job.world.environment;
        if !self.request.has_environment {
            let kind = OmittedKind::Environment;
            self.request.omissible.push(OmittedPart { blake3, kind, source: String::new() });
        }
        self.add_job_part(blake3, "environment", |_| Ok(None))?;
        for (index, digest) in job.assets.iter().enumerate() {
            let name = job.world.asset_names.get(index).filter(|name| is_entry_name(name));
            let name = name.map_or_else(String::new, |name| format!("-{name}"));
            self.add_job_part(*digest, &format!("asset-{index}{name}"), |_| Ok(None))?;
        }
        Ok(())
    }

    pub fn add_file(&mut self, name: String, content: ContentLocation) {
        self.entries.push((name, content));
    }

    pub fn add_input(&mut self, blob: Blob) -> Result<(), HttpProblem> {
        if blob.bytes == 0 {
            return Ok(());
        }
        let Some(input) = self.find(blob.blake3)? else {
            self.missing.push(format!("the input ({} bytes)", blob.bytes));
            return Ok(());
        };
        let name = self.sent(blob.blake3).and_then(|file| file.file_name.as_deref());
        let name = format!("input/{}", name.filter(|it| is_entry_name(it)).unwrap_or("input"));
        self.manifest.inputs.push(name.clone());
        self.entries.push((name, ContentLocation::Memory(input)));
        Ok(())
    }

    pub fn add_module(&mut self, job: &Job) -> Result<(), HttpProblem> {
        // Each verifier has the reference workloads.
        if job.workload != "module" {
            return Ok(());
        }
        let name = format!("module-{:.16}.wasm", job.module.to_string());
        self.add_job_part(job.module, &name, |pack| {
            let Some(module) = kept_module(pack.service, job)? else { return Ok(None) };
            let mut wasm = Vec::new();
            GzDecoder::new(&*module.bytes).read_to_end(&mut wasm).map_err(of_disk)?;
            pack.request.memory.hold(wasm.len())?;
            Ok(Some(wasm.into()))
        })
    }

    /// Adds a proof, and its output if that is one file. Returns the proof's name without `.proof`.
    pub fn add_result(
        &mut self,
        proof: ContentLocation,
        output: Option<ContentLocation>,
    ) -> Result<String, HttpProblem> {
        let head = output.as_ref().map(|output| output.first(HEAD_BYTES));
        let media = head.transpose().map_err(of_disk)?.and_then(|head| media_name(&head));
        let stem = format!("result/{}", media.as_deref().unwrap_or("run"));
        self.manifest.proof = format!("{stem}.proof");
        self.entries.push((self.manifest.proof.clone(), proof));
        let name = if media.is_some() { stem.clone() } else { format!("{stem}.output") };
        self.entries.extend(output.map(|output| (name, output)));
        Ok(stem)
    }

    fn add_output(&mut self, run: &EndedRun, proof: &SliceProof) -> Result<(), HttpProblem> {
        let signed = ContentLocation::Memory(proof.to_bytes().into());
        if proof.output().bytes == 0 {
            return self.add_result(signed, None).map(drop);
        }
        // Once a proof is evicted, its id may belong to another job than that of the task.
        let kept =
            run.read(self.service, self.tenant).ok().filter(|_| run.output == proof.output());
        let sent = self.find(proof.output().blake3)?.map(ContentLocation::Memory);
        let Some(output) = kept.or(sent) else {
            self.missing.push(format!("the output ({} bytes)", proof.output().bytes));
            return Ok(());
        };
        if proof.job().world.output != OutputSource::Tree.to_string() {
            return self.add_result(signed, Some(output)).map(drop);
        }
        let bytes = proof.output().bytes as usize;
        self.request.memory.hold(bytes)?;
        let Some(files) = files_of(&output.first(bytes).map_err(of_disk)?.into()) else {
            return self.add_result(signed, Some(output)).map(drop);
        };
        let stem = self.add_result(signed, None)?;
        for (path, file) in files {
            self.entries.push((format!("{stem}.output/{path}"), ContentLocation::Memory(file)));
        }
        Ok(())
    }

    /// Includes a part, or names it as omitted or as missing. `fallback` is the last place to look.
    fn add_job_part(
        &mut self,
        digest: Digest,
        name: &str,
        fallback: impl FnOnce(&mut Self) -> Result<Option<Bytes>, HttpProblem>,
    ) -> Result<(), HttpProblem> {
        if !self.job_parts.insert(digest) {
            return Ok(());
        }
        if let Some(part) = self.request.omissible.iter().find(|part| part.blake3 == digest) {
            self.manifest.omitted.push(part.clone());
            return Ok(());
        }
        match self.find(digest)?.map_or_else(|| fallback(self), |found| Ok(Some(found)))? {
            Some(part) => self.entries.push((format!("job/{name}"), ContentLocation::Memory(part))),
            None => self.missing.push(format!("the job's `{name}`")),
        }
        Ok(())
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
        if !self.missing.is_empty() {
            let detail = format!(
                "the pack would lack {}, which this node does not keep; choose the files on the \
                page of the run, or use `{} proof pack` where they are",
                self.missing.join(" and "),
                program::name()
            );
            return Err(HttpProblem::new(410, "input_gone", detail));
        }
        let pools = &self.service.pools;
        let sizes = self.entries.iter().map(|(name, file)| 2 * name.len() as u64 + file.size());
        let bytes = sizes.map(|bytes| HEADER_BYTES + bytes).sum();
        pools.check_spool(self.tenant, bytes)?;
        let share = pools.spool.reserve(self.tenant, bytes)?;
        pools.reserve.check(bytes).map_err(|error| refused(&error))?;
        let file = private_file::temporary_in(&pools.directory, "pack-").map_err(of_disk)?;
        let pack = self.write(file.into_file()).map_err(of_disk)?;
        Ok(with_reservation(pack.respond(&HeaderMap::new())?, share))
    }

    fn write(self, file: File) -> io::Result<ImmutableContent> {
        let mut pack = PackWriter::new(file, &self.manifest)?;
        for (name, content) in self.entries {
            match content {
                _ if name.ends_with('/') => pack.add_directory(&name)?,
                ContentLocation::Memory(all) => pack.add_file(&name, all.len() as u64, &*all)?,
                ContentLocation::File { mut file, bytes } => {
                    file.rewind()?;
                    pack.add_file(&name, bytes, file.take(bytes))?;
                }
            }
        }
        let mut file = pack.finish()?;
        file.rewind()?;
        let digest = digest_of(&mut file)?;
        let bytes = ContentLocation::File { bytes: file.metadata()?.len(), file };
        Ok(ImmutableContent { media_type: "application/zip", digest, bytes })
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
