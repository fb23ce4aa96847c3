//! Tells packs from the inputs and outputs that only look like one.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use crate::directory::ProofDirectory;
use crate::evidence::HeldFiles;
use crate::files::{FileIndex, has_extension};
use crate::kinds::proofs_in;
use crate::repacked::contains_proof;
use crate::sniff::PathKind;
use compute_base::private_file::read_shared;

/// Extensions of the files that are searched for a damaged or archived pack.
const ARCHIVES: [&str; 9] = ["zip", "tar", "gz", "tgz", "xz", "bz2", "zst", "7z", "rar"];

/// A longer page has files.
const EMPTY_PAGE_BYTES_MAX: u64 = 16 << 20;

/// Returns whether `path` is a pack, a page with files, or the remains of a pack.
pub fn may_be_pack(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let is_empty = |page: Vec<u8>| memchr::memmem::find(&page, b" data-name=\"").is_none();
    match PathKind::of(path) {
        PathKind::Pack => true,
        PathKind::Page => !read_shared(path, EMPTY_PAGE_BYTES_MAX).is_ok_and(is_empty),
        PathKind::Directory => false,
        // The last two are interrupted downloads.
        _ if ["", ".part", ".crdownload"]
            .iter()
            .any(|end| name.ends_with(&format!(".proof.zip{end}"))) =>
        {
            true
        }
        _ => {
            ARCHIVES.iter().any(|it| has_extension(path, it))
                && contains_proof(path).unwrap_or(true)
        }
    }
}

/// Returns those of the files that a job of these proofs has read or written.
pub fn files_of_jobs(proofs: &[PathBuf], files: &[PathBuf]) -> HashSet<PathBuf> {
    let mut index = FileIndex::of(files.to_vec());
    let proofs = proofs.iter().filter(|_| !files.is_empty()).flat_map(|it| proofs_in(it)).flatten();
    // A pack that is cut off at its start is not the empty output of a job.
    let blobs = proofs.flat_map(|it| [it.job().input, it.output()]).filter(|it| it.bytes > 0);
    blobs.flat_map(|blob| index.find(blob).to_vec()).collect()
}

impl ProofDirectory {
    /// Finds the proofs and the packs below `held.proof`.
    pub(crate) fn with_packs(held: &HeldFiles) -> anyhow::Result<Self> {
        let (mut found, top) = (Self::search(held)?, &held.proof);
        let inputs = found.inputs.canonicalize().ok();
        let sessions: HashSet<&Path> = found.proofs.iter().map(PathBuf::as_path).collect();
        let is_data = |path: &Path| {
            has_extension(path, "output")
                || sessions.contains(path)
                || path.is_dir() && path.canonicalize().ok() == inputs
        };
        let extracted = found.others.iter().filter(|file| file.ends_with("pack.json"));
        let extracted = extracted.filter_map(|manifest| manifest.parent());
        let mut packs: Vec<PathBuf> = extracted
            .chain(found.others.iter().map(PathBuf::as_path))
            .filter(|path| may_be_pack(path))
            .filter(|path| !path.ancestors().take_while(|it| it != top).any(is_data))
            .map(Path::to_owned)
            .collect();
        packs.sort();
        packs.dedup_by(|inner, outer| inner.starts_with(outer));
        let is_in = |packs: &[PathBuf], file: &Path| {
            file.ancestors().any(|above| packs.binary_search_by(|it| (**it).cmp(above)).is_ok())
        };
        found.proofs.retain(|proof| !is_in(&packs, proof));
        let of_jobs = files_of_jobs(&found.proofs, &packs);
        packs.retain(|pack| !of_jobs.contains(pack));
        found.others.retain(|file| !is_in(&packs, file));
        found.separate = packs;
        found.unless_empty(top)
    }
}
