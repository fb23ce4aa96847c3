//! Route of the commands that change the node's key, for its owner alone.

use std::sync::Arc;
use std::time::SystemTime;

use axum::extract::State;
use axum::http::Method;
use axum::routing::post;
use axum::{Json, Router};
use tokio::task::block_in_place;

use super::log::Routes as _;
use super::operation::{FieldLocation, Operation};
use super::problem::HttpProblem;
use crate::base::key::commands::{KeyAnswer, KeyRequest, execute};
use crate::base::key::{Keyring, Signer};

/// The keys of a node.
#[derive(Clone)]
pub struct KeyService {
    pub keyring: Keyring,
    /// The signer of this process, if it signs.
    pub signer: Option<Arc<Signer>>,
}

impl Operation for KeyRequest {
    type Answer = KeyAnswer;
    const METHOD: Method = Method::POST;
    const FIELDS: FieldLocation = FieldLocation::Body;
    const PATH: &str = "/v1/local/key";
}

impl KeyService {
    pub fn owner_routes(self) -> Router {
        Router::new().at(KeyRequest::PATH, post(change)).with_state(self)
    }
}

async fn change(
    State(KeyService { keyring, signer }): State<KeyService>,
    Json(request): Json<KeyRequest>,
) -> Result<Json<KeyAnswer>, HttpProblem> {
    let now = SystemTime::now();
    let changed = block_in_place(|| execute(&keyring, signer.as_deref(), request, now));
    changed.map(Json).map_err(|error| HttpProblem::of_host("key", &error))
}
