//! `HandlerStore`: the files, the variables and the pins that the node's owner has given handlers.
//!
//! Settings belong to one owner of one module, so neither a name nor the same bytes give a token
//! the secrets of another. The folder of an owner is `owner` or `tokens/NAME`:
//!
//! | file | content |
//! |---|---|
//! | `MODULE.json` | the settings |
//! | `MODULE-ROOT.tar` | their files; `MODULE` and `ROOT` are digests |
//! | `MODULE.unassigned.json` | settings of version 1 that may be another owner's |
//!
//! Commands replace the files atomically, and the node reads the settings for each request.

mod migration;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{StorageError, if_exists};
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{MappedTrees, Pins, RunRequest, Tenant};
use compute_sandbox::ROOT_TREE;
use serde::{Deserialize, Serialize};

pub use self::migration::NodeUsers;

/// Longest settings: more than a command line can have.
const SETTINGS_BYTES_MAX: u64 = 16 << 20;

/// The settings of 0.7.0 also have `request_time`, which is ignored: it asked for the default.
#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandlerSettings {
    /// Each is `NAME=VALUE`.
    pub environment: Vec<String>,
    #[serde(default)]
    pub pins: Pins,
    /// The digest of the archive with the files.
    pub root: Option<Digest>,
}

pub struct HandlerStore {
    directory: PathBuf,
    roots: MappedTrees,
}

#[derive(Debug, thiserror::Error)]
pub enum HandlerError {
    #[error(
        "the settings of this handler come from an earlier release, and may be those of another \
        owner of the same module; the node's owner must set them again with `node module configure`"
    )]
    Unassigned,
    #[error(
        "several tokens have added this module, and their handlers have separate settings; call \
        the handler by its name"
    )]
    SeveralOwners,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<HandlerError> for HttpProblem {
    fn from(error: HandlerError) -> Self {
        match error {
            HandlerError::Unassigned => Self::new(503, "not_configured", error.to_string()),
            HandlerError::SeveralOwners => Self::new(409, "several_owners", error.to_string()),
            HandlerError::Io(_) => Self::of_host("storage_failed", &error),
        }
    }
}

impl HandlerStore {
    pub fn in_state(state: &Path) -> Self {
        Self { directory: state.join("handlers"), roots: MappedTrees::default() }
    }

    /// Replaces the settings of an owner's module durably. `archive` has the digest of their root.
    pub fn set(
        &self,
        owner: &Tenant,
        module: &Digest,
        settings: &HandlerSettings,
        archive: Option<&[u8]>,
    ) -> io::Result<()> {
        let files = self.of(owner, module);
        // Without a file, a pending migration would bring the former settings back.
        let is_migrated = !self.of_version_1(module).settings().try_exists()?;
        if *settings == HandlerSettings::default() && is_migrated {
            return files.remove();
        }
        private_file::make_directory(&files.folder)?;
        if let Some((root, archive)) = settings.root.zip(archive) {
            private_file::replace(&files.root(&root), archive)?;
        }
        private_file::replace(&files.settings(), &serde_json::to_vec(settings)?)?;
        files.remove_unused(settings.root)
    }

    /// Returns whether two modules of an owner have the same settings, or both have none.
    pub fn are_equal(&self, owner: &Tenant, modules: [&Digest; 2]) -> Result<bool, HandlerError> {
        let [one, other] =
            modules.map(|it| self.settings(owner, it).map(Option::unwrap_or_default));
        Ok(one? == other?)
    }

    /// Gives the module `to` the settings of `from`.
    pub fn copy(&self, owner: &Tenant, from: &Digest, to: &Digest) -> Result<(), HandlerError> {
        let settings = self.settings(owner, from)?.unwrap_or_default();
        let root = settings.root.map(|it| self.roots.open(&self.of(owner, from).root(&it), &it));
        let root = root.transpose()?;
        Ok(self.set(owner, to, &settings, root.as_ref().map(|root| &root.bytes()[..]))?)
    }

