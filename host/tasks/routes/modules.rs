//! `/v1/modules`: listing, rollback and removal of modules.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use compute_base::digest::Digest;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::negotiate::{self, ResponseFormat};
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::response::{ContentLocation, ImmutableContent, with_reservation};
use compute_interface::schema::{BinarySchema, DigestSchema, NameSchema};
use compute_jobs::job::Tenant;
use compute_jobs::modules::commands::{ModuleRemoval, PruneBuilds, PrunedBuilds, no_earlier_build};
use compute_jobs::modules::{
    ModuleKey, ModuleName, ModuleRecord, NameClaim, NameMove, Page, tenant_of,
};
use serde::Deserialize;
use utoipa::IntoParams;

use super::schema::{ModuleBody, ModulePageBody};
use crate::handlers::{HandlerError, HandlerSettings};
use crate::service::SliceService;

/// Default number of modules in one page of a list.
const PAGE_MODULES: usize = 100;

/// Approximate memory for one listed module, as text and while the text is made.
const LISTED_BYTES: u64 = 2 << 10;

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
        let owners = view.stored.owners(&key)?;
        let module_removed = view.stored.remove(&key, by.as_ref())?;
        for owner in &owners {
            service.recordings.stop_unnamed(owner, view.stored)?;
        }
        if module_removed {
            service.runner.modules().remove_code(&digest);
        }
        Ok(Json(ModuleRemoval { digest, module_removed }))
    });
    response.await?
}

/// Removes the old builds of a token: those without any of its names, except the latest.
#[utoipa::path(
    delete, path = "/v1/modules", operation_id = "pruneModules", params(PruneBuilds),
    responses(
        (status = 200, body = PrunedBuilds, description = "The builds that were removed."),
        (status = 403, description = "The token lacks the permission `upload`, or `admin` for the \
            builds of another."),
        (status = 422, description = "`keep` is missing, or there is no such token."),
    ),
)]
pub async fn prune(
    State(service): State<SliceService>,
    caller: Caller,
    Parameters(PruneBuilds { keep, token }): Parameters<PruneBuilds>,
) -> Result<Json<PrunedBuilds>, HttpProblem> {
    caller.require(Permission::Upload)?;
    let tenant = token.map(|name| name.parse::<Tenant>()).transpose();
    let tenant = tenant.map_err(|error| HttpProblem::malformed(format!("`token`: {error}")))?;
    let tenant = tenant.unwrap_or_else(|| caller.tenant.clone());
    if tenant != caller.tenant {
        caller.require(Permission::Admin)?;
    }
    let pools = service.pools.clone();
    let response = pools.on_disk(&caller.tenant, move || {
        let modules = service.runner.modules();
        let stored = modules.store()?;
        if let Some(name) = tenant.token()
            && !modules.token_limits().has(&tenant)
            && stored.bytes_added_by(&tenant)? == 0
        {
            let detail = format!("there is no token `{name}`; `node token list` shows the tokens");
            return Err(HttpProblem::malformed(detail));
        }
        let mut removed = Vec::new();
        for digest in stored.unnamed_builds(&tenant)?.into_iter().skip(keep) {
            if stored.remove_unnamed(&digest, &tenant)? {
                let none = HandlerSettings::default();
                service.handlers.set(&tenant, &digest, &none, None).map_err(HandlerError::from)?;
                removed.push(digest);
            }
            if !stored.contains(&digest) {
                modules.remove_code(&digest);
            }
        }
        Ok(Json(PrunedBuilds { removed, bytes_left: stored.bytes_added_by(&tenant)? }))
    });
    response.await?
}

pub fn parse_key(text: &str) -> Result<ModuleKey, HttpProblem> {
    text.parse().map_err(|_| {
        HttpProblem::malformed("name a module by its digest of 64 hexadecimal digits, or by a name")
    })
}

pub fn describe(digest: Digest, record: ModuleRecord, names: Vec<ModuleName>) -> ModuleBody {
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
        functions: None,
        warnings: None,
        trial: None,
    }
}
