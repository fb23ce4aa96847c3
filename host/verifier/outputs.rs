//! Compares the user's files with the output of one job. That is a file, or the archive of a tree,
//! which the user has as a directory or as the files of a conversion.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use crate::evidence::HeldFiles;
use crate::files::{
    blob_at, changed_accents, has_digest, has_extension, is_same_path, is_system_path,
    normal_forms, siblings, stem_of, walk,
};
use crate::job_parts::workload_of;
use crate::report::{CheckedPart, PartRole, PartStatus, fault};
use compute_base::digest::Digest;
use compute_batch::files::is_of_system;
use compute_batch::tree::digest_of_output;
use compute_media::format_of;
use compute_proof::SliceProof;
use compute_sandbox::OutputSource;
use compute_slices::verdict::Verdict;

/// Most files among which those of a conversion are searched without a rerun.
const BESIDE_MAX: usize = 16;

/// Size of a tar block, at which each file begins, and of the two blocks that end an archive.
const BLOCK_BYTES: u64 = 512;
const END_BYTES: u64 = 2 * BLOCK_BYTES;

/// The digest of each file of a proven tree.
pub type TreeFiles = BTreeMap<PathBuf, Digest>;

/// Returns what is in the places of a proof's output. For `NAME.proof`, `run` writes `NAME.output`
/// and for a converter also `NAME.FORMAT`; `convert` and `infer` write `NAME`.
pub fn beside(proof: &SliceProof, held: &HeldFiles, args: &[u8]) -> Vec<PathBuf> {
    let (job, name) = (proof.job(), stem_of(&held.proof));
    let output = name.with_added_extension("output");
    let has = |digest| has_digest(&name, digest).unwrap_or(false);
    // `run` names a proof after its input, or else after its program.
    let is_program = || {
        ["wasm", "wat"].iter().any(|it| has_extension(&name, it)) && job.input.bytes == 0
            || job.assets.iter().copied().any(has)
    };
    let is_of_run = || workload_of(job).is_none() && (output.exists() || is_program());
    let is_input = || {
        let is_ambiguous = held.inputs.is_empty() || may_be_input(proof, &held.proof, &name);
        held.inputs.iter().any(|input| is_same_path(&name, input))
            || is_ambiguous && job.input != proof.output() && has(job.input.blake3)
    };
    let is_result = name.is_file() && name != held.proof && !is_of_run() && !is_input();
    let format = format_of(&String::from_utf8_lossy(args));
    let is_format = !format.is_empty() && format.chars().all(char::is_alphanumeric);
    let has_format = is_format && is_conversion(proof) && !is_tree(proof);
    let with_format = has_format.then(|| name.with_added_extension(format));
    let places = [Some(output), with_format, is_result.then_some(name)].into_iter().flatten();
    places.filter(|place| place.symlink_metadata().is_ok()).collect()
}

/// Returns false for the place where `convert` and `infer` write. A copy of the input there must
/// not pass for the input itself.
pub fn may_be_input(proof: &SliceProof, proof_file: &Path, file: &Path) -> bool {
    let name = stem_of(proof_file);
    let writes_there = workload_of(proof.job()).is_some()
        && proof.outcome().is_done()
        && !is_tree(proof)
        && !name.with_added_extension("output").exists();
    !(writes_there && is_same_path(file, &name))
}

pub fn is_tree(proof: &SliceProof) -> bool {
    proof.job().world.output == OutputSource::Tree.to_string() && proof.output().bytes > 0
}

fn is_conversion(proof: &SliceProof) -> bool {
    workload_of(proof.job()).is_some_and(|workload| workload.conventions.file_per_argument)
}

/// The comparison of the user's files with the output of one job.
pub struct OutputCheck<'a> {
    proof: &'a SliceProof,
    looks_beside: bool,
    /// Whether a rerun has confirmed the claim.
    is_true: bool,
    tree: Option<TreeFiles>,
    /// The files of the tree that the user has.
    seen: BTreeSet<PathBuf>,
    parts: Vec<CheckedPart>,
}

impl<'a> OutputCheck<'a> {
    /// `tree` comes from a rerun. Without one, a tree is known only if the user has all of it.
    pub fn run(
        proof: &'a SliceProof,
        held: &HeldFiles,
        looks_beside: bool,
        is_true: bool,
        tree: Option<TreeFiles>,
    ) -> Vec<CheckedPart> {
        let name = stem_of(&held.proof);
        let restore = || {
            let mut places = held.outputs.iter().chain([&held.proof]);
            places.find_map(|place| restore(proof, place, name.file_name()?))
        };
        let tree = is_tree(proof).then(|| tree.or_else(restore)).flatten();
        let (seen, parts) = Default::default();
        let mut check = Self { proof, looks_beside, is_true, tree, seen, parts };
        for path in &held.outputs {
            let verdict =
                if path.is_dir() { check.directory(path) } else { check.file(path, &name) };
            check.add(path, verdict);
        }
        if looks_beside && is_tree(proof) && is_conversion(proof) {
            check.converted_files(&name, &held.inputs);
        }
        check.end()
    }

