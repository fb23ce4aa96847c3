//! `HandlerStore`: the files, the variables and the pins that the node's owner has given handlers.
//!
//! `MODULE.json` has the settings of a module, and `MODULE-ROOT.tar` its files; both are named by
//! digests. So a token that sets a name gets no secrets. Commands replace the files atomically, and
//! the node reads the settings for each request.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::if_exists;
use compute_jobs::job::{MappedTrees, Pins, RunRequest};
use compute_sandbox::ROOT_TREE;
use serde::{Deserialize, Serialize};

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

impl HandlerStore {
    pub fn in_state(state: &Path) -> Self {
        Self { directory: state.join("handlers"), roots: MappedTrees::default() }
    }

    /// Replaces the settings of a module durably. `archive` has the digest of their root.
    pub fn set(
        &self,
        module: &Digest,
        settings: &HandlerSettings,
        archive: Option<&[u8]>,
    ) -> io::Result<()> {
        let former = self.settings(module).ok().and_then(|former| former.root);
        if *settings == HandlerSettings::default() {
            if_exists(fs::remove_file(self.settings_path(module)))?;
        } else {
            private_file::make_directory(&self.directory)?;
            if let Some((root, archive)) = settings.root.zip(archive) {
                private_file::replace(&self.root_path(module, &root), archive)?;
            }
            private_file::replace(&self.settings_path(module), &serde_json::to_vec(settings)?)?;
        }
        let unused = former.filter(|former| settings.root != Some(*former));
        unused.map_or(Ok(()), |root| {
            if_exists(fs::remove_file(self.root_path(module, &root))).map(drop)
        })
    }

    /// Adds the settings of a module to a request that arrives at `now_ms`.
    pub fn apply(&self, request: &mut RunRequest, now_ms: u64) -> io::Result<()> {
        let (module, job) = (&request.job.workload.digest(), &mut request.job.settings);
        let HandlerSettings { environment, pins, root } = self.settings(module)?;
        let world = Arc::make_mut(&mut job.world);
        world.environment = environment.join("\0").into_bytes();
        request.options.unpinned = pins.apply(world, now_ms)?;
        if let Some(root) = root {
            job.assets.push(self.roots.open(&self.root_path(module, &root), &root)?);
            world.asset_names.push(ROOT_TREE.to_owned());
        }
        Ok(())
    }

    fn settings(&self, module: &Digest) -> io::Result<HandlerSettings> {
        let text = if_exists(private_file::read(&self.settings_path(module), SETTINGS_BYTES_MAX))?;
        Ok(text.map(|text| serde_json::from_slice(&text)).transpose()?.unwrap_or_default())
    }

    fn settings_path(&self, module: &Digest) -> PathBuf {
        self.directory.join(format!("{module}.json"))
    }

    fn root_path(&self, module: &Digest, root: &Digest) -> PathBuf {
        self.directory.join(format!("{module}-{root}.tar"))
    }
}
