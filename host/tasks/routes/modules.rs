//! `/v1/modules`: upload, listing, rollback and removal of modules, and the gate's reports on them.

use axum::Json;
use axum::extract::{Path, Request, State};
use axum::http::header::{CONTENT_TYPE, HeaderValue, LOCATION};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::negotiate::{self, ResponseFormat};
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::response::{ContentLocation, ImmutableContent, with_reservation};
use compute_interface::schema::{BinarySchema, DigestSchema, NameSchema};
use compute_interface::spool::BodySpool;
use compute_jobs::modules::commands::{ModuleRemoval, no_earlier_build};
use compute_jobs::modules::{
    CompilerPermit, ModuleKey, ModuleName, ModuleRecord, NameClaim, NameMove, NotAName, Page,
    tenant_of,
};
use compute_sandbox::FILE_BYTES_MAX;
use serde::Deserialize;
use utoipa::IntoParams;

use super::schema::{ModuleBody, ModulePageBody};
use crate::problems::of_module;
use crate::service::SliceService;

/// Media types that an upload may declare. Text is WebAssembly's text format. curl calls all data a
/// form.
const UPLOAD_TYPES: [&str; 4] =
    [negotiate::WASM, negotiate::BYTES, "text/plain", "application/x-www-form-urlencoded"];

/// Longest upload: the longest module that a config can admit. The limit holds for text too.
const UPLOAD_BYTES_MAX: u64 = FILE_BYTES_MAX;

/// Default number of modules in one page of a list.
const PAGE_MODULES: usize = 100;

/// Approximate memory for one listed module, as text and while the text is made.
const LISTED_BYTES: u64 = 2 << 10;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ModuleNameQuery {
    /// Name for the module, which can be used in place of its digest.
    #[param(value_type = Option<NameSchema>)]
    name: Option<ModuleName>,
}

/// Checks, compiles and stores a module.
#[utoipa::path(
    post, path = "/v1/modules", operation_id = "addModule", params(ModuleNameQuery),
    request_body(content(
        (BinarySchema = "application/wasm"), (String = "text/plain"),
        (BinarySchema = "application/octet-stream"),
        (BinarySchema = "application/x-www-form-urlencoded"),
    )),
    responses(
        (status = 200, body = ModuleBody,
            description = "The module was stored before; the response is its record."),
        (status = 201, body = ModuleBody,
            description = "The module is stored now; the response is its record.",
            headers(("Location" = String, description = "Path of the module's record."))),
        (status = 403, description = "The token lacks the permission `upload`, or the name belongs \
            to another."),
        (status = 413, description = "The module is longer than this node can admit, or than one \
            token may hold in memory."),
        (status = 415, description = "The `Content-Type` is not `application/wasm`, \
            `application/octet-stream`, `text/plain` or `application/x-www-form-urlencoded` (as \
            curl calls all data), or the body has a `Content-Encoding`."),
        (status = 422, description = "The name is invalid, the body is not a module, the gate \
            refused it (`report` lists the broken rules), or it cannot be compiled."),
        (status = 429, description = "The token has reached a rate or a share, or too many \
            modules wait for the compiler; retry after the seconds in `Retry-After`."),
        (status = 507, description = "The module store or the token's share of it is full, or the \
            disk has too little free space."),
    ),
)]
pub async fn add(
    State(service): State<SliceService>,
    caller: Caller,
    Parameters(ModuleNameQuery { name }): Parameters<ModuleNameQuery>,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Upload)?;
    if name.as_ref().is_some_and(|name| name.token().is_some()) {
        return Err(HttpProblem::malformed(format!("`name`: {NotAName}")));
    }
    negotiate::check_content_type(request.headers(), &UPLOAD_TYPES)?;
    let mut memory = service.pools.memory_of(&caller.tenant)?;
    let spool =
        BodySpool { pools: &service.pools, owner: &caller.tenant, bytes_max: UPLOAD_BYTES_MAX };
    let bytes = spool.collect(request, &mut memory).await?;
    // The wait for a compiler's turn occupies no thread.
    let turn = service.runner.modules().compiler_permit(&caller.tenant).await;
    let turn = turn.map_err(|error| of_module(&error))?;
    blocking(move || store(&service, &caller, name.as_ref(), bytes, turn)).await?
}

