//! Retention with eviction by owner: the owner that uses the most space loses its oldest entry
//! first.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// An amount: a number of entries, and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub entries: u64,
    pub bytes: u64,
}

impl Amount {
    pub const fn and(self, more: Self) -> Self {
        Self {
            entries: self.entries.saturating_add(more.entries),
            bytes: self.bytes.saturating_add(more.bytes),
        }
    }

    pub const fn without(self, less: Self) -> Self {
        Self {
            entries: self.entries.saturating_sub(less.entries),
            bytes: self.bytes.saturating_sub(less.bytes),
        }
    }
}

/// Entries of several owners. Entry numbers grow with time. A flood from one owner evicts only
/// entries of that owner.
#[derive(Debug)]
pub struct Retention<O, T> {
    all: Amount,
    /// Owners with at least one entry.
    by_owner: HashMap<O, OwnEntries<T>>,
}

/// The entries of one owner, by number.
#[derive(Debug)]
struct OwnEntries<T> {
    used: Amount,
    entries: BTreeMap<u64, T>,
    /// The bytes that each entry holds. Entries without bytes are not listed.
    bytes: BTreeMap<u64, u64>,
}

/// The next eviction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Eviction<O, T> {
    pub what: Evicted,
    pub entry: T,
    pub owner: O,
    pub number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evicted {
    /// The entry and its bytes.
    Entry,
    /// Only the bytes. The entry itself stays known.
    Bytes,
}

impl<O, T> Default for Retention<O, T> {
    fn default() -> Self {
        Self { all: Amount::default(), by_owner: HashMap::new() }
    }
}

impl<O: Clone + Eq + Hash, T: Clone> Retention<O, T> {
    pub const fn all(&self) -> Amount {
        self.all
    }

    /// Returns the entries that hold bytes.
    pub fn with_bytes(&self) -> impl Iterator<Item = &T> {
        self.by_owner
            .values()
            .flat_map(|own| own.bytes.keys().filter_map(|number| own.entries.get(number)))
    }

    /// Returns an owner's entries with numbers below `before`, newest first.
    pub fn newest_first(&self, owner: &O, before: u64) -> impl Iterator<Item = (u64, &T)> {
        let own = self.by_owner.get(owner);
        own.into_iter().flat_map(move |own| {
            own.entries.range(..before).rev().map(|(number, entry)| (*number, entry))
        })
    }

    /// Adds an entry. `number` must be unique.
    pub fn add(&mut self, owner: &O, number: u64, entry: T, bytes: u64) {
        let empty = || OwnEntries {
            used: Amount::default(),
            entries: BTreeMap::new(),
            bytes: BTreeMap::new(),
        };
        let own = self.by_owner.entry(owner.clone()).or_insert_with(empty);
        own.entries.insert(number, entry);
        if bytes > 0 {
            own.bytes.insert(number, bytes);
        }
        let added = Amount { entries: 1, bytes };
        own.used = own.used.and(added);
        self.all = self.all.and(added);
    }

    /// Returns the next eviction while the limits are exceeded: the oldest entry, or the oldest
    /// bytes, of the owner that uses the most. The search visits every owner.
    pub fn next_victim(&self, entries_max: u64, bytes_max: u64) -> Option<Eviction<O, T>> {
        if self.all.entries > entries_max.max(1) {
            self.oldest_of_largest_owner(
                Evicted::Entry,
                |own| own.used.entries,
                |own| own.entries.keys().next(),
            )
        } else if self.all.bytes > bytes_max {
            self.oldest_of_largest_owner(
                Evicted::Bytes,
                |own| own.used.bytes,
                |own| own.bytes.keys().next(),
            )
        } else {
            None
        }
    }

    fn oldest_of_largest_owner(
        &self,
        what: Evicted,
        used: impl Fn(&OwnEntries<T>) -> u64,
        oldest: impl Fn(&OwnEntries<T>) -> Option<&u64>,
    ) -> Option<Eviction<O, T>> {
        let candidates = self
            .by_owner
            .iter()
            .filter_map(|(owner, own)| Some((used(own), *oldest(own)?, owner, own)));
        // If several owners use equally much, the one with the oldest entry loses it.
        let (_, number, owner, own) =
            candidates.max_by_key(|(used, number, ..)| (*used, Reverse(*number)))?;
        Some(Eviction {
            what,
            entry: own.entries.get(&number)?.clone(),
            owner: owner.clone(),
            number,
        })
    }

