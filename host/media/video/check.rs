//! Verification of a video against its proof: the split, the audio and the concatenation run again,
//! and so do all segments or a random sample. The other segments are checked by their digests.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use tempfile::NamedTempFile;

use super::plan::{Plan, PlannedStep};
use super::proof::{self, VideoProof};
use compute_base::digest::Digest;
use compute_base::key::PublicKey;
use compute_base::random::random_below;
use compute_proof::SliceProof;
use compute_sandbox::EngineKind;
use compute_sandbox::limits::Limits;
use compute_slices::job::{RunSettings, limits_of};
use compute_slices::verify::{
    self, GuestReader, JobInputs, NamedGuest, SliceSource, Verdict, Verifier,
};
use compute_split::checks::{check_each, check_outputs, digest_of_file};
use compute_split::recipe::Recipe;

/// Tools and options of a check.
pub struct VideoChecker<'a> {
    pub reader: &'a GuestReader,
    pub verifier: &'a Verifier,
    pub engines: &'a [EngineKind],
    /// Limits of this node, for what no proof names.
    pub limits: Limits,
    /// Number of segments that run again; `None` for all.
    pub segments: Option<u64>,
    /// The conversion that the buyer ordered, such as `webm 720`; `None` accepts the proof's own.
    pub ordered: Option<&'a [u8]>,
    /// Gets each job whose proof is false. The check then goes on as if it agreed.
    pub on_refuted: Option<&'a RefutedJobHandler<'a>>,
}

pub type RefutedJobHandler<'a> = dyn Fn(&SliceProof, &JobInputs) -> anyhow::Result<()> + Sync + 'a;

/// Result of a check.
pub struct VideoVerdict {
    pub verdict: Verdict,
    /// Number of the video's segments.
    pub segments: usize,
    /// Numbers of the segments that ran again, from 1 on.
    pub run_again: Vec<usize>,
    pub has_audio: bool,
    pub signer: PublicKey,
}

impl VideoChecker<'_> {
    /// Checks the proof of the video beside it, which was made from `source`.
    pub fn check(&self, proof_path: &Path, source: &Path) -> anyhow::Result<VideoVerdict> {
        let name = proof_path.display();
        let proof =
            VideoProof::read(proof_path).with_context(|| format!("cannot read proof `{name}`"))?;
        let video = video_beside(proof_path)?;
        source.metadata().with_context(|| format!("cannot open `{}`", source.display()))?;
        // Of the video that the proof names. The first job finds out whether `source` is this
        // video.
        let plan = proof.plan(proof.split.job().input.bytes)?;
        let sampled = sampled(&plan, self.segments);
        let guests = Mutex::default();
        let check = Check { checker: self, proof: &proof, plan: &plan, source, guests: &guests };
        let verdict = check.all(&video, &sampled)?;
        let segments = plan.jobs.iter().filter(|job| job.frames > 0).count();
        let run_again = sampled.iter().map(|index| index + 1).collect();
        let has_audio = segments < plan.jobs.len();
        Ok(VideoVerdict { verdict, segments, run_again, has_audio, signer: proof.last.signer() })
    }
}

/// Returns the video to which a proof belongs: its path without the extension.
fn video_beside(proof: &Path) -> anyhow::Result<PathBuf> {
    let video = proof.with_extension("");
    ensure!(
        proof.extension().is_some_and(|extension| extension == "proof") && video.is_file(),
        "the converted video is needed too: put it beside its proof `{}`, with the same name \
         without `.proof`",
        proof.display()
    );
    Ok(video)
}

/// Samples the segments that run again, so that the prover cannot predict them.
fn sampled(plan: &Plan, count: Option<u64>) -> BTreeSet<usize> {
    let segments = plan.jobs.iter().enumerate().filter(|(_, job)| job.frames > 0);
    let mut left: Vec<usize> = segments.map(|(index, _)| index).collect();
    let count = count.map_or(left.len(), |count| left.len().min(count as usize));
    (0..count).map(|_| left.swap_remove(random_below(left.len()))).collect()
}

