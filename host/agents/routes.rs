//! `/mcp`, the files of its sessions, and the records of runtimes.

use std::cmp::Reverse;
use std::fs::File;
use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post, put};
use axum::{Json, Router};
use serde::Deserialize;
use utoipa::{IntoParams, OpenApi};

use crate::catalog::{ListedSession, SessionDirectories};
use crate::exchange::{McpExchange, RunningCalls, client_of};
use crate::hosted::{HostedSession, HostedSessions, of_disk};
use crate::mcp::{ComponentTool, MESSAGE_BYTES_MAX, PythonTool, ToolServer};
use crate::python_data::{NAME, Version};
use crate::runtimes::{Runtimes, StoredRuntime};
use crate::session::StepLimits;
use compute_base::digest::Digest;
use compute_base::storage::if_exists;
use compute_base::tenant::Tenant;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::client::NodeClient;
use compute_interface::log::Routes as _;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::response::{ContentLocation, ImmutableContent};
use compute_interface::schema::{BinarySchema, NameSchema};
use compute_interface::spool::BodySpool;
use compute_jobs::modules::{ModuleKey, ModuleName};
use compute_runner::batch::BatchRunner;
use compute_runner::policy_warning::PolicyWarning;
use compute_sandbox::{ArchiveWriter, Priority};
use compute_tasks::routes::policy::PolicyQuery;
use compute_tasks::service::SliceService;
use compute_view::session::FILES_BYTES_MAX;

/// Most components that one request names as tools. Each is read from the disk.
const COMPONENTS_MAX: usize = 16;

/// The routes for agents. Their description is its `OpenApi`.
#[derive(Clone, OpenApi)]
#[openapi(paths(runtime, root, download, remove, upload))]
pub struct AgentService {
    slices: SliceService,
    runtimes: Arc<Runtimes>,
    sessions: Arc<HostedSessions>,
    calls: Arc<RunningCalls>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct McpQuery {
    /// The token's session whose files `run_python` has; by default `default`.
    #[param(value_type = Option<NameSchema>)]
    session: Option<String>,
    /// The runtime of `run_python`; by default `python-data`.
    #[param(value_type = Option<NameSchema>)]
    runtime: Option<String>,
    /// The time zone of `run_python` from `python-data@3` on, such as `Asia/Tokyo`; by default UTC.
    time_zone: Option<String>,
    /// A stored component whose functions are tools too; may be repeated.
    #[serde(default)]
    #[param(style = Form, explode, required = false)]
    tool: Vec<String>,
}

impl McpQuery {
    fn session(&self) -> &str {
        self.session.as_deref().unwrap_or("default")
    }
}

impl AgentService {
    pub fn new(slices: SliceService, runtimes: Arc<Runtimes>) -> Self {
        Self { slices, runtimes, sessions: Arc::default(), calls: Arc::default() }
    }

    pub fn routes(self) -> Router {
        Router::new()
            .at("/mcp", post(mcp))
            .at("/v1/runtimes/{runtime}", get(runtime))
            .at("/v1/runtimes/{runtime}/root", get(root))
            .at("/v1/sessions/{session}", get(download).delete(remove))
            .at("/v1/sessions/{session}/files/{file}", put(upload))
            .with_state(self)
    }

    /// Returns the caller's sessions, the newest first; for an admin, all. Reads the disk.
    pub fn sessions_for(&self, caller: &Caller) -> Result<Vec<ListedSession>, HttpProblem> {
        let is_admin = caller.may(Permission::Admin);
        let mut sessions = self.sessions.list(|tenant| is_admin || *tenant == caller.tenant);
        if is_admin {
            let directories = SessionDirectories::in_state(self.runtimes.state());
            sessions.extend(directories.list().map_err(of_disk)?);
        }
        sessions.sort_by_cached_key(|it| (Reverse(it.changed_unix_ms()), it.id.clone()));
        Ok(sessions)
    }

