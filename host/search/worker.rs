//! The confined child that holds all guests, and runs tasks of the search.
//!
//! A worker proposes only what is better than its own earlier inputs. The corpus has merged those
//! by then, so it would refuse the rest, whichever tasks this worker has had.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use compute_rerun::{JobSeries, SeriesRunner};
use compute_sandbox::examine::ProbeEngine;
use compute_sandbox::mapped::{receive_assets, receive_file};
use compute_sandbox::with_guest_stack;
use compute_sandbox::worker::{self, Bounds, ProcessPurpose};
use fastrand::Rng;

use crate::arguments::FunctionArguments;
use crate::cause::{FindingCause, SuspectRank, UsualPaths};
use crate::features::SeenFeatures;
use crate::guests::ProbedGuests;
use crate::messages::{
    InputProposal, MutationBatch, NumberedInput, SearchReply, SearchTask, SearchWork, WorkerSetup,
    own_socket, receive, send,
};
use crate::mutation::InputMutator;
use crate::operands::{OperandHints, encodings_of};
use crate::probes::OperandTable;
use crate::triage::SuspectTriage;
use crate::trial::ProbedTrial;

pub const COMMAND: &str = "search-inputs";

/// Gas limits each run. The memory is for code, files and outputs; the pools exist already.
const BOUNDS: Bounds = Bounds { cpu_seconds: u64::MAX, memory_bytes: 16 << 30 };

/// A known endless loop gets only this part of the gas, or twice that of the parent's runs.
const QUICK_GAS_DIVISOR: u64 = 64;

const LIKELY_MAX: usize = 24;

/// Limit on the cases of branch tables that one task tries. A parser has thousands.
const CASES_MAX: usize = 32;

/// Limit on the causes that a worker remembers.
const CAUSES_MAX: usize = 1 << 14;

pub fn serve() -> io::Result<()> {
    worker::enter()?;
    let files = UnixStream::from(OwnedFd::from(own_socket()?));
    let mut unloaded = Vec::new();
    while let Some(code) = receive_file(&files)? {
        unloaded.push((ProbeEngine::new().map_err(io::Error::other)?, code));
    }
    let socket = own_socket()?;
    let series = JobSeries::read(&mut &socket, &receive_assets(&files)?)?;
    let denied = worker::deny_access(BOUNDS, ProcessPurpose::RunGuests)?;
    with_guest_stack(|| {
        denied.allow_loading()?;
        // SAFETY: the host sends sealed files with the code of `compiler`.
        let programs = unloaded.into_iter().map(|(engine, code)| unsafe { engine.load(code) });
        let programs = programs.collect::<Result<_, _>>().map_err(io::Error::other)?;
        denied.confine()?;
        let setup: &WorkerSetup = &receive(&socket)?;
        let arguments =
            FunctionArguments::of(&setup.signatures, &series.jobs[0].inputs.settings.args);
        let (jobs, reviewed_jobs) = series.jobs.split_at(setup.map.guests.len());
        let mut worker = SearchWorker {
            guests: ProbedGuests {
                setup,
                jobs,
                reviewed_jobs,
                programs,
                runner: SeriesRunner::default(),
                failure: None,
            },
            features: SeenFeatures::new(setup.map.blocks.len()),
            changed_data: &encodings_of(&setup.map.changed_words),
            arguments: arguments.as_ref(),
            causes: BTreeMap::new(),
            most_gas: 0,
            reply: SearchReply::default(),
        };
        loop {
            send(&socket, &worker.answer(receive(&socket)?))?;
        }
    })?
}

struct SearchWorker<'a> {
    guests: ProbedGuests<'a>,
    features: SeenFeatures,
    changed_data: &'a [Vec<Vec<u8>>],
    arguments: Option<&'a FunctionArguments>,
    causes: BTreeMap<FindingCause, SuspectRank>,
    most_gas: u64,
    reply: SearchReply,
}

