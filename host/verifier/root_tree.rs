//! `GivenRoot`: the root tree of `--root` or `--dir`, as the run of a proof has read it.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use compute_base::digest::Digest;
use compute_files::job_inputs::JobInputArgs;
use compute_files::project::{GuestDirectory, ReadSet, pack_whole, read_for_proof};
use compute_files::sensitive::SensitiveFiles;
use compute_files::{PackedDirectory, TreeFilter, TreeOrigin, tree};
use compute_jobs::job::Asset;
use compute_jobs::modules::ProofParts;
use compute_layout::{ResultLayout, assets_of};
use compute_proof::{Job, world_of};
use compute_sandbox::{ROOT_TREE, WorldVersion};

#[derive(Default)]
pub struct GivenRoot(Mutex<OpenedRoots>);

#[derive(Default)]
struct OpenedRoots {
    by_digest: HashMap<Digest, OpenedRoot>,
    /// The tree that has all given files, and so serves each proof.
    whole: Option<Digest>,
}

struct OpenedRoot {
    tree: Asset,
    origins: Vec<TreeOrigin>,
}

/// The files that may have the questions of a process.
pub struct ReadSetPlaces<'a> {
    pub proof: &'a Path,
    /// The files of a pack, by their digests.
    pub packed: &'a HashMap<Digest, PathBuf>,
    pub kept: &'a ProofParts,
}

impl ReadSetPlaces<'_> {
    /// Makes the tree `named` again from the directories.
    fn read_tree(
        &self,
        named: Digest,
        directories: &[GuestDirectory],
        filter: &TreeFilter,
    ) -> anyhow::Result<PackedDirectory> {
        let beside = ResultLayout::of_proof(self.proof).observed();
        let kept = self.kept.read_set_path(&named);
        let (read_set, source) = match self.packed.get(&named) {
            Some(tree) => (ReadSet::of_tree(tree)?, tree),
            None if !beside.exists() && kept.exists() => (ReadSet::read(&kept)?, &kept),
            None => (ReadSet::read(&beside)?, &beside),
        };
        let answer = |filter: &_| read_set.answer(source, directories, filter);
        read_for_proof(directories, filter, self.proof, Some(named), answer)
    }
}

impl GivenRoot {
    /// Reads the tree of a proof. Returns `None` if the user has named no tree.
    pub fn open(
        &self,
        options: &JobInputArgs,
        directories: &[GuestDirectory],
        places: &ReadSetPlaces<'_>,
        job: &Job,
    ) -> anyhow::Result<Option<Digest>> {
        let mut opened = self.0.lock();
        let proof = places.proof;
        let root = options.assets().find(|(name, _)| *name == ROOT_TREE).map(|(_, path)| path);
        let named = assets_of(job).find(|(name, _)| *name == ROOT_TREE).map(|(_, it)| it);
        let filter = options.tree_filter.clone().unwrap_or_default();
        let is_on_demand =
            job.world.input().is_stdin() && world_of(&job.profile) >= Some(WorldVersion::V5);
        if let Some(named) = named.filter(|_| is_on_demand && root.is_none()) {
            let tree = || places.read_tree(named, directories, &filter);
            return Ok(match directories {
                [] if places.packed.contains_key(&named) => None,
                // The tree of a process without directories has only its seed.
                [] => tree().ok().map(|it| opened.add(it)).filter(|it| named == *it),
                _ => Some(opened.add(tree()?)),
            });
        }
        if opened.whole.is_none() {
            let pack = |filter: &_| pack_whole(directories, filter);
            let tree = match root {
                Some(root) => tree::read_for_proof(root, &filter, proof, named)?,
                None if directories.is_empty() => return Ok(None),
                None => read_for_proof(directories, &filter, proof, named, pack)?,
            };
            opened.whole = Some(opened.add(tree));
        }
        Ok(opened.whole)
    }

    pub fn asset_of(&self, digest: &Digest) -> Option<Asset> {
        self.0.lock().by_digest.get(digest).map(|root| root.tree.clone())
    }

    pub fn sources_of(&self, digest: &Digest) -> Option<Vec<PathBuf>> {
        let opened = self.0.lock();
        Some(opened.by_digest.get(digest)?.origins.iter().flat_map(TreeOrigin::sources).collect())
    }

    pub fn sensitive_files(&self) -> anyhow::Result<SensitiveFiles> {
        let mut files = SensitiveFiles::default();
        for root in self.0.lock().by_digest.values() {
            files.add(SensitiveFiles::of_tree(root.tree.bytes(), &root.origins)?);
        }
        Ok(files)
    }
}

impl OpenedRoots {
    fn add(&mut self, PackedDirectory { archive, origins }: PackedDirectory) -> Digest {
        let tree = Asset::new(archive);
        let digest = tree.digest();
        self.by_digest.insert(digest, OpenedRoot { tree, origins });
        digest
    }
}
