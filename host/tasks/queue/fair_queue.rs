//! Fair queue of tasks: round-robin over tenants, and first-in first-out within a tenant. However
//! many tasks one tenant has, each task of another tenant waits for at most one of them per own
//! task.

use compute_base::round_robin::RoundRobin;
use compute_jobs::job::Tenant;

use super::kind::WaitingTask;

#[derive(Default)]
pub struct FairQueue(RoundRobin<Tenant, WaitingTask>);

impl FairQueue {
    pub fn push(&mut self, waiting: WaitingTask) {
        self.0.push(&waiting.tenant.clone(), waiting.number, waiting);
    }

    /// Dequeues the next task of a tenant to which `permit` gives a permit, and returns both.
    pub fn next<P>(&mut self, permit: impl Fn(&Tenant) -> Option<P>) -> Option<(WaitingTask, P)> {
        let mut tenants = self.0.owners();
        let (tenant, permit) =
            tenants.find_map(|tenant| Some((tenant.clone(), permit(tenant)?)))?;
        drop(tenants);
        self.0.pop(&tenant).map(|(_, waiting)| (waiting, permit))
    }

    pub fn remove(&mut self, WaitingTask { number, tenant, .. }: &WaitingTask) {
        self.0.remove(tenant, *number);
    }

    /// Returns how many tasks would run before this one, in the current state.
    pub fn ahead(&self, tenant: &Tenant, number: u64) -> u64 {
        let Some(own) = self.0.entries(tenant) else { return 0 };
        let own_ahead = own.range(..number).count();
        let mut is_before = true;
        let mut ahead = own_ahead;
        for other in self.0.owners() {
            if other == tenant {
                is_before = false;
            } else {
                let turns = own_ahead + usize::from(is_before);
                ahead += self.0.entries(other).map_or(0, |theirs| theirs.len().min(turns));
            }
        }
        ahead as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queue::TaskId;

    fn waiting(tenant: &str, number: u64) -> WaitingTask {
        let mut id = [0; 16];
        id[..8].copy_from_slice(&number.to_be_bytes());
        let tenant = tenant.parse().unwrap();
        WaitingTask { number, tenant, id: TaskId::from_bytes(id), bytes: 0 }
    }

    const fn anywhere(_: &Tenant) -> Option<()> {
        Some(())
    }

    #[test]
    fn a_tenant_without_a_permit_keeps_its_turn() {
        let mut turns = FairQueue::default();
        for (tenant, number) in [("a", 0), ("a", 1), ("b", 2)] {
            turns.push(waiting(tenant, number));
        }
        let not_a = |tenant: &Tenant| (tenant.token() != Some("a")).then_some(());
        assert_eq!(turns.next(not_a).map(|(next, ())| next.number), Some(2));
        assert_eq!(turns.next(not_a), None);
        assert_eq!(turns.next(anywhere).map(|(next, ())| next.number), Some(0));
    }

    #[test]
    fn a_flood_of_one_tenant_does_not_delay_another() {
        let mut turns = FairQueue::default();
        (0..9_000).for_each(|number| turns.push(waiting("greedy", number)));
        turns.push(waiting("late", 9_000));
        turns.push(waiting("later", 9_001));
        assert_eq!(turns.ahead(&"late".parse().unwrap(), 9_000), 1);
        let order: Vec<u64> =
            std::iter::from_fn(|| turns.next(anywhere)).map(|(next, ())| next.number).collect();
        assert_eq!(order[..5], [0, 9_000, 9_001, 1, 2]);
        assert_eq!(order.len(), 9_002);
    }

    #[test]
    fn the_number_of_tasks_ahead_is_exact() {
        let mut turns = FairQueue::default();
        let mut number = 0;
        for (tenant, count) in [("a", 5), ("b", 1), ("c", 3), ("a", 2), ("d", 4)] {
            for _ in 0..count {
                turns.push(waiting(tenant, number));
                number += 1;
            }
        }
        turns.remove(&waiting("c", 7));
        turns.remove(&waiting("b", 5));
        for _ in 0..3 {
            turns.next(anywhere).unwrap();
            let mut said: Vec<(u64, u64)> = Vec::new();
            for tenant in turns.0.owners() {
                let own = turns.0.entries(tenant).unwrap();
                said.extend(own.keys().map(|number| (turns.ahead(tenant, *number), *number)));
            }
            said.sort_unstable();
            let mut rest = FairQueue(turns.0.clone());
            let order: Vec<(u64, u64)> = (0..)
                .zip(std::iter::from_fn(|| rest.next(anywhere)))
                .map(|(at, (next, ()))| (at, next.number))
                .collect();
            assert_eq!(said, order);
        }
    }
}
