use anyhow::ensure;
use axum::body::Body;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, Method, Request};
use compute_base::digest::Digest;
use compute_interface::client::{ApiError, BlockingClient, NodeClient};
use compute_interface::negotiate::{BYTES, WASM};
use compute_interface::operation::Operation;
use compute_interface::query;
use compute_jobs::job::COPIED_BYTES_MAX;
use compute_jobs::modules::commands::{ListedModule, ModuleListing, ModuleReceipt, ModuleRemoval};
use compute_jobs::modules::{EarlierBuild, ModuleKey, ModuleName, ModuleRecord, NameMove};
use compute_proof::Blob;
use compute_sandbox::FILE_BYTES_MAX;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::pages::PageCursors;

/// Limit on a list of modules, as JSON: 100,000 modules with a few names each.
const LIST_BYTES_MAX: usize = 64 << 20;

/// Limit on a root tree: twice that of `python-data@3`.
const ROOT_BYTES_MAX: usize = 512 << 20;

/// A module that a remote has stored.
#[derive(Serialize, Deserialize)]
pub struct RemoteModule {
    pub digest: Digest,
    pub names: Vec<ModuleName>,
    bytes: u64,
    added_unix_ms: u64,
    added_by: String,
    also_added_by: Vec<String>,
    #[serde(default)]
    pub earlier: Vec<EarlierBuild>,
}

impl RemoteModule {
    pub fn record(&self) -> ModuleRecord {
        let mut record = ModuleRecord::new(self.bytes, self.added_unix_ms, self.added_by.clone());
        record.also_added_by.clone_from(&self.also_added_by);
        record
    }
}

#[derive(Serialize)]
pub struct ShowModule {
    #[serde(skip)]
    pub module: ModuleKey,
}

impl Operation for ShowModule {
    type Answer = RemoteModule;
    const PATH: &str = "/v1/modules/{module}";

    fn name(&self) -> Option<String> {
        Some(self.module.to_string())
    }
}

#[derive(Serialize)]
pub struct RemoveModule {
    #[serde(skip)]
    pub module: ModuleKey,
}

impl Operation for RemoveModule {
    type Answer = ModuleRemoval;
    const METHOD: Method = Method::DELETE;
    const PATH: &str = ShowModule::PATH;

    fn name(&self) -> Option<String> {
        Some(self.module.to_string())
    }
}

#[derive(Serialize)]
pub struct RollBackName {
    #[serde(skip)]
    pub name: ModuleName,
    pub digest: Option<Digest>,
}

impl Operation for RollBackName {
    type Answer = NameMove;
    const METHOD: Method = Method::POST;
    const PATH: &str = "/v1/modules/{module}/rollback";

    fn name(&self) -> Option<String> {
        Some(self.name.to_string())
    }
}

#[derive(Serialize)]
struct ListModules {
    after: Option<Digest>,
}

#[derive(Deserialize)]
struct RemoteModulePage {
    modules: Vec<RemoteModule>,
    next: Option<Digest>,
}

impl Operation for ListModules {
    type Answer = RemoteModulePage;
    const PATH: &str = "/v1/modules";
}

/// Returns the modules of all pages.
pub fn list(api: &BlockingClient) -> anyhow::Result<ModuleListing> {
    let mut after = None;
    let mut listed = Vec::new();
    let mut cursors = PageCursors::default();
    let mut bytes = 0;
    loop {
        let RemoteModulePage { modules, next } = api.call(&ListModules { after })?;
        bytes += serde_json::to_vec(&modules)?.len();
        ensure!(
            bytes <= LIST_BYTES_MAX,
            "the remote's list does not end within {LIST_BYTES_MAX} bytes; tell its operator"
        );
        listed.extend(modules.into_iter().map(|module| ListedModule {
            record: Ok(module.record()),
            digest: module.digest,
            names: module.names,
        }));
        let Some(next) = next else { return Ok(ModuleListing { modules: listed, next }) };
        cursors.follow(&next)?;
        after = Some(next);
    }
}

pub async fn add(
    api: &NodeClient,
    wasm: Vec<u8>,
    name: Option<ModuleName>,
) -> anyhow::Result<ModuleReceipt> {
    upload(api, wasm, &json!({ "name": name }), HeaderMap::new()).await
}

/// Uploads a module with the `parameters` of `POST /v1/modules`.
pub async fn upload<T: DeserializeOwned>(
    api: &NodeClient,
    wasm: Vec<u8>,
    parameters: &Value,
    headers: HeaderMap,
) -> anyhow::Result<T> {
    let path = format!("{}?{}", ListModules::PATH, query::format(parameters)?);
    let mut request = Request::post(path).header(CONTENT_TYPE, BYTES).body(Body::from(wasm))?;
    request.headers_mut().extend(headers);
    Ok(api.json(api.send(request).await?).await?)
}

/// Returns the record and the bytes of a module.
pub fn fetch(api: &BlockingClient, module: ModuleKey) -> anyhow::Result<(RemoteModule, Vec<u8>)> {
    let found = api.call(&ShowModule { module })?;
    let wasm = api.runtime.block_on(download(&api.client, &found.digest))?;
    Ok((found, wasm))
}

/// Returns the bytes of a module, verified against its digest.
pub async fn download(api: &NodeClient, digest: &Digest) -> anyhow::Result<Vec<u8>> {
    let request = Request::get(format!("{}/{digest}", ListModules::PATH)).header(ACCEPT, WASM);
    let response = api.send(request.body(Body::empty())?).await?;
    let wasm = api.bytes(response, FILE_BYTES_MAX as usize).await?;
    ensure!(Digest::of(&wasm) == *digest, "the remote sent other bytes for the module {digest}");
    Ok(wasm.into())
}

/// Returns the input of a recorded call, or `None` if the recording no longer has it. The caller
/// checks its digest.
pub async fn recorded_input(
    api: &NodeClient,
    name: &ModuleName,
    input: Blob,
) -> anyhow::Result<Option<Vec<u8>>> {
    let path = format!("{}/{name}/recording/{}", ListModules::PATH, input.blake3);
    let request = Request::get(path).body(Body::empty())?;
    let bytes_max = input.bytes.min(COPIED_BYTES_MAX) as usize;
    match api.send(request).await {
        Err(ApiError::Refused(problem)) if problem.code == "no_recorded_calls" => Ok(None),
        response => Ok(Some(api.bytes(response?, bytes_max).await?.into())),
    }
}

/// Returns the root tree of a version of `python-data`. The caller checks its digest.
pub async fn download_root(api: &NodeClient, version: &str) -> anyhow::Result<Vec<u8>> {
    let request = Request::get(format!("/v1/runtimes/{version}/root")).body(Body::empty())?;
    Ok(api.bytes(api.send(request).await?, ROOT_BYTES_MAX).await?.into())
}