fn store(
    service: &SliceService,
    caller: &Caller,
    name: Option<&ModuleName>,
    bytes: Vec<u8>,
    turn: CompilerPermit,
) -> Result<Response, HttpProblem> {
    let modules = service.runner.modules();
    let (view, takes_over) = (service.modules_of(caller)?, caller.may(Permission::Admin));
    let stored_name = name.map(|name| view.name_to_store(name));
    let claim = stored_name.as_ref().map(|name| NameClaim { name, takes_over });
    if let Some(claim) = claim {
        // Checks the name first, so that no compilation is in vain. The store checks the name again
        // when it assigns the name.
        view.stored.check_name(claim, &caller.name())?;
    }
    let admitted = modules.prepare_with(&turn, bytes).map_err(|error| of_module(&error))?;
    drop(turn);
    let record = ModuleRecord::new(admitted.wasm().len() as u64, service.now_ms(), caller.name());
    let addition = modules.add(&admitted, claim, &record).map_err(|error| of_module(&error))?;
    let digest = admitted.digest();
    let record = view.record(&digest)?;
    let body = ModuleBody {
        new: Some(addition.is_new),
        renamed: Some(addition.renamed),
        ..describe(digest, record, name.into_iter().cloned().collect())
    };
    let status = if addition.is_new { StatusCode::CREATED } else { StatusCode::OK };
    let location = HeaderValue::try_from(format!("/v1/modules/{digest}"))?;
    Ok((status, [(LOCATION, location)], Json(body)).into_response())
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ModulePageQuery {
    /// Value of `next` in the previous page.
    #[param(value_type = Option<DigestSchema>)]
    after: Option<Digest>,
    /// Maximum number of modules in the page; 100 by default.
    #[param(minimum = 1, maximum = 1_000)]
    limit: Option<usize>,
}

/// Lists the stored modules, one page at a time.
#[utoipa::path(
    get, path = "/v1/modules", operation_id = "listModules", params(ModulePageQuery),
    responses(
        (status = 200, body = ModulePageBody,
            description = "One page of the stored modules, ordered by digest."),
        (status = 403, description = "The token lacks the permission `run` or `upload`."),
        (status = 422, description = "`after` is not a digest, `limit` is not from 1 to 1000, or \
            the query has an unknown parameter."),
    ),
)]
pub async fn list(
    State(service): State<SliceService>,
    caller: Caller,
    Parameters(ModulePageQuery { after, limit }): Parameters<ModulePageQuery>,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run).or_else(|_| caller.require(Permission::Upload))?;
    let limit = limit.unwrap_or(PAGE_MODULES);
    let pools = service.pools.clone();
    let tenant = caller.tenant.clone();
    let response = pools.on_disk(&tenant, move || {
        // Reserves memory first, so that all memory of the list is counted.
        let mut reservation =
            service.pools.reserve_response(&caller.tenant, limit as u64 * LISTED_BYTES)?;
        let Page { modules, next } = service.modules_of(&caller)?.page(after.as_ref(), limit)?;
        let modules = modules
            .into_iter()
            .filter_map(|module| Some(describe(module.digest, module.record.ok()?, module.names)));
        let page = ModulePageBody { modules: modules.collect(), next };
        let text = serde_json::to_string(&page);
        let text = text.map_err(|error| HttpProblem::internal(error.to_string()))?;
        reservation.grow_to(text.len() as u64)?;
        reservation.shrink_to(text.len() as u64);
        Ok(with_reservation(([(CONTENT_TYPE, negotiate::JSON)], text), reservation))
    });
    response.await?
}

/// Shows the record of a module, or returns its bytes.
#[utoipa::path(
    get, path = "/v1/modules/{module}", operation_id = "showModule",
    params(
        ("module" = NameSchema, Path, description = "Digest or name of the module."),
        ("Range" = Option<String>, Header, nullable = false,
            description = "One range of bytes, such as `bytes=100-`. Several ranges return the \
                whole. Only for `Accept: application/wasm`."),
    ),
    responses(
        (status = 200,
            description = "The record of the module, or its bytes for `Accept: application/wasm`.",
            content((ModuleBody = "application/json"), (BinarySchema = "application/wasm"))),
        (status = 206, body = BinarySchema, content_type = "application/wasm",
            description = "The bytes of the module that `Range` selects."),
        (status = 304, description = "The bytes are unchanged: `If-None-Match` has their `ETag`."),
        (status = 403, description = "The token lacks the permission `run` or `upload`."),
        (status = 404, description = "No stored module has this digest or name."),
        (status = 406, description = "The `Accept` header allows neither JSON nor WebAssembly."),
        (status = 416, description = "The range begins after the last byte of the module."),
        (status = 422, description = "The path is neither a digest nor a valid name."),
    ),
)]
pub async fn show(
    State(service): State<SliceService>,
    caller: Caller,
    Path(key): Path<String>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run).or_else(|_| caller.require(Permission::Upload))?;
    let format = negotiate::negotiate(&headers, &[ResponseFormat::Json, ResponseFormat::Wasm])?;
    let key = parse_key(&key)?;
    let pools = service.pools.clone();
    let tenant = caller.tenant.clone();
    let response = pools.on_disk(&tenant, move || {
        let view = service.modules_of(&caller)?;
        let (key, digest) = view.resolve(&key)?;
        let record = view.record(&digest)?;
        if format == ResponseFormat::Wasm {
            let reservation = service.pools.reserve_response(&caller.tenant, record.bytes)?;
            let bytes = ContentLocation::Memory(view.stored.read(&digest)?.into());
            let content = ImmutableContent { media_type: negotiate::WASM, digest, bytes };
            return Ok(with_reservation(content.respond(&headers)?, reservation));
        }
        let adder = (!caller.may(Permission::Admin)).then(|| caller.name());
        let earlier = view.stored.earlier_builds(&key, adder.as_deref())?;
        let body = ModuleBody { earlier, ..describe(digest, record, view.names_of(&digest)?) };
        Ok(Json(body).into_response())
    });
    response.await?
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RollbackQuery {
    /// The stored module that gets the name; by default the name's latest earlier build.
    #[param(value_type = Option<DigestSchema>)]
    digest: Option<Digest>,
}