impl SearchWorker<'_> {
    fn answer(&mut self, SearchTask { usual, gas_max, work }: SearchTask) -> SearchReply {
        let gas_max = gas_max.as_deref();
        match work {
            SearchWork::Run(bytes) => {
                let trial = self.guests.run(&bytes, gas_max);
                self.consider(NumberedInput { number: 0, bytes }, &trial, &usual);
            }
            SearchWork::Mutate(batch) => self.mutate(batch, &usual, gas_max),
            SearchWork::Triage(suspects) => {
                let triage = SuspectTriage { guests: &mut self.guests, usual, gas_max };
                self.reply.groups = triage.run(suspects);
            }
        }
        SearchReply { failure: self.guests.failure.take(), ..std::mem::take(&mut self.reply) }
    }

    fn mutate(&mut self, batch: MutationBatch, usual: &UsualPaths, gas_max: Option<&[u64]>) {
        let MutationBatch { parent, is_fresh, donors, seed, numbers, bytes_max } = &batch;
        let [mut tests, mut words] = [BTreeSet::new(), BTreeSet::new()];
        let mut cases = Vec::new();
        let map = &self.guests.setup.map;
        let trial = self.guests.run_and_read(parent, gas_max, |guest, probes| {
            tests.extend(probes.operands(OperandTable::TESTS));
            words.extend(probes.operands(OperandTable::WORDS));
            for [index, block] in probes.operands(OperandTable::BRANCHES) {
                let block = &map.blocks[map.guests[guest].start as usize + !block as usize];
                cases.extend(block.cases.operands(index));
            }
        });
        let mut rng = Rng::with_seed(*seed);
        rng.shuffle(&mut cases);
        tests.extend(cases.into_iter().take(CASES_MAX));
        // The author's closures can be inlined in the library, whose own strings are many.
        let takes_library = rng.u8(..4) == 0;
        let blocks =
            trial.visits.iter().filter(|(block, _)| takes_library || map.is_authors(*block));
        let strings = blocks.flat_map(|(block, _)| &map.blocks[*block as usize].strings);
        let mut strings: Vec<_> = strings.map(Vec::as_slice).collect();
        strings.sort_unstable();
        strings.dedup();
        let hints =
            OperandHints::new(parent, &Vec::from_iter(tests), &Vec::from_iter(words), &strings);
        let likely_max = if *is_fresh { LIKELY_MAX } else { 0 };
        let likely = hints.likely_inputs(parent).filter(|input| input.len() <= *bytes_max);
        let mut likely = likely.take(likely_max).collect::<Vec<_>>().into_iter();
        let mut mutator = InputMutator {
            rng,
            parent,
            donors,
            hints,
            strings,
            changed_data: self.changed_data,
            bytes_max: *bytes_max,
        };
        let quick =
            |gas: &u64| (gas / QUICK_GAS_DIVISOR).max(trial.gas.saturating_mul(2)).min(*gas);
        let quick_gas: Option<Vec<_>> = gas_max.map(|all| all.iter().map(quick).collect());
        let is_quick = !usual.costly.is_empty();
        for number in numbers.clone() {
            let bytes = likely.next().unwrap_or_else(|| match self.arguments {
                Some(arguments) => arguments.next_input(&mut mutator),
                None => mutator.next_input(),
            });
            let mut trial =
                self.guests.run(&bytes, if is_quick { quick_gas.as_deref() } else { gas_max });
            if is_quick && trial.is_stopped() {
                self.reply.gas = self.reply.gas.saturating_add(trial.gas);
                let cause = trial.cause(bytes.len(), usual, self.guests.setup);
                if let Some((cause, _)) = cause.filter(|(cause, _)| usual.costly.contains(cause)) {
                    *self.reply.causes.entry(cause).or_default() += 1;
                    self.reply.tally.add(trial.tally);
                    continue;
                }
                trial = self.guests.run(&bytes, gas_max);
            }
            self.consider(NumberedInput { number, bytes }, &trial, usual);
        }
    }

    /// A seed is always proposed.
    fn consider(&mut self, input: NumberedInput, trial: &ProbedTrial, usual: &UsualPaths) {
        self.reply.tally.add(trial.tally);
        self.reply.gas = self.reply.gas.saturating_add(trial.gas);
        let mut cause = trial.cause(input.bytes.len(), usual, self.guests.setup);
        if let Some((cause, _)) = &cause {
            *self.reply.causes.entry(cause.clone()).or_default() += 1;
        }
        cause.take_if(|(cause, rank)| self.causes.get(cause).is_some_and(|best| best <= rank));
        if self.causes.len() < CAUSES_MAX {
            self.causes.extend(cause.clone());
        }
        let features = self.features.add(&trial.visits, trial.status, input.bytes.len());
        let is_costliest = !trial.is_stopped() && trial.gas > self.most_gas;
        if is_costliest {
            self.most_gas = trial.gas;
        }
        if input.number == 0 || is_costliest || cause.is_some() || !features.is_empty() {
            self.reply.proposals.push(InputProposal { features, cause, ..trial.proposal(input) });
        }
    }
}
