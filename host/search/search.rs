//! `InputSearch`: the steps of a search, from the seeds of a comparison to its findings.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use compute_compare::{ComparedGuest, ComparedInput, Comparison, in_chunks};
use compute_interface::figures::{count, counted};
use compute_rerun::{EngineJob, SliceSource};

use crate::campaign::SearchCampaign;
use crate::cause::FindingKind;
use crate::code_map::CodeMap;
use crate::compiler::compile;
use crate::corpus::SearchCorpus;
use crate::coverage::GuestCoverage;
use crate::features::InputStatus;
use crate::messages::{INPUT_BYTES_MAX, NumberedInput, SearchWork, WorkerSetup};
use crate::pool::{SearchPool, SearchedGuests};
use crate::probes;
use crate::report::{SearchEnd, SearchReport};

/// Without a limit of the user, the search ends at the first of these: after about a minute.
const DEFAULT_INPUTS: u64 = 500_000;
const DEFAULT_GAS: u64 = 200_000_000_000;

/// The default limit on an input is twice the longest seed, but at least this.
const DEFAULT_BYTES_MIN: usize = 5_000;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

pub struct SearchOptions<'a> {
    pub inputs: Option<u64>,
    pub time: Option<Duration>,
    pub seed: u64,
    pub bytes_max: Option<usize>,
    /// The inputs that earlier searches have kept.
    pub earlier: &'a [ComparedInput],
    /// The directory in which the caller will save the findings.
    pub findings: &'a Path,
    pub is_interrupted: &'a dyn Fn() -> bool,
}

/// The guests of a comparison that are no scripts, compiled with probes.
pub struct InputSearch {
    names: Vec<String>,
    guests: Arc<SearchedGuests>,
}

impl InputSearch {
    pub fn compile(comparison: &Comparison<'_>) -> anyhow::Result<Self> {
        let guests: Vec<_> = comparison.guests.iter().filter(|it| !it.is_script).collect();
        ensure!(
            !guests.is_empty(),
            "the coverage of a script would be that of its interpreter; name a compiled guest too"
        );
        comparison.begin_phase("guests compiled for coverage", guests.len());
        let compiled = in_chunks(&guests, comparison.threads, |chunk| {
            let compiled = chunk.iter().map(|it| compile(&it.guest));
            (compiled.inspect(|_| comparison.bar.inc(1)).collect(), Duration::ZERO)
        });
        let (codes, functions) = compiled.into_iter().collect::<anyhow::Result<_>>()?;
        let job = |guest: &&ComparedGuest| EngineJob {
            observes: Some(comparison.rules.detail()),
            ..guest.job(
                &comparison.inputs[0].file,
                SliceSource::Bytes([].into()),
                comparison.hidden(),
            )
        };
        let mut rules = comparison.rules.clone();
        rules.ignores_rejected &= !comparison.guests[0].is_script;
        let setup = WorkerSetup { map: CodeMap::new(functions), rules };
        let jobs: Vec<_> = guests.iter().map(job).collect();
        for (job, blocks) in jobs.iter().zip(&setup.map.guests) {
            // The limit applies to each memory of an instance.
            let needed = probes::memory_bytes(blocks.len());
            ensure!(
                needed <= job.inputs.settings.limits.memory_bytes,
                "recording the coverage needs a memory of {needed} bytes; raise --memory"
            );
        }
        Ok(Self {
            names: guests.iter().map(|it| it.guest.name.clone()).collect(),
            guests: Arc::new(SearchedGuests { codes, jobs, setup }),
        })
    }

    /// Returns the coverage of the comparison's own inputs.
    pub fn coverage(&self, comparison: &Comparison<'_>) -> anyhow::Result<Vec<GuestCoverage>> {
        let mut campaign = self.campaign(0);
        let mut pool = SearchPool::start(&self.guests, comparison.threads)?;
        campaign.add_seeds(&mut pool, &comparison.inputs, true, &|| false)?;
        Ok(self.coverage_of(&campaign))
    }

    /// Searches, and appends the findings to the inputs of the comparison.
    pub fn run(
        &self,
        comparison: &mut Comparison<'_>,
        options: &SearchOptions<'_>,
    ) -> anyhow::Result<(SearchReport, Vec<GuestCoverage>)> {
        let mut campaign = self.campaign(options.seed);
        let mut pool = SearchPool::start(&self.guests, comparison.threads)?;
        campaign.add_seeds(&mut pool, &comparison.inputs, true, options.is_interrupted)?;
        let bytes_max =
            (2 * campaign.seed_bytes).clamp(DEFAULT_BYTES_MIN, INPUT_BYTES_MAX as usize);
        campaign.report.bytes_max = options.bytes_max.unwrap_or(bytes_max);
        campaign.add_seeds(&mut pool, options.earlier, false, options.is_interrupted)?;
        campaign.report.extension =
            comparison.inputs[0].file.source.extension().unwrap_or_default().into();

        match mutate(&mut campaign, pool, comparison, options) {
            Ok(end) => campaign.report.end = end,
            Err(error) => campaign.report.fail(error),
        }
        // An interrupt that has ended the mutations leaves time for their findings.
        let is_spent = (options.is_interrupted)();
        let is_interrupted = &|| !is_spent && (options.is_interrupted)();
        comparison.begin_phase("findings examined", campaign.corpus.suspects.len());
        self.triage(&mut campaign, is_interrupted);

        let coverage = self.coverage_of(&campaign);
        let SearchCampaign { corpus, mut report, .. } = campaign;
        report.kept = corpus.shortest_first(|status| status != InputStatus::Suspect);
        if comparison.guests.len() > self.names.len() {
            let inputs = for_scripts(&corpus, &mut report, comparison, options);
            let ran = inputs.and_then(|it| report.run_scripts(comparison, &it, is_interrupted));
            ran.unwrap_or_else(|error| report.fail(error));
        }
        if is_interrupted() {
            report.end = SearchEnd::Interrupt;
        }
        report.propose(comparison, options.findings, options.earlier);
        Ok((report, coverage))
    }

