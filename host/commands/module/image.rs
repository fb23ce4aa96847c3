//! Makes the memory image of a runtime: an ordinary job runs the imports, and outputs its memory.

use std::fs;

use anyhow::{Context as _, ensure};

use crate::waiting::while_showing;
use compute_agents::python_data::{IMAGE_PATH, Version};
use compute_base::digest::Digest;
use compute_jobs::job::LimitsChoice;
use compute_remote::{Session, run_one, with_local_client};
use compute_runner::batch::{BatchAsset, BatchFile, BatchJob, BatchRequest, GuestSource};
use compute_sandbox::{Outcome, OutputSource, ROOT_TREE, WorldSettings};

/// The job takes no limit from the config. It needs less than half of each of these.
const BYTES_MAX: u64 = 256 << 20;
const LIMITS: LimitsChoice = LimitsChoice {
    gas: Some(100_000_000_000),
    memory_bytes: Some(BYTES_MAX),
    timeout_ms: Some(60 * 60 * 1_000),
};

/// Returns the pinned root tree of a version, whose module is stored. `tree` may lack its image.
pub fn complete(version: &Version, tree: Vec<u8>, session: &Session) -> anyhow::Result<Vec<u8>> {
    if Digest::of(&tree) == version.root() {
        return Ok(tree);
    }
    while_showing("making the memory image", || add_image(version, tree, session))
        .with_context(|| format!("cannot make the memory image of {}", version.name))
}

fn add_image(version: &Version, tree: Vec<u8>, session: &Session) -> anyhow::Result<Vec<u8>> {
    let directory = tempfile::tempdir()?;
    let file = |name: &str, content: &[u8]| {
        let path = directory.path().join(name);
        fs::write(&path, content).with_context(|| format!("cannot write `{}`", path.display()))?;
        anyhow::Ok(path)
    };
    let output = OutputSource::File(format!("/{IMAGE_PATH}"));
    let job = BatchJob {
        assets: vec![BatchAsset::of_file(ROOT_TREE, file("root.tar", &tree)?)],
        limits: LIMITS,
        output_bytes: Some(BYTES_MAX),
        world: WorldSettings { output, ..WorldSettings::default() },
        ..BatchJob::new(GuestSource::Stored(version.module()), version.name)
    };
    let mut request = BatchRequest::new(job, vec![BatchFile::new(file("empty", b"")?, None)]);
    // No other job could use its snapshot.
    request.options.no_cache = true;
    let run = async |client| run_one(&client, request).await;
    let result = with_local_client(session, None, run)?.context("it was interrupted")?.result;
    ensure!(result.outcome == Outcome::Done, "the imports ended as {}", result.outcome);
    version.with_image(tree, result.output.as_deref().unwrap_or_default())
}
