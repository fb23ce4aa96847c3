//! `StepLinks`: the rules by which a step follows the one before it.

use anyhow::ensure;

use super::step::{StateLayer, StepHead, StepOutput};
use compute_primitives::digest::Digest;
use compute_primitives::settings::{OutputSource, ROOT_TREE};
use compute_proof::{Job, SliceProof};

pub const OTHER_INPUT: &str = "its code or its list of files is not that of its proof";

/// The last step so far, and the state that it has left.
#[derive(Default)]
pub struct StepLinks {
    last: Option<SliceProof>,
    state: Vec<StateLayer>,
}

impl StepLinks {
    /// Fails unless a job is a step.
    pub fn check_job(job: &Job) -> anyhow::Result<()> {
        let world = &job.world;
        ensure!(
            world.asset_names == [ROOT_TREE] && world.output == OutputSource::Tree.to_string(),
            "its proof is of another kind of job, which need not have run its code"
        );
        ensure!(
            world.environment == Digest::of(b""),
            "its job has environment variables, which can change what its code does"
        );
        Ok(())
    }

    /// Adds the next step.
    pub fn follow(
        &mut self,
        proof: &SliceProof,
        head: &StepHead,
        output: Option<&StepOutput<'_>>,
    ) -> anyhow::Result<()> {
        let previous = self.last.as_ref().map(SliceProof::claim_digest);
        ensure!(head.previous == previous, "it does not follow the step before it");
        self.follow_state(head, proof.job())?;
        if let Some(output) = output {
            self.state = output.state_after(&head.state);
        }
        self.last = Some(proof.clone());
        Ok(())
    }

    /// A layer can redefine anything, even `print`. So unlike a file, none may come from outside.
    fn follow_state(&mut self, head: &StepHead, job: &Job) -> anyhow::Result<()> {
        if head.begins_anew() {
            self.state.clear();
        }
        ensure!(
            head.state == self.state,
            "its variables are not those that the earlier steps left"
        );
        let runtime_of = |job: &Job| (job.module, job.assets.clone(), job.args);
        let former = self.last.as_ref().map(|former| runtime_of(former.job()));
        ensure!(
            self.state.is_empty() || former == Some(runtime_of(job)),
            "its variables are those of another runtime"
        );
        Ok(())
    }
}