    pub fn count_sessions(&self, tenant: &Tenant) -> usize {
        self.sessions.list(|owner| owner == tenant).len()
    }

    /// Removes the hosted sessions of a tenant, with their files.
    pub fn forget(&self, tenant: &Tenant) {
        for ListedSession { tenant, id, .. } in self.sessions.list(|owner| owner == tenant) {
            self.sessions.remove(&(tenant, id));
        }
    }

    /// Calls `work`, which may wait for the disk, for a caller with the permission `run`.
    async fn on_disk<T: Send + 'static>(
        &self,
        caller: &Caller,
        work: impl FnOnce(&Self, &Caller) -> Result<T, HttpProblem> + Send + 'static,
    ) -> Result<T, HttpProblem> {
        caller.require(Permission::Run)?;
        let service = self.clone();
        let sender = caller.clone();
        self.slices.pools.on_disk(&caller.tenant, move || work(&service, &sender)).await?
    }

    fn runtime(&self, name: &str) -> Result<StoredRuntime, HttpProblem> {
        let name = parse_name(name)?;
        let found = self.runtimes.get(&name).map_err(of_disk)?;
        found.ok_or_else(|| HttpProblem::new(404, "no_such_runtime", Runtimes::missing(&name)))
    }

    fn open(&self, caller: &Caller, name: &str) -> Result<Arc<HostedSession>, HttpProblem> {
        let key = (caller.tenant.clone(), parse_name(name)?.to_string());
        self.sessions.open(key, &self.slices.pools)
    }

    fn server(
        &self,
        caller: &Caller,
        PolicyQuery { query, policy }: PolicyQuery<McpQuery>,
        client: Digest,
    ) -> Result<ToolServer, HttpProblem> {
        if query.tool.len() > COMPONENTS_MAX {
            return Err(HttpProblem::malformed(format!("`tool` may occur {COMPONENTS_MAX} times")));
        }
        let mut components = Vec::new();
        for name in &query.tool {
            let key =
                name.parse::<ModuleKey>().map_err(|it| HttpProblem::malformed(it.to_string()))?;
            let modules = self.slices.modules_of(caller)?;
            let digest = modules.find(&key)?;
            let tools = ComponentTool::all_of(name, digest, &modules.stored.read(&digest)?);
            components.extend(tools.map_err(|error| HttpProblem::malformed(format!("{error:#}")))?);
        }
        let SliceService { runner, stored_assets, defaults, .. } = self.slices.clone();
        let output_bytes = Some(defaults.of_strangers.limits.output_bytes);
        let limits = StepLimits { output_bytes, ..StepLimits::default() };
        let tenant = caller.tenant.clone();
        let node =
            BatchRunner { runner, stored_assets, defaults, tenant, priority: Priority::Background };
        let server = |python| {
            ToolServer::new(NodeClient::InProcess(node), policy, limits, python, components)
        };
        let runtime = query.runtime.as_deref().unwrap_or(NAME);
        match self.runtime(runtime) {
            Err(problem) if query.runtime.is_some() => return Err(problem),
            Err(_) if !query.tool.is_empty() => return Ok(server(None)),
            // Without the default runtime, the tool tells the model how to get it.
            _ => {}
        }
        let hosted = self.open(caller, query.session())?;
        let python = PythonTool {
            watch: None,
            session: hosted.session.clone(),
            runtimes: self.runtimes.clone(),
            runtime: parse_name(runtime)?,
            time_zone: query.time_zone.clone(),
            program: compute_base::program::name().to_owned(),
        };
        Ok(server(Some(python))
            .for_agent(hosted.agent(client))
            .preparing(move || hosted.reserve(0)))
    }
}

fn parse_name(text: &str) -> Result<ModuleName, HttpProblem> {
    text.parse().map_err(|error| {
        HttpProblem::malformed(format!("sessions and runtimes are named like modules: {error}"))
    })
}

