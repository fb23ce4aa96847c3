//! `GivenRoot`: the root tree of `--root` or `--dir`, as the run of a proof has read it.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use compute_base::digest::Digest;
use compute_files::job_inputs::JobInputArgs;
use compute_files::project::{GuestDirectory, Project};
use compute_files::sensitive::SensitiveFiles;
use compute_files::{PackedDirectory, TreeOrigin, tree};
use compute_jobs::job::Asset;
use compute_layout::assets_of;
use compute_proof::Job;
use compute_sandbox::ROOT_TREE;

#[derive(Default)]
pub struct GivenRoot(Mutex<Option<OpenedRoot>>);

struct OpenedRoot {
    tree: Asset,
    origins: Vec<TreeOrigin>,
}

impl GivenRoot {
    /// Reads the tree once, for the first proof. Returns `None` if the user has named no tree.
    pub fn open(
        &self,
        options: &JobInputArgs,
        directories: &[GuestDirectory],
        proof: &Path,
        job: &Job,
    ) -> anyhow::Result<Option<Digest>> {
        let mut opened = self.0.lock();
        if opened.is_none() {
            let root = options.assets().find(|(name, _)| *name == ROOT_TREE).map(|(_, path)| path);
            let named = assets_of(job).find(|(name, _)| *name == ROOT_TREE).map(|(_, it)| it);
            let filter = options.tree_filter.clone().unwrap_or_default();
            let PackedDirectory { archive, origins } = match root {
                Some(root) => tree::read_for_proof(root, &filter, proof, named)?,
                None if directories.is_empty() => return Ok(None),
                None => Project::read_for_proof(directories, &filter, proof, named)?,
            };
            *opened = Some(OpenedRoot { tree: Asset::new(archive), origins });
        }
        Ok(opened.as_ref().map(|root| root.tree.digest()))
    }

    pub fn asset_of(&self, digest: &Digest) -> Option<Asset> {
        self.0.lock().as_ref().map(|root| root.tree.clone()).filter(|it| it.digest() == *digest)
    }

    pub fn sources_of(&self, digest: &Digest) -> Option<Vec<PathBuf>> {
        let opened = self.0.lock();
        let root = opened.as_ref().filter(|root| root.tree.digest() == *digest)?;
        Some(root.origins.iter().flat_map(TreeOrigin::sources).collect())
    }

    pub fn sensitive_files(&self) -> anyhow::Result<SensitiveFiles> {
        match &*self.0.lock() {
            Some(root) => SensitiveFiles::of_tree(root.tree.bytes(), &root.origins),
            None => Ok(SensitiveFiles::default()),
        }
    }
}
