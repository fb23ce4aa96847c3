//! Matrix of guests and engines: runs the same slice through each pair several times, and compares
//! the results.

use compute_rerun::{EngineJob, EngineResult, EngineRun, JobInputs, NamedGuest, Verifier};
use compute_sandbox::EngineKind;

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
    /// Runs that failed, each as a sentence.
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
        let mut cells: Vec<Cell> = Vec::new();
        for (index, guest) in guests.iter().enumerate() {
            for engine in engines {
                let answers =
                    answers(verifier, &EngineJob::new(*engine, &guest.module, inputs, runs));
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
                            let module = &guests[cell.guest].module;
                            let job = EngineJob::new(cell.engine, module, inputs, 1);
                            cell.answers.extend(answers(verifier, &job));
                            progress();
                        }
                    });
                }
            });
        }
        let names: Vec<String> = guests.iter().map(|guest| guest.name.clone()).collect();
        let (disagreements, failures) = (disagreements(&names, &cells), failures(&names, &cells));
        Self { guests: names, cells, disagreements, failures }
    }

    pub fn cell(&self, guest: usize, engine: EngineKind) -> Option<&Cell> {
        self.cells.iter().find(|cell| cell.guest == guest && cell.engine == engine)
    }

    pub fn agrees(&self) -> bool {
        self.disagreements.is_empty() && self.failures.is_empty()
    }
}

fn answers(verifier: &Verifier, job: &EngineJob) -> Vec<EngineResult> {
    verifier.run(job).into_iter().map(|(answer, _)| answer).collect()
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

/// Compares the results. All runs of one guest must agree on everything, on every engine. Different
/// guests must agree on the outcome and the proof.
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
    let of =
        |guest: usize| cells.iter().filter(move |cell| cell.guest == guest).find_map(Cell::first);
    if let Some((first, found)) = (0..names.len()).find_map(|guest| Some((guest, of(guest)?))) {
        for (guest, name) in names.iter().enumerate().skip(first + 1) {
            if let Some(other) = of(guest)
                && (other.proof, other.outcome()) != (found.proof, found.outcome())
            {
                disagreements.push(format!("{} and {name} differ in the proof", names[first]));
            }
        }
    }
    disagreements
}
