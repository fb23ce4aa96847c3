//! Extracts the files that `node proof page` has embedded in a page.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use flate2::read::GzDecoder;

use super::unpacked::{UnpackedFiles, check_part_names, named_parts};
use crate::any_proof::AnyProof;
use crate::files::{blob_at, has_extension};
use crate::job_parts::{JobParts, workload_of};
use crate::outputs::is_tree;
use compute_base::digest::Digest;
use compute_base::private_file::read_shared;
use compute_base::text;
use compute_jobs::export::PACKED_BYTES_MAX;
use compute_layout::pack::{EmbeddedFile, STATIC_TITLE, read_page};

/// Longest page, and most bytes of its files after decompression.
const PAGE_BYTES_MAX: u64 = 2 * PACKED_BYTES_MAX;

impl UnpackedFiles {
    /// Extracts a page, and adds the parts of its job to `parts`.
    pub(super) fn read_page(&mut self, path: &Path, parts: &mut JobParts) -> anyhow::Result<()> {
        // A browser decodes a page in the same way.
        let html = text::decoded_lossy(&read_shared(path, PAGE_BYTES_MAX)?).replace("\r\n", "\n");
        let html = html.replace('\r', "\n");
        ensure!(
            !html.contains(&format!("{STATIC_TITLE}</title>")),
            "it has only what it shows, so it cannot be rerun; ask its sender for a pack"
        );
        let job = read_page(&html)?;
        for (name, text) in [("job/arguments", job.args), ("job/environment", job.environment)] {
            // The pack in a page has files of these names.
            if !text.is_empty() {
                let path = self.extract(name, text.as_bytes(), text.len() as u64)?;
                self.uncovered.insert(path.clone());
                parts.packed.insert(Digest::of(text.as_bytes()), path);
            }
        }
        let (mut files, mut left) = (Vec::new(), PAGE_BYTES_MAX);
        for EmbeddedFile { name, bytes, is_gzip } in job.files {
            // An input and its output can have the same name.
            let name = format!("file {}/{name}", files.len() + 1);
            let path = match is_gzip {
                true => self.extract(&name, GzDecoder::new(&*bytes), left)?,
                false => self.extract(&name, &*bytes, left.min(bytes.len() as u64))?,
            };
            left -= path.metadata()?.len();
            files.push(path);
        }
        let is_proof = |file: &PathBuf| has_extension(file, "proof") || has_extension(file, "zip");
        let index = files.iter().position(is_proof);
        let index = index.context("it has no proof; `node proof page PROOF` writes one with it")?;
        let proof = files.remove(index);
        self.uncovered.extend(files.iter().cloned());
        match has_extension(&proof, "zip") {
            true => self.read_pack(&proof, parts),
            false => self.assign_roles(&proof, &files, parts),
        }
    }

    fn extract(&self, name: &str, content: impl Read, bytes_max: u64) -> anyhow::Result<PathBuf> {
        self.create(name, bytes_max, |file| {
            let bytes = io::copy(&mut content.take(bytes_max + 1), file)?;
            ensure!(bytes <= bytes_max, "it has more than {bytes_max} bytes");
            Ok(())
        })
    }

    /// A page has no manifest. Its files are known by their digests, and false outputs by name.
    fn assign_roles(
        &mut self,
        proof_file: &Path,
        files: &[PathBuf],
        parts: &mut JobParts,
    ) -> anyhow::Result<()> {
        let proof = AnyProof::read_signed(proof_file)?;
        let (input, named) = (proof.proofs()[0].job().input, named_parts(proof.proofs()));
        let (mut outputs, mut unknown) = (Vec::new(), Vec::new());
        let mut of_job = Vec::new();
        for file in files {
            let blob = blob_at(file)?;
            let is_output = file.ancestors().any(|path| has_extension(path, "output"));
            let is_input = blob == input && !is_output && self.files.inputs.is_empty();
            self.files.inputs.extend(is_input.then(|| file.clone()));
            if is_output || blob == proof.proof().output() {
                outputs.push(file.clone());
            } else if !is_input && !named.contains(&blob.blake3) {
                unknown.push(file.clone());
            } else if !is_input {
                let name = file.file_name().unwrap_or_default().to_string_lossy();
                of_job.push((name.into_owned(), blob.blake3));
            }
            parts.packed.insert(blob.blake3, file.clone());
        }
        // The outputs of `convert` and `infer`. One of these files could also be a changed input.
        if outputs.is_empty() && (input.bytes == 0 || !self.files.inputs.is_empty()) {
            let stem = proof_file.file_stem().unwrap_or_default().as_encoded_bytes();
            let is_output = |file: &PathBuf| {
                let name = file.file_name().unwrap_or_default().as_encoded_bytes();
                match (is_tree(proof.proof()), workload_of(proof.proof().job())) {
                    (false, _) => name == stem,
                    (true, Some(_)) => name.starts_with(stem),
                    // Up to 0.3, a page has the files of a tree without their directory.
                    (true, None) => !has_extension(file, "wasm"),
                }
            };
            outputs.extend(unknown.into_iter().filter(is_output));
        }
        self.files.outputs = outputs;
        parts.packed.retain(|digest, _| named.contains(digest));
        self.uncovered.insert(proof_file.to_owned());
        for file in parts.packed.values().map(PathBuf::as_path).chain([proof_file]) {
            self.tick_off(file);
        }
        self.files.proof = proof_file.to_owned();
        check_part_names(proof.proofs(), &of_job)
    }
}
