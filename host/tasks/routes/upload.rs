//! `POST /v1/modules`: links, checks, compiles and stores a module, and gives it a name.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, LOCATION};
use axum::response::{IntoResponse, Response};
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::body::{FormReader, UploadSource, is_form};
use compute_interface::negotiate;
use compute_interface::pools::RequestMemory;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::schema::{BinarySchema, NameSchema};
use compute_interface::spool::BodySpool;
use compute_jobs::modules::library::{may_need_driver, missing_import_warning};
use compute_jobs::modules::{
    CompilerPermit, ModuleKey, ModuleName, ModuleRecord, Modules, NameClaim,
};
use compute_sandbox::library::{LinkOrder, NotLinked, UsualDriver, linked_function};
use compute_sandbox::{ComponentSummary, FILE_BYTES_MAX};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::modules::describe;
use super::schema::ModuleBody;
use crate::problems::of_module;
use crate::service::SliceService;
use crate::trial::{BuildTrial, TrialReport};

/// Media types that an upload may declare. Text is WebAssembly's text format. curl calls all data a
/// form.
const UPLOAD_TYPES: [&str; 4] =
    [negotiate::WASM, negotiate::BYTES, "text/plain", "application/x-www-form-urlencoded"];

const OVERTAKEN: &str = "another upload has moved the name meanwhile, so repeat this one";

/// Longest upload: the longest module that a config can admit. The limit holds for text too.
const UPLOAD_BYTES_MAX: u64 = FILE_BYTES_MAX;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct UploadQuery {
    /// Name for the module, which can be used in place of its digest.
    #[param(value_type = Option<NameSchema>)]
    name: Option<ModuleName>,
    /// The function to call, of a plugin for Extism or of a library with a driver.
    invoke: Option<String>,
    /// The built-in driver of a library: `extism` or `libfuzzer`. Another driver is a part of the
    /// form.
    driver: Option<String>,
    /// `true` moves the name only if the module has the same results as the name's present build,
    /// on all its recorded calls. These runs are billed.
    if_equal: Option<bool>,
}

/// A library with its own driver.
#[derive(ToSchema)]
#[schema(as = LibraryForm)]
#[allow(dead_code, reason = "it only describes the form")]
struct LibraryFormSchema {
    module: BinarySchema,
    #[schema(nullable = false)]
    driver: Option<BinarySchema>,
}

/// Checks, compiles and stores a module.
#[utoipa::path(
    post, path = "/v1/modules", operation_id = "addModule", params(UploadQuery),
    request_body(content(
        (BinarySchema = "application/wasm"), (String = "text/plain"),
        (BinarySchema = "application/octet-stream"),
        (BinarySchema = "application/x-www-form-urlencoded"),
        (LibraryFormSchema = "multipart/form-data"),
    )),
    responses(
        (status = 200, body = ModuleBody,
            description = "The module was stored before; the response is its record."),
        (status = 201, body = ModuleBody,
            description = "The module is stored now; the response is its record.",
            headers(("Location" = String, description = "Path of the module's record."))),
        (status = 403, description = "The token lacks the permission `upload`, or `run` for \
            `if_equal`, or the name belongs to another."),
        (status = 409, description = "With `if_equal`: a recorded call differs (`not_equal`, with \
            the trial as `report`), none is recorded, or the name has moved meanwhile. The module \
            is stored under its digest."),
        (status = 413, description = "The module is longer than this node can admit, or than one \
            token may hold in memory."),
        (status = 415, description = "The `Content-Type` is not `application/wasm`, \
            `application/octet-stream`, `text/plain`, `multipart/form-data` or \
            `application/x-www-form-urlencoded` (as curl calls all data), or the body has a `Content-Encoding`."),
        (status = 422, description = "The name is invalid, the body is not a module, the gate \
            refused it (`report` lists the broken rules), or it \
            cannot be linked or compiled."),
        (status = 429, description = "The token has reached a rate or a share, or too many \
            modules wait for the compiler; retry after the seconds in `Retry-After`."),
        (status = 507, description = "The module store or the token's share of it is full, or the \
            disk has too little free space."),
    ),
)]
pub async fn add(
    State(service): State<SliceService>,
    caller: Caller,
    Parameters(UploadQuery { name, invoke, driver, if_equal }): Parameters<UploadQuery>,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Upload)?;
    if name.as_ref().is_some_and(|name| name.token().is_some()) {
        let detail = "`name` must not have a token, because only that token uploads to its names";
        return Err(HttpProblem::malformed(detail));
    }
    let (name, tried_name) = if if_equal == Some(true) { (None, name) } else { (name, None) };
    if if_equal == Some(true) {
        caller.require(Permission::Run)?;
        tried_name.as_ref().ok_or_else(|| HttpProblem::malformed("`if_equal` needs a `name`"))?;
    }
    let mut memory = service.pools.memory_of(&caller.tenant)?;
    let (bytes, own_driver) = receive(&service, &caller, request, &mut memory).await?;
    let order = LinkOrder { driver: own_driver, built_in: driver, function: invoke, sought: None };
    // The wait for a compiler's turn occupies no thread.
    let turn = service.runner.modules().compiler_permit(&caller.tenant).await;
    let turn = turn.map_err(|error| of_module(&error))?;
    let (storing, sender) = (service.clone(), caller.clone());
    let mut body =
        blocking(move || store(&storing, &sender, name.as_ref(), bytes, &order, turn)).await??;
    // `token forget` waits for a request that holds one of the two.
    let _run =
        tried_name.as_ref().map(|_| service.pools.runs.reserve(&caller.tenant, 1)).transpose()?;
    drop(memory);
    let tried = match &tried_name {
        Some(name) => Some(move_if_equal(&service, &caller, name, body.digest).await),
        None => None,
    };
    let (trimming, tenant) = (service.clone(), caller.tenant.clone());
    let trim = move || trimming.recordings.trim(&tenant, trimming.runner.modules());
    service.pools.on_disk(&caller.tenant, trim).await??;
    if let Some(trial) = tried.transpose()? {
        body.names.extend(tried_name);
        body.renamed = Some(Some(trial.present).filter(|present| *present != body.digest));
        body.trial = Some(trial);
    }
    let status = if body.new == Some(true) { StatusCode::CREATED } else { StatusCode::OK };
    let location = HeaderValue::try_from(format!("/v1/modules/{}", body.digest))?;
    Ok((status, [(LOCATION, location)], Json(body)).into_response())
}

