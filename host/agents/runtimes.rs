//! `Runtimes`: modules with a root tree, named together and pinned by their digests.
//!
//! `NAME.json` is the record of a runtime, and `DIGEST.tar` a root tree. Commands replace these
//! files atomically, and the node reads a record for each request.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::python_data::{ARGUMENT, NAME, VERSIONS, Version};
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;
use compute_jobs::job::{Asset, MappedTrees};
use compute_jobs::modules::ModuleName;
use compute_proof::Job;
use compute_runner::batch::{BatchAsset, StoredAssets};
use compute_sandbox::ROOT_TREE;

/// Longest record: more than a command line can have.
const RECORD_BYTES_MAX: u64 = 16 << 20;

/// An interpreter with its files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Runtime)]
pub struct StoredRuntime {
    /// Digest of the stored module.
    #[schema(value_type = String)]
    pub module: Digest,
    /// Digest of the root tree.
    #[schema(value_type = String)]
    pub root: Digest,
    /// The first arguments of each job.
    pub args: Vec<String>,
    /// The packages, as a model is told.
    pub packages: Vec<String>,
    /// The version of the heads of its steps; 2 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step_version: Option<u32>,
}

impl StoredRuntime {
    pub fn of(version: &Version) -> Self {
        Self {
            module: version.module(),
            root: version.root(),
            args: vec![ARGUMENT.to_owned()],
            packages: version.packages.iter().map(|name| (*name).to_owned()).collect(),
            step_version: version.step_version,
        }
    }

    /// Returns the version of `python-data` that this runtime is, or has added packages to.
    pub fn version(&self) -> Option<&'static Version> {
        Version::of_module(&self.module)
    }

    /// Returns the advice to update, if there is a newer version.
    pub fn update_hint(&self) -> Option<String> {
        let version = self.version()?;
        let wheels = match self.root == version.root() {
            true => "",
            false => ", to which `node runtime add` must add your wheels again",
        };
        Some(format!(
            "this runtime has the interpreter of {}, where {}; `node module get {NAME}` fetches \
            the newest{wheels}",
            version.name, version.defect?
        ))
    }

    /// Refuses new work on a version with a defect, if the user has only asked for `python-data`.
    pub fn check_choice(&self, name: &ModuleName) -> anyhow::Result<()> {
        let (NAME, Some(version), Some(hint)) = (name.as_str(), self.version(), self.update_hint())
        else {
            return Ok(());
        };
        let choice = match self.root == version.root() {
            true => format!("name it as the runtime, as in `--runtime {}`", version.name),
            false => format!("run `node runtime add old --from {NAME}`, and use `--runtime old`"),
        };
        bail!("`{NAME}` is outdated: {hint}. To use this version all the same, {choice}")
    }

    /// Returns the arguments before those of a script whose job has this source of its output.
    pub fn script_args<'a>(&'a self, output: &'a str) -> impl DoubleEndedIterator<Item = &'a str> {
        self.args.iter().map(String::as_str).chain([output])
    }

    /// Returns the arguments of a step.
    pub fn step_args(&self) -> Vec<u8> {
        self.args.join("\0").into_bytes()
    }

    /// Returns whether a job has the module, the root tree and the arguments of a step.
    pub fn is_of_step(&self, job: &Job) -> bool {
        job.module == self.module
            && job.assets == [self.root]
            && job.args == Digest::of(&self.step_args())
    }
}

pub struct Runtimes {
    directory: PathBuf,
    trees: MappedTrees,
}

impl Runtimes {
    pub fn in_state(state: &Path) -> Self {
        Self { directory: state.join("runtimes"), trees: MappedTrees::default() }
    }

    pub(crate) fn state(&self) -> &Path {
        self.directory.parent().expect("it is below the state directory")
    }

