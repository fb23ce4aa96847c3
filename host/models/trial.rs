//! A trial run of a model, which shows whether the workload accepts its files.

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::model::Model;
use crate::transformers::ModelKind;
use compute_files::Spool;
use compute_remote::{Session, batch_files};
use compute_runner::batch::{BatchJob, BatchRequest};

/// A request for one token. An embedding model takes it as a text.
const REQUEST: &[u8] = br#"{"raw_prompt": "a", "max_tokens": 1}"#;

/// Lets a model generate one token or compute one embedding, and returns which it has done.
pub fn run(model: &Model, session: &Session) -> anyhow::Result<ModelKind> {
    let mut spool = Spool::default();
    let slice = spool.keep(REQUEST)?;
    let files = batch_files(&[slice], REQUEST.len() as u64, &mut spool)?;
    let assets = model.assets.iter().map(|(name, path)| (name.as_str(), path.as_path()));
    let assets = compute_remote::assets(assets, None)?;
    let job = BatchJob { assets, ..BatchJob::of_workload(model.module, &[]) };
    let request = BatchRequest::new(job, files);
    let run = async |client| compute_remote::run_one(&client, request).await;
    let run = compute_remote::with_local_client(session, None, run)?
        .context("its trial run was interrupted")?;
    ensure!(run.result.outcome.is_done(), run.result.reason());
    let output = run.result.output.as_ref().context("its trial run has returned no output")?;
    let output: Value = serde_json::from_slice(output).unwrap_or_default();
    Ok(if output["outputs"].is_array() { ModelKind::Encoder } else { ModelKind::Generator })
}