fn no_session() -> HttpProblem {
    HttpProblem::new(404, "no_such_session", "this token has no session with this name")
}

/// Serves the Model Context Protocol as Streamable HTTP, with the tool `run_python`. The
/// protocol has its own specification, so OpenAPI does not describe it.
async fn mcp(
    State(service): State<AgentService>,
    caller: Caller,
    Parameters(query): Parameters<PolicyQuery<McpQuery>>,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let SliceService { defaults, runner, .. } = &service.slices;
    defaults.policy(&caller.tenant, &query.policy, runner)?;
    let warning = PolicyWarning::of_job(defaults, &caller.tenant, &query.policy, runner);
    let session = query.query.session().to_owned();
    let client = client_of(request.headers());
    let mut server =
        service.on_disk(&caller, move |it, caller| it.server(caller, query, client)).await?;
    server.warning.clone_from(&warning);
    let pools = &service.slices.pools;
    let run = pools.runs.reserve(&caller.tenant, 1)?;
    let mut memory = pools.memory_of(&caller.tenant)?;
    let (head, body) = request.into_parts();
    let spool = BodySpool { pools, owner: &caller.tenant, bytes_max: MESSAGE_BYTES_MAX as u64 };
    let body = spool.collect(Request::from_parts(head.clone(), body), &mut memory).await?;
    let exchange = McpExchange { calls: service.calls, tenant: caller.tenant, session, server };
    Ok((warning, exchange.respond(head, body.into(), (run, memory)).await).into_response())
}

/// Shows a runtime. A job can name its root tree in a part `asset_digest`.
#[utoipa::path(
    get, path = "/v1/runtimes/{runtime}", operation_id = "showRuntime", tag = "agents",
    params(("runtime" = NameSchema, Path, description = "Name of the runtime.")),
    responses(
        (status = 200, body = StoredRuntime, description = "The record of the runtime."),
        (status = 404, description = "No runtime has this name."),
        (status = 422, description = "The path is not a name."),
    ),
)]
async fn runtime(
    State(service): State<AgentService>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<StoredRuntime>, HttpProblem> {
    service.on_disk(&caller, move |it, _| it.runtime(&name).map(Json)).await
}

/// Returns the pinned root tree of a version of `python-data`. The files of other runtimes, and
/// added packages, stay private.
#[utoipa::path(
    get, path = "/v1/runtimes/{runtime}/root", operation_id = "downloadRuntimeRoot", tag = "agents",
    params(("runtime" = String, Path, description = "A version, such as `python-data@3`.")),
    responses(
        (status = 200, description = "The tar archive.",
            content((BinarySchema = "application/x-tar"))),
        (status = 206, description = "The bytes that `Range` selects.",
            content((BinarySchema = "application/x-tar"))),
        (status = 304, description = "The bytes are unchanged: `If-None-Match` has their `ETag`."),
        (status = 404, description = "The name is not that of a stored version."),
        (status = 416, description = "The range begins after the last byte."),
    ),
)]
async fn root(
    State(service): State<AgentService>,
    caller: Caller,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let open = move |service: &AgentService, _: &Caller| {
        let absent = |detail| HttpProblem::new(404, "no_such_runtime", detail);
        let version = Version::named(&name)
            .ok_or_else(|| absent(format!("only the versions of {NAME} can be downloaded")))?;
        let digest = version.root();
        let file = if_exists(File::open(service.runtimes.tree_path(&digest))).map_err(of_disk)?;
        let file = file.ok_or_else(|| {
            absent(format!("`{}` is not stored, or only with added packages", version.name))
        })?;
        let bytes = ContentLocation::File { bytes: file.metadata().map_err(of_disk)?.len(), file };
        ImmutableContent { media_type: "application/x-tar", digest, bytes }.respond(&headers)
    };
    service.on_disk(&caller, open).await
}

