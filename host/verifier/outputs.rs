//! Finds the user's files for the output of one job. That is a file, or the archive of a tree,
//! which the user has as a directory or as the files of a conversion.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use unicode_normalization::UnicodeNormalization as _;

use crate::evidence::{Evidence, EvidenceKind, HeldFiles, StepKind};
use crate::files::{has_digest, has_extension, is_same_path, is_system_path, siblings, walk};
use crate::job_parts::workload_of;
use compute_base::digest::Digest;
use compute_files::tree::HashWriter;
pub use compute_layout::is_tree;
use compute_layout::paths::normal_name;
use compute_layout::{MediaConverter, ResultLayout, split_texts};
use compute_media::output_names;
use compute_proof::SliceProof;
use compute_sandbox::ArchiveWriter;
use compute_sandbox::limits::Limits;

/// Most files among which those of a conversion are searched, without a rerun or its arguments.
const BESIDE_MAX: usize = 16;

/// Size of a tar block, at which each file begins, and of the two blocks that end an archive.
const BLOCK_BYTES: u64 = 512;
const END_BYTES: u64 = 2 * BLOCK_BYTES;

/// The digest of each file of a proven tree.
pub type TreeFiles = BTreeMap<PathBuf, Digest>;

/// The user's path for each name in a tree.
type TreePaths = BTreeMap<PathBuf, PathBuf>;

/// The user's files for the output of one job.
pub struct FoundOutputs<'a> {
    pub proof: &'a SliceProof,
    /// False if the user has named the files.
    pub are_beside: bool,
    pub tree: Option<TreeFiles>,
    pub files: Vec<(PathBuf, OutputPlace)>,
    /// Files that another conversion of the same source may have written.
    pub others: Vec<PathBuf>,
    layout: ResultLayout,
    converter: Option<MediaConverter>,
    /// The names in the tree of a conversion, if its arguments are known.
    names: Option<Vec<String>>,
}

/// The part of an output that a file must be.
pub enum OutputPlace {
    Whole,
    Directory,
    InTree(PathBuf),
    AnyInTree,
}

impl<'a> FoundOutputs<'a> {
    /// Returns `None` for the kinds of proofs that compare their outputs while they are read.
    /// `tree` comes from a rerun. Without one, a tree is known only if the user has all of it.
    pub fn of(evidence: &'a Evidence, held: &HeldFiles, tree: Option<TreeFiles>) -> Option<Self> {
        let last = evidence.jobs.last()?;
        let proof = &last.proof;
        let layout = ResultLayout::of_proof(&held.proof);
        let are_beside = match evidence.kind {
            EvidenceKind::Job { looks_beside } => looks_beside,
            _ if last.step == StepKind::Reduce && is_tree(proof) => {
                held.outputs == [layout.output()]
            }
            _ => return None,
        };
        let converter = MediaConverter::of(&proof.job().module).filter(|_| is_tree(proof));
        let args = evidence.texts.get(&proof.job().args).map(|args| split_texts(args.bytes()));
        let names = converter.zip(args).map(|(converter, args)| output_names(&args, converter));
        let (files, others) = (Vec::new(), Vec::new());
        let mut found =
            Self { proof, are_beside, tree: None, files, others, layout, converter, names };
        if is_tree(proof) {
            let mut places = held.outputs.iter().chain([&held.proof]);
            found.tree = tree.or_else(|| places.find_map(|place| found.restore(place)));
        }
        for path in &held.outputs {
            found.files.push((path.clone(), found.place_of(path)));
        }
        if are_beside && let Some(converter) = converter {
            found.add_converted(converter, &held.inputs);
        }
        Some(found)
    }

    fn place_of(&self, path: &Path) -> OutputPlace {
        if path.is_dir() {
            return OutputPlace::Directory;
        }
        let is_archive = || has_digest(path, self.proof.output().blake3).unwrap_or(true);
        if self.are_beside || !is_tree(self.proof) || is_archive() {
            return OutputPlace::Whole;
        }
        // A file with the name of one output must not have the content of another.
        let path = normal_path(path);
        let names = || self.tree.iter().flat_map(TreeFiles::keys);
        let converted = names().find(|name| {
            let own = self.layout.converted_by(self.proof.job(), &name.to_string_lossy());
            own.is_some_and(|own| normal_path(&own).file_name() == path.file_name())
        });
        let named = names().filter(|name| path.ends_with(normal_path(name)));
        let name = converted.or_else(|| named.max_by_key(|name| name.iter().count()));
        name.cloned().map_or(OutputPlace::AnyInTree, OutputPlace::InTree)
    }