/// Moves a name back to a stored module.
#[utoipa::path(
    post, path = "/v1/modules/{module}/rollback", operation_id = "rollBackModule",
    params(("module" = NameSchema, Path, description = "The name to move back."),
        RollbackQuery),
    responses(
        (status = 200, body = ModuleBody,
            description = "The record of the module that has the name now."),
        (status = 403, description = "The token lacks the permission `upload`, or the name belongs \
            to another."),
        (status = 404, description = "No module has this name, or the token has no such build."),
        (status = 422, description = "The name or the digest is invalid."),
    ),
)]
pub async fn roll_back(
    State(service): State<SliceService>,
    caller: Caller,
    Path(name): Path<String>,
    Parameters(RollbackQuery { digest }): Parameters<RollbackQuery>,
) -> Result<Json<ModuleBody>, HttpProblem> {
    caller.require(Permission::Upload)?;
    let pools = service.pools.clone();
    let tenant = caller.tenant.clone();
    let response = pools.on_disk(&tenant, move || {
        let view = service.modules_of(&caller)?;
        let (ModuleKey::Name(name), _) = view.resolve(&parse_key(&name)?)? else {
            return Err(HttpProblem::malformed("only the name of a stored module can move back"));
        };
        let claim = NameClaim { name: &name, takes_over: caller.may(Permission::Admin) };
        let moved = view.stored.roll_back(claim, digest, &caller.name(), service.now_ms())?;
        let NameMove { digest, renamed } = moved.ok_or_else(|| no_earlier_build(&name))?;
        let body = describe(digest, view.record(&digest)?, view.names_of(&digest)?);
        Ok(Json(ModuleBody { renamed: Some(renamed), ..body }))
    });
    response.await?
}

/// Removes a name, or the module of a digest.
#[utoipa::path(
    delete, path = "/v1/modules/{module}", operation_id = "removeModule",
    params(("module" = NameSchema, Path, description = "Digest or name of the module.")),
    responses(
        (status = 200, body = ModuleRemoval,
            description = "The digest of the module, and whether the module itself was removed."),
        (status = 403, description = "The token lacks the permission `upload`, or the name or \
            module belongs to another."),
        (status = 404, description = "No stored module has this digest or name."),
        (status = 422, description = "The path is neither a digest nor a valid name."),
    ),
)]
pub async fn remove(
    State(service): State<SliceService>,
    caller: Caller,
    Path(key): Path<String>,
) -> Result<Json<ModuleRemoval>, HttpProblem> {
    caller.require(Permission::Upload)?;
    let key = parse_key(&key)?;
    let pools = service.pools.clone();
    let tenant = caller.tenant.clone();
    let response = pools.on_disk(&tenant, move || {
        let view = service.modules_of(&caller)?;
        let (key, digest) = view.resolve(&key)?;
        let by = (!caller.may(Permission::Admin)).then(|| tenant_of(&caller.name()));
        let module_removed = view.stored.remove(&key, by.as_ref())?;
        if module_removed {
            service.runner.modules().remove_code(&digest);
        }
        Ok(Json(ModuleRemoval { digest, module_removed }))
    });
    response.await?
}

pub fn parse_key(text: &str) -> Result<ModuleKey, HttpProblem> {
    text.parse().map_err(|_| {
        HttpProblem::malformed("name a module by its digest of 64 hexadecimal digits, or by a name")
    })
}

fn describe(digest: Digest, record: ModuleRecord, names: Vec<ModuleName>) -> ModuleBody {
    ModuleBody {
        digest,
        names,
        bytes: record.bytes,
        added_unix_ms: record.added_unix_ms,
        added_by: record.added_by,
        also_added_by: record.also_added_by,
        earlier: Vec::new(),
        new: None,
        renamed: None,
    }
}
