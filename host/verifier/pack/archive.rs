//! Reads a stranger's ZIP file. The proofs come first, because they limit all other entries.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use zip::ZipArchive;

use super::unpacked::{UnpackedFiles, named_parts};
use crate::evidence::HeldFiles;
use crate::files::{ENTRIES_MAX, blob_at, changed_accents, has_extension, normal_forms, walk};
use crate::job_parts::JobParts;
use crate::kinds::{begins_as_response, is_response, proofs_in};
use compute_base::private_file::{open_regular, read_up_to};
use compute_base::text;
use compute_batch::tree::HashWriter;
use compute_models::HubName;
use compute_proof::SliceProof;
use compute_slices::export::{OmittedKind, PackManifest};
use compute_slices::job::{ASSETS_BYTES_MAX, COPIED_BYTES_MAX};

/// Longest manifest: it can name some hundred thousand inputs.
const MANIFEST_BYTES_MAX: u64 = 64 << 20;

/// Most bytes of all proofs.
const PROOFS_BYTES_MAX: u64 = 512 << 20;

/// Bytes beyond the proofs' that are still extracted, so that a small forgery is refuted by name.
const SPARE_BYTES: u64 = 1 << 20;

type PackArchive = ZipArchive<BufReader<File>>;

struct ArchivedFile {
    index: usize,
    /// The path from the manifest's directory.
    name: String,
    bytes: u64,
}

pub fn has_manifest(path: &Path) -> bool {
    open(path).is_ok_and(|archive| top_of(&archive).is_some() || has_backslashes(&archive))
}

fn open(path: &Path) -> anyhow::Result<PackArchive> {
    let file = BufReader::new(open_regular(path)?);
    ZipArchive::new(file).context("it is cut off or damaged; get it again")
}

/// Returns the directory of the manifest: none, or one that a file manager has added.
fn top_of(archive: &PackArchive) -> Option<String> {
    let top = |name: &str| {
        let top = name.strip_suffix(PackManifest::NAME)?;
        (top.find('/').map_or(0, |at| at + 1) == top.len()).then(|| top.to_owned())
    };
    archive.file_names().flatten().filter_map(|name| top(&name)).min()
}

/// Recognises a pack from `Compress-Archive` of Windows PowerShell 5. Behind `result/` or `input/`,
/// a backslash is a character of a name.
fn has_backslashes(archive: &PackArchive) -> bool {
    let has = |part: &str| {
        let mut names = archive.file_names().flatten();
        names.any(|name| !name.contains('/') && name.split_inclusive('\\').any(|it| it == part))
    };
    has(PackManifest::NAME) && has("result\\")
}

impl UnpackedFiles {
    /// Extracts a pack, and adds the parts of its jobs to `parts`.
    pub(super) fn read_pack(&mut self, path: &Path, parts: &mut JobParts) -> anyhow::Result<()> {
        let archive = &mut open(path)?;
        ensure!(
            !has_backslashes(archive),
            "its paths have backslashes as separators, which ZIP does not allow; extract it with \
            `unzip`, and verify the directory that has `pack.json`"
        );
        let top = top_of(archive).context(
            "it has no `pack.json` at its top; extract the pack if it contains one, or write one \
            with `node proof pack`",
        )?;
        let mut entries = self.list(archive, &top)?;
        let manifest = archive.by_name(&format!("{top}{}", PackManifest::NAME))?;
        let manifest = self.read_manifest(manifest, parts)?;

        let is_proof = |it: &mut ArchivedFile| {
            let is_response = || archive.by_index(it.index).is_ok_and(begins_as_response);
            is_proof_of(manifest.proof.as_ref(), it.name.as_ref(), is_response)
        };
        let of_proofs: Vec<_> = entries.extract_if(.., is_proof).collect();
        self.extract_all(archive, &of_proofs, PROOFS_BYTES_MAX)?;
        let mut proofs = Vec::new();
        for entry in &of_proofs {
            match proofs_in(&self.path_of(&entry.name)?) {
                Err(error) if entry.name == manifest.proof => return Err(error),
                // A damaged one of many gets its own verdict.
                found => proofs.extend(found.unwrap_or_default()),
            }
        }

        let of_jobs: Vec<_> = entries.extract_if(.., |it| it.name.starts_with("job/")).collect();
        let blobs = proofs.iter().flat_map(|proof| [proof.job().input, proof.output()]);
        let bytes = blobs.map(|blob| blob.bytes.saturating_mul(2));
        self.extract_all(archive, &entries, bytes.fold(SPARE_BYTES, u64::saturating_add))?;
        self.extract_parts(archive, &of_jobs, &proofs, parts)
    }