    /// Stores a runtime durably. `tree` is the archive with the digest of its root.
    ///
    /// Returns a note for the user if it replaces an older version with added packages.
    pub fn add(
        &self,
        name: &ModuleName,
        runtime: &StoredRuntime,
        tree: &[u8],
    ) -> io::Result<Option<String>> {
        let former = self.read(name).ok().flatten();
        private_file::make_directory(&self.directory)?;
        let mut note = None;
        // The proofs and the sessions of a version that an update replaces still need its files.
        if let Some(former) = former.as_ref().filter(|it| *it != runtime)
            && let Some(version) = former.version()
        {
            let record = serde_json::to_vec(former)?;
            let is_update = runtime.version().is_some_and(|new| version.precedes(new));
            if *former == StoredRuntime::of(version) && (is_update || name.as_str() == NAME) {
                private_file::replace(&self.path_of(version.name), &record)?;
            } else if is_update {
                let root = former.root.to_string();
                let kept = format!("{}-{root:.8}", version.name.replace('@', "-"));
                private_file::replace(&self.path_of(&kept), &record)?;
                note = Some(format!(
                    "the former `{name}` stays as `{kept}` for its sessions and proofs; the new \
                    one has only the wheels that you add to it with `node runtime add`"
                ));
            }
        }
        private_file::replace(&self.tree_path(&runtime.root), tree)?;
        private_file::replace(&self.record_path(name)?, &serde_json::to_vec(runtime)?)?;
        former.map_or(Ok(()), |former| self.release(&former.root))?;
        Ok(note)
    }

    /// Removes a runtime, and its tree unless another one has it too.
    pub fn remove(&self, name: &ModuleName) -> anyhow::Result<StoredRuntime> {
        let runtime = self.read(name)?.with_context(|| Self::missing(name))?;
        fs::remove_file(self.record_path(name)?)?;
        self.release(&runtime.root)?;
        Ok(runtime)
    }

    fn release(&self, root: &Digest) -> io::Result<()> {
        if self.list()?.iter().all(|(_, runtime)| runtime.root != *root) {
            if_exists(fs::remove_file(self.tree_path(root)))?;
        }
        Ok(())
    }

    /// Returns a runtime. The name of a version finds it under any name, and `python-data` finds
    /// the newest stored version.
    pub fn get(&self, name: &ModuleName) -> io::Result<Option<StoredRuntime>> {
        let found = self.read(name)?;
        if found.is_some() || Version::named(name.as_str()).is_none() {
            return Ok(found);
        }
        let stored = self.list()?;
        let versions = VERSIONS.iter().rev().filter(|it| [NAME, it.name].contains(&name.as_str()));
        let is_stored = |runtime: &_| stored.iter().any(|(_, other)| other == runtime);
        Ok(versions.map(StoredRuntime::of).find(is_stored))
    }

    fn read(&self, name: &ModuleName) -> io::Result<Option<StoredRuntime>> {
        let Ok(path) = self.record_path(name) else { return Ok(None) };
        let text = if_exists(private_file::read(&path, RECORD_BYTES_MAX))?;
        Ok(text.map(|text| serde_json::from_slice(&text)).transpose()?)
    }

    /// Returns a runtime, or an error that says how to get it.
    pub fn find(&self, name: &ModuleName) -> anyhow::Result<StoredRuntime> {
        let found = self.get(name).with_context(|| format!("cannot read the runtime `{name}`"))?;
        found.with_context(|| Self::missing(name))
    }

    pub fn missing(name: &ModuleName) -> String {
        let known = Version::named(name.as_str()).map_or(NAME, |_| name.as_str());
        format!(
            "no runtime `{name}` is stored; `node module get {known}` fetches Python with \
            numpy and pandas, and `node runtime add` stores another"
        )
    }

    /// Returns all runtimes, by name.
    pub fn list(&self) -> io::Result<Vec<(ModuleName, StoredRuntime)>> {
        let mut all = Vec::new();
        for entry in if_exists(fs::read_dir(&self.directory))?.into_iter().flatten() {
            let file = entry?.file_name();
            let name = file.to_str().and_then(|file| file.strip_suffix(".json")?.parse().ok());
            if let Some(name) = name {
                all.extend(self.read(&name)?.map(|runtime| (name, runtime)));
            }
        }
        all.sort_by(|one, other| one.0.as_str().cmp(other.0.as_str()));
        Ok(all)
    }

    /// Returns the root tree as an asset of a batch.
    pub fn root_source(&self, runtime: &StoredRuntime) -> BatchAsset {
        BatchAsset::of_file(ROOT_TREE, self.tree_path(&runtime.root))
    }

