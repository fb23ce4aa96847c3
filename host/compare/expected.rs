//! `ExpectedResults`: files that stand in for a guest, such as those of `run --out`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use compute_base::node_files::read_up_to;
use compute_files::inputs::{InputFilter, WantedFiles, is_hidden, path_ends};
use compute_files::tree;
use compute_interface::exclude::is_system_file;
use compute_jobs::job::RunSettings;
use compute_proof::{JSON_BYTES_MAX, Job, SliceProof};
use compute_rerun::{ChangedFile, FileChange};
use compute_sandbox::digest::Digest;
use compute_sandbox::limits::Limits;
use compute_sandbox::{ArchiveContent, Asset, Outcome, OutputSource, read_archive, remark_on};

use crate::guest::{ComparedInput, DEFAULT_SEED};
use crate::result::{GuestResult, KnownFiles, PRINTED, ResultHash, written};
use crate::rules::Aspect;

/// No run has a longer output than a guest's whole memory.
const OUTPUT_BYTES_MAX: u64 = Limits::MEMORY_BYTES_MAX;

pub struct ExpectedResults {
    pub(crate) name: String,
    /// A directory, or the result of the only input.
    path: PathBuf,
    /// The files of the directory, by their path without its extension.
    by_stem: HashMap<PathBuf, Vec<PathBuf>>,
    /// Paths without an extension that several inputs have, such as `a` for `a.csv` and `a.json`.
    shared_stems: HashSet<PathBuf>,
    result_names: HashSet<PathBuf>,
}

impl ExpectedResults {
    /// `path` is `name`, or the copy of a pipe.
    pub fn open(
        name: &Path,
        path: &Path,
        inputs: &[ComparedInput],
        filter: &InputFilter,
    ) -> anyhow::Result<Self> {
        let result_names = inputs.iter().map(|input| input.result_name.clone()).collect();
        let inputs: HashSet<_> = inputs.iter().map(|input| &input.file.source).collect();
        let name = name.display().to_string();
        path.metadata().with_context(|| format!("cannot open --expected `{name}`"))?;
        let is_empty = path.read_dir().is_ok_and(|mut entries| entries.next().is_none());
        ensure!(!is_empty, "--expected `{name}` is empty; `node run --out` writes results");
        ensure!(
            path.is_dir() || inputs.len() == 1,
            "--expected `{name}` is one file, and there are several inputs; name a directory"
        );
        let mut by_stem: HashMap<_, Vec<_>> = HashMap::new();
        for file in filter.for_results().search(&[path.to_owned()], WantedFiles::All)?.files {
            by_stem.entry(file.source.with_extension("")).or_default().push(file.source);
        }
        let mut stems = HashSet::new();
        let mut shared_stems = HashSet::new();
        for input in inputs {
            shared_stems.extend(stems.replace(input.with_extension("")));
        }
        Ok(Self { name, path: path.to_owned(), by_stem, shared_stems, result_names })
    }

    pub fn files(&self) -> impl Iterator<Item = &Path> {
        self.by_stem.values().flatten().map(PathBuf::as_path)
    }

    /// Returns the results of no input: the other files with the extension of one that is used.
    pub(crate) fn unused(&self, inputs: &[ComparedInput]) -> BTreeSet<PathBuf> {
        let used: HashSet<_> = inputs.iter().filter_map(|input| self.find(input).ok()).collect();
        let extensions: HashSet<_> = used.iter().map(|path| path.extension()).collect();
        let mut unused = BTreeSet::from_iter(self.files().map(as_output));
        unused.retain(|path| {
            extensions.contains(&path.extension())
                && !path.ancestors().any(|it| used.contains(it))
                && !path.ancestors().take_while(|it| *it != self.path).any(is_hidden)
        });
        unused
    }

    /// Returns the names that the result of `input` may have, in the order of the search.
    fn names_of(&self, input: &ComparedInput) -> Vec<PathBuf> {
        let own = &input.result_name;
        let mirrored = (own.iter().count() > 1).then(|| own.clone());
        let is_free = |name: &PathBuf| name == own || !self.result_names.contains(name);
        mirrored.into_iter().chain(path_ends(&input.file.source)).filter(is_free).collect()
    }

