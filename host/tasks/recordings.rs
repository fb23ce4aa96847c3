//! `RecordingStore`: the latest calls of the names that their owners record.
//!
//! A tenant has the folder `owner` or `tokens/NAME`, with a `Recording` for each name. These are
//! read when the tenant first needs them. A call is written before its response, but is not synced:
//! a loss of power costs only the latest calls.

mod call;
mod operations;
mod recording;

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_base::private_file::{make_directory, sync_directory_of};
use compute_base::storage::{Reserve, StorageError, if_exists};
use compute_interface::pools::ServicePools;
use compute_jobs::job::{RunRequest, Tenant};
use compute_jobs::modules::{ModuleKey, ModuleName, Modules, StoredError, StoredModules};
use compute_runner::CallRecorder;
use futures_util::FutureExt as _;
use parking_lot::{Mutex, RwLock};

use self::call::EndedCall;
pub use self::call::{CallResult, RecordedCall};
pub use self::operations::{
    CALLS_DEFAULT, CALLS_MAX, CallSummary, RecordingBody, ShowRecording, StartRecording,
    StopRecording,
};
use self::recording::Recording;
use crate::handlers::folder_of;

/// Most bytes of the recordings of a tenant that has no limit of its own.
const RECORDED_BYTES_MAX: u64 = 256 << 20;

/// Most names that one tenant records.
pub const RECORDINGS_MAX: usize = 100;

pub struct RecordingStore {
    directory: PathBuf,
    reserve: Reserve,
    /// Each is `None` until it is read.
    // No owner: there is one entry for each tenant.
    tenants: RwLock<HashMap<Tenant, Arc<Mutex<Option<TenantRecordings>>>>>,
}

#[derive(Default)]
struct TenantRecordings {
    /// By the name without its token.
    by_name: BTreeMap<String, Recording>,
    /// While a trial reads the calls, none is added or evicted.
    trials: Arc<()>,
}

/// The calls of a recording, the latest first. Their parts stay until this is dropped, unless the
/// recording ends.
pub struct HeldCalls {
    pub calls: Vec<Arc<RecordedCall>>,
    pub left_out: u64,
    parts: PathBuf,
    _trial: Arc<()>,
}

impl HeldCalls {
    pub fn path_of(&self, part: &Digest) -> PathBuf {
        self.parts.join(part.to_string())
    }
}

impl RecordingStore {
    pub fn in_state(state: &Path, reserve: Reserve) -> Self {
        Self { directory: state.join("recordings"), reserve, tenants: RwLock::default() }
    }

    /// Starts the recording of a name durably, or changes the number of its calls. Returns `None`
    /// if the tenant has [`RECORDINGS_MAX`] others.
    pub fn start(
        &self,
        tenant: &Tenant,
        name: &ModuleName,
        last: usize,
    ) -> Result<Option<RecordingBody>, StorageError> {
        self.with(tenant, |own| {
            if let Some(recording) = own.by_name.get_mut(name.bare()) {
                recording.configure(name, last)?;
            } else if own.by_name.len() < RECORDINGS_MAX {
                let folder = folder_of(&self.directory, tenant).join(name.bare());
                make_directory(&folder)?;
                own.by_name.insert(name.bare().to_owned(), Recording::create(folder, name, last)?);
            }
            own.trim(u64::MAX)?;
            Ok(own.by_name.get(name.bare()).map(Recording::summary))
        })
    }

    /// Ends a recording, and removes its calls durably. Returns what it has had.
    pub fn stop(&self, tenant: &Tenant, name: &str) -> Result<Option<RecordingBody>, StorageError> {
        self.with(tenant, |own| {
            let Some(recording) = own.by_name.get(name) else { return Ok(None) };
            recording.remove_files()?;
            Ok(own.by_name.remove(name).as_ref().map(Recording::summary))
        })
    }

    /// Ends each recording of a tenant whose name is not in the store.
    pub fn stop_unnamed(
        &self,
        tenant: &Tenant,
        stored: &StoredModules,
    ) -> Result<(), StorageError> {
        let names = self.with(tenant, |own| {
            Ok(Vec::from_iter(own.by_name.values().map(|it| it.name().clone())))
        })?;
        for name in names {
            if let Err(StoredError::NotFound(_)) = stored.find(&ModuleKey::Name(name.clone())) {
                self.stop(tenant, name.bare())?;
            }
        }
        Ok(())
    }

    pub fn show(&self, tenant: &Tenant, name: &str) -> Result<Option<RecordingBody>, StorageError> {
        self.with(tenant, |own| Ok(own.by_name.get(name).map(Recording::summary)))
    }

    pub fn hold(&self, tenant: &Tenant, name: &str) -> Result<Option<HeldCalls>, StorageError> {
        self.with(tenant, |own| {
            Ok(own.by_name.get(name).map(|recording| HeldCalls {
                calls: recording.calls().cloned().collect(),
                left_out: recording.left_out(),
                parts: recording.parts_folder(),
                _trial: own.trials.clone(),
            }))
        })
    }

    /// Opens the input of a recorded call, and returns its length too.
    pub fn input(
        &self,
        tenant: &Tenant,
        name: &str,
        input: &Digest,
    ) -> Result<Option<(fs::File, u64)>, StorageError> {
        self.with(tenant, |own| own.by_name.get(name).and_then(|it| it.input(input)).transpose())
    }