#[derive(Clone, Copy)]
struct Check<'a> {
    checker: &'a VideoChecker<'a>,
    proof: &'a VideoProof,
    plan: &'a Plan,
    source: &'a Path,
    /// Metered programs of the steps.
    guests: &'a Mutex<HashMap<Digest, NamedGuest>>,
}

impl Check<'_> {
    fn all(&self, video: &Path, sampled: &BTreeSet<usize>) -> anyhow::Result<Verdict> {
        let Self { proof, plan, .. } = *self;
        if self.checker.ordered.is_some_and(|ordered| ordered != proof.to.as_bytes()) {
            let why = format!("the proof is of another conversion: `{}`", proof.to);
            return Ok(Verdict::NotComparable(why));
        }
        let split = PlannedStep::split(&proof.to);
        let verdict = self.job(&proof.split, &split, self.source)?;
        if verdict != Verdict::Agree {
            return Ok(verdict);
        }
        if Digest::of(&proof.plan) != proof.split.output().blake3 {
            return Ok(disagrees("the plan of the segments is not the output of the split"));
        }
        if plan.jobs.len() != proof.jobs.len() {
            return Ok(disagrees("the proof has another number of segments than the video"));
        }
        let concatenated = match proof.concatenated(video) {
            Err(error) if error.downcast_ref().is_some_and(is_too_short) => {
                return Ok(disagrees("the video is shorter than the proven one"));
            }
            concatenated => concatenated?,
        };
        for verdict in [
            check_outputs(&proof.jobs, concatenated.as_file(), "the video")?,
            self.job(&proof.last, &plan.last, concatenated.path())?,
        ] {
            if verdict != Verdict::Agree {
                return Ok(verdict);
            }
        }
        if !proof.is_made_of(video, concatenated.as_file())? {
            return Ok(disagrees("the video is not the output of the concatenation"));
        }
        check_each(plan.jobs.len(), |index| self.segment(index, sampled.contains(&index)))
    }

    /// Runs the job of a proof again.
    fn job(&self, proof: &SliceProof, step: &PlannedStep, slice: &Path) -> anyhow::Result<Verdict> {
        let settings = RunSettings {
            args: step.args().into(),
            limits: limits_of(proof.job().limits, self.checker.limits),
            ..RunSettings::default()
        };
        let inputs =
            JobInputs { slice: SliceSource::File(slice.to_owned()), settings, timeout_ms: None };
        let guest = match self.guest(proof, step) {
            Ok(guest) => guest,
            Err(error) => return Ok(Verdict::Unverifiable(format!("{error:#}"))),
        };
        let VideoChecker { verifier, engines, on_refuted, .. } = self.checker;
        match (verify::recheck(verifier, proof, &guest, &inputs, engines), on_refuted) {
            (Verdict::Disagree(_), Some(handle)) => handle(proof, &inputs).map(|()| Verdict::Agree),
            (verdict, _) => Ok(verdict),
        }
    }

    /// Returns whether `proof` names a module that some version of this program had for `step`.
    /// Any other module could return anything.
    fn has_workload(&self, proof: &SliceProof, step: &PlannedStep) -> anyhow::Result<bool> {
        let module = &proof.job().module;
        Ok(step.module()?.has_version(module) || self.checker.reader.was_built_in(module))
    }

    /// Meters the module that `proof` names.
    fn guest(&self, proof: &SliceProof, step: &PlannedStep) -> anyhow::Result<NamedGuest> {
        let digest = proof.job().module;
        ensure!(
            self.has_workload(proof, step)?,
            "the module {digest} is no known version of the workload `{}`; verify the proof with \
            the release that made it",
            step.workload
        );
        let mut guests = self.guests.lock();
        if let Some(guest) = guests.get(&digest) {
            return Ok(guest.clone());
        }
        let module = self.checker.reader.of_job(proof.job()).with_context(|| {
            format!(
                "the proof needs the module {digest} of an earlier release; write it to a file \
                with `node module export` on the node that ran it, and store it here with \
                `node module add`"
            )
        })?;
        Ok(guests.entry(digest).or_insert(NamedGuest::new("module", module)).clone())
    }

    /// Runs a sampled segment or the audio again. Of another segment, the digests of slice, program
    /// and arguments are compared.
    fn segment(&self, index: usize, is_sampled: bool) -> anyhow::Result<Verdict> {
        let (job, proof) = (&self.plan.jobs[index], &self.proof.jobs[index]);
        let source = File::open(self.source)?;
        if is_sampled || job.frames == 0 {
            let slice = NamedTempFile::new()?;
            job.slice.write(&source, &mut slice.as_file())?;
            return self.job(proof, &job.step, slice.path());
        }
        let (digest, _) = job.slice.write(&source, &mut io::sink())?;
        let claimed = proof.job();
        let is_same = claimed.input.blake3 == digest
            && claimed.args == Digest::of(&job.step.args())
            && self.has_workload(proof, &job.step)?;
        Ok(match is_same {
            true => Verdict::Agree,
            false => {
                disagrees(&format!("the proof of segment {} is of another segment", index + 1))
            }
        })
    }
}