    /// Returns the path of the output for `input`. An empty output with a proof has no file.
    fn find(&self, input: &ComparedInput) -> anyhow::Result<PathBuf> {
        if !self.path.is_dir() {
            return Ok(as_output(&self.path));
        }
        let source = &input.file.source;
        let itself = source.canonicalize().ok();
        let is_other = |path: &&PathBuf| path.exists() && path.canonicalize().ok() != itself;
        for name in self.names_of(input) {
            let path = self.path.join(name);
            let output = path.with_added_extension("output");
            if output.exists() || path.with_added_extension("proof").exists() {
                let plain = path.with_added_extension("expected");
                ensure!(
                    !plain.exists(),
                    "both `{}` and the files of `run` beside it could be the result; remove one",
                    plain.display()
                );
                return Ok(output);
            }
            let with_stem = |stem: &Path| self.by_stem.get(stem).map_or(&[][..], Vec::as_slice);
            // `x.csv.out`, `x.csv` and `x.out`.
            let same_name = std::slice::from_ref(&path);
            let is_shared = self.shared_stems.contains(&source.with_extension(""));
            let same_stem = if is_shared { &[] } else { with_stem(&path.with_extension("")) };
            for found in [with_stem(&path), same_name, same_stem] {
                match found.iter().filter(is_other).collect::<Vec<_>>()[..] {
                    [] => {}
                    [only] => return Ok(only.clone()),
                    [one, other, ..] => bail!(
                        "both `{}` and `{}` could be the result; rename one to `{}`",
                        one.display(),
                        other.display(),
                        output.display()
                    ),
                }
            }
        }
        bail!(
            "there is no result for this input alone; add `NAME.output`, as `node run --out` does"
        )
    }

    /// Reads the result for `input`. Without a proof, it is that of a guest that has succeeded.
    pub(crate) fn read(
        &self,
        input: &ComparedInput,
        job: &RunSettings,
        compared: &[Aspect],
    ) -> anyhow::Result<GuestResult> {
        let path = self.find(input)?;
        let proof = proof_beside(&path)?;
        let mut result = GuestResult {
            hash: ResultHash::Unknown,
            log: format!("read from `{}`", path.display()).into_bytes(),
            ..GuestResult::of_claim(Outcome::Done, Digest::of(b""), None)
        };
        if path.is_dir() {
            result.files = files_below(&path)?;
            result.output = result.files.remove(PRINTED);
            result.known_files = KnownFiles::OutputTree;
        } else if path.exists() || proof.as_ref().is_none_or(|proof| proof.output().bytes > 0) {
            let bytes = read_up_to(&path, OUTPUT_BYTES_MAX);
            result.output = Some(written(bytes.with_context(|| unreadable(&path))?));
        }
        if let Some(proof) = &proof {
            add_claim(&mut result, proof)?;
            if !is_proven(&path, &result, proof)? {
                result.is_edited = true;
                result.hash = ResultHash::Unknown;
                result.gas = None;
            }
            add_job(&mut result, proof.job(), job)?;
        }
        let is_known = |aspect: &Aspect| result.records(*aspect);
        let wanted = Aspect::list(compared);
        ensure!(compared.iter().any(is_known), "it does not record the {wanted}; change --only");
        Ok(result)
    }
}

/// Returns the path of the output for that of a proof, and any other path as it is.
fn as_output(path: &Path) -> PathBuf {
    let is_proof = path.extension() == Some("proof".as_ref());
    if is_proof { path.with_extension("output") } else { path.to_owned() }
}

fn unreadable(path: &Path) -> String {
    format!("cannot read `{}`", path.display())
}

fn proof_beside(output: &Path) -> anyhow::Result<Option<SliceProof>> {
    let path = output.with_extension("proof");
    if !path.exists() {
        return Ok(None);
    }
    let read = || anyhow::Ok(SliceProof::read(&read_up_to(&path, JSON_BYTES_MAX as u64)?)?);
    read().map(Some).with_context(|| unreadable(&path))
}

