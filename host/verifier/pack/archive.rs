//! Extracts a stranger's pack. The proofs come first, because they limit all other entries.

use std::collections::HashMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use super::unpacked::{UnpackedFiles, check_part_names, named_parts};
use crate::evidence::HeldFiles;
use crate::files::{ENTRIES_MAX, blob_at, has_extension, walk};
use crate::job_parts::JobParts;
use crate::kinds::{begins_as_response, is_response, proofs_in};
use compute_base::private_file::{open_regular, read_up_to};
use compute_base::text;
use compute_files::tree::HashWriter;
use compute_jobs::job::{ASSETS_BYTES_MAX, COPIED_BYTES_MAX};
use compute_layout::pack::{
    ArchivedEntry, MANIFEST_BYTES_MAX, OmittedKind, PackManifest, PackReader, bytes_allowed,
    check_total, read_manifest,
};
use compute_layout::paths::normal_name;
use compute_models::HubName;
use compute_proof::SliceProof;

/// Most bytes of all proofs.
const PROOFS_BYTES_MAX: u64 = 512 << 20;

impl UnpackedFiles {
    /// Extracts a pack, and adds the parts of its jobs to `parts`.
    pub(super) fn read_pack(&mut self, path: &Path, parts: &mut JobParts) -> anyhow::Result<()> {
        let pack = &mut PackReader::open(open_regular(path)?, ENTRIES_MAX)?;
        let mut entries = std::mem::take(&mut pack.entries);
        let places = places_with_backslashes(&entries);
        let path_of = |name: &str| self.top.join(places.get(name).map_or(name, String::as_str));
        self.files = held_files(&pack.manifest, path_of, parts);
        for directory in entries.extract_if(.., |entry| entry.is_directory) {
            fs::create_dir_all(self.path_of(&place_of(&directory))?)?;
        }
        self.uncovered.extend(entries.iter().map(|entry| self.top.join(place_of(entry))));
        // These relative paths equal those of no extracted file.
        self.uncovered.extend(pack.outside.iter().map(PathBuf::from));

        let subject = pack.manifest.proof.clone();
        let is_proof = |entry: &mut ArchivedEntry| {
            is_proof_of(subject.as_ref(), entry.name.as_ref(), || {
                let mut head = [0; 8];
                // The copy fails when the buffer is full.
                let _ = pack.copy(entry, &mut &mut head[..]);
                begins_as_response(&head[..])
            })
        };
        let of_proofs: Vec<_> = entries.extract_if(.., is_proof).collect();
        check_total(&of_proofs, PROOFS_BYTES_MAX)?;
        let mut proofs = Vec::new();
        for entry in &of_proofs {
            match proofs_in(&self.extract_entry(pack, entry)?) {
                Err(error) if entry.name == subject => return Err(error),
                // A damaged one of many gets its own verdict.
                found => proofs.extend(found.unwrap_or_default()),
            }
        }

        let of_jobs: Vec<_> = entries.extract_if(.., |it| it.name.starts_with("job/")).collect();
        let proven = proofs.iter().flat_map(|it| [it.job().input.bytes, it.output().bytes]);
        check_total(&entries, bytes_allowed(proven))?;
        for entry in &entries {
            self.extract_entry(pack, entry)?;
        }
        self.extract_parts(pack, &of_jobs, &proofs, parts)
    }

