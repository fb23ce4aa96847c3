//! `ModelService`: the state of the routes and forms of models.

use std::sync::Arc;

use compute_interface::disk::{of_write, refused};
use compute_interface::problem::HttpProblem;
use compute_tasks::service::SliceService;

use crate::store::{Models, ModelsError};

/// The stored models of a node, and the service that runs their jobs.
#[derive(Clone)]
pub struct ModelService {
    pub models: Arc<Models>,
    pub slices: SliceService,
}

impl From<ModelsError> for HttpProblem {
    fn from(error: ModelsError) -> Self {
        match &error {
            ModelsError::NotFound { .. } => Self::new(404, "model_not_found", error.to_string())
                .with(|body| body.param = Some("model".to_owned())),
            ModelsError::NoSpace(cause) => refused(cause),
            ModelsError::Io { cause, .. } => of_write("model_store", &error, cause),
            _ => Self::of_host("model_store", &error),
        }
    }
}
