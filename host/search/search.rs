//! `InputSearch`: the steps of a search, from the seeds of a comparison to its findings.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use compute_compare::{ComparedGuest, ComparedInput, Comparison, ScreeningOptions, in_chunks};
use compute_interface::figures::{count, counted};
use compute_rerun::{EngineJob, SliceSource};
use compute_sandbox::ComponentSummary;

use crate::campaign::{SearchCampaign, SeedOrigin, SeedResults};
use crate::cause::FindingKind;
use crate::code_map::CodeMap;
use crate::compiler::compile;
use crate::corpus::SearchCorpus;
use crate::coverage::SearchCoverage;
use crate::job_mark::JobMark;
use crate::messages::{INPUT_BYTES_MAX, NumberedInput, SearchWork, SuspectGroup, WorkerSetup};
use crate::pool::{SearchPool, SearchedGuests};
use crate::probes;
use crate::report::{FindingPlace, SearchEnd, SearchReport};
use crate::review::SearchReview;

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
    /// `None` unless the corpus keeps builds.
    pub job: Option<&'a JobMark>,
    /// The accepted findings that it has are also the last inputs of the comparison.
    pub screening: ScreeningOptions<'a>,
}

/// The guests of a comparison that are no scripts, compiled with probes.
pub struct InputSearch {
    names: Vec<String>,
    guests: Arc<SearchedGuests>,
}

impl InputSearch {
    /// Beside a script, the `review` excuses nothing.
    pub fn compile(
        comparison: &Comparison<'_>,
        review: Option<&SearchReview<'_>>,
    ) -> anyhow::Result<Self> {
        let guests: Vec<_> = comparison.guests.iter().filter(|it| !it.is_script).collect();
        ensure!(
            !guests.is_empty(),
            "the coverage of a script would be that of its interpreter; name a compiled guest too"
        );
        let review = review.filter(|_| guests.len() == comparison.guests.len());
        let reviewed = review.and_then(|it| it.builds).unwrap_or_default();
        let all: Vec<_> =
            guests.iter().copied().chain(reviewed.iter().map(|it| &it.build)).collect();
        comparison.begin_phase("guests compiled for coverage", all.len());
        let compiled = in_chunks(&all, comparison.threads, |chunk| {
            let compiled = chunk.iter().map(|it| compile(&it.guest));
            (compiled.inspect(|_| comparison.bar.inc(1)).collect(), Duration::ZERO)
        });
        let (codes, mut maps): (_, Vec<_>) = compiled.into_iter().collect::<anyhow::Result<_>>()?;
        maps.truncate(guests.len());
        let hidden = comparison.hidden();
        let job = |guest: &ComparedGuest| EngineJob {
            observes: Some(comparison.rules.detail()),
            ..guest.job(&comparison.inputs[0].file, SliceSource::Bytes([].into()), hidden)
        };
        let mut rules = comparison.rules.clone();
        rules.ignores_rejected &= !comparison.guests[0].is_script;
        let signatures = ComponentSummary::of(guests[0].guest.wasm()).functions;
        let review = review.map(SearchReview::setup);
        let setup = WorkerSetup { map: CodeMap::new(maps), rules, review, signatures };
        let mut jobs: Vec<_> = guests.iter().map(|guest| job(guest)).collect();
        for (job, blocks) in jobs.iter().zip(&setup.map.guests) {
            // The limit applies to each memory of an instance.
            let needed = probes::memory_bytes(blocks.len());
            ensure!(
                needed <= job.inputs.settings.limits.memory_bytes,
                "recording the coverage needs a memory of {needed} bytes; raise --memory"
            );
        }
        jobs.extend(reviewed.iter().map(|it| job(&it.build)));
        Ok(Self {
            names: guests.iter().map(|it| it.guest.name.clone()).collect(),
            guests: Arc::new(SearchedGuests { codes, jobs, setup }),
        })
    }

    /// Returns the coverage of the comparison's own inputs.
    pub fn coverage(&self, comparison: &Comparison<'_>) -> anyhow::Result<SearchCoverage> {
        let mut campaign = self.campaign(0);
        let mut pool = SearchPool::start(&self.guests, comparison.threads)?;
        campaign.add_seeds(&mut pool, &comparison.inputs, SeedOrigin::User, &|| false)?;
        Ok(self.coverage_of(&campaign))
    }