    fn add_converted(&mut self, converter: MediaConverter, inputs: &[PathBuf]) {
        let mut likely = guess_files(&self.layout, converter);
        likely.retain(|_, path| !inputs.iter().any(|input| is_same_path(path, input)));
        let files = match (&self.tree, &self.names) {
            (Some(tree), _) => converted_files(&self.layout, converter, tree.keys()),
            (None, Some(names)) => converted_files(&self.layout, converter, names),
            (None, None) => likely.clone(),
        };
        self.others.extend(likely.into_values().filter(|it| files.values().all(|own| own != it)));
        self.files.extend(files.into_iter().map(|(name, path)| (path, OutputPlace::InTree(name))));
    }

    /// Returns the tree if all of it is at `place`, or beside it under the name of the proof.
    fn restore(&self, place: &Path) -> Option<TreeFiles> {
        let layout = ResultLayout::named(place.with_file_name(self.layout.stem().file_name()?));
        for top in [place, &layout.output()] {
            if let Ok(Some(tree)) = tree_at(self.proof, top) {
                return Some(tree);
            }
        }
        let converter = self.converter?;
        match &self.names {
            Some(names) => tree_of(self.proof, &converted_files(&layout, converter, names)).ok()?,
            None => search_subsets(self.proof, guess_files(&layout, converter)),
        }
    }
}

/// Returns the files in the places of a proof's whole output.
pub fn beside(proof: &SliceProof, held: &HeldFiles, args: &[u8]) -> Vec<PathBuf> {
    let layout = ResultLayout::of_proof(&held.proof);
    let (job, name) = (proof.job(), layout.stem());
    let has = |digest| has_digest(name, digest).unwrap_or(false);
    // `run` names a proof after its input, or else after its program.
    let is_program = || {
        ["wasm", "wat"].iter().any(|it| has_extension(name, it)) && job.input.bytes == 0
            || job.assets.iter().copied().any(has)
    };
    let is_of_run = || workload_of(job).is_none() && (layout.output().exists() || is_program());
    let is_input = || {
        let is_ambiguous = held.inputs.is_empty() || may_be_input(proof, &held.proof, name);
        held.inputs.iter().any(|input| is_same_path(name, input))
            || is_ambiguous && job.input != proof.output() && has(job.input.blake3)
    };
    let is_result = name.is_file() && name != held.proof && !is_of_run() && !is_input();
    let mut places = layout.places(proof, args);
    places.retain(|place| if place == name { is_result } else { place.symlink_metadata().is_ok() });
    places
}

/// Returns false for the place where `convert` and `infer` write. A copy of the input there must
/// not pass for the input itself.
pub fn may_be_input(proof: &SliceProof, proof_file: &Path, file: &Path) -> bool {
    let layout = ResultLayout::of_proof(proof_file);
    let writes_there = workload_of(proof.job()).is_some()
        && proof.outcome().is_done()
        && !is_tree(proof)
        && !layout.output().exists();
    !(writes_there && is_same_path(file, layout.stem()))
}

/// Returns a path as the names of a pack are compared.
pub fn normal_path(path: &Path) -> PathBuf {
    path.to_str().map_or_else(|| path.to_owned(), |text| normal_name(text).into())
}

/// Returns a path with decomposed accents (Unicode NFD), as macOS writes it.
fn decomposed(path: &Path) -> PathBuf {
    path.to_str().map_or_else(|| path.to_owned(), |text| text.nfd().collect::<String>().into())
}

/// The spellings that a proven name can have after its file was copied or packed.
const SPELLINGS: [fn(&Path) -> PathBuf; 3] = [Path::to_path_buf, normal_path, decomposed];

