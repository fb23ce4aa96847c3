//! Migrates the settings of version 1, which belonged to a module alone, to the module's owners.
//!
//! The former file is removed last, and no file is replaced. So another run completes an
//! interrupted one, and settings that `module configure` stores meanwhile stay.

use std::fs;
use std::io;
use std::path::Path;
use std::time::SystemTime;

use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{StorageError, if_exists};
use compute_jobs::job::Tenant;
use compute_jobs::modules::{ModuleKey, StoredError, StoredModules};

use super::{HandlerFiles, HandlerStore, modules_in};

/// Tells whether anybody but the node's owner can have stored modules.
#[derive(Clone, Copy)]
pub enum NodeUsers {
    OwnerOnly,
    /// The node's key is older than its modules. If its file is not, then a copy has replaced the
    /// times of all files.
    WithTokens {
        key_written: SystemTime,
    },
}

impl HandlerStore {
    /// Gives the settings of version 1 to their owner, if only one can have meant them. Otherwise
    /// each owner of the module keeps them as unassigned.
    pub fn migrate(&self, stored: &StoredModules, users: NodeUsers) -> Result<(), StorageError> {
        for module in modules_in(&self.directory).map_err(StorageError::at(&self.directory))? {
            // Another command may migrate the same files.
            if_exists(self.migrate_module(&module, stored, users))
                .map_err(StorageError::at(&self.directory))?;
        }
        Ok(())
    }

    fn migrate_module(
        &self,
        module: &Digest,
        stored: &StoredModules,
        users: NodeUsers,
    ) -> io::Result<()> {
        let former = self.of_version_1(module);
        let configured = former.settings().metadata()?.modified()?;
        let owners = match stored.owners(&ModuleKey::Digest(*module)) {
            Err(StoredError::NotFound(_)) => vec![Tenant::OWNER],
            owners => owners.map_err(io::Error::other)?,
        };
        let is_certain = match users {
            NodeUsers::OwnerOnly => owners == [Tenant::OWNER],
            // The only owner today may have come after another, who has left the settings behind.
            NodeUsers::WithTokens { key_written } => {
                owners.len() == 1 && stored.has_same_adders_since(module, key_written..configured)
            }
        };
        let roots = former.roots()?;
        for files in owners.iter().map(|owner| self.of(owner, module)) {
            if files.settings().try_exists()? {
                continue;
            }
            private_file::make_directory(&files.folder)?;
            for root in &roots {
                link(&former.root(root), &files.root(root))?;
            }
            let target = if is_certain { files.settings() } else { files.unassigned() };
            link(&former.settings(), &target)?;
        }
        former.remove()
    }

    pub(super) fn of_version_1(&self, module: &Digest) -> HandlerFiles {
        HandlerFiles { folder: self.directory.clone(), module: *module }
    }
}

/// Gives a file a further name durably, unless that name exists.
fn link(file: &Path, name: &Path) -> io::Result<()> {
    // Some file systems have no hard links.
    let copy = |_| private_file::create(name, &fs::read(file)?);
    if !name.try_exists()?
        && let Err(error) = fs::hard_link(file, name).or_else(copy)
        && error.kind() != io::ErrorKind::AlreadyExists
    {
        return Err(error);
    }
    private_file::sync_directory_of(name)
}