    /// Does the same for a pack that a browser or a person has extracted.
    pub(super) fn read_extracted(&mut self, parts: &mut JobParts) -> anyhow::Result<()> {
        for (name, kind) in walk(&self.top)? {
            ensure!(kind.is_file() || kind.is_dir(), "`{}` is no regular file", name.display());
            let is_entry = kind.is_file() && name != Path::new(PackManifest::NAME);
            self.uncovered.extend(is_entry.then(|| self.top.join(name)));
        }
        self.read_manifest(open_regular(&self.top.join(PackManifest::NAME))?, parts)?;
        let is_proof = |file: &&PathBuf| is_proof_of(&self.files.proof, file, || is_response(file));
        let proofs = self.uncovered.iter().filter(is_proof).flat_map(|file| proofs_in(file));
        let mut named = named_parts(&proofs.flatten().collect::<Vec<_>>());
        let of_jobs = self.top.join("job");
        for file in self.uncovered.clone().into_iter().filter(|it| it.starts_with(&of_jobs)) {
            if let Some(digest) = named.take(&blob_at(&file)?.blake3) {
                self.uncovered.remove(&file);
                parts.packed.insert(digest, file);
            }
        }
        Ok(())
    }

    fn read_manifest(
        &mut self,
        file: impl Read,
        parts: &mut JobParts,
    ) -> anyhow::Result<PackManifest> {
        let damaged = "its `pack.json` is damaged";
        let json = text::plain(read_up_to(file, MANIFEST_BYTES_MAX).context(damaged)?);
        let json: serde_json::Value = serde_json::from_slice(&json).context(damaged)?;
        let version = json.get("version").context(damaged)?;
        ensure!(*version == PackManifest::VERSION, "it is of version {version}; update the node");
        let manifest: PackManifest = serde_json::from_value(json).context(damaged)?;
        let place = |name: &str, directory| {
            ensure!(Path::new(name).starts_with(directory), "`{name}` must be in `{directory}/`");
            let path = self.path_of(name)?;
            let forms = normal_forms(name.as_ref()).map(|form| self.top.join(form));
            let is_renamed = !self.has_entry(&path) && forms.iter().any(|it| self.has_entry(it));
            ensure!(!is_renamed, changed_accents(name.as_ref()));
            Ok(path)
        };
        let proof = place(&manifest.proof, "result")?;
        let inputs =
            manifest.inputs.iter().map(|it| place(it, "input")).collect::<Result<_, _>>()?;
        self.files = HeldFiles { proof, inputs, outputs: Vec::new() };
        let mut models = manifest.omitted.iter().filter(|it| it.kind == OmittedKind::Model);
        parts.omitted_model = models.find_map(|model| HubName::of(model.source.as_ref()));
        Ok(manifest)
    }

    /// Returns whether a listed file is at `path` or below it.
    fn has_entry(&self, path: &Path) -> bool {
        self.uncovered.range(path.to_owned()..).next().is_some_and(|file| file.starts_with(path))
    }

