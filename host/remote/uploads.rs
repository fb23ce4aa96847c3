use std::collections::HashSet;

use axum::body::{Body, Bytes};
use axum::http::Request;
use compute_base::digest::Digest;
use compute_interface::local_api::{ApiError, ApiServer};
use compute_slices::job::{Asset, JobSpec, Workload, included};
use compute_slices::modules::{ModuleKey, StoredModules};
use tokio::sync::Mutex;
use tokio::task::block_in_place;

use crate::modules::{self, ShowModule};

/// Longest asset that is part of each request, because a request of its own would cost more.
const INLINE_BYTES_MAX: usize = 4 << 10;

/// The digests of the modules and assets that the remote is known to have.
#[derive(Default)]
pub struct RemoteContents(Mutex<HashSet<Digest>>);

impl RemoteContents {
    /// Uploads what the job needs and the remote lacks. Other jobs wait meanwhile.
    pub async fn complete(
        &self,
        api: &ApiServer,
        job: &JobSpec,
        stored: &StoredModules,
    ) -> anyhow::Result<()> {
        let mut known = self.0.lock().await;
        let digest = job.workload.digest();
        let is_built_in = job.workload.name() != "module" || included(&digest).is_some();
        if !is_built_in && !known.contains(&digest) {
            if is_missing(api.call(&ShowModule { module: ModuleKey::Digest(digest) }).await)? {
                let wasm = match &job.workload {
                    Workload::Module(module) => module.wasm().to_vec(),
                    _ => block_in_place(|| stored.read(&digest))?,
                };
                modules::add(api, wasm, None).await?;
            }
            known.insert(digest);
        }
        for asset in job.settings.assets.iter().filter(|asset| !is_inline(asset)) {
            if !known.contains(&asset.digest()) {
                let path = format!("/v1/assets/{}", asset.digest());
                if is_missing(api.send(Request::get(&path).body(Body::empty())?).await)? {
                    let bytes = Bytes::from_owner(AssetBytes(asset.clone()));
                    api.send(Request::put(&path).body(Body::from(bytes))?).await?;
                }
                known.insert(asset.digest());
            }
        }
        Ok(())
    }

    /// Forgets all, because the remote has lost something.
    pub async fn forget(&self) {
        self.0.lock().await.clear();
    }
}

pub fn is_inline(asset: &Asset) -> bool {
    asset.bytes().len() <= INLINE_BYTES_MAX
}

fn is_missing<T>(found: Result<T, ApiError>) -> Result<bool, ApiError> {
    match found {
        Err(ApiError::Refused(problem)) if problem.code.starts_with("no_such_") => Ok(true),
        found => found.map(|_| false),
    }
}

struct AssetBytes(Asset);

impl AsRef<[u8]> for AssetBytes {
    fn as_ref(&self) -> &[u8] {
        self.0.bytes()
    }
}
