//! Reads the files that `node proof page` has embedded in a page.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use data_encoding::BASE64;
use flate2::read::GzDecoder;

use super::unpacked::{UnpackedFiles, named_parts};
use crate::any_proof::AnyProof;
use crate::files::{blob_at, has_extension};
use crate::job_parts::JobParts;
use crate::outputs::is_tree;
use compute_base::digest::Digest;
use compute_base::private_file::read_shared;
use compute_base::text;
use compute_slices::verify::PACKED_BYTES_MAX;

/// Longest page, and most bytes of its files after decompression.
const PAGE_BYTES_MAX: u64 = 2 * PACKED_BYTES_MAX;

/// Recognises a page by its first bytes.
pub fn is_page(head: &str) -> bool {
    head.starts_with("<!DOCTYPE html>") && head.contains("Check a proof</title>")
}

impl UnpackedFiles {
    /// Extracts a page, and adds the parts of its job to `parts`.
    pub(super) fn read_page(&mut self, path: &Path, parts: &mut JobParts) -> anyhow::Result<()> {
        let html = String::from_utf8(text::plain(read_shared(path, PAGE_BYTES_MAX)?))?;
        let (mut files, mut left) = (Vec::new(), PAGE_BYTES_MAX);
        for element in html.split("<script").skip(1) {
            let (element, _) = element.split_once("</script>").context("it is cut off")?;
            let (tag, content) = element.split_once('>').context("it is damaged")?;
            if let Some(args) = attribute(tag, "data-args") {
                let args = serde_json::from_str::<Vec<String>>(&args)?.join("\0");
                let variables = attribute(tag, "data-env").unwrap_or_default().replace('\n', "\0");
                for (name, text) in [("job/arguments", args), ("job/environment", variables)] {
                    let path = self.extract(name, text.as_bytes(), text.len() as u64)?;
                    self.uncovered.extend((!text.is_empty()).then(|| path.clone()));
                    parts.packed.insert(Digest::of(text.as_bytes()), path);
                }
            }
            let Some(name) = attribute(tag, "data-name") else { continue };
            let bytes = BASE64.decode(content.trim().as_bytes());
            let bytes = bytes.with_context(|| format!("`{name}` is damaged"))?;
            // An input and its output can have the same name.
            let name = format!("file {}/{name}", files.len() + 1);
            let path = match tag.trim_end_matches("=\"\"").ends_with(" data-gzip") {
                true => self.extract(&name, GzDecoder::new(&*bytes), left)?,
                false => self.extract(&name, &*bytes, left.min(bytes.len() as u64))?,
            };
            left -= path.metadata()?.len();
            files.push(path);
        }
        let Some((first, others)) = files.split_first() else {
            bail!("it has no proof; `node proof page PROOF` writes a page with one");
        };
        self.uncovered.extend(others.iter().cloned());
        match has_extension(first, "zip") {
            true => self.read_pack(first, parts),
            false => self.assign_roles(first, others, parts),
        }
    }

    /// A page has no manifest. The outputs follow the proof, and the rest is known by its digests.
    fn assign_roles(
        &mut self,
        proof_file: &Path,
        files: &[PathBuf],
        parts: &mut JobParts,
    ) -> anyhow::Result<()> {
        let proof = AnyProof::read_signed(proof_file)?;
        let (input, named) = (proof.proofs()[0].job().input, named_parts(proof.proofs()));
        let mut may_be_output = true;
        for file in files {
            let blob = blob_at(file)?;
            let is_part = named.contains(&blob.blake3) && blob.bytes > 0;
            let is_input = blob == input && blob.bytes > 0 && self.files.inputs.is_empty();
            let is_in_tree = file.ancestors().skip(1).any(|above| has_extension(above, "output"));
            may_be_output &= is_in_tree || !(is_part || is_input);
            if may_be_output || blob == proof.proof().output() {
                self.files.outputs.push(file.clone());
            }
            may_be_output &= is_tree(proof.proof());
            self.files.inputs.extend((is_input && !is_in_tree).then(|| file.clone()));
            parts.packed.insert(blob.blake3, file.clone());
        }
        parts.packed.retain(|digest, _| named.contains(digest));
        self.uncovered.retain(|file| parts.packed.values().all(|part| part != file));
        self.files.proof = proof_file.to_owned();
        Ok(())
    }
}

fn attribute(tag: &str, name: &str) -> Option<String> {
    let (value, _) = tag.split_once(&format!(" {name}=\""))?.1.split_once('"')?;
    let escapes = [("&quot;", "\""), ("&lt;", "<"), ("&gt;", ">"), ("&amp;", "&")];
    Some(escapes.iter().fold(value.to_owned(), |text, (escape, plain)| text.replace(escape, plain)))
}
