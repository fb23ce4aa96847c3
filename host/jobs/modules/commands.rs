//! Operations of a node's owner on its module store, and their route.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Method;
use axum::routing::post;
use axum::{Json, Router};
use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::time::system_clock;
use compute_interface::log::Routes as _;
use compute_interface::operation::{FieldLocation, Operation};
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::schema::{DigestSchema, NameSchema};
use compute_sandbox::{Confinement, GateReport};
use serde::{Deserialize, Serialize};
use tokio::task::block_in_place;
use utoipa::{IntoParams, ToSchema};

use super::names::ModuleName;
use super::{
    Listed, ModuleRecord, Modules, ModulesError, NameClaim, NameMove, Page, StoredError,
    StoredModules, of_module,
};

/// Modules in one response: each may have a thousand adders, and a response has a bounded length.
const PAGE_MODULES_MAX: usize = 100;

/// Checks, compiles and stores a module, in its text or binary format.
#[derive(Serialize, Deserialize)]
pub struct StoreModule {
    pub wasm: Binary,
    pub name: Option<ModuleName>,
    pub added_by: String,
}

#[derive(Serialize, Deserialize)]
pub struct ModuleReceipt {
    pub digest: Digest,
    pub bytes: u64,
    #[serde(default)]
    pub new: bool,
    /// The module to which the name referred before.
    pub renamed: Option<Digest>,
    /// Confinement of the compiler that the kernel does not support.
    #[serde(default)]
    pub lacks: Vec<String>,
}

impl Operation for StoreModule {
    /// The gate's report has all reasons against a module.
    type Answer = Result<ModuleReceipt, Box<GateReport>>;
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/local/modules";
}

impl StoreModule {
    /// Blocks on the disk and on the compiler.
    fn execute(
        self,
        modules: &Modules,
        now_ms: u64,
    ) -> Result<<Self as Operation>::Answer, Arc<ModulesError>> {
        let admitted = match modules.prepare(self.wasm.0) {
            Ok(admitted) => admitted,
            Err(ref error) if let ModulesError::Refused(report) = &**error => {
                return Ok(Err(report.clone()));
            }
            Err(error) => return Err(error),
        };
        // All tokens see a module of the node's owner, and a private name means only one of them.
        let added_by = match self.name.as_ref().and_then(ModuleName::token) {
            Some(token) => format!("token {token}"),
            None => self.added_by,
        };
        let record = ModuleRecord::new(admitted.wasm().len() as u64, now_ms, added_by);
        let claim = self.name.as_ref().map(|name| NameClaim { name, takes_over: true });
        let addition = modules.add(&admitted, claim, &record)?;
        let missing = modules.confinement().map(Confinement::missing).unwrap_or_default();
        Ok(Ok(ModuleReceipt {
            digest: admitted.digest(),
            bytes: record.bytes,
            new: addition.is_new,
            renamed: addition.renamed,
            lacks: missing.into_iter().map(str::to_owned).collect(),
        }))
    }
}

/// Result of a removal.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = RemovedModule)]
pub struct ModuleRemoval {
    #[schema(value_type = DigestSchema)]
    pub digest: Digest,
    /// True if the module itself was removed, and not only a name.
    pub module_removed: bool,
}

/// Removes the builds of a tenant that have none of its names, except the latest.
#[derive(Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct PruneBuilds {
    /// So many builds without a name stay, for a rollback.
    pub keep: usize,
    /// Name of the token whose builds are meant; needs the permission `admin`. The default is the
    /// caller's own.
    #[param(value_type = Option<NameSchema>)]
    pub token: Option<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct PrunedBuilds {
    #[schema(value_type = Vec<DigestSchema>)]
    pub removed: Vec<Digest>,
    /// The bytes of the modules that the token still has.
    pub bytes_left: u64,
}

impl Operation for PruneBuilds {
    type Answer = PrunedBuilds;
    const METHOD: Method = Method::DELETE;
    const PATH: &str = "/v1/modules";
}

/// Moves a name back to a stored module.
#[derive(Serialize, Deserialize)]
pub struct RollBackStoredName {
    pub name: ModuleName,
    pub digest: Option<Digest>,
    pub by: String,
}

impl Operation for RollBackStoredName {
    type Answer = NameMove;
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/local/modules/rollback";
}

/// Lists a page of the stored modules, including damaged ones, in the order of their digests.
#[derive(Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ListStoredModules {
    #[param(value_type = Option<String>)]
    pub after: Option<Digest>,
}

#[derive(Serialize, Deserialize)]
pub struct ModuleListing {
    pub modules: Vec<ListedModule>,
    /// Start of the next page.
    pub next: Option<Digest>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedModule {
    pub digest: Digest,
    pub names: Vec<ModuleName>,
    /// The record, or the reason why it cannot be read.
    pub record: Result<ModuleRecord, String>,
}

impl Operation for ListStoredModules {
    type Answer = ModuleListing;
    const PATH: &str = StoreModule::PATH;
}

impl ListStoredModules {
    /// Reads the page, which needs no lock of the data directory.
    pub fn read(&self, stored: &StoredModules) -> Result<ModuleListing, StoredError> {
        let Page { modules, next } = stored.page(self.after.as_ref(), PAGE_MODULES_MAX)?;
        let modules = modules.into_iter().map(|Listed { digest, names, record }| ListedModule {
            digest,
            names,
            record: record.map_err(|error| error.to_string()),
        });
        Ok(ModuleListing { modules: modules.collect(), next })
    }
}

pub fn owner_routes(modules: Arc<Modules>) -> Router {
    Router::new()
        .at(StoreModule::PATH, post(store).get(page))
        .at(RollBackStoredName::PATH, post(roll_back))
        .with_state(modules)
}

async fn roll_back(
    State(modules): State<Arc<Modules>>,
    Json(RollBackStoredName { name, digest, by }): Json<RollBackStoredName>,
) -> Result<Json<NameMove>, HttpProblem> {
    let claim = NameClaim { name: &name, takes_over: true };
    let moved = block_in_place(|| modules.store()?.roll_back(claim, digest, &by, system_clock()))?;
    moved.map(Json).ok_or_else(|| no_earlier_build(&name))
}

pub fn no_earlier_build(name: &ModuleName) -> HttpProblem {
    let detail = format!(
        "there is no such earlier build of `{name}`; name the digest of a stored module that the \
        name's owner has added, or upload the build again"
    );
    HttpProblem::new(404, "no_such_module", detail)
}

async fn store(
    State(modules): State<Arc<Modules>>,
    Json(addition): Json<StoreModule>,
) -> Result<Json<<StoreModule as Operation>::Answer>, HttpProblem> {
    let answer = block_in_place(|| addition.execute(&modules, system_clock()));
    answer.map(Json).map_err(|error| of_module(&error))
}

async fn page(
    State(modules): State<Arc<Modules>>,
    Parameters(page): Parameters<ListStoredModules>,
) -> Result<Json<ModuleListing>, HttpProblem> {
    Ok(Json(block_in_place(|| page.read(modules.store()?))?))
}
