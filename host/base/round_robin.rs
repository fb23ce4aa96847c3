//! `RoundRobin`: a queue for each owner, served round-robin. So an owner with few entries
//! does not wait behind one with many.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

#[derive(Clone)]
pub struct RoundRobin<K, T> {
    /// The queue of each owner that has entries.
    queues: HashMap<K, OwnerQueue<T>>,
    /// The same owners, in the order of their turns.
    order: BTreeMap<u64, K>,
    /// Next number of a turn, and of an entry that comes without one.
    next: u64,
    len: usize,
}

#[derive(Clone)]
struct OwnerQueue<T> {
    /// Position of the owner in [`RoundRobin::order`].
    turn: u64,
    entries: BTreeMap<u64, T>,
}

impl<K, T> Default for RoundRobin<K, T> {
    fn default() -> Self {
        Self { queues: HashMap::new(), order: BTreeMap::new(), next: 0, len: 0 }
    }
}

impl<K: Clone + Eq + Hash, T> RoundRobin<K, T> {
    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds an entry behind the others of its owner, and returns its number.
    pub fn push_last(&mut self, owner: &K, entry: T) -> u64 {
        let number = self.number();
        self.push(owner, number, entry);
        number
    }

    /// Adds an entry. Those of one owner leave in the order of their numbers, which differ.
    pub fn push(&mut self, owner: &K, number: u64, entry: T) {
        if !self.queues.contains_key(owner) {
            let turn = self.number();
            self.order.insert(turn, owner.clone());
            self.queues.insert(owner.clone(), OwnerQueue { turn, entries: BTreeMap::new() });
        }
        if let Some(queue) = self.queues.get_mut(owner) {
            queue.entries.insert(number, entry);
            self.len += 1;
        }
    }

    /// Returns the owners that have entries, in the order of their turns.
    pub fn owners(&self) -> impl Iterator<Item = &K> {
        self.order.values()
    }

    /// Returns the entries of an owner; `None` if it has none.
    pub fn entries(&self, owner: &K) -> Option<&BTreeMap<u64, T>> {
        self.queues.get(owner).map(|queue| &queue.entries)
    }

    /// Removes the first entry of an owner, whose next turn comes after those of all others.
    pub fn pop(&mut self, owner: &K) -> Option<(u64, T)> {
        let number = *self.entries(owner)?.first_key_value()?.0;
        let entry = self.remove(owner, number)?;
        let turn = self.number();
        if let Some(queue) = self.queues.get_mut(owner) {
            self.order.remove(&queue.turn);
            queue.turn = turn;
            self.order.insert(turn, owner.clone());
        }
        Some((number, entry))
    }

    const fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Removes an entry. The owner keeps its turn.
    pub fn remove(&mut self, owner: &K, number: u64) -> Option<T> {
        let queue = self.queues.get_mut(owner)?;
        let entry = queue.entries.remove(&number)?;
        if queue.entries.is_empty() {
            self.order.remove(&queue.turn);
            self.queues.remove(owner);
        }
        self.len -= 1;
        Some(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pop_first(queues: &mut RoundRobin<&str, ()>) -> Option<u64> {
        let owner = *queues.owners().next()?;
        queues.pop(&owner).map(|(number, ())| number)
    }

    #[test]
    fn owners_are_served_round_robin() {
        let mut queues = RoundRobin::default();
        (0..4).for_each(|number| queues.push(&"anna", number, ()));
        (10..13).for_each(|number| queues.push(&"bob", number, ()));
        assert_eq!((pop_first(&mut queues), queues.len()), (Some(0), 6));
        queues.push(&"carol", 20, ());
        assert_eq!(queues.remove(&"bob", 11), Some(()));
        assert_eq!(queues.remove(&"bob", 11), None);
        // Out of turn.
        assert_eq!(queues.pop(&"anna"), Some((1, ())));
        let rest: Vec<u64> = std::iter::from_fn(|| pop_first(&mut queues)).collect();
        assert_eq!(rest, [10, 20, 2, 12, 3]);
        assert_eq!((queues.len(), queues.queues.len(), queues.order.len()), (0, 0, 0));
    }

    #[test]
    fn an_entry_that_returns_gets_its_old_position() {
        let mut queues = RoundRobin::default();
        (0..3).for_each(|number| queues.push(&"anna", number, ()));
        let (first, ()) = queues.pop(&"anna").unwrap();
        queues.push(&"anna", first, ());
        assert_eq!(queues.pop(&"anna"), Some((first, ())));
    }
}
