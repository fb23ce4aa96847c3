//! Routes of the commands that change the node's key, for its owner alone.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use axum::extract::State;
use axum::http::Method;
use axum::routing::post;
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use tokio::task::block_in_place;

use super::log::Routes as _;
use super::operation::{FieldLocation, Operation};
use super::problem::HttpProblem;
use crate::base::key::{KeyError, Keyring, PublicKey, RetiredKey, Signer};

/// The keys of a node.
#[derive(Clone)]
pub struct KeyService {
    pub keyring: Keyring,
    /// The signer of this process, if it signs. No other process may sign with the same key.
    pub signer: Option<Arc<Signer>>,
    pub guard: Arc<RotationGuard>,
}

/// Secures the data that only the present key opens, and then calls the rotation.
pub type RotationGuard =
    dyn Fn(&dyn Fn() -> Result<RetiredKey, KeyError>) -> anyhow::Result<RetiredKey> + Send + Sync;

/// Replaces the node's key with a new one.
#[derive(Serialize)]
pub struct RotateKey {}

#[derive(Serialize, Deserialize)]
pub struct RotatedKey {
    pub public_key: PublicKey,
    pub former: PublicKey,
}

impl Operation for RotateKey {
    type Answer = RotatedKey;
    const METHOD: Method = Method::POST;
    const PATH: &str = "/v1/local/key/rotate";
}

/// Makes the key in a backup the node's key, if the node has none.
#[derive(Serialize, Deserialize)]
pub struct ImportKey {
    pub file: PathBuf,
}

impl Operation for ImportKey {
    type Answer = PublicKey;
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/local/key/import";
}

impl KeyService {
    pub fn owner_routes(self) -> Router {
        Router::new()
            .at(RotateKey::PATH, post(rotate))
            .at(ImportKey::PATH, post(import))
            .with_state(self)
    }
}

async fn rotate(
    State(KeyService { keyring, signer, guard }): State<KeyService>,
) -> Result<Json<RotatedKey>, HttpProblem> {
    let rotate = || match &signer {
        Some(signer) => signer.rotate(&keyring, SystemTime::now()),
        None => keyring.rotate(SystemTime::now()),
    };
    let retired = block_in_place(|| guard(&rotate));
    let rotation = retired.map_err(|error| HttpProblem::of_host("key", &error))?.rotation;
    Ok(Json(RotatedKey { public_key: rotation.successor(), former: rotation.former() }))
}

async fn import(
    State(KeyService { keyring, signer, .. }): State<KeyService>,
    Json(ImportKey { file }): Json<ImportKey>,
) -> Result<Json<PublicKey>, HttpProblem> {
    let imported = block_in_place(|| match signer {
        Some(signer) => signer.import(&keyring, &file, SystemTime::now()),
        None => keyring.import(&file),
    });
    imported.map(Json).map_err(|error| HttpProblem::of_host("key", &error))
}