    /// Checks the archive's structure, makes its directories, and returns its files.
    fn list(&mut self, archive: &mut PackArchive, top: &str) -> anyhow::Result<Vec<ArchivedFile>> {
        ensure!(archive.len() <= ENTRIES_MAX, "it has more than {ENTRIES_MAX} entries");
        ensure!(!archive.has_duplicate_names(), "two of its entries have the same name");
        ensure!(!archive.has_overlapping_entries()?, "two of its entries overlap");
        // Otherwise another program could show other files than those that are checked.
        archive.validate_header_consistency()?;
        let mut files = Vec::new();
        for index in 0..archive.len() {
            let entry = archive.by_index_raw(index)?;
            // Info-ZIP writes UTF-8 without saying so.
            let full = str::from_utf8(entry.name_raw())
                .map_or_else(|_| entry.name(), |it| Ok(it.into()))?;
            ensure!(!entry.is_symlink(), "`{full}` is a link");
            let is_directory = full.ends_with('/');
            // bsdtar names the top directory `.`.
            let plain = if top == "./" { full.strip_prefix(top).unwrap_or(&full) } else { &full };
            if !plain.is_empty() {
                self.path_of(plain.strip_suffix('/').unwrap_or(plain))?;
            }
            match full.strip_prefix(top) {
                Some(PackManifest::NAME) => {}
                Some(name) if is_directory => fs::create_dir_all(self.top.join(name))?,
                Some(name) => {
                    let is_new = self.uncovered.insert(self.path_of(name)?);
                    ensure!(is_new, "two of its entries have the name `{name}`");
                    files.push(ArchivedFile { index, name: name.to_owned(), bytes: entry.size() });
                }
                None if is_directory => {}
                // This relative path equals that of no extracted file.
                None => drop(self.uncovered.insert((*full).into())),
            }
        }
        Ok(files)
    }

    fn extract_all(
        &self,
        archive: &mut PackArchive,
        entries: &[ArchivedFile],
        bytes_max: u64,
    ) -> anyhow::Result<()> {
        check_total(entries, bytes_max)?;
        for ArchivedFile { index, name, bytes } in entries {
            self.extract(name, archive.by_index(*index)?, *bytes)?;
        }
        Ok(())
    }

    /// No proof states the length of a module or an asset, so each is hashed before it is written.
    fn extract_parts(
        &mut self,
        archive: &mut PackArchive,
        entries: &[ArchivedFile],
        proofs: &[SliceProof],
        parts: &mut JobParts,
    ) -> anyhow::Result<()> {
        let has_assets = proofs.iter().any(|proof| !proof.job().assets.is_empty());
        check_total(entries, if has_assets { ASSETS_BYTES_MAX } else { COPIED_BYTES_MAX })?;
        let mut named = named_parts(proofs);
        for ArchivedFile { index, name, bytes } in entries {
            let mut hasher = HashWriter::default();
            io::copy(&mut archive.by_index(*index)?.take(*bytes), &mut hasher)
                .with_context(|| format!("cannot read `{name}`"))?;
            if let Some(digest) = named.take(&hasher.0.finish()) {
                let path = self.extract(name, archive.by_index(*index)?, *bytes)?;
                self.uncovered.remove(&path);
                parts.packed.insert(digest, path);
            }
        }
        Ok(())
    }
}

/// `subject` is the proof or the directory that the manifest names.
fn is_proof_of(subject: &Path, file: &Path, is_response: impl FnOnce() -> bool) -> bool {
    file == subject || file.starts_with(subject) && (has_extension(file, "proof") || is_response())
}

fn check_total(entries: &[ArchivedFile], bytes_max: u64) -> anyhow::Result<()> {
    let total = entries.iter().map(|entry| entry.bytes).fold(0, u64::saturating_add);
    let largest = entries.iter().max_by_key(|entry| entry.bytes).map_or("", |entry| &entry.name);
    ensure!(
        total <= bytes_max,
        "its files have {total} bytes, and its proofs allow {bytes_max}; the largest is `{largest}`"
    );
    Ok(())
}