    pub fn has(&self, tenant: &Tenant, name: &str) -> Result<bool, StorageError> {
        self.with(tenant, |own| Ok(own.by_name.contains_key(name)))
    }

    pub fn count(&self, tenant: &Tenant) -> Result<usize, StorageError> {
        self.with(tenant, |own| Ok(own.by_name.len()))
    }

    /// Removes all recordings of a tenant.
    pub fn forget(&self, tenant: &Tenant) -> Result<(), StorageError> {
        self.with(tenant, |own| {
            own.by_name.clear();
            let folder = folder_of(&self.directory, tenant);
            if_exists(fs::remove_dir_all(&folder))?.map_or(Ok(()), |()| sync_directory_of(&folder))
        })
    }

    /// Evicts the calls for which the tenant's modules leave no room.
    pub fn trim(&self, tenant: &Tenant, modules: &Modules) -> Result<(), StorageError> {
        self.with(tenant, |own| own.trim(bytes_max_of(tenant, modules)?))
    }

    /// Returns the observer that adds a runner's calls.
    pub fn recorder(self: Arc<Self>, modules: Arc<Modules>, pools: ServicePools) -> CallRecorder {
        Box::new(move |observation| {
            if self.has_none(observation.tenant) {
                return None;
            }
            let call = EndedCall::of(observation)?;
            let (store, modules, pools) = (self.clone(), modules.clone(), pools.clone());
            let tenant = observation.tenant.clone();
            let record = move || {
                if let Err(error) = store.record(&call, &modules) {
                    tracing::warn!("cannot record a call: {error}");
                }
            };
            Some(async move { drop(pools.on_disk(&tenant, record).await) }.boxed())
        })
    }

    /// Returns true if it is known without a wait that a tenant records nothing.
    fn has_none(&self, tenant: &Tenant) -> bool {
        let tenants = self.tenants.read();
        let own = tenants.get(tenant).and_then(|own| own.try_lock());
        own.is_some_and(|own| own.as_ref().is_some_and(|own| own.by_name.is_empty()))
    }

    fn record(&self, call: &EndedCall, modules: &Modules) -> Result<(), StorageError> {
        let tenant = &call.request.options.tenant;
        self.with(tenant, |own| {
            if own.by_name.is_empty() || own.is_held() {
                return Ok(());
            }
            let bytes_max = bytes_max_of(tenant, modules)?;
            // One call must not displace all others.
            let fits = call.bytes() <= bytes_max / 2 && self.reserve.check(call.bytes()).is_ok();
            let all = own.by_name.values_mut();
            for recording in all.filter(|it| is_call_of(it.name(), &call.request, modules)) {
                if fits { recording.add(call)? } else { recording.count_left_out()? }
            }
            own.trim(bytes_max)
        })
    }

    fn with<T>(
        &self,
        tenant: &Tenant,
        work: impl FnOnce(&mut TenantRecordings) -> io::Result<T>,
    ) -> Result<T, StorageError> {
        let folder = folder_of(&self.directory, tenant);
        let own = self.tenants.write().entry(tenant.clone()).or_default().clone();
        let result = match &mut *own.lock() {
            Some(own) => work(own),
            none => TenantRecordings::read(&folder).and_then(|read| work(none.insert(read))),
        };
        result.map_err(StorageError::at(&folder))
    }
}

impl TenantRecordings {
    fn read(folder: &Path) -> io::Result<Self> {
        let mut own = Self::default();
        for entry in if_exists(fs::read_dir(folder))?.into_iter().flatten() {
            if let Some(recording) = Recording::read(entry?.path())? {
                own.by_name.insert(recording.name().bare().to_owned(), recording);
            }
        }
        Ok(own)
    }

    fn is_held(&self) -> bool {
        Arc::strong_count(&self.trials) > 1
    }

    /// Evicts the calls above each recording's number, and then those of the largest recording.
    fn trim(&mut self, bytes_max: u64) -> io::Result<()> {
        if self.is_held() {
            return Ok(());
        }
        self.by_name.values_mut().try_for_each(Recording::trim)?;
        while self.by_name.values().map(Recording::bytes).sum::<u64>() > bytes_max
            && let Some(largest) = self.by_name.values_mut().max_by_key(|it| it.bytes())
            && largest.evict_one()?
        {}
        Ok(())
    }
}

/// Returns the bytes that a tenant's modules leave for its recordings.
fn bytes_max_of(tenant: &Tenant, modules: &Modules) -> io::Result<u64> {
    let Some(max) = modules.token_limits().of(tenant).stored_bytes else {
        return Ok(RECORDED_BYTES_MAX);
    };
    let used = modules.store().and_then(|stored| stored.bytes_added_by(tenant));
    Ok(max.saturating_sub(used.map_err(io::Error::other)?))
}

/// Returns whether a request calls a name of its own tenant: by that name, or by the digest of its
/// present build, as clients do that check proofs.
fn is_call_of(name: &ModuleName, request: &RunRequest, modules: &Modules) -> bool {
    let (Ok(stored), key) = (modules.store(), ModuleKey::Name(name.clone())) else { return false };
    request.slice.names().module.as_deref().is_none_or(|called| called == name.bare())
        && stored.find(&key).is_ok_and(|build| build == request.job.workload.digest())
        && stored.owners(&key).is_ok_and(|owners| owners == [request.options.tenant.clone()])
}