    /// Searches, and appends the findings to the inputs of the comparison.
    pub fn run(
        &self,
        comparison: &mut Comparison<'_>,
        options: &SearchOptions<'_>,
    ) -> anyhow::Result<(SearchReport, SearchCoverage)> {
        let mut campaign = self.campaign(options.seed);
        let mut pool = SearchPool::start(&self.guests, comparison.threads)?;
        let ScreeningOptions { accepted, is_interrupted, .. } = options.screening;
        let users = comparison.inputs.len() - accepted.len();
        let SeedResults { failed, reviewed, .. } = campaign.add_seeds(
            &mut pool,
            &comparison.inputs[..users],
            SeedOrigin::User,
            is_interrupted,
        )?;
        let bytes_max =
            (2 * campaign.seed_bytes).clamp(DEFAULT_BYTES_MIN, INPUT_BYTES_MAX as usize);
        campaign.report.bytes_max = options.bytes_max.unwrap_or(bytes_max);
        campaign.add_seeds(
            &mut pool,
            &comparison.inputs[users..],
            SeedOrigin::Search,
            is_interrupted,
        )?;
        let earlier =
            campaign.add_seeds(&mut pool, options.earlier, SeedOrigin::Search, is_interrupted)?;
        let has_run_all_files = !is_interrupted();
        let stopped = contents(&earlier.stopped)?;
        campaign.report.extension =
            comparison.inputs[0].file.source.extension().unwrap_or_default().into();

        match mutate(&mut campaign, pool, comparison, options) {
            Ok(end) => campaign.report.end = end,
            Err(error) => campaign.report.fail(error),
        }
        // An interrupt that has ended the mutations leaves time for their findings.
        let is_spent = is_interrupted();
        let is_interrupted = &|| !is_spent && is_interrupted();
        comparison.begin_phase("findings examined", campaign.corpus.suspects.len());
        self.triage(&mut campaign, is_interrupted);
        // Without a finding, an accepted one stands for each seed that has failed.
        let are_all_excused =
            self.guests.setup.review.is_some() && campaign.report.findings.is_empty();
        campaign.report.excused_seeds = if are_all_excused { failed } else { reviewed };

        let coverage = self.coverage_of(&campaign);
        let unjudged = [earlier.stopped, earlier.unread].concat();
        let skipped: HashSet<_> = unjudged.iter().map(|input| &input.file.source).collect();
        let files = options.earlier.iter().filter(|it| !skipped.contains(&it.file.source));
        let (findings, files): (Vec<_>, _) =
            files.partition(|it| it.file.source.starts_with(options.findings));
        // A job may have found these after their build was reviewed, so that build is no excuse.
        if self.guests.setup.review.is_some() {
            for (class, bytes) in comparison.open_findings(&findings, accepted)? {
                let (kind, input) = (FindingKind::of(class), NumberedInput { number: 0, bytes });
                campaign.report.add_finding(kind, input, 0, FindingPlace::default());
            }
        }
        let screening = ScreeningOptions { is_interrupted, ..options.screening };
        let screened = campaign.screen(comparison, findings, files, &screening);
        let SearchCampaign { corpus, mut report, .. } = campaign;
        screened.unwrap_or_else(|error| report.fail(error));
        report.kept = corpus.shortest_first(|kept| !kept.is_suspect());
        report.minimal = has_run_all_files.then(|| minimal(&corpus, stopped));
        if is_interrupted() {
            report.end = SearchEnd::Interrupt;
        }
        report.propose(comparison, options.findings, options.earlier, options.job);
        // A plain comparison of the corpus would judge these files, so this one does too.
        let is_finding =
            |it: &ComparedInput| report.findings.iter().any(|f| f.path == it.file.source);
        let unjudged = unjudged.into_iter().filter(|input| !is_finding(input));
        comparison.inputs.splice(users..users, unjudged.cloned());
        Ok((report, coverage))
    }

    fn campaign(&self, seed: u64) -> SearchCampaign<'_> {
        SearchCampaign::new(SearchCorpus::new(&self.guests.setup.map), self.names.len(), seed)
    }

    fn coverage_of(&self, campaign: &SearchCampaign<'_>) -> SearchCoverage {
        SearchCoverage::of(&self.names, &self.guests.setup.map, &campaign.corpus.reached)
    }

    /// Without a reply, the suspects are the findings as they are.
    fn triage(&self, campaign: &mut SearchCampaign<'_>, is_interrupted: &dyn Fn() -> bool) {
        let suspects = std::mem::take(&mut campaign.corpus.suspects).into_values();
        let mut groups: Vec<_> = suspects.map(|(_, group)| group).collect();
        let reply = SearchPool::start(&self.guests, 1).and_then(|mut pool| {
            pool.submit(campaign.task(SearchWork::Triage(groups.clone())));
            pool.next(is_interrupted)
        });
        let report = &mut campaign.report;
        if let Ok(Some(reply)) = reply.map_err(|error| report.fail(error)) {
            groups = reply.groups;
        }
        let map = &self.guests.setup.map;
        for SuspectGroup { cause, example, mutations, is_accepted } in groups {
            if is_accepted {
                report.excused.add(mutations);
                continue;
            }
            let place = cause.place.filter(|_| cause.kind == FindingKind::Costly);
            let place = place.filter(|block| (*block as usize) < map.blocks.len());
            let function = place.map(|block| map.function_of(block).name.clone());
            // The last guest is the new build.
            let turns = cause.turning_blocks.iter().filter_map(|it| map.blocks.get(*it as usize));
            let source = turns.rev().find_map(|block| block.source.clone());
            let place = FindingPlace { function, source };
            report.add_finding(cause.kind, example, mutations.all, place);
        }
        if campaign.corpus.has_lost_causes && report.findings.is_empty() {
            report.fail(anyhow!(
                "the accepted findings have so many causes that the search has lost later ones; \
                 lower --search, and keep its progress with --corpus"
            ));
        }
    }
}

fn contents(files: &[&ComparedInput]) -> std::io::Result<Vec<Vec<u8>>> {
    files.iter().map(|file| file.read(INPUT_BYTES_MAX)).collect()
}

/// A stopped mutation is left to its finding, because no cause would excuse it as a file.
fn minimal(corpus: &SearchCorpus<'_>, stopped: Vec<Vec<u8>>) -> Vec<NumberedInput> {
    let mut inputs =
        corpus.shortest_first(|it| it.is_needed() && (!it.is_stopped() || it.input.number == 0));
    for bytes in stopped {
        if inputs.iter().all(|input| input.bytes != bytes) {
            inputs.push(NumberedInput { number: 0, bytes });
        }
    }
    inputs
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
    while campaign.step(&mut pool, inputs, &|| (options.screening.is_interrupted)() || is_late())? {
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
        () if (options.screening.is_interrupted)() => SearchEnd::Interrupt,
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
