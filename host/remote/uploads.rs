use std::collections::HashSet;
use std::io;

use axum::body::Body;
use axum::http::Request;
use axum::http::header::CONTENT_LENGTH;
use compute_base::digest::Digest;
use compute_interface::client::{ApiError, NodeClient};
use compute_interface::terminal::print_error;
use compute_jobs::job::{Asset, BuiltInModule, JobSpec, Workload, built_in};
use compute_jobs::modules::{ModuleKey, StoredModules};
use compute_sandbox::mapped::{check_unchanged, read_at};
use futures_util::stream;
use tokio::sync::Mutex;
use tokio::task::block_in_place;

use crate::modules::{self, ShowModule};
use crate::retries::is_transient;
use crate::seller::Seller;

/// Longest asset that is part of each request, because a request of its own would cost more.
const INLINE_BYTES_MAX: usize = 4 << 10;

/// Bytes of an asset that are read at once.
const PIECE_BYTES: usize = 256 << 10;

/// The digests of the modules and assets that the remote is known to have.
#[derive(Default)]
pub struct RemoteContents(Mutex<HashSet<Digest>>);

impl RemoteContents {
    /// Uploads what the job needs and the remote lacks. Other jobs wait meanwhile.
    pub async fn complete(
        &self,
        api: &NodeClient,
        job: &JobSpec,
        stored: &StoredModules,
    ) -> anyhow::Result<()> {
        let mut known = self.0.lock().await;
        let digest = job.workload.digest();
        let is_built_in = job.workload.name() != "module" || built_in(&digest).is_some();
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
                    anyhow::ensure!(!is_placeholder(asset), "the remote has removed its model");
                    let request = Request::put(&path).header(CONTENT_LENGTH, asset.bytes().len());
                    let sent = api.send(request.body(body_of(asset.clone()))?).await;
                    check_unchanged(asset)?;
                    sent?;
                }
                known.insert(asset.digest());
            }
        }
        Ok(())
    }

    /// Uploads a built-in workload to a remote of another release. Other jobs wait meanwhile.
    pub async fn add_workload(
        &self,
        Seller { api, node, .. }: &Seller,
        workload: &BuiltInModule,
    ) -> anyhow::Result<()> {
        let mut known = self.0.lock().await;
        if known.contains(&workload.digest()) {
            return Ok(());
        }
        let (remote, name) = (&node.name, workload.name);
        let cause = format!("the remote `{remote}` has another version of the workload `{name}`");
        if let Err(error) = modules::add(api, block_in_place(|| workload.wasm()), None).await {
            let remedy = format!("{cause}; use the same release, since it refuses yours");
            return Err(if is_transient(&error) { error } else { error.context(remedy) });
        }
        let effect = "yours is uploaded, and has the limits and prices of any other module there";
        print_error("note", &format_args!("{cause}; {effect}"));
        known.insert(workload.digest());
        Ok(())
    }

    /// Forgets all, because the remote has lost something.
    pub async fn forget(&self) {
        self.0.lock().await.clear();
    }
}

pub fn is_inline(asset: &Asset) -> bool {
    asset.bytes().len() <= INLINE_BYTES_MAX && !is_placeholder(asset)
}

/// Returns an asset without bytes, for a file that only the remote has.
pub fn placeholder(digest: Digest) -> Asset {
    Asset::known(Asset::new([]).bytes().clone(), digest)
}

pub fn is_placeholder(asset: &Asset) -> bool {
    asset.bytes().is_empty() && asset.digest() != Digest::of(&[])
}

fn is_missing<T>(found: Result<T, ApiError>) -> Result<bool, ApiError> {
    match found {
        Err(ApiError::Refused(problem)) if problem.code.starts_with("no_such_") => Ok(true),
        found => found.map(|_| false),
    }
}

/// Returns a body that reads the asset while it is sent.
fn body_of(asset: Asset) -> Body {
    let bytes = asset.bytes().len();
    Body::from_stream(stream::iter((0..bytes).step_by(PIECE_BYTES).map(move |offset| {
        let mut piece = vec![0; PIECE_BYTES.min(bytes - offset)];
        read_at(&asset, offset, &mut piece)?;
        io::Result::Ok(piece)
    })))
}