    /// Does the same for a pack that a browser or a person has extracted.
    pub(super) fn read_extracted(&mut self, parts: &mut JobParts) -> anyhow::Result<()> {
        let mut paths = HashMap::new();
        for (name, kind) in walk(&self.top)? {
            let path = self.top.join(&name);
            let name = normal_name(&name.to_string_lossy());
            ensure!(kind.is_file() || kind.is_dir(), "`{name}` is no regular file");
            if kind.is_file() && name != PackManifest::NAME {
                self.uncovered.insert(path.clone());
            }
            ensure!(!paths.contains_key(&name), "two of its files have the same name, `{name}`");
            paths.insert(name, path);
        }
        let json = open_regular(&self.top.join(PackManifest::NAME))?;
        let json = read_up_to(json, MANIFEST_BYTES_MAX).context("its `pack.json` is damaged")?;
        let json = text::decoded(&json).context("its `pack.json` is damaged")?;
        let path_of = |name: &str| paths.get(name).cloned().unwrap_or_else(|| self.top.join(name));
        self.files = held_files(&read_manifest(json.as_bytes())?, path_of, parts);

        let is_proof = |file: &&PathBuf| is_proof_of(&self.files.proof, file, || is_response(file));
        let proofs = self.uncovered.iter().filter(is_proof).flat_map(|file| proofs_in(file));
        let proofs: Vec<_> = proofs.flatten().collect();
        let mut named = named_parts(&proofs);
        let mut hashed = Vec::new();
        let of_jobs = self.top.join("job");
        for file in self.uncovered.clone().into_iter().filter(|it| it.starts_with(&of_jobs)) {
            let digest = blob_at(&file)?.blake3;
            hashed.push((normal_name(&file.strip_prefix(&self.top)?.to_string_lossy()), digest));
            if named.remove(&digest) {
                self.tick_off(&file);
                parts.packed.insert(digest, file);
            }
        }
        check_part_names(&proofs, &hashed)
    }

    fn extract_entry(
        &self,
        pack: &mut PackReader<File>,
        entry: &ArchivedEntry,
    ) -> anyhow::Result<PathBuf> {
        self.create(&place_of(entry), entry.bytes(), |file| Ok(pack.copy(entry, file)?))
    }

    /// No proof states the length of a module or an asset, so each is hashed before it is written.
    fn extract_parts(
        &mut self,
        pack: &mut PackReader<File>,
        entries: &[ArchivedEntry],
        proofs: &[SliceProof],
        parts: &mut JobParts,
    ) -> anyhow::Result<()> {
        let has_assets = proofs.iter().any(|proof| !proof.job().assets.is_empty());
        check_total(entries, if has_assets { ASSETS_BYTES_MAX } else { COPIED_BYTES_MAX })?;
        let mut named = named_parts(proofs);
        let mut hashed = Vec::new();
        for entry in entries {
            let mut hasher = HashWriter::default();
            pack.copy(entry, &mut hasher)?;
            let digest = hasher.0.finish();
            hashed.push((entry.name.clone(), digest));
            if named.remove(&digest) {
                let path = self.extract_entry(pack, entry)?;
                self.tick_off(&path);
                parts.packed.insert(digest, path);
            }
        }
        check_part_names(proofs, &hashed)
    }
}

/// Returns the files that a manifest names, and notes its omitted model in `parts`.
fn held_files(
    manifest: &PackManifest,
    path_of: impl Fn(&str) -> PathBuf,
    parts: &mut JobParts,
) -> HeldFiles {
    let mut models = manifest.omitted.iter().filter(|it| it.kind == OmittedKind::Model);
    parts.omitted_model = models.find_map(|model| HubName::of(model.source.as_ref()));
    let inputs = manifest.inputs.iter().map(|name| path_of(name)).collect();
    HeldFiles { proof: path_of(&manifest.proof), inputs, ..HeldFiles::default() }
}

/// Returns the path of an extracted entry. Its accents are normalised, except in a tree, whose
/// digest depends on them. A backslash in a name stays, because a script has seen it.
fn place_of(entry: &ArchivedEntry) -> String {
    let composed = |path: &str| path.split('\\').map(normal_name).collect::<Vec<_>>().join("\\");
    match entry.spelling.split_once(".output/") {
        Some((stem, file)) if stem.starts_with("result/") => {
            format!("{}.output/{file}", composed(stem))
        }
        _ => composed(&entry.spelling),
    }
}

/// Returns the files and directories whose places differ from their names in a manifest.
fn places_with_backslashes(entries: &[ArchivedEntry]) -> HashMap<String, String> {
    let mut places = HashMap::new();
    for place in entries.iter().filter(|entry| entry.spelling.contains('\\')).map(place_of) {
        // The only directories that a manifest names are `input` and `result/NAME`.
        let top = place.split('/').take(2).collect::<Vec<_>>().join("/");
        places.extend([top, place].map(|path| (normal_name(&path), path)));
    }
    places
}

/// `subject` is the proof or the directory that the manifest names.
fn is_proof_of(subject: &Path, file: &Path, is_response: impl FnOnce() -> bool) -> bool {
    file == subject || file.starts_with(subject) && (has_extension(file, "proof") || is_response())
}