/// Returns the module, and the driver if a form has one.
async fn receive(
    service: &SliceService,
    caller: &Caller,
    request: Request,
    memory: &mut RequestMemory,
) -> Result<(Vec<u8>, Option<Vec<u8>>), HttpProblem> {
    if !is_form(request.headers()) {
        negotiate::check_content_type(request.headers(), &UPLOAD_TYPES)?;
        let (pools, owner) = (&service.pools, &caller.tenant);
        let spool = BodySpool { pools, owner, bytes_max: UPLOAD_BYTES_MAX };
        return Ok((spool.collect(request, memory).await?, None));
    }
    let wrong_parts =
        || HttpProblem::malformed("the form must have a `module`, and may have a `driver`");
    let (parts, body) = request.into_parts();
    let mut form = FormReader::new(&parts.headers, body)?;
    let (mut module, mut driver) = (None, None);
    while let Some(name) = form.next_part().await? {
        let part = match &*name {
            "module" if module.is_none() => &mut module,
            "driver" if driver.is_none() => &mut driver,
            _ => return Err(wrong_parts()),
        };
        *part = Some(UploadSource::Part(&mut form).collect(UPLOAD_BYTES_MAX, memory).await?);
    }
    Ok((module.ok_or_else(wrong_parts)?, driver))
}

fn store(
    service: &SliceService,
    caller: &Caller,
    name: Option<&ModuleName>,
    bytes: Vec<u8>,
    order: &LinkOrder,
    turn: CompilerPermit,
) -> Result<ModuleBody, HttpProblem> {
    let modules = service.runner.modules();
    let (view, takes_over) = (service.modules_of(caller)?, caller.may(Permission::Admin));
    let stored_name = name.map(|name| view.name_to_store(name));
    let claim = stored_name.as_ref().map(|name| NameClaim { name, takes_over });
    if let Some(claim) = claim {
        // Checks the name first, so that no compilation is in vain. The store checks the name again
        // when it assigns the name.
        view.stored.check_name(claim, &caller.name())?;
    }
    let mut warnings = Vec::new();
    let bytes = linked(modules, &turn, bytes, order, &mut warnings)?;
    let admitted = modules.prepare_with(&turn, bytes).map_err(|error| of_module(&error))?;
    drop(turn);
    let record = ModuleRecord::new(admitted.wasm().len() as u64, service.now_ms(), caller.name());
    let addition = modules.add(&admitted, claim, &record).map_err(|error| of_module(&error))?;
    let ComponentSummary { functions, missing_imports } = ComponentSummary::of(admitted.wasm());
    warnings.extend(missing_imports.iter().map(|import| missing_import_warning(import)));
    let digest = admitted.digest();
    Ok(ModuleBody {
        new: Some(addition.is_new),
        renamed: Some(addition.renamed),
        functions: Some(functions),
        warnings: Some(warnings),
        ..describe(digest, view.record(&digest)?, name.into_iter().cloned().collect())
    })
}

