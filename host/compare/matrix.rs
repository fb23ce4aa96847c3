//! Matrix of guests and engines: runs the same slice through each pair several times, and compares
//! the results.

use std::sync::Arc;

use compute_jobs::job::RunSettings;
use compute_rerun::{Detail, EngineJob, EngineResult, EngineRun, JobInputs, NamedGuest, Verifier};
use compute_sandbox::EngineKind;

use crate::guest::DEFAULT_SEED;
use crate::judgement::Judgement;
use crate::result::GuestResult;
use crate::rules::ComparisonRules;

/// Number of runs of each guest on each engine.
#[derive(Clone, Copy)]
pub struct RunCount {
    /// Runs one after the other.
    pub runs: u32,
    /// Additional runs at the same time, if more than 1.
    pub jobs: usize,
}

/// The results of one guest on one engine, run by run.
pub struct Cell {
    pub guest: usize,
    pub engine: EngineKind,
    pub answers: Vec<EngineResult>,
}

impl Cell {
    fn found(&self) -> impl Iterator<Item = &EngineRun> {
        self.answers.iter().filter_map(|answer| match answer {
            EngineResult::Found(found) => Some(found.as_ref()),
            EngineResult::Beyond(_) | EngineResult::OtherSlice(_) | EngineResult::Failed { .. } => {
                None
            }
        })
    }

    pub fn first(&self) -> Option<&EngineRun> {
        self.found().next()
    }

    /// Returns the median duration, in microseconds.
    pub fn duration_us(&self) -> Option<u64> {
        let mut durations: Vec<u64> = self.found().map(|found| found.duration_us).collect();
        durations.sort_unstable();
        durations.get(durations.len() / 2).copied()
    }
}

/// The results: a row for each guest, a column for each engine.
pub struct Matrix {
    pub guests: Vec<String>,
    pub cells: Vec<Cell>,
    /// Results that should agree but do not, each as a sentence.
    pub disagreements: Vec<String>,
    /// Runs that failed or decide nothing, each as a sentence.
    pub failures: Vec<String>,
}

impl Matrix {
    /// Runs each guest on each engine, and calls `progress` after each pair.
    pub fn of(
        verifier: &Verifier,
        guests: &[NamedGuest],
        engines: &[EngineKind],
        inputs: &JobInputs,
        RunCount { runs, jobs }: RunCount,
        progress: &(dyn Fn() + Sync),
    ) -> Self {
        let mut inputs = inputs.clone();
        let compares_guests = guests.len() > 1;
        if compares_guests {
            Arc::make_mut(&mut inputs.settings.world).seed.get_or_insert(DEFAULT_SEED);
        }
        let run = |guest: &NamedGuest, engine, runs| {
            let observes = compares_guests.then_some(Detail::Digests);
            let job =
                EngineJob { observes, ..EngineJob::new(engine, &guest.module, &inputs, runs) };
            verifier.run(&job).into_iter().map(|(answer, _)| answer)
        };
        let mut cells: Vec<Cell> = Vec::new();
        for (index, guest) in guests.iter().enumerate() {
            for engine in engines {
                let answers = run(guest, *engine, runs).collect();
                cells.push(Cell { guest: index, engine: *engine, answers });
                progress();
            }
        }
        if jobs > 1 {
            let next = parking_lot::Mutex::new(cells.iter_mut());
            std::thread::scope(|scope| {
                for _ in 0..jobs {
                    scope.spawn(|| {
                        let take = || next.lock().next();
                        while let Some(cell) = take() {
                            cell.answers.extend(run(&guests[cell.guest], cell.engine, 1));
                            progress();
                        }
                    });
                }
            });
        }
        let names: Vec<String> = guests.iter().map(|guest| guest.name.clone()).collect();
        let (disagreements, failures) = (disagreements(&names, &cells), failures(&names, &cells));
        let mut matrix = Self { guests: names, cells, disagreements, failures };
        if compares_guests {
            matrix.judge_guests(&inputs.settings);
        }
        matrix
    }

    fn judge_guests(&mut self, settings: &RunSettings) {
        let mut names = Vec::new();
        let mut runs = Vec::new();
        for cells in self.cells.chunk_by(|one, other| one.guest == other.guest) {
            if let Some(run) = cells.iter().find_map(Cell::first) {
                names.push(self.guests[cells[0].guest].clone());
                runs.push(run);
            }
        }
        let results: Vec<_> =
            runs.iter().map(|run| GuestResult::of((*run).clone(), settings)).collect();
        let judgement = Judgement::of(&results, &ComparisonRules::default());
        let proven = |side: usize| (runs[side].proof, runs[side].outcome());
        for mismatch in &judgement.mismatches {
            let [one, other] = mismatch.sides;
            self.disagreements.push(if proven(one) == proven(other) {
                mismatch.sentence(&names)
            } else {
                format!("{} and {} differ in the proof", names[one], names[other])
            });
        }
        for (side, why) in judgement.undecided {
            self.failures.push(format!("{}: {why}", names[side]));
        }
        if self.agrees() && !results.iter().flatten().any(|result| result.outcome.is_done()) {
            self.failures.push("no guest has succeeded; name an input that they accept".to_owned());
        }
    }

    pub fn cell(&self, guest: usize, engine: EngineKind) -> Option<&Cell> {
        self.cells.iter().find(|cell| cell.guest == guest && cell.engine == engine)
    }

    pub fn agrees(&self) -> bool {
        self.disagreements.is_empty() && self.failures.is_empty()
    }
}

fn failures(names: &[String], cells: &[Cell]) -> Vec<String> {
    let mut failures: Vec<String> = Vec::new();
    for cell in cells {
        for answer in &cell.answers {
            let message = match answer {
                EngineResult::Found(_) => continue,
                EngineResult::Failed { message, .. } => message,
                EngineResult::Beyond(_) | EngineResult::OtherSlice(_) => {
                    "it sent a result that is not for its job"
                }
            };
            let failure = format!("{} on {}: {message}", names[cell.guest], cell.engine);
            if !failures.contains(&failure) {
                failures.push(failure);
            }
        }
    }
    failures
}

/// Compares the runs of each guest, which must agree on everything, on every engine.
fn disagreements(names: &[String], cells: &[Cell]) -> Vec<String> {
    let mut disagreements = Vec::new();
    for (guest, name) in names.iter().enumerate() {
        let of_guest = || cells.iter().filter(move |cell| cell.guest == guest);
        let Some((first_engine, first)) =
            of_guest().find_map(|cell| Some((cell.engine, cell.first()?)))
        else {
            continue;
        };
        for cell in of_guest() {
            for what in cell.found().filter_map(|found| first.difference(found)) {
                let sentence = match cell.engine == first_engine {
                    true => format!("{name}: two runs on {first_engine} differ in {what}"),
                    false => format!("{name}: {first_engine} and {} differ in {what}", cell.engine),
                };
                if !disagreements.contains(&sentence) {
                    disagreements.push(sentence);
                }
            }
        }
    }
    disagreements
}