    fn add(&mut self, path: &Path, verdict: anyhow::Result<Verdict>) {
        let verdict = verdict.unwrap_or_else(fault);
        self.parts.push(CheckedPart::of_file(PartRole::Output, path, verdict));
    }

    fn verdict(&self, path: &Path, matches: bool) -> Verdict {
        let path = path.display();
        Verdict::Disagree(match (self.is_true, self.looks_beside) {
            _ if matches => return Verdict::Agree,
            (true, true) => format!("the proof is true, but `{path}` beside it is not its output"),
            (false, true) => format!("`{path}` beside the proof is not its output"),
            (_, false) => format!("`{path}` is not what the program has written"),
        })
    }

    /// Compares a file with the whole output, or with one file of the tree.
    fn file(&mut self, path: &Path, stem: &Path) -> anyhow::Result<Verdict> {
        let is_whole = has_digest(path, self.proof.output().blake3)?;
        if is_whole || self.looks_beside || !is_tree(self.proof) {
            self.seen.extend(self.tree.iter().flat_map(TreeFiles::keys).cloned());
            return Ok(self.verdict(path, is_whole));
        }
        let Some(tree) = &self.tree else { return Ok(needs_rerun(path)) };
        // A file with the name of one output must not have the content of another.
        let is_named = |name: &&PathBuf| {
            path.ends_with(name) || converted(stem, name).file_name() == path.file_name()
        };
        let digest = blob_at(path)?.blake3;
        let named = tree.keys().filter(is_named).max_by_key(|name| name.iter().count());
        let name = named.or_else(|| tree.keys().find(|name| tree[*name] == digest));
        self.seen.extend(name.cloned());
        Ok(self.verdict(path, name.is_some_and(|name| tree[name] == digest)))
    }

    /// Compares each file below `top`, and returns the verdict on the directory as a whole.
    fn directory(&mut self, top: &Path) -> anyhow::Result<Verdict> {
        let entries = walk(top)?;
        let is_whole = is_directory_of(self.proof, top)?;
        let Some(mut missing) = self.tree.clone() else {
            return Ok(self.verdict(top, entries.is_empty() && self.proof.output().bytes == 0));
        };
        self.seen.extend(missing.keys().cloned());
        let mut renamed = None;
        for (mut name, kind) in entries.into_iter().filter(|(_, kind)| !kind.is_dir()) {
            let path = top.join(&name);
            if !missing.contains_key(&name)
                && let Some(proven) =
                    normal_forms(&name).iter().find(|it| missing.contains_key(*it))
            {
                name.clone_from(proven);
                renamed = Some(changed_accents(&path));
            }
            let matches = match missing.remove(&name) {
                None if is_system_path(&name) => {
                    self.parts.push(CheckedPart::uncovered(&path, PartStatus::Skipped));
                    continue;
                }
                Some(digest) if kind.is_file() => has_digest(&path, digest),
                _ => Ok(false),
            };
            self.add(&path, matches.map(|matches| self.verdict(&path, matches)));
        }
        let is_refuted = self.parts.iter().any(|part| part.status == PartStatus::Refuted);
        Ok(match (missing.keys().next(), top.display()) {
            (Some(name), top) => {
                Verdict::Disagree(format!("`{top}` lacks the output `{}`", name.display()))
            }
            _ if is_whole || is_refuted => self.verdict(top, is_whole),
            (None, top) => Verdict::NotComparable(renamed.unwrap_or_else(|| {
                format!("`{top}` has the proven files, but an empty directory is added or missing")
            })),
        })
    }

    fn converted_files(&mut self, stem: &Path, inputs: &[PathBuf]) {
        let mut others: Vec<PathBuf> = candidates(stem).into_iter().map(|(_, it)| it).collect();
        others.retain(|path| !inputs.iter().any(|input| is_same_path(path, input)));
        let Some(tree) = self.tree.clone() else {
            return others.iter().for_each(|path| self.add(path, Ok(needs_rerun(path))));
        };
        for (name, digest) in tree {
            let path = converted(stem, &name);
            if path.symlink_metadata().is_ok() {
                self.add(&path, has_digest(&path, digest).map(|it| self.verdict(&path, it)));
                self.seen.insert(name);
                others.retain(|other| *other != path);
            }
        }
        self.parts.extend(others.iter().map(|it| CheckedPart::uncovered(it, PartStatus::Skipped)));
    }

    /// Lists the outputs that the user does not have.
    fn end(mut self) -> Vec<CheckedPart> {
        if !self.parts.iter().any(|part| part.role == PartRole::Output) {
            self.parts.push(none_held(self.proof.output().bytes));
            return self.parts;
        }
        let names = self.tree.iter().flat_map(TreeFiles::keys);
        for name in names.filter(|name| !self.seen.contains(*name)) {
            let why = format!("the output `{}` is not here", name.display());
            self.parts.push(CheckedPart::new(PartRole::Output, PartStatus::Absent, why));
        }
        self.parts
    }
}