    pub fn root_of(&self, runtime: &StoredRuntime) -> anyhow::Result<Asset> {
        let tree = self.trees.open(&self.tree_path(&runtime.root), &runtime.root);
        tree.context("cannot read the files of the runtime; get or add it again")
    }

    fn record_path(&self, name: &ModuleName) -> io::Result<PathBuf> {
        if name.token().is_some() && Version::named(name.as_str()).is_none() {
            return Err(io::Error::other(
                "only the versions of python-data have an `@` in their name",
            ));
        }
        Ok(self.path_of(name.as_str()))
    }

    fn path_of(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.json"))
    }

    pub(crate) fn tree_path(&self, root: &Digest) -> PathBuf {
        self.directory.join(format!("{root}.tar"))
    }
}

impl StoredAssets for Runtimes {
    fn asset_at(&self, path: &Path) -> Option<Asset> {
        let digest: Digest = path.file_stem()?.to_str()?.parse().ok()?;
        let is_here = path.canonicalize().ok()? == self.tree_path(&digest).canonicalize().ok()?;
        is_here.then(|| self.asset_of(&digest))?
    }

    fn asset_of(&self, digest: &Digest) -> Option<Asset> {
        self.trees.open(&self.tree_path(digest), digest).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_keeps_the_former_version_under_its_name() {
        let state = tempfile::tempdir().unwrap();
        let runtimes = Runtimes::in_state(state.path());
        let [old, new] = [2, 3].map(|index| StoredRuntime::of(&VERSIONS[index]));
        let get = |name: &str| runtimes.get(&name.parse().unwrap()).unwrap();
        runtimes.add(&NAME.parse().unwrap(), &old, b"old").unwrap();
        assert_eq!([get("python-data@3"), get("python-data@4")], [Some(old.clone()), None]);
        assert!(old.update_hint().is_some() && new.update_hint().is_none());

        runtimes.add(&NAME.parse().unwrap(), &new, b"new").unwrap();
        assert_eq!([get(NAME), get("python-data@4")], [Some(new.clone()), Some(new)]);
        assert_eq!(fs::read(runtimes.tree_path(&old.root)).unwrap(), b"old");
        runtimes.remove(&NAME.parse().unwrap()).unwrap();
        assert_eq!([get(NAME), get("python-data@3")], [Some(old.clone()), Some(old)]);
    }

    #[test]
    fn a_version_with_a_defect_must_be_named() {
        for version in &VERSIONS {
            let plain = StoredRuntime::of(version);
            let with_wheels = StoredRuntime { root: Digest::of(b"wheels"), ..plain.clone() };
            for (runtime, choice) in [(plain, version.name), (with_wheels, "old")] {
                let check = |name: &str| runtime.check_choice(&name.parse().unwrap());
                check(choice).unwrap();
                assert_eq!(check(NAME).is_ok(), version.is_newest());
                if let Err(refusal) = check(NAME).map_err(|error| error.to_string()) {
                    assert!(refusal.contains("`node module get python-data`"), "{refusal}");
                    assert!(refusal.contains(&format!("`--runtime {choice}`")), "{refusal}");
                }
            }
        }
    }

    #[test]
    fn an_update_keeps_a_runtime_with_added_wheels() {
        for name in [NAME, "mine"] {
            let state = tempfile::tempdir().unwrap();
            let runtimes = Runtimes::in_state(state.path());
            let add = |index: usize, tree: &[u8]| {
                let plain = StoredRuntime::of(&VERSIONS[index]);
                let runtime = StoredRuntime { root: Digest::of(tree), ..plain };
                runtimes.add(&name.parse().unwrap(), &runtime, tree).unwrap()
            };
            assert_eq!([add(1, b"replaced"), add(1, b"kept")], [None, None]);
            let note = add(2, b"new").unwrap();
            let kept = runtimes.find(&note.split('`').nth(3).unwrap().parse().unwrap()).unwrap();
            assert_eq!(fs::read(runtimes.tree_path(&kept.root)).unwrap(), b"kept");
            assert_eq!(runtimes.list().unwrap().len(), 2);
        }
    }
}