/// Returns a library with its driver, and any other module as it is.
fn linked(
    modules: &Modules,
    turn: &CompilerPermit,
    bytes: Vec<u8>,
    order: &LinkOrder,
    warnings: &mut Vec<String>,
) -> Result<Vec<u8>, HttpProblem> {
    let refused = |why: &str| Err(HttpProblem::new(422, "driver", why.to_owned()));
    let is_known = |name: &String| order.driver.is_none() && UsualDriver::named(name).is_some();
    if !order.built_in.as_ref().is_none_or(is_known) {
        return refused("`driver` is `extism` or `libfuzzer`, or else a part of the form");
    }
    let has_driver = order.driver.is_some() || order.built_in.is_some();
    let module = match linked_function(&bytes) {
        Some(_) if has_driver => {
            return refused("the module has its driver already; omit `driver`");
        }
        None if has_driver || may_need_driver(&bytes) => {
            match modules.link(turn, &bytes, order).map_err(|error| of_module(&error))? {
                Ok(linked) => linked,
                Err(NotLinked::NoDriver) => bytes,
                Err(NotLinked::RunsWithout) => {
                    let remedy = "to call its fuzz target, add `driver=libfuzzer`";
                    warnings.push(format!("the module runs from its own entry point; {remedy}"));
                    bytes
                }
                // The gate's report names the functions.
                Err(NotLinked::NeedsFunction(_)) if !has_driver => bytes,
                Err(reason) => return refused(&reason.to_string()),
            }
        }
        _ => bytes,
    };
    if order.function.is_some() && order.function.as_deref() != linked_function(&module) {
        return refused(
            "`invoke` needs a plugin for Extism, or a driver; a component gets its function as the \
            argument of a run",
        );
    }
    Ok(module)
}

/// Tries a stored build on the recorded calls of a name, and gives it the name if all are equal.
async fn move_if_equal(
    service: &SliceService,
    caller: &Caller,
    name: &ModuleName,
    new: Digest,
) -> Result<TrialReport, HttpProblem> {
    let (finding, sender, wanted) = (service.clone(), caller.clone(), name.clone());
    let find = move || {
        let view = finding.modules_of(&sender)?;
        let name = view.name_to_store(&wanted);
        let recorded = finding.recordings.hold(&sender.tenant, name.bare())?;
        let key = ModuleKey::Name(name.clone());
        let is_own = view.stored.owners(&key).is_ok_and(|it| it == [sender.tenant.clone()]);
        let Some(recorded) = recorded.filter(|it| is_own && !it.calls.is_empty()) else {
            let why = format!(
                "you have no recorded calls of `{wanted}`; these come after its first upload and \
                `module record`, when the serving node answers them"
            );
            return Err(not_moved("no_recorded_calls", &why, &new));
        };
        Ok((name, view.stored.find(&key)?, Arc::new(recorded)))
    };
    let (stored_name, present, recorded) = service.pools.on_disk(&caller.tenant, find).await??;
    let trial = BuildTrial { service, caller, recorded, present, new }.report().await?;
    if trial.differing > 0 {
        let why = format!("{} of {} recorded calls differ", trial.differing, trial.calls);
        let report = serde_json::to_value(&trial).ok();
        return Err(not_moved("not_equal", &why, &new).with(|body| body.report = report));
    }
    let (moving, sender) = (service.clone(), caller.clone());
    let replace = move || replace_build(&moving, &sender, &stored_name, [present, new]);
    service.pools.on_disk(&caller.tenant, replace).await?.map(|()| trial)
}

/// The settings of a handler come first, so that no call finds the new build without them.
fn replace_build(
    service: &SliceService,
    caller: &Caller,
    name: &ModuleName,
    [present, new]: [Digest; 2],
) -> Result<(), HttpProblem> {
    let (stored, tenant) = (service.runner.modules().store()?, &caller.tenant);
    if !service.handlers.are_equal(tenant, [&present, &new])? {
        if stored.is_named_by(&new, tenant)? {
            let why = "the new build has another name, whose handler has other settings";
            return Err(not_moved("name_conflict", why, &new));
        }
        service.handlers.copy(tenant, &present, &new)?;
    }
    match stored.replace_build(name, [present, new], &caller.name(), service.now_ms())? {
        true => Ok(()),
        false => Err(not_moved("name_conflict", OVERTAKEN, &new)),
    }
}

fn not_moved(code: &'static str, why: &str, new: &Digest) -> HttpProblem {
    HttpProblem::new(
        409,
        code,
        format!("{why}; the new build does not get the name, and is stored as {new}"),
    )
}
