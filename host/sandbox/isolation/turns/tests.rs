//! The turns of simulated runs.

use std::sync::atomic::{AtomicU64, Ordering};

use super::*;

const TURN: Duration = Duration::from_millis(10);

struct FakeMemory {
    available: u64,
    idle_workers: AtomicU64,
}

impl SystemMemory for FakeMemory {
    fn available(&self) -> u64 {
        self.available
    }

    fn free_some(&self) -> bool {
        let fewer = |count: u64| count.checked_sub(1);
        self.idle_workers.try_update(Ordering::Relaxed, Ordering::Relaxed, fewer).is_ok()
    }
}

struct Machine {
    turns: Arc<CoreTurns>,
    now: Instant,
    /// Each run with its memory, and the number of its turns.
    runs: Vec<(CoreTurn, u64, u32)>,
}

impl Machine {
    fn new(cores: usize, bytes_max: u64, available: u64, idle_workers: u64) -> Self {
        let memory = Arc::new(FakeMemory { available, idle_workers: idle_workers.into() });
        Self { turns: CoreTurns::new(cores, bytes_max, memory), now: Instant::now(), runs: vec![] }
    }

    fn start(&mut self, tenant: &str, bytes: u64) {
        self.runs.push((self.turns.join(tenant.into(), self.now), bytes, 0));
    }

    fn with_status(&self, status: TurnStatus) -> Vec<usize> {
        (0..self.runs.len()).filter(|at| self.runs[*at].0.status() == status).collect()
    }

    fn advance(&mut self, turns: u32) {
        for _ in 0..turns {
            self.now += TURN;
            let running = self.with_status(TurnStatus::Running);
            assert!(running.len() <= self.turns.cores);
            for at in running {
                let (turn, bytes, count) = &mut self.runs[at];
                turn.pass(TURN, *bytes, self.now);
                *count += 1;
            }
        }
    }
}

#[test]
fn tenants_get_equal_time_however_many_runs_they_have() {
    for (cores, tenants) in [(1, 2), (2, 7), (4, 30)] {
        let mut machine = Machine::new(cores, u64::MAX, u64::MAX, 0);
        let owners = Vec::from_iter((0..tenants).flat_map(|it| vec![it; 1 + it % 3]));
        owners.iter().for_each(|tenant| machine.start(&tenant.to_string(), 0));
        machine.advance(3_000);
        let fair = 3_000 * cores as u32 / tenants as u32;
        for tenant in 0..tenants {
            let own = owners.iter().zip(&machine.runs).filter(|(owner, _)| **owner == tenant);
            let counts = Vec::from_iter(own.map(|(_, run)| run.2));
            assert!(counts.iter().sum::<u32>().abs_diff(fair) <= fair / 20, "{counts:?} {fair}");
            assert!(counts.iter().all(|count| *count > fair / 4), "{counts:?} {fair}");
        }
    }
}

#[test]
fn a_new_run_does_not_wait_for_old_ones() {
    let mut machine = Machine::new(2, u64::MAX, u64::MAX, 0);
    (0..50).for_each(|tenant| machine.start(&tenant.to_string(), 0));
    machine.advance(3_000);
    machine.start("new", 0);
    machine.advance(31);
    assert_eq!(machine.runs[50].2, 30);
}

#[test]
fn the_end_of_a_run_passes_its_turn_on() {
    let mut machine = Machine::new(1, u64::MAX, u64::MAX, 0);
    ["a", "b"].into_iter().for_each(|tenant| machine.start(tenant, 0));
    assert_eq!(machine.with_status(TurnStatus::Running), [0]);
    machine.runs.remove(0);
    assert_eq!(machine.with_status(TurnStatus::Running), [0]);
}

#[test]
fn the_tenant_that_uses_most_memory_loses_its_largest_run() {
    let mut machine = Machine::new(4, 100, u64::MAX, 9);
    for (tenant, bytes) in [("a", 40), ("b", 30), ("b", 35), ("c", 5)] {
        machine.start(tenant, bytes);
    }
    machine.advance(100);
    assert_eq!(machine.with_status(TurnStatus::Refused), [2]);
}

#[test]
fn a_shortage_ends_idle_workers_first_and_leaves_a_run_a_core() {
    let mut machine = Machine::new(2, u64::MAX, 0, 5);
    for (tenant, bytes) in [("a", 1), ("b", 4), ("c", 2), ("d", 3)] {
        machine.start(tenant, bytes);
    }
    machine.advance(10);
    assert_eq!(machine.with_status(TurnStatus::Refused), [0; 0]);
    machine.advance(100);
    assert_eq!(machine.with_status(TurnStatus::Refused), [1, 3]);
}