fn is_proven(path: &Path, result: &GuestResult, proof: &SliceProof) -> anyhow::Result<bool> {
    let proven = proof.output().blake3;
    if !path.is_dir() {
        return Ok(result.output_digest() == Some(proven));
    }
    let time_s = proof.job().world.time_unix_ms / 1_000;
    let digest = |skips| tree::digest_of_output(vec![(Vec::new(), path.to_owned())], time_s, skips);
    Ok(digest(|_| false)? == proven || digest(is_system_file)? == proven)
}

fn add_claim(result: &mut GuestResult, proof: &SliceProof) -> anyhow::Result<()> {
    let outcome = proof.outcome();
    let is_stopped = remark_on(outcome, &Limits::DEFAULT).is_some();
    ensure!(!is_stopped, "{outcome}; repeat that run with a higher limit");
    result.outcome = outcome;
    result.input = Some(proof.job().input.blake3);
    result.gas = Some(proof.claim().gas());
    result.hash = ResultHash::of_claim(proof.proof(), proof.output().blake3);
    Ok(())
}

/// Notes the options in which the proof's job differs from the guests', because these may explain a
/// difference.
fn add_job(result: &mut GuestResult, proven: &Job, given: &RunSettings) -> anyhow::Result<()> {
    let world = &proven.world;
    // A runtime has standard output in its tree, if the script has printed anything.
    if world.has_script() {
        result.output.get_or_insert_with(|| written(Vec::new()));
    }
    let source: OutputSource = world.output.parse()?;
    if source != OutputSource::Stdout
        && !matches!(result.outcome, Outcome::Done | Outcome::Failed(_))
    {
        // A guest that traps delivers no file.
        result.output = None;
    }
    let is_comparable = match source {
        OutputSource::Tree => given.world.output == OutputSource::Tree || world.has_script(),
        OutputSource::Stdout => {
            given.world.output != OutputSource::Tree || given.assets.iter().any(Asset::is_script)
        }
        OutputSource::File(_) => matches!(given.world.output, OutputSource::File(_)),
        OutputSource::Changes => {
            anyhow::bail!(
                "its job had `--output-from changes`; save the result without that option"
            )
        }
    };
    ensure!(is_comparable, "its job had `--output-from {}`; use that option", world.output);
    let seed = world.seed.map_or_else(|| "no --seed".to_owned(), |seed| format!("--seed {seed}"));
    let options = [
        (&*seed, world.seed != Some(given.world.seed.unwrap_or(DEFAULT_SEED))),
        ("another --time", world.time_unix_ms != given.world.time_unix_ms),
        ("other arguments", proven.args != Digest::of(&given.args)),
    ];
    for (option, differs) in options {
        if differs {
            result.log.extend(format!("\nits job had {option}").bytes());
        }
    }
    Ok(())
}

/// Returns the files and empty directories of an output tree, by their paths in a guest.
fn files_below(directory: &Path) -> anyhow::Result<BTreeMap<String, ChangedFile>> {
    let archive = tree::read_output(directory)?;
    let in_guest =
        |path: &[u8]| format!("/out/{}", String::from_utf8_lossy(path).trim_end_matches('/'));
    let mut files = BTreeMap::new();
    read_archive(&archive, |entry| {
        let file = match entry.content {
            ArchiveContent::File(range) => written(archive[range].to_vec()),
            ArchiveContent::Directory => {
                ChangedFile { change: FileChange::Directory, ..written(Vec::new()) }
            }
            ArchiveContent::Link(to) => ChangedFile { change: FileChange::Link, ..written(to) },
            ArchiveContent::SameFile(first) => {
                files.get(&in_guest(&first)).cloned().context("a hard link has no target")?
            }
        };
        let path = in_guest(&entry.path);
        if let Some((parent, _)) = path.rsplit_once('/') {
            files.remove(parent);
        }
        files.insert(path, file);
        anyhow::Ok(())
    })?;
    Ok(files)
}
