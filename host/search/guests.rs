//! `ProbedGuests`: runs one input on all guests, in a worker, and judges it as a comparison does.

use compute_compare::{GuestResult, Judgement, NoResult, RunClass};
use compute_rerun::{EngineJob, EngineResult, EngineRun, SeriesRunner};
use compute_sandbox::examine::ProbedProgram;
use compute_sandbox::{InputBytes, Invocation};

use crate::cause::FindingKind;
use crate::features::InputStatus;
use crate::messages::{InputTally, WorkerSetup};
use crate::probes::ProbeMemory;
use crate::review::{ResultChange, ReviewSetup};
use crate::trial::{ProbedRun, ProbedTrial};

/// The part of an output that a cause depends on.
const OUTPUT_BYTES_MAX: usize = 16 << 10;

pub struct ProbedGuests<'a> {
    pub setup: &'a WorkerSetup,
    pub jobs: &'a [EngineJob],
    pub reviewed_jobs: &'a [EngineJob],
    /// Those of the guests, and then those of the reviewed builds.
    pub programs: Vec<ProbedProgram>,
    pub runner: SeriesRunner<'a>,
    /// The first failure of the host. No later result counts.
    pub failure: Option<String>,
}

impl ProbedGuests<'_> {
    pub fn run(&mut self, input: &[u8], gas_max: Option<&[u64]>) -> ProbedTrial {
        self.run_and_read(input, gas_max, |_, _| {})
    }

    pub fn run_and_read(
        &mut self,
        input: &[u8],
        gas_max: Option<&[u64]>,
        mut read: impl FnMut(usize, ProbeMemory<'_>),
    ) -> ProbedTrial {
        let WorkerSetup { map, rules, .. } = self.setup;
        let mut visits = Vec::with_capacity(map.blocks.len() / 4);
        let mut runs = Vec::new();
        let mut results = Vec::new();
        let mut complaint = Vec::new();
        let mut total_gas: u64 = 0;
        for (index, (job, program)) in self.jobs.iter().zip(&self.programs).enumerate() {
            let first_block = map.guests[index].start;
            let first_visit = visits.len();
            let mut outcome = "";
            let mut output = Vec::new();
            let execute = |mut invocation: Invocation| {
                limit_gas(&mut invocation, gas_max, index);
                let end = program.run(invocation, &mut |memory| {
                    let own = ProbeMemory(memory).visits();
                    visits.extend(own.map(|(block, count)| (first_block + block, count)));
                    read(index, ProbeMemory(memory));
                });
                let end = end.map_err(|error| EngineResult::of_error(&error))?;
                total_gas = total_gas.saturating_add(end.usage.gas);
                outcome = end.outcome.code().0;
                output = end.output[..end.output.len().min(OUTPUT_BYTES_MAX)].to_vec();
                if !rules.is_answer(end.outcome) {
                    complaint.extend_from_slice(&end.log);
                }
                Ok(end)
            };
            let run = self.runner.run(job, Box::new(InputBytes(input.to_vec())), execute);
            let result = result_of(run.map(|(run, _)| run), job, &mut self.failure);
            let gas = result.as_ref().ok().and_then(|result| result.gas);
            let class = RunClass::of(&result, rules);
            runs.push(ProbedRun { class, outcome, gas, output, visits: first_visit..visits.len() });
            results.push(result);
        }
        let judgement = Judgement::of(&results, rules);
        let change = self.change(input, gas_max, &results);
        let is_accepted = |review: &ReviewSetup| review.accepted.iter().any(|it| it == input);
        let is_reviewed =
            change == ResultChange::Same || self.setup.review.as_ref().is_some_and(is_accepted);
        let differs = !judgement.mismatches.is_empty() || change == ResultChange::Changed;
        let has = |class| runs.iter().any(|run| run.class == class);
        let kind = match () {
            () if judgement.is_ignored => None,
            () if has(RunClass::Trapped) => Some(FindingKind::Trap),
            () if differs => Some(FindingKind::Difference),
            () => has(RunClass::Stopped).then_some(FindingKind::Costly),
        };
        let status = match kind {
            Some(_) => InputStatus::Suspect,
            None if has(RunClass::Rejected) => InputStatus::Rejected,
            None => InputStatus::Answered,
        };
        let is_answered = status == InputStatus::Answered && !input.is_empty();
        let tally = InputTally {
            answered: (is_answered && has(RunClass::Answered)).into(),
            unread: (is_answered && !has(RunClass::Answered)).into(),
            ignored: judgement.is_ignored.into(),
            stopped: (kind == Some(FindingKind::Costly)).into(),
        };
        let gas = total_gas;
        ProbedTrial { status, kind, is_reviewed, tally, complaint, runs, results, visits, gas }
    }

    /// Runs the reviewed builds, whose coverage and gas do not count.
    fn change(
        &mut self,
        input: &[u8],
        gas_max: Option<&[u64]>,
        results: &[Result<GuestResult, NoResult>],
    ) -> ResultChange {
        let WorkerSetup { review, rules, .. } = self.setup;
        let Some(replaced) = review.as_ref().and_then(|it| it.replaced.as_ref()) else {
            return ResultChange::Unknown;
        };
        let last = results.len() - 1;
        let builds = self.reviewed_jobs.iter().zip(&self.programs[results.len()..]);
        let mut change = ResultChange::Same;
        for (&guest, (job, program)) in replaced.iter().zip(builds) {
            // A new release has the results of the last guest, which answers for them.
            let beside_last = ResultChange::of([&results[guest], &results[last]], rules);
            if guest != last && beside_last == ResultChange::Same {
                continue;
            }
            let execute = |mut invocation: Invocation| {
                limit_gas(&mut invocation, gas_max, guest);
                program.run(invocation, &mut |_| {}).map_err(|it| EngineResult::of_error(&it))
            };
            let run = self.runner.run(job, Box::new(InputBytes(input.to_vec())), execute);
            let reviewed = result_of(run.map(|(run, _)| run), job, &mut self.failure);
            change = change.max(ResultChange::of([&reviewed, &results[guest]], rules));
        }
        change
    }
}

fn limit_gas(invocation: &mut Invocation, gas_max: Option<&[u64]>, guest: usize) {
    if let Some(gas_max) = gas_max {
        invocation.limits.gas = invocation.limits.gas.min(gas_max[guest]);
        // A timeout would make the search depend on the machine.
        invocation.control.deadline = None;
    }
}

/// Notes the first `failure` of the host.
fn result_of(
    run: Result<EngineRun, EngineResult>,
    job: &EngineJob,
    failure: &mut Option<String>,
) -> Result<GuestResult, NoResult> {
    let result = match run {
        Ok(run) => GuestResult::of(run, &job.inputs.settings),
        Err(answer) => GuestResult::of_answer(answer, &job.inputs.settings),
    };
    if let Err(NoResult::Failed(why)) = &result {
        failure.get_or_insert_with(|| why.clone());
    }
    result
}
