//! Cost of baseline code: the gas that its runs have used. Better code is worth its price when
//! baseline code has cost as much. So a module costs at most twice what the better choice would
//! have cost, whether it runs once or for years.
//!
//! Gas decides and not time, so that a busy machine changes nothing.

use compute_base::digest::Digest;
use parking_lot::Mutex;

use super::CompiledCode;

/// Gas that baseline code may use for each byte of its module. The optimising compiler takes some
/// 1.2 s for a MiB, and baseline code 0.4 ns for a unit of gas
/// (`cargo bench -p compute-benches --bench media`).
const GAS_PER_BYTE: u64 = 3_000;

/// The sum is written to its file when it has grown by this part of the price, and after the first
/// run of a process.
const SAVED_PARTS: u64 = 100;

/// The cost of one module's baseline code so far.
pub struct BaselineCost {
    sum: Mutex<GasSum>,
}

struct GasSum {
    /// Gas at which better code is worth its price. Each attempt in this process doubles it, as the
    /// compiler may fail.
    price: u64,
    gas: u64,
    /// The sum in the file, once this process has written one.
    saved: Option<u64>,
}

impl BaselineCost {
    /// Continues the sum of former processes, which is `gas`, for a module of `bytes`.
    pub const fn new(bytes: u64, gas: u64) -> Self {
        let price = bytes.saturating_mul(GAS_PER_BYTE);
        Self { sum: Mutex::new(GasSum { price, gas, saved: None }) }
    }

    /// Adds the gas of a run, or of a part of one. Returns whether better code is worth its price
    /// now; then the sum begins anew. `files` keep it under `name`.
    pub fn add(&self, gas: u64, files: Option<(&CompiledCode, &Digest)>) -> bool {
        let mut sum = self.sum.lock();
        sum.gas = sum.gas.saturating_add(gas);
        let is_due = sum.gas >= sum.price;
        if is_due {
            (sum.gas, sum.price) = (0, sum.price.saturating_mul(2));
        }
        let is_saved = sum.saved.is_some_and(|saved| {
            !is_due && sum.gas.saturating_sub(saved) <= sum.price / SAVED_PARTS
        });
        if !is_saved && let Some((files, name)) = files {
            files.set_cost(name, sum.gas);
            sum.saved = Some(sum.gas);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use compute_base::digest::MacKey;

    const PRICE: u64 = 10 * GAS_PER_BYTE;

    #[test]
    fn the_cost_of_all_processes_together_is_worth_better_code() {
        let directory = tempfile::tempdir().unwrap();
        let name = Digest::of(b"code");
        let files = CompiledCode::new(directory.path().to_owned(), MacKey::new([1; 32]), 1 << 20);
        let run_in_a_process = |gas| {
            let cost = BaselineCost::new(10, files.cost(&name));
            cost.add(gas, Some((&files, &name)))
        };
        for _ in 0..2 {
            let due: Vec<bool> = (0..4).map(|_| run_in_a_process(PRICE / 4)).collect();
            assert_eq!(due, [false, false, false, true]);
        }
        assert!(run_in_a_process(u64::MAX));
        assert!(!run_in_a_process(PRICE - 1), "the sum began anew");
        assert!(run_in_a_process(1));
    }

    #[test]
    fn many_short_runs_write_few_files() {
        let directory = tempfile::tempdir().unwrap();
        let name = Digest::of(b"code");
        let files = CompiledCode::new(directory.path().to_owned(), MacKey::new([1; 32]), 1 << 20);
        let cost = BaselineCost::new(10, 0);
        let mut seen = std::collections::BTreeSet::new();
        for _ in 1..PRICE {
            assert!(!cost.add(1, Some((&files, &name))));
            seen.insert(files.cost(&name));
        }
        assert!(seen.len() as u64 <= SAVED_PARTS + 1, "{}", seen.len());
        assert!(cost.add(1, Some((&files, &name))));
        assert_eq!(files.cost(&name), 0);
    }

    #[test]
    fn a_compiler_that_fails_is_tried_less_and_less() {
        let cost = BaselineCost::new(10, 0);
        let due: Vec<usize> = (1..20).filter(|_| cost.add(PRICE, None)).collect();
        assert_eq!(due, [1, 3, 7, 15]);
    }
}
