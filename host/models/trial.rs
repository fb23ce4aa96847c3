//! A trial run of a model, which shows whether the workload accepts its files.

use std::path::Path;

use anyhow::{anyhow, ensure};

use crate::model::Model;
use compute_batch::{self as batch, BatchArgs, BatchProgress, BatchReporter, Session, Spool};
use compute_interface::terminal::ExitStatus;
use compute_slices::batch::{BatchRequest, SliceReport};

/// A request for one token.
const REQUEST: &[u8] = br#"{"raw_prompt": "a", "max_tokens": 1}"#;

/// Turns a failed run into an error, and prints nothing.
struct TrialReporter;

/// Lets a model generate one token.
pub fn run(model: &Model, session: &Session) -> anyhow::Result<()> {
    let mut spool = Spool::default();
    let slice = spool.keep(REQUEST)?;
    let files = spool.batch(&[slice], REQUEST.len() as u64)?;
    let assets = model.assets.iter().map(|(name, path)| (name.as_str(), path.as_path()));
    let request = BatchRequest {
        assets: batch::assets(assets)?,
        ..batch::of_workload(model.module, files, &[])
    };
    let args = BatchArgs { jobs: None, no_cache: false, json: false };
    let status = batch::execute(session, &args, request, &mut spool, &mut TrialReporter)?;
    ensure!(status == ExitStatus::Done, "its trial run was interrupted");
    Ok(())
}

impl BatchReporter for TrialReporter {
    fn report(&mut self, _: &Path, (result, _): SliceReport) -> anyhow::Result<()> {
        let run = result.map_err(|failure| anyhow!(failure.message))?;
        ensure!(run.result.outcome.is_done(), run.result.reason());
        Ok(())
    }

    fn progress(&mut self, _: BatchProgress) {}

    fn interrupted(&mut self) {}

    fn end(&mut self) -> ExitStatus {
        ExitStatus::Done
    }
}