/// Returns the status of an output of `bytes`, of which the user has no file.
pub fn none_held(bytes: u64) -> CheckedPart {
    let (status, detail) = match bytes {
        0 => (PartStatus::Confirmed, "there is none"),
        _ => (PartStatus::Absent, "no output is beside the proof; name it by --output"),
    };
    CheckedPart::new(PartRole::Output, status, detail)
}

fn needs_rerun(path: &Path) -> Verdict {
    Verdict::Unverifiable(format!(
        "`{}` is one of several outputs, of which one is changed or missing; `node verify` on its \
        default engine tells which",
        path.display()
    ))
}

/// Returns whether a directory is the output, with or without the files of an operating system.
fn is_directory_of(proof: &SliceProof, top: &Path) -> anyhow::Result<bool> {
    let mut bytes = 0_u64;
    for (name, kind) in walk(top)?.iter().filter(|(name, _)| !is_system_path(name)) {
        let length = if kind.is_file() { top.join(name).metadata()?.len() } else { u64::MAX };
        bytes = bytes.saturating_add(if kind.is_dir() { 0 } else { length });
    }
    // With the slash, a link to the directory is followed.
    let matches = |skips| is_archive_of(proof, vec![(Vec::new(), top.join(""))], skips);
    Ok(bytes < proof.output().bytes && (matches(is_of_system)? || matches(|_| false)?))
}

fn is_archive_of(
    proof: &SliceProof,
    files: Vec<(Vec<u8>, PathBuf)>,
    skips: fn(&OsStr) -> bool,
) -> std::io::Result<bool> {
    let time_s = proof.job().world.time_unix_ms / 1_000;
    Ok(digest_of_output(files, time_s, skips)? == proof.output().blake3)
}

/// Returns the tree of a proof if all of it is at `place`, or beside it under the name `stem`.
fn restore(proof: &SliceProof, place: &Path, stem: &OsStr) -> Option<TreeFiles> {
    let stem = place.with_file_name(stem);
    let hashed = |name: PathBuf, path: &Path| Some((name, blob_at(path).ok()?.blake3));
    let is_whole = |top: &&Path| is_directory_of(proof, top).unwrap_or(false);
    if let Some(top) = [place, &stem.with_added_extension("output")].into_iter().find(is_whole) {
        let has_all = is_archive_of(proof, vec![(Vec::new(), top.join(""))], |_| false).ok()?;
        let mut entries = walk(top).ok()?;
        entries.retain(|(name, kind)| kind.is_file() && (has_all || !is_system_path(name)));
        return entries.iter().map(|(name, _)| hashed(name.clone(), &top.join(name))).collect();
    }
    let mut files = candidates(&stem);
    files.truncate(BESIDE_MAX);
    let length = |(_, path): &(_, PathBuf)| path.metadata().map_or(0, |it| it.len());
    let blocks = |file| BLOCK_BYTES + length(file).next_multiple_of(BLOCK_BYTES);
    let blocks: Vec<u64> = files.iter().map(blocks).collect();
    // Each bit of a set stands for a file. Their lengths leave few sets.
    let members = |set: u32| (0..files.len()).filter(move |index| set & 1 << index != 0);
    let bytes = |set| members(set).map(|index| blocks[index]).fold(END_BYTES, u64::saturating_add);
    let found = (1..1_u32 << files.len())
        .filter(|set| bytes(*set) == proof.output().bytes)
        .map(|set| members(set).map(|index| files[index].clone()).collect::<Vec<_>>())
        .find(|set| is_archive_of(proof, set.clone(), |_| false).unwrap_or(false))?;
    found.iter().map(|(name, path)| hashed(OsStr::from_bytes(name).into(), path)).collect()
}

/// Returns the files that a conversion of `stem` may have written, with their names in its output.
fn candidates(stem: &Path) -> Vec<(Vec<u8>, PathBuf)> {
    let named = |path: PathBuf| {
        let rest = path.file_name()?.as_bytes().strip_prefix(stem.file_name()?.as_bytes())?;
        Some((given_name(rest)?, path))
    };
    let mut found: Vec<_> = siblings(stem).filter_map(named).collect();
    found.sort();
    found
}

/// Returns the path to which `convert` writes a file of its output.
fn converted(stem: &Path, name: &Path) -> PathBuf {
    let name = name.to_string_lossy();
    let rest = ["picture", "sound"].iter().find_map(|noun| name.strip_prefix(noun));
    let mut path = stem.as_os_str().to_owned();
    path.push(rest.map_or_else(|| format!("-{name}"), str::to_owned));
    path.into()
}

/// Returns the name that the converter gave to a file, of which the user's file has `rest` behind
/// the name of the original: `-small.webp` was `small.webp`, and `-800.webp` was
/// `picture-800.webp`.
fn given_name(rest: &[u8]) -> Option<Vec<u8>> {
    let end = rest.rsplit(|byte| *byte == b'.').next()?;
    let noun: &[u8] = match end {
        b"wav" | b"flac" | b"opus" => b"sound",
        b"jpg" | b"jpeg" | b"png" | b"webp" | b"avif" => b"picture",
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
