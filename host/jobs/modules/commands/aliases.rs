//! Released items that this program no longer calls.

#![allow(deprecated)]

use std::sync::Arc;

use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_sandbox::GateReport;
use serde::{Deserialize, Serialize};

use super::{
    ListStoredModules, ListedModule, ModuleListing, ModuleReceipt, ModuleRemoval,
    RemoveStoredModule, StoreModule,
};
use crate::modules::names::{ModuleKey, ModuleName};
use crate::modules::{Modules, ModulesError, StoredError, StoredModules};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ModuleRequest {
    /// Check, compile and store a module, in its text or binary format. `by` is the adder.
    Add { wasm: Binary, name: Option<ModuleName>, by: String },
    /// Remove a name, and the module with its last name. With a digest, remove the module and all
    /// its names.
    Remove { module: ModuleKey },
    /// List the first [`LISTED_MAX`] stored modules behind this one, in the order of their digests.
    List { after: Option<Digest> },
}

pub const LISTED_MAX: usize = super::PAGE_MODULES_MAX;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ModuleAnswer {
    Added {
        digest: Digest,
        bytes: u64,
        is_new: bool,
        /// The module to which the name referred before.
        renamed: Option<Digest>,
        /// Confinement of the compiler that the kernel does not support.
        lacks: Vec<String>,
    },
    /// The gate refuses the module. The report has all reasons.
    Refused(Box<GateReport>),
    Removed {
        digest: Digest,
        module_removed: bool,
    },
    Listed {
        modules: Vec<ListedModule>,
        /// Start of the next page.
        next: Option<Digest>,
    },
}

/// Returns the response to [`ModuleRequest::List`].
pub fn list(stored: &StoredModules, after: Option<&Digest>) -> Result<ModuleAnswer, StoredError> {
    let ModuleListing { modules, next } =
        ListStoredModules { after: after.copied() }.read(stored)?;
    Ok(ModuleAnswer::Listed { modules, next })
}

/// Executes `request`. `now_ms` is the current time. Blocks on the disk and on the compiler.
pub fn execute(
    modules: &Modules,
    request: ModuleRequest,
    now_ms: u64,
) -> Result<ModuleAnswer, Arc<ModulesError>> {
    match request {
        ModuleRequest::Add { wasm, name, by } => {
            let addition = StoreModule { wasm, name, added_by: by };
            match addition.execute(modules, now_ms)? {
                Ok(ModuleReceipt { digest, bytes, new, renamed, lacks }) => {
                    Ok(ModuleAnswer::Added { digest, bytes, is_new: new, renamed, lacks })
                }
                Err(report) => Ok(ModuleAnswer::Refused(report)),
            }
        }
        ModuleRequest::Remove { module } => {
            let removal = RemoveStoredModule { module }.execute(modules);
            let ModuleRemoval { digest, module_removed } = removal.map_err(ModulesError::Stored)?;
            Ok(ModuleAnswer::Removed { digest, module_removed })
        }
        ModuleRequest::List { after } => {
            let stored = modules.store().map_err(ModulesError::Stored)?;
            Ok(list(stored, after.as_ref()).map_err(ModulesError::Stored)?)
        }
    }
}