/// Returns the files and the proofs of a session as a tar archive, for `node verify`.
#[utoipa::path(
    get, path = "/v1/sessions/{session}", operation_id = "downloadSession", tag = "agents",
    params(("session" = NameSchema, Path, description = "Name of the session.")),
    responses(
        (status = 200, description = "The tar archive.",
            content((BinarySchema = "application/x-tar"))),
        (status = 404, description = "The token has no such session."),
        (status = 413, description = "The session is larger than one token may hold in memory."),
    ),
)]
async fn download(
    State(service): State<AgentService>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let hosted = service.sessions.find(&(caller.tenant.clone(), name)).ok_or_else(no_session)?;
    let _idle = hosted.session.lock().await;
    let pack = move |service: &AgentService, caller: &Caller| {
        let entries = hosted.entries().map_err(of_disk)?;
        let mut memory = service.slices.pools.memory_of(&caller.tenant)?;
        memory.hold(entries.iter().map(|(_, metadata)| metadata.len() as usize).sum())?;
        let mut archive = ArchiveWriter::new(Vec::new(), service.slices.now_ms() / 1_000);
        for (path, metadata) in entries {
            let name = path.as_os_str().as_encoded_bytes();
            let added = match metadata.is_dir() {
                true => archive.directory(name),
                false => {
                    std::fs::read(hosted.path().join(&path)).and_then(|it| archive.file(name, &it))
                }
            };
            added.map_err(of_disk)?;
        }
        archive.end().map_err(of_disk)?;
        Ok(std::mem::take(archive.destination()))
    };
    Ok(([(CONTENT_TYPE, "application/x-tar")], service.on_disk(&caller, pack).await?)
        .into_response())
}

/// Removes a session with its files.
#[utoipa::path(
    delete, path = "/v1/sessions/{session}", operation_id = "removeSession", tag = "agents",
    params(("session" = NameSchema, Path, description = "Name of the session.")),
    responses(
        (status = 204, description = "The session is removed."),
        (status = 404, description = "The token has no such session."),
    ),
)]
async fn remove(
    State(service): State<AgentService>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode, HttpProblem> {
    let remove = move |it: &AgentService, caller: &Caller| {
        let removed = it.sessions.remove(&(caller.tenant.clone(), name));
        removed.map(|_| StatusCode::NO_CONTENT).ok_or_else(no_session)
    };
    service.on_disk(&caller, remove).await
}

/// Puts a file into a session, which is created if needed.
#[utoipa::path(
    put, path = "/v1/sessions/{session}/files/{file}", operation_id = "putSessionFile",
    tag = "agents",
    params(
        ("session" = NameSchema, Path, description = "Name of the session."),
        ("file" = String, Path, description = "Name of the file, without a dot at its start."),
    ),
    request_body(content((BinarySchema = "application/octet-stream"))),
    responses(
        (status = 204, description = "The session has the file."),
        (status = 413, description = "The file exceeds a limit of the session or the token."),
        (status = 422, description = "A name is invalid."),
    ),
)]
async fn upload(
    State(service): State<AgentService>,
    caller: Caller,
    Path((name, file)): Path<(String, String)>,
    request: Request,
) -> Result<StatusCode, HttpProblem> {
    let hosted = service.on_disk(&caller, move |it, caller| it.open(caller, &name)).await?;
    let pools = &service.slices.pools;
    let mut memory = pools.memory_of(&caller.tenant)?;
    let spool = BodySpool { pools, owner: &caller.tenant, bytes_max: FILES_BYTES_MAX };
    let content = spool.collect(request, &mut memory).await?;
    let state = hosted.session.lock().await;
    let write = move |_: &AgentService, _: &Caller| {
        hosted
            .reserve(content.len() as u64)
            .map_err(|it| HttpProblem::new(413, "too_large", it.to_string()))?;
        let written = state.workspace.write(&file, &content);
        written.map_err(|error| HttpProblem::malformed(format!("cannot write the file: {error}")))
    };
    service.on_disk(&caller, write).await.map(|()| StatusCode::NO_CONTENT)
}
