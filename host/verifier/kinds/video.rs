//! A video: the split plans the segments and the audio, and the concatenation joins their outputs.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use crate::evidence::{ClaimedJob, Evidence, EvidenceKind, HeldFiles, HeldSlice, StepKind};
use crate::report::{CheckedPart, PartRole, PartStatus};
use compute_layout::Verdict;
use compute_media::{PlannedStep, VideoProof};

pub fn read(video: &VideoProof, files: HeldFiles) -> anyhow::Result<Evidence> {
    let plan = video.checked_plan();
    let has_audio = plan.iter().flat_map(|plan| &plan.jobs).any(|job| job.frames == 0);
    let kind = EvidenceKind::Video { to: video.to.clone(), has_audio };
    let mut evidence = Evidence::new(kind, files.clone());
    let Ok(plan) = plan else {
        evidence.add_link(plan.map(drop));
        return Ok(evidence);
    };
    evidence.add_link(Ok(()));

    let mut concatenated = None;
    for output in &files.outputs {
        let verdict = match video.last_slice_from(output)? {
            Ok(slice) => {
                concatenated = Some(evidence.keep(slice));
                Verdict::Agree
            }
            Err(why) => Verdict::Disagree(why),
        };
        evidence.links.push(CheckedPart::of_file(PartRole::Output, output, verdict));
    }
    if files.outputs.is_empty() {
        let why = "the converted video is needed too: put it beside its proof, with the same name \
            without `.proof`, or name it by --output of `node verify`";
        evidence.links.push(CheckedPart::new(PartRole::Output, PartStatus::Unverifiable, why));
    }

    let mut add = |job: ClaimedJob, step: &PlannedStep, slice| {
        evidence.add_text(step.args());
        evidence.jobs.push(ClaimedJob { slice, workload: Some(step.module()?), ..job });
        anyhow::Ok(())
    };
    let source = files.inputs.first();
    let split = ClaimedJob::new(&video.split, StepKind::OfVideo, "the split");
    add(split, &PlannedStep::split(&video.to), source.cloned().map(HeldSlice::File))?;
    for ((planned, proof), number) in plan.jobs.into_iter().zip(&video.jobs).zip(1..) {
        let job = match planned.frames {
            0 => ClaimedJob::new(proof, StepKind::OfVideo, "the audio"),
            _ => ClaimedJob::new(proof, StepKind::Segment, format!("segment {number}")),
        };
        let slice = |source: PathBuf| {
            let write = move |mut to: &mut dyn Write| {
                planned.slice.write(&File::open(&source)?, &mut to).map(drop)
            };
            let other = Verdict::Disagree("its proof is of another segment".into());
            HeldSlice::Made(Arc::new(write), other)
        };
        add(job, &planned.step, source.cloned().map(slice))?;
    }
    let last = ClaimedJob::new(&video.last, StepKind::OfVideo, "the concatenation");
    add(last, &plan.last, concatenated)?;
    Ok(evidence)
}
