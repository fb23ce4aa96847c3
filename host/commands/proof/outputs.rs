//! Files of the buyer, compared with the output of a proof: it is one file, or an archive of
//! several, which the buyer has as files.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use compute_base::digest::Digest;
use compute_base::storage::digest_of;
use compute_proof::SliceProof;
use compute_sandbox::{ArchiveWriter, OutputSource};

/// Most files that are compared with one archive.
const FILES_MAX: usize = 10_000;

/// Most files among which the new ones of a conversion are searched.
const BESIDE_MAX: usize = 16;

/// Size of a tar block, at which each file begins, and of the two blocks that end an archive.
const BLOCK_BYTES: u64 = 512;
const END_BYTES: u64 = 2 * BLOCK_BYTES;

/// Whether a file is what a program wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    Yes,
    No,
    /// The output is several files, and the others are not there. Only a run can tell.
    Unknown,
}

/// Returns the digest of a file.
pub fn digest_at(path: &Path) -> anyhow::Result<Digest> {
    let found = File::open(path).and_then(|mut file| digest_of(&mut file));
    found.with_context(|| format!("cannot read `{}`", path.display()))
}

/// Compares each of `paths` with the output of the proof in `proof_file`.
pub fn compare(
    proof: &SliceProof,
    proof_file: &Path,
    paths: &[PathBuf],
) -> anyhow::Result<Vec<Fit>> {
    let claimed = proof.output().blake3;
    let fits = |is_so: bool| if is_so { Fit::Yes } else { Fit::No };
    if proof.job().world.output != OutputSource::Tree.to_string() {
        return paths.iter().map(|path| Ok(fits(digest_at(path)? == claimed))).collect();
    }
    let mut places = paths.iter().map(PathBuf::as_path).chain([proof_file]);
    let parts = places.find_map(|place| OutputTree::beside(place, proof_file, proof));
    let parts: Option<Vec<Digest>> = parts.map(|tree| tree.parts()).transpose()?;
    let compared = |path: &PathBuf| {
        if path.is_dir() {
            let whole = OutputTree::of_directory(path).and_then(|tree| tree.digest(proof));
            let whole = whole.with_context(|| format!("cannot read `{}`", path.display()))?;
            return Ok(fits(whole == claimed));
        }
        let digest = digest_at(path)?;
        Ok(match &parts {
            _ if digest == claimed => Fit::Yes,
            Some(parts) => fits(parts.contains(&digest)),
            None => Fit::Unknown,
        })
    };
    paths.iter().map(compared).collect()
}

/// Returns the file in the place of a proof's output, if it has other bytes. For `NAME.proof`,
/// `run` writes `NAME.output`, and `convert` and `infer` write `NAME`.
pub fn false_output_beside(
    proof: &SliceProof,
    proof_file: &Path,
) -> anyhow::Result<Option<PathBuf>> {
    let has_output = proof.outcome().is_done() && proof_file.extension() == Some("proof".as_ref());
    let places = ["output", ""].map(|extension| proof_file.with_extension(extension));
    let found = places.into_iter().find(|place| place.exists());
    let Some(file) = found.filter(|file| has_output && file.is_file()) else { return Ok(None) };
    let is_false = compare(proof, proof_file, std::slice::from_ref(&file))? == [Fit::No]
        && digest_at(&file)? != proof.job().input.blake3;
    Ok(is_false.then_some(file))
}

/// Files as an archive has them: the path in it, and the file; `None` for a directory.
pub struct OutputTree(Vec<(Vec<u8>, Option<PathBuf>)>);

impl OutputTree {
    /// Returns the files that make up the output of a proof, if they are in the directory of
    /// `place`: as `run --out` has written them, or as the new files of a conversion.
    pub fn beside(place: &Path, proof_file: &Path, proof: &SliceProof) -> Option<Self> {
        let directory = place.parent().unwrap_or(Path::new(""));
        let stem = proof_file.file_stem()?;
        let written = directory.join(stem).with_added_extension("output");
        let is_output =
            |tree: &Self| tree.digest(proof).is_ok_and(|it| it == proof.output().blake3);
        let written = written.is_dir().then(|| Self::of_directory(&written).ok()).flatten();
        written.filter(is_output).or_else(|| {
            let mut files = new_files(directory, stem).ok()?;
            files.truncate(BESIDE_MAX);
            let blocks = |bytes: u64| BLOCK_BYTES + bytes.next_multiple_of(BLOCK_BYTES);
            // Each bit of a set stands for a file. Their lengths leave few sets.
            let chosen = |set: u32| {
                let files = files.iter().enumerate();
                files.filter(move |(index, _)| set & 1 << index != 0).map(|(_, file)| file)
            };
            let sets = (1..1_u32 << files.len()).filter(|set| {
                let bytes: u64 = chosen(*set).map(|(_, _, bytes)| blocks(*bytes)).sum();
                bytes + END_BYTES == proof.output().bytes
            });
            let tree = |set| {
                Self(
                    chosen(set).map(|(name, path, _)| (name.clone(), Some(path.clone()))).collect(),
                )
            };
            sets.map(tree).find(is_output)
        })
    }

