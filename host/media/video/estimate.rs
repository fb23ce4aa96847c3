//! The work of a conversion, estimated from its split, its audio and its middle segment.

use std::fs::File;
use std::path::Path;

use anyhow::Context as _;
use compute_proof::Claim;
use compute_remote::EstimatedWork;
use tempfile::NamedTempFile;

use super::converter::{VideoConverter, VideoOrder};
use super::plan::{Plan, PlannedJob, PlannedStep};

pub async fn estimate(
    converter: &VideoConverter,
    source: &Path,
    to: &str,
) -> anyhow::Result<Vec<EstimatedWork>> {
    let nowhere = Path::new("");
    let name = nowhere.as_os_str();
    let video = VideoOrder { source, is_upload: false, to, directory: nowhere, name, bytes_max: 0 };
    let split = converter.run(video, &PlannedStep::split(to), None, None).await?.result;
    let plan = split.output.as_deref().context("the node returned no plan")?;
    let plan = Plan::read(plan, source.metadata()?.len())?;
    let (segments, audio): (Vec<&PlannedJob>, Vec<_>) =
        plan.jobs.iter().partition(|job| job.frames > 0);
    let middle = segments.get(segments.len() / 2);
    let middle =
        middle.map(|job| (*job, segments.len(), plan.frames() as f64 / f64::from(job.frames)));

    let mut parts = vec![scaled(split.proof.claim(), 1, 1.0)];
    let mut output_bytes = 0.0;
    for (job, runs, scale) in audio.into_iter().map(|job| (job, 1, 1.0)).chain(middle) {
        let slice = NamedTempFile::new()?;
        job.slice.write(&File::open(source)?, &mut slice.as_file())?;
        let result = converter.run(video, &job.step, Some(slice.path()), None).await?.result;
        output_bytes += scale * result.proof.output().bytes as f64;
        parts.push(scaled(result.proof.claim(), runs, scale));
    }
    // The concatenation reads all outputs, and needs about the gas of the split.
    parts.push(EstimatedWork { bytes: output_bytes as u64, ..scaled(split.proof.claim(), 1, 1.0) });
    Ok(parts)
}

fn scaled(claim: &Claim, runs: usize, scale: f64) -> EstimatedWork {
    EstimatedWork {
        job: claim.job().clone(),
        runs: runs as u64,
        gas: (scale * claim.gas() as f64) as u64,
        bytes: (scale * (claim.job().input.bytes + claim.output().bytes) as f64) as u64,
    }
}