/// Comparisons of the two videos with a proof, which run no job.
impl VideoProof {
    /// Returns whether the split and all planned jobs have read `source`.
    pub fn has_source(&self, source: &Path) -> anyhow::Result<bool> {
        let (source, input) = (File::open(source)?, self.split.job().input);
        if digest_of_file(&source)? != input.blake3 {
            return Ok(false);
        }
        for (job, proof) in self.plan(input.bytes)?.jobs.iter().zip(&self.jobs) {
            if job.slice.write(&source, &mut io::sink())?.0 != proof.job().input.blake3 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether `video` is the concatenation of the outputs of the planned jobs.
    pub fn has_output(&self, video: &Path) -> anyhow::Result<bool> {
        let input = self.last.job().input;
        if let Some(recipe) = &self.recipe
            && Recipe::read(recipe, input.bytes)?.check(input.bytes)? != video.metadata()?.len()
        {
            return Ok(false);
        }
        let concatenated = self.concatenated(video)?;
        let concatenated = concatenated.as_file();
        Ok(digest_of_file(concatenated)? == input.blake3
            && check_outputs(&self.jobs, concatenated, "the video")? == Verdict::Agree
            && self.is_made_of(video, concatenated)?)
    }

    /// Reconstructs the slice of the last job.
    fn concatenated(&self, video: &Path) -> anyhow::Result<NamedTempFile> {
        let concatenated = NamedTempFile::new()?;
        match &self.recipe {
            Some(recipe) => {
                let bytes = self.last.job().input.bytes;
                let recipe = Recipe::read(recipe, bytes)?;
                let video = File::open(video)?;
                proof::restore(&recipe, &video, &self.rest, bytes, concatenated.as_file())?;
            }
            None => concatenated.as_file().write_all_at(&self.rest, 0)?,
        }
        Ok(concatenated)
    }

    /// Returns whether `video` is what the last job has made of its slice.
    fn is_made_of(&self, video: &Path, concatenated: &File) -> anyhow::Result<bool> {
        let (found, output) = (digest_of_file(&File::open(video)?)?, self.last.output().blake3);
        let Some(recipe) = &self.recipe else { return Ok(found == output) };
        let made = Recipe::read(recipe, concatenated.metadata()?.len())?;
        let (digest, _) = made.write(concatenated, &mut io::sink())?;
        Ok(Digest::of(recipe) == output && digest == found)
    }
}

fn is_too_short(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof
}

fn disagrees(why: &str) -> Verdict {
    Verdict::Disagree(why.to_owned())
}
