//! `RemoteModel`: a model that only the remote has. The proofs must name the files that it states.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use compute_interface::operation::Operation;
use compute_remote::{ApiPart, Session};
use compute_runner::batch::AssetSource;
use serde::{Deserialize, Serialize};

use crate::model::Model;
use crate::store::{ModelTask, StoredFile};

#[derive(Serialize)]
struct ShowModel {
    #[serde(skip)]
    name: String,
}

impl Operation for ShowModel {
    type Answer = RemoteModel;
    const PATH: &str = "/v1/models/{model}";

    fn name(&self) -> Option<String> {
        Some(self.name.clone())
    }
}

#[derive(Deserialize)]
pub struct RemoteModel {
    workload: String,
    task: ModelTask,
    files: Vec<StoredFile>,
}

impl RemoteModel {
    pub fn find(name: &Path, session: &Session) -> anyhow::Result<Self> {
        let name = name.to_string_lossy().into_owned();
        Ok(session.api(ApiPart::Runs)?.call(&ShowModel { name })?)
    }

    /// Returns the model, whose assets have empty paths.
    pub fn model(&self) -> anyhow::Result<Model> {
        let assets = self.files.iter().map(|file| (file.name.clone(), PathBuf::new()));
        Model::of_task(&self.workload, self.task, assets.collect())
            .context("the remote's model needs a newer version of this program")
    }

    pub fn source_of(&self, asset: &str) -> Option<AssetSource> {
        Some(AssetSource::OnRemote(self.files.iter().find(|file| file.name == asset)?.digest))
    }
}
