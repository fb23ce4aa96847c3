//! `PathKind`: what the first path of `verify` is. Whatever looks like a proof is one, however
//! damaged, so that it is never taken for a slice.

use std::io::Read as _;
use std::path::Path;

use crate::files::has_extension;
use compute_agents::Journal;
use compute_base::private_file::open_regular;
use compute_base::text;
use compute_layout::pack::{PackManifest, has_manifest, is_page};

/// Bytes by which a file is recognised.
pub const HEAD_BYTES: u64 = 4096;

/// First bytes of a proof, a certificate, a video's proof and a split job's proof.
pub const PROOF_MAGICS: [&str; 4] = ["SLCPROOF", "SLCCERT", "FLMPROF", "SPLPROF"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PathKind {
    /// A proof, a handler's response, or a session.
    Proof,
    Directory,
    Pack,
    Page,
    Other,
}

impl PathKind {
    pub fn of(path: &Path) -> Self {
        if path.is_dir() {
            let is_pack = path.join(PackManifest::NAME).is_file() && path.join("result").is_dir();
            return match Journal::of(path) {
                Some(_) => Self::Proof,
                None if is_pack => Self::Pack,
                None => Self::Directory,
            };
        }
        let mut bytes = Vec::new();
        // The reader of the file reports an error.
        let _ = open_regular(path).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut bytes));
        let head = text::decoded_lossy(&bytes);
        let is_named = has_extension(path, "certificate")
            || has_extension(path, "proof")
            || has_extension(&path.with_extension(""), "proof");
        let has_magic = PROOF_MAGICS.iter().any(|magic| head.starts_with(magic));
        let is_pack = || {
            is_named
                || names_manifest(head.as_bytes())
                || open_regular(path).is_ok_and(has_manifest)
        };
        if has_magic || head.starts_with("HTTP/") || is_json_proof(&head) {
            Self::Proof
        } else if head.starts_with("PK") && is_pack() {
            Self::Pack
        } else if is_page(&head) {
            Self::Page
        } else if is_named {
            Self::Proof
        } else {
            Self::Other
        }
    }
}

pub fn is_json_proof(head: &str) -> bool {
    head.trim_start().starts_with('{') && head.contains("\"slice_id\"")
}

/// Returns whether the bytes of an archive have the name `pack.json`; `webpack.json` is another.
pub fn names_manifest(bytes: &[u8]) -> bool {
    let mut places = memchr::memmem::find_iter(bytes, PackManifest::NAME);
    places.any(|at| !bytes[..at].last().is_some_and(u8::is_ascii_lowercase))
}
