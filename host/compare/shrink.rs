//! Test case reduction by delta debugging: removes ever shorter ranges of lines, and then of bytes.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use compute_sandbox::digest::Digest;

/// Limits on the candidates that are tested together, to share the start of a process.
const BATCH_MIN: usize = 2;
const BATCH_MAX: usize = 32;
const BATCH_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy)]
enum CutUnit {
    Line,
    /// Keeps UTF-8 valid, because guests often differ on invalid text for another reason.
    Character,
    Byte,
}

impl CutUnit {
    /// Returns the first boundary from `offset` on, which is above 0.
    fn boundary(self, bytes: &[u8], offset: usize) -> usize {
        let is_boundary = |at: &usize| match self {
            Self::Line => bytes[at - 1] == b'\n',
            Self::Character => bytes[*at] & 0xc0 != 0x80,
            Self::Byte => true,
        };
        (offset..bytes.len()).find(is_boundary).unwrap_or(bytes.len())
    }
}

pub struct ShrunkBytes {
    pub bytes: Vec<u8>,
    /// Whether no further line or character can be removed. Otherwise the budget has ended.
    pub is_minimal: bool,
}

/// The result of testing candidates.
#[derive(Default)]
pub struct BatchTest {
    /// The index of the first candidate that still shows the fault.
    pub first_failing: Option<usize>,
    /// The usual time for one candidate.
    pub candidate_time: Duration,
}

/// Only a budget of runs gives the same result on each machine.
#[derive(Clone, Copy)]
pub struct ShrinkBudget {
    time: Duration,
    runs: usize,
}

impl ShrinkBudget {
    pub const fn of_time(time: Duration) -> Self {
        Self { time, runs: usize::MAX }
    }

    pub const fn of_runs(runs: usize) -> Self {
        Self { time: Duration::MAX, runs }
    }
}

struct Shrinker<F> {
    best: Vec<u8>,
    /// At most one entry for each run within the budget.
    rejected: HashSet<Digest>,
    began: Instant,
    budget: ShrinkBudget,
    batch: usize,
    test: F,
}

pub fn shrink(
    input: Vec<u8>,
    budget: ShrinkBudget,
    test: impl FnMut(&[Vec<u8>]) -> BatchTest,
) -> ShrunkBytes {
    let finest = if str::from_utf8(&input).is_ok() { CutUnit::Character } else { CutUnit::Byte };
    let began = Instant::now();
    let mut shrinker =
        Shrinker { best: input, rejected: HashSet::new(), began, budget, batch: BATCH_MIN, test };
    loop {
        let length = shrinker.best.len();
        for unit in [CutUnit::Line, finest] {
            let mut cut_bytes = shrinker.best.len().div_ceil(2);
            while cut_bytes > 0 {
                shrinker.sweep(unit, cut_bytes);
                cut_bytes /= 2;
            }
        }
        if shrinker.best.len() == length {
            return ShrunkBytes { is_minimal: shrinker.has_budget(), bytes: shrinker.best };
        }
    }
}

impl<F: FnMut(&[Vec<u8>]) -> BatchTest> Shrinker<F> {
    fn has_budget(&self) -> bool {
        self.began.elapsed() < self.budget.time && self.budget.runs > 0
    }

    /// The candidates after the first that fails are run in vain. So the next batch is only as long
    /// as the start of its processes.
    fn first_failing(&mut self, candidates: &[Vec<u8>]) -> Option<usize> {
        let began = Instant::now();
        let BatchTest { first_failing, candidate_time } = (self.test)(candidates);
        if candidates.len() >= BATCH_MIN {
            let as_candidates = began.elapsed().div_duration_f64(candidate_time) as usize;
            self.batch = as_candidates.saturating_sub(candidates.len()).clamp(BATCH_MIN, BATCH_MAX);
        }
        first_failing
    }

    /// Tries to remove each range of about `cut_bytes`, from the first to the last.
    fn sweep(&mut self, unit: CutUnit, cut_bytes: usize) {
        let mut start = 0;
        while start < self.best.len() && self.has_budget() {
            let batch =
                (BATCH_BYTES_MAX / self.best.len()).clamp(1, self.batch.min(self.budget.runs));
            let mut starts = Vec::new();
            let mut candidates = Vec::new();
            while start < self.best.len() && candidates.len() < batch {
                let end = unit.boundary(&self.best, start + cut_bytes);
                let candidate = [&self.best[..start], &self.best[end..]].concat();
                let is_new = !self.rejected.contains(&Digest::of(&candidate))
                    && !candidates.contains(&candidate);
                // Guests often differ on no input at all, for another reason.
                if is_new && !candidate.is_empty() {
                    starts.push(start);
                    candidates.push(candidate);
                }
                start = end;
            }
            let found = self.first_failing(&candidates);
            self.budget.runs -= found.map_or(candidates.len(), |index| index + 1);
            let rejected = &candidates[..found.unwrap_or(candidates.len())];
            self.rejected.extend(rejected.iter().map(|candidate| Digest::of(candidate)));
            if let Some(index) = found {
                start = starts[index];
                self.best = candidates.swap_remove(index);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_distant_causes_remain_after_few_runs() {
        let filler: String = (0..5_000).map(|number| format!("{number}ä\n")).collect();
        let input = format!("{filler}aébc\n{filler}xyz\n{filler}");
        let mut runs = 0;
        let shrunk = shrink(input.into_bytes(), ShrinkBudget::of_runs(300), |candidates| {
            runs += candidates.len();
            let mut texts = candidates.iter().map(|bytes| str::from_utf8(bytes).unwrap());
            let first_failing = texts.position(|text| text.contains("éb") && text.contains('y'));
            BatchTest { first_failing, candidate_time: Duration::ZERO }
        });
        assert_eq!((&shrunk.bytes[..], shrunk.is_minimal), ("éby".as_bytes(), true));
        assert!(runs < 300, "{runs}");
    }

    #[test]
    fn the_end_of_the_budget_is_reported() {
        let shrunk =
            shrink(vec![0xff; 9], ShrinkBudget::of_time(Duration::ZERO), |_| unreachable!());
        assert_eq!((shrunk.bytes.len(), shrunk.is_minimal), (9, false));
    }
}