    fn of_directory(top: &Path) -> io::Result<Self> {
        let (mut found, mut waiting) = (Vec::new(), vec![PathBuf::new()]);
        while let Some(directory) = waiting.pop() {
            for entry in fs::read_dir(top.join(&directory))? {
                let entry = entry?;
                let (path, kind) = (directory.join(entry.file_name()), entry.file_type()?);
                if found.len() == FILES_MAX {
                    return Err(io::Error::other("it has too many files to compare them"));
                }
                let name = path.as_os_str().as_bytes().to_owned();
                if kind.is_dir() {
                    found.push((name, None));
                    waiting.push(path);
                } else if kind.is_file() {
                    found.push((name, Some(entry.path())));
                }
            }
        }
        Ok(Self(found))
    }

    /// Returns the paths of the files.
    pub fn files(&self) -> impl Iterator<Item = &Path> {
        self.0.iter().filter_map(|(_, file)| file.as_deref())
    }

    fn parts(&self) -> anyhow::Result<Vec<Digest>> {
        self.files().map(digest_at).collect()
    }

    /// Returns the digest of the archive that the program's world makes of these files: each
    /// directory in the order of its names, with the time at which the program started.
    fn digest(&self, proof: &SliceProof) -> io::Result<Digest> {
        let mut items: Vec<_> = self.0.iter().collect();
        // A directory comes right before what it has.
        items.sort_by_cached_key(|(path, _)| {
            path.split(|byte| *byte == b'/').map(<[u8]>::to_vec).collect::<Vec<_>>()
        });
        let time_s = proof.job().world.time_unix_ms / 1_000;
        let mut archive = ArchiveWriter::new(Vec::new(), time_s);
        for (path, file) in items {
            match file {
                None => archive.directory(path)?,
                Some(file) => {
                    let written = archive.destination().len() as u64;
                    if written + fs::metadata(file)?.len() > proof.output().bytes {
                        return Err(io::Error::other("the files are longer than the output"));
                    }
                    archive.file(path, &fs::read(file)?)?;
                }
            }
        }
        archive.end()?;
        Ok(Digest::of(archive.destination()))
    }
}

/// Returns the files in a directory that can be new ones of a conversion, whose names share `stem`:
/// the name that the converter gave to each, its path and its length.
fn new_files(directory: &Path, stem: &OsStr) -> io::Result<Vec<(Vec<u8>, PathBuf, u64)>> {
    let directory = if directory == Path::new("") { Path::new(".") } else { directory };
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        let Some(rest) = name.as_bytes().strip_prefix(stem.as_bytes()) else { continue };
        let metadata = entry.metadata()?;
        if let (Some(name), true) = (given_name(rest), metadata.is_file()) {
            found.push((name, entry.path(), metadata.len()));
        }
    }
    found.sort();
    Ok(found)
}

/// Returns the name that the converter gave to a file, of which the user's file has `rest` behind
/// the name of the original: `-small.webp` was `small.webp`, and `-800.webp` was
/// `picture-800.webp`.
fn given_name(rest: &[u8]) -> Option<Vec<u8>> {
    let end = rest.rsplit(|byte| *byte == b'.').next()?;
    let noun: &[u8] = match end {
        b"wav" | b"flac" | b"opus" => b"sound",
        b"jpg" | b"png" | b"webp" | b"avif" => b"picture",
        _ => return None,
    };
    let own = rest.strip_prefix(b"-");
    let is_size = |name: &[u8]| {
        let size = &name[..name.len() - end.len() - 1];
        size.iter().all(|byte| byte.is_ascii_digit() || *byte == b'x')
    };
    match own {
        Some(name) if name.len() > end.len() && !is_size(name) => Some(name.to_owned()),
        None if !rest.starts_with(b".") => None,
        _ => Some([noun, rest].concat()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_new_files_are_those_of_the_converter() {
        for (rest, given) in [
            (".webp", Some("picture.webp")),
            (".opus", Some("sound.opus")),
            ("-small.webp", Some("small.webp")),
            ("-800.webp", Some("picture-800.webp")),
            ("-300x200.jpg", Some("picture-300x200.jpg")),
            ("-x200.jpg", Some("picture-x200.jpg")),
            ("2.webp", None),
            (".proof", None),
            ("", None),
        ] {
            assert_eq!(given_name(rest.as_bytes()).as_deref(), given.map(str::as_bytes), "{rest}");
        }
    }
}
