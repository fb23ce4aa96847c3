//! `Runtimes`: modules with a root tree, named together and pinned by their digests.
//!
//! `NAME.json` is the record of a runtime, and `DIGEST.tar` a root tree. Commands replace these
//! files atomically, and the node reads a record for each request.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;
use compute_proof::Job;
use compute_sandbox::ROOT_TREE;
use compute_slices::batch::{AssetSource, StoredAssets};
use compute_slices::job::{Asset, MappedTrees};
use compute_slices::modules::ModuleName;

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
}

impl StoredRuntime {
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

    /// Stores a runtime durably. `tree` is the archive with the digest of its root.
    pub fn add(&self, name: &ModuleName, runtime: &StoredRuntime, tree: &[u8]) -> io::Result<()> {
        let former = self.get(name).ok().flatten();
        private_file::make_directory(&self.directory)?;
        private_file::replace(&self.tree_path(&runtime.root), tree)?;
        private_file::replace(&self.record_path(name)?, &serde_json::to_vec(runtime)?)?;
        former.map_or(Ok(()), |former| self.release(&former.root))
    }

    /// Removes a runtime, and its tree unless another one has it too.
    pub fn remove(&self, name: &ModuleName) -> anyhow::Result<StoredRuntime> {
        let runtime = self.find(name)?;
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

    pub fn get(&self, name: &ModuleName) -> io::Result<Option<StoredRuntime>> {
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
        format!(
            "no runtime `{name}` is stored; `node module get python-data` fetches Python with \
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
                all.extend(self.get(&name)?.map(|runtime| (name, runtime)));
            }
        }
        all.sort_by(|one, other| one.0.as_str().cmp(other.0.as_str()));
        Ok(all)
    }

    /// Returns the root tree as an asset of a batch.
    pub fn root_source(&self, runtime: &StoredRuntime) -> (String, AssetSource) {
        (ROOT_TREE.to_owned(), AssetSource::File(Binary::of_path(self.tree_path(&runtime.root))))
    }

    pub fn root_of(&self, runtime: &StoredRuntime) -> anyhow::Result<Asset> {
        let tree = self.trees.open(&self.tree_path(&runtime.root), &runtime.root);
        tree.context("cannot read the files of the runtime; get or add it again")
    }

    fn record_path(&self, name: &ModuleName) -> io::Result<PathBuf> {
        match name.token() {
            None => Ok(self.directory.join(format!("{name}.json"))),
            Some(_) => Err(io::Error::other("the name of a runtime cannot have a token's prefix")),
        }
    }

    fn tree_path(&self, root: &Digest) -> PathBuf {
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