    fn campaign(&self, seed: u64) -> SearchCampaign<'_> {
        SearchCampaign::new(SearchCorpus::new(&self.guests.setup.map), self.names.len(), seed)
    }

    fn coverage_of(&self, campaign: &SearchCampaign<'_>) -> Vec<GuestCoverage> {
        let map = &self.guests.setup.map;
        let guests = self.names.iter().zip(map.guests.clone());
        guests
            .map(|(name, blocks)| GuestCoverage::of(name, blocks, map, &campaign.corpus.reached))
            .collect()
    }

    /// Without a reply, the suspects are the findings as they are.
    fn triage(&self, campaign: &mut SearchCampaign<'_>, is_interrupted: &dyn Fn() -> bool) {
        let suspects = std::mem::take(&mut campaign.corpus.suspects).into_iter();
        let mut suspects: Vec<_> = suspects.map(|(cause, (_, input))| (cause, input)).collect();
        let work = SearchWork::Triage(suspects.iter().map(|(_, input)| input.clone()).collect());
        let reply = SearchPool::start(&self.guests, 1).and_then(|mut pool| {
            pool.submit(campaign.task(work));
            pool.next(is_interrupted)
        });
        if let Ok(Some(reply)) = reply.map_err(|error| campaign.report.fail(error)) {
            let proposals = reply.proposals.into_iter();
            suspects = proposals.filter_map(|it| Some((it.cause?.0, it.input))).collect();
        }
        let CodeMap { functions, blocks, .. } = &self.guests.setup.map;
        for (cause, input) in suspects {
            let place = cause.place.filter(|_| cause.kind == FindingKind::Costly);
            let block = place.and_then(|block| blocks.get(block as usize));
            let function = block.map(|block| functions[block.function as usize].name.clone());
            campaign.report.add_finding(cause.kind, input, function);
        }
    }
}

/// Returns the inputs that scripts must run. Earlier findings may look usual to a compiled guest.
fn for_scripts(
    corpus: &SearchCorpus<'_>,
    report: &mut SearchReport,
    comparison: &Comparison<'_>,
    options: &SearchOptions<'_>,
) -> anyhow::Result<Vec<NumberedInput>> {
    let mut inputs = Vec::new();
    for earlier in options.earlier.iter().filter(|it| it.file.source.starts_with(options.findings))
    {
        inputs.push(NumberedInput { number: 0, bytes: earlier.read(INPUT_BYTES_MAX)? });
    }
    // Triage has not asked the script, which may reject a shrunk finding and accept a longer one.
    let selects = comparison.rules.ignores_rejected && comparison.guests[0].is_script;
    let findings = report.findings.extract_if(.., |_| selects);
    inputs.extend(findings.map(|it| NumberedInput { number: it.found_at, bytes: it.bytes }));
    inputs.extend(corpus.shortest_first(|status| selects || status != InputStatus::Suspect));
    Ok(inputs)
}

fn mutate(
    campaign: &mut SearchCampaign<'_>,
    mut pool: SearchPool,
    comparison: &Comparison<'_>,
    options: &SearchOptions<'_>,
) -> anyhow::Result<SearchEnd> {
    let (inputs, gas_max) = match (options.inputs, options.time) {
        (None, None) => (DEFAULT_INPUTS, DEFAULT_GAS),
        (inputs, _) => (inputs.unwrap_or(u64::MAX), u64::MAX),
    };
    comparison.begin_phase("inputs", inputs as usize);
    if inputs == u64::MAX {
        comparison.bar.unset_length();
    }
    let began = Instant::now();
    let mut shown = began;
    let is_late = || options.time.is_some_and(|time| began.elapsed() >= time);
    while campaign.step(&mut pool, inputs, &|| (options.is_interrupted)() || is_late())? {
        if campaign.gas > gas_max {
            return Ok(SearchEnd::Gas);
        }
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            comparison.bar.set_position(campaign.report.inputs);
            comparison.bar.set_message(progress(campaign, began.elapsed()));
        }
    }
    Ok(match () {
        () if (options.is_interrupted)() => SearchEnd::Interrupt,
        () if campaign.report.inputs == inputs => SearchEnd::Inputs,
        () => SearchEnd::Time,
    })
}

/// Triage may merge some of these findings.
fn progress(campaign: &SearchCampaign<'_>, time: Duration) -> String {
    let SearchCorpus { suspects, usual, reached, .. } = &campaign.corpus;
    let causes = suspects.keys().filter(|cause| usual.confirms(cause)).count();
    format!(
        "inputs, {}/s, {} covered, {}",
        count((campaign.report.inputs as f64 / time.as_secs_f64()) as u64),
        counted(reached.count(), "block"),
        counted(causes.max(suspects.len().min(1)) as u64, "finding")
    )
}