    /// Adds the settings of a module to a request that arrives at `now_ms`. `owners` are those
    /// whose handler the caller may mean.
    pub fn apply(
        &self,
        owners: &[Tenant],
        request: &mut RunRequest,
        now_ms: u64,
    ) -> Result<(), HandlerError> {
        let (module, job) = (&request.job.workload.digest(), &mut request.job.settings);
        let mut settings = HandlerSettings::default();
        for owner in owners {
            let Some(found) = self.settings(owner, module)? else { continue };
            if owners.len() > 1 {
                return Err(HandlerError::SeveralOwners);
            }
            settings = found;
        }
        let world = Arc::make_mut(&mut job.world);
        world.environment = settings.environment.join("\0").into_bytes();
        request.options.unpinned = settings.pins.apply(world, now_ms)?;
        let caller = &request.options.tenant;
        request.options.hides_environment = *caller != Tenant::OWNER && !owners.contains(caller);
        if let Some((root, owner)) = settings.root.zip(owners.first()) {
            let tree = self.roots.open(&self.of(owner, module).root(&root), &root)?;
            job.assets.push(tree.named(ROOT_TREE));
        }
        Ok(())
    }

    /// Returns the number of modules for which an owner has settings.
    pub fn count(&self, owner: &Tenant) -> Result<usize, StorageError> {
        Ok(modules_in(&self.folder(owner)).map_err(StorageError::at(&self.directory))?.len())
    }

    /// Removes all settings of an owner.
    pub fn forget(&self, owner: &Tenant) -> Result<(), StorageError> {
        let removed = if_exists(fs::remove_dir_all(self.folder(owner)));
        removed.map(drop).map_err(StorageError::at(&self.directory))
    }

    fn settings(
        &self,
        owner: &Tenant,
        module: &Digest,
    ) -> Result<Option<HandlerSettings>, HandlerError> {
        let files = self.of(owner, module);
        // In this order, a concurrent `set` cannot hide both files.
        let is_unassigned = files.unassigned().try_exists()?;
        match if_exists(private_file::read(&files.settings(), SETTINGS_BYTES_MAX))? {
            Some(text) => Ok(Some(serde_json::from_slice(&text).map_err(io::Error::from)?)),
            None if is_unassigned => Err(HandlerError::Unassigned),
            None => Ok(None),
        }
    }

    fn of(&self, owner: &Tenant, module: &Digest) -> HandlerFiles {
        HandlerFiles { folder: self.folder(owner), module: *module }
    }

    fn folder(&self, owner: &Tenant) -> PathBuf {
        folder_of(&self.directory, owner)
    }
}

/// Returns the folder of an owner in a directory that has one for each.
pub(crate) fn folder_of(directory: &Path, owner: &Tenant) -> PathBuf {
    match owner.token() {
        None => directory.join("owner"),
        Some(token) => directory.join("tokens").join(token),
    }
}

/// The files of one module in a folder.
struct HandlerFiles {
    folder: PathBuf,
    module: Digest,
}

impl HandlerFiles {
    fn settings(&self) -> PathBuf {
        self.folder.join(format!("{}.json", self.module))
    }

    fn unassigned(&self) -> PathBuf {
        self.folder.join(format!("{}.unassigned.json", self.module))
    }

    fn root(&self, root: &Digest) -> PathBuf {
        self.folder.join(format!("{}-{root}.tar", self.module))
    }

    fn roots(&self) -> io::Result<Vec<Digest>> {
        let start = format!("{}-", self.module);
        digests_in(&self.folder, |name| name.strip_prefix(&start)?.strip_suffix(".tar"))
    }

    /// Removes all files durably.
    fn remove(&self) -> io::Result<()> {
        if_exists(fs::remove_file(self.settings()))?;
        self.remove_unused(None)
    }

    /// Removes all but the settings and the root that they use.
    fn remove_unused(&self, used: Option<Digest>) -> io::Result<()> {
        if_exists(fs::remove_file(self.unassigned()))?;
        for root in self.roots()?.into_iter().filter(|root| used != Some(*root)) {
            if_exists(fs::remove_file(self.root(&root)))?;
        }
        if_exists(private_file::sync_directory(&self.folder)).map(drop)
    }
}

/// Returns the modules that have settings in a folder.
fn modules_in(folder: &Path) -> io::Result<Vec<Digest>> {
    digests_in(folder, |name| Some(name.strip_suffix(".json")?.trim_end_matches(".unassigned")))
}

/// Returns the digests that `select` finds in the names of a folder's files.
fn digests_in(folder: &Path, select: impl Fn(&str) -> Option<&str>) -> io::Result<Vec<Digest>> {
    let mut digests = Vec::new();
    for entry in if_exists(fs::read_dir(folder))?.into_iter().flatten() {
        let name = entry?.file_name();
        digests.extend(name.to_str().and_then(|name| select(name)?.parse::<Digest>().ok()));
    }
    Ok(digests)
}