    /// Evicts, and returns what that frees.
    pub fn evict(&mut self, eviction: &Eviction<O, T>) -> Amount {
        self.remove(&eviction.owner, eviction.number, eviction.what)
    }

    /// Removes an entry or its bytes, and returns what that frees.
    pub fn remove(&mut self, owner: &O, number: u64, what: Evicted) -> Amount {
        let Some(own) = self.by_owner.get_mut(owner) else { return Amount::default() };
        let bytes = own.bytes.remove(&number).unwrap_or(0);
        let entries = match what {
            Evicted::Entry => u64::from(own.entries.remove(&number).is_some()),
            Evicted::Bytes => 0,
        };
        let removed = Amount { entries, bytes };
        own.used = own.used.without(removed);
        self.all = self.all.without(removed);
        if own.entries.is_empty() {
            self.by_owner.remove(owner);
        }
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds the entries one by one. Returns the evictions.
    fn evictions(
        entries_max: u64,
        bytes_max: u64,
        added: &[(&str, u64)],
    ) -> (Vec<(Evicted, usize)>, Retention<String, usize>) {
        let mut retained = Retention::default();
        let mut evicted = Vec::new();
        for (at, (name, bytes)) in added.iter().enumerate() {
            retained.add(&(*name).to_owned(), at as u64, at, *bytes);
            while let Some(eviction) = retained.next_victim(entries_max, bytes_max) {
                retained.evict(&eviction);
                evicted.push((eviction.what, eviction.entry));
            }
        }
        (evicted, retained)
    }

    #[test]
    fn the_oldest_entry_is_evicted_first() {
        let ended: Vec<_> = (0..6).map(|_| ("a", 0)).collect();
        assert_eq!(evictions(4, 100, &ended).0, [(Evicted::Entry, 0), (Evicted::Entry, 1)]);
        assert_eq!(
            evictions(0, 100, &ended[..2]).0,
            [(Evicted::Entry, 0)],
            "the newest entry always stays"
        );
    }

    #[test]
    fn a_flood_of_entries_evicts_only_its_own_entries() {
        let modest = [("modest", 1), ("modest", 1)];
        let flood = [("greedy", 1); 20];
        let (evicted, retained) = evictions(10, 100, &[&modest[..], &flood].concat());
        assert_eq!(evicted, (2..14).map(|at| (Evicted::Entry, at)).collect::<Vec<_>>());
        assert_eq!(retained.all(), Amount { entries: 10, bytes: 10 }, "bytes go with their entry");
    }

    #[test]
    fn a_flood_of_bytes_evicts_only_its_own_bytes() {
        let ended = [
            ("modest", 40),
            ("greedy", 30),
            ("greedy", 30),
            ("greedy", 0),
            ("greedy", 30),
            ("other", 20),
        ];
        let (evicted, retained) = evictions(100, 110, &ended);
        assert_eq!(evicted, [(Evicted::Bytes, 1), (Evicted::Bytes, 2)]);
        assert_eq!(retained.all(), Amount { entries: 6, bytes: 90 });
        let mut with_bytes: Vec<usize> = retained.with_bytes().copied().collect();
        with_bytes.sort_unstable();
        assert_eq!(with_bytes, [0, 4, 5]);
    }

    #[test]
    fn the_largest_bytes_are_evicted_even_if_they_are_new() {
        let (evicted, _) = evictions(100, 100, &[("a", 30), ("b", 30), ("c", 90)]);
        assert_eq!(evicted, [(Evicted::Bytes, 2)]);
    }

    #[test]
    fn of_equal_owners_the_one_with_the_oldest_entry_loses_it() {
        let (evicted, retained) = evictions(3, 100, &[("b", 0), ("a", 0), ("d", 0), ("c", 0)]);
        assert_eq!(evicted, [(Evicted::Entry, 0)]);
        assert_eq!(retained.by_owner.len(), 3, "an owner without entries is removed");
    }
}