/// Returns the path of the proven file `name`, in the spelling that `directory` has.
pub fn held_path(directory: &Path, name: &Path) -> PathBuf {
    // The name `..\a` must not lead out of the directory.
    let is_inside = |name: &PathBuf| name.is_relative() && name.iter().all(|part| part != "..");
    let names = SPELLINGS.iter().map(|spell| spell(name)).filter(is_inside);
    let mut paths = names.map(|name| directory.join(name));
    paths.find(|path| path.symlink_metadata().is_ok()).unwrap_or_else(|| directory.join(name))
}

/// Returns the tree if a directory is the output, with or without the files of an operating system.
pub fn tree_at(proof: &SliceProof, top: &Path) -> anyhow::Result<Option<TreeFiles>> {
    let all = walk(top)?;
    let own = Vec::from_iter(all.iter().filter(|(name, _)| !is_system_path(name)).cloned());
    let mut tried = Vec::new();
    for entries in [own, all] {
        for spell in SPELLINGS {
            let paths: TreePaths =
                entries.iter().map(|(it, _)| (spell(it), top.join(it))).collect();
            if paths.len() == entries.len() && !tried.contains(&paths) {
                if let Some(tree) = tree_of(proof, &paths)? {
                    return Ok(Some(tree));
                }
                tried.push(paths);
            }
        }
    }
    Ok(None)
}

/// Returns the tree if the archive of these files and directories is the output.
fn tree_of(proof: &SliceProof, paths: &TreePaths) -> anyhow::Result<Option<TreeFiles>> {
    let time_s = proof.job().world.time_unix_ms / 1_000;
    let mut archive = ArchiveWriter::new(HashWriter::default(), time_s);
    let mut bytes_left = proof.output().bytes.min(Limits::MEMORY_BYTES_MAX);
    let mut tree = TreeFiles::new();
    for (name, path) in paths {
        let metadata = path.symlink_metadata()?;
        if metadata.is_dir() {
            archive.directory(name.as_os_str().as_encoded_bytes())?;
        } else if metadata.is_file() && metadata.len() <= bytes_left {
            bytes_left -= metadata.len();
            let content = fs::read(path)?;
            archive.file(name.as_os_str().as_encoded_bytes(), &content)?;
            tree.insert(name.clone(), Digest::of(&content));
        } else {
            return Ok(None);
        }
    }
    archive.end()?;
    Ok((archive.destination().0.finish() == proof.output().blake3).then_some(tree))
}

/// Returns those of a conversion's files that exist.
fn converted_files(
    layout: &ResultLayout,
    converter: MediaConverter,
    names: impl IntoIterator<Item = impl AsRef<Path>>,
) -> TreePaths {
    let directory = layout.stem().parent().unwrap_or(Path::new(""));
    let held = |name: &Path| {
        let path = layout.converted(converter, name.to_str()?);
        let path = held_path(directory, path.file_name()?.as_ref());
        path.symlink_metadata().is_ok().then(|| (name.to_owned(), path))
    };
    names.into_iter().filter_map(|name| held(name.as_ref())).collect()
}

/// Returns the files that any conversion of this source may have written.
fn guess_files(layout: &ResultLayout, converter: MediaConverter) -> TreePaths {
    let named = |path: PathBuf| Some((layout.guess_name(converter, &path)?.into(), path));
    siblings(layout.stem()).filter_map(named).collect()
}

/// Returns the tree if some of `files` are the output.
fn search_subsets(proof: &SliceProof, files: TreePaths) -> Option<TreeFiles> {
    let files = Vec::from_iter(files.into_iter().take(BESIDE_MAX));
    let length = |(_, path): &(_, PathBuf)| path.metadata().map_or(0, |it| it.len());
    let blocks = |file| BLOCK_BYTES + length(file).next_multiple_of(BLOCK_BYTES);
    let blocks: Vec<u64> = files.iter().map(blocks).collect();
    // Each bit of a set stands for a file. Their lengths leave few sets.
    let members = |set: u32| (0..files.len()).filter(move |index| set & 1 << index != 0);
    let bytes = |set| members(set).map(|index| blocks[index]).fold(END_BYTES, u64::saturating_add);
    (1..1_u32 << files.len())
        .filter(|set| bytes(*set) == proof.output().bytes)
        .map(|set| members(set).map(|index| files[index].clone()).collect())
        .find_map(|set| tree_of(proof, &set).ok()?)
}
