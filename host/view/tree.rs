//! Outputs that are trees of files. A proof signs the digest of their tar archive.

use std::collections::BTreeMap;

use compute_primitives::digest::Digest;
use compute_proof::SliceProof;
use compute_world::world::{ArchiveContent, ArchiveError, ArchiveWriter, read_archive};

/// Returns the paths and contents of the files of an output, unless the archive is damaged.
pub fn tree_files(archive: &[u8]) -> Option<Vec<(String, &[u8])>> {
    let mut files = Vec::new();
    let read = read_archive::<ArchiveError>(archive, |entry| {
        if let ArchiveContent::File(part) = entry.content {
            files.push((String::from_utf8_lossy(&entry.path).into_owned(), &archive[part]));
        }
        Ok(())
    });
    read.ok().map(|()| files)
}

/// Returns whether exactly these files are the signed output. The path of an empty directory ends
/// with a slash.
pub fn is_signed_tree(proof: &SliceProof, files: &BTreeMap<String, &[u8]>) -> bool {
    // The sandbox orders each directory by name.
    let mut files = Vec::from_iter(files);
    files.sort_by(|one, other| one.0.split('/').cmp(other.0.split('/')));
    let mut archive = ArchiveWriter::new(Vec::new(), proof.job().world.time_unix_ms / 1_000);
    let mut previous = "";
    let written = files.into_iter().try_for_each(|(path, bytes)| {
        for (end, _) in path.match_indices('/') {
            if archive.destination().len() as u64 > proof.output().bytes {
                return Err(std::io::ErrorKind::FileTooLarge.into());
            }
            if !previous.starts_with(&path[..=end]) {
                archive.directory(&path.as_bytes()[..end])?;
            }
        }
        previous = path;
        if path.ends_with('/') { Ok(()) } else { archive.file(path.as_bytes(), bytes) }
    });
    written.and_then(|()| archive.end()).is_ok()
        && Digest::of(archive.destination()) == proof.output().blake3
}
