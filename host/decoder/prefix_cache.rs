//! Sequences of earlier runs, so that a conversation or a system prompt is processed once.

use std::collections::HashSet;
use std::sync::Arc;

use crate::sequence::Sequence;

/// Limits of a cache. It keeps the newest sequence in any case; its job's memory limit bounds that.
const SEQUENCES_MAX: usize = 64;
const BYTES_MAX: u64 = 512 << 20;

/// The most recent sequences, each with a key `K` that identifies its graph and assets.
#[derive(Debug)]
pub struct PrefixCache<K> {
    /// The oldest first.
    sequences: Vec<(K, Sequence)>,
    bytes_max: u64,
}

impl<K> Default for PrefixCache<K> {
    fn default() -> Self {
        Self::with_limit(BYTES_MAX)
    }
}

impl<K> PrefixCache<K> {
    #[doc(hidden)]
    pub const fn with_limit(bytes_max: u64) -> Self {
        Self { sequences: vec![], bytes_max }
    }

    /// Returns the memory of all sequences, in which a shared page or state counts once.
    pub fn bytes(&self) -> u64 {
        let (mut seen, mut bytes) = (HashSet::new(), 0);
        for (_, Sequence { tokens, kv_cache, checkpoints, .. }) in &self.sequences {
            let unseen = kv_cache.pages().filter(|page| seen.insert(Arc::as_ptr(page).addr()));
            bytes += unseen.map(|page| size_of_val(&**page) as u64).sum::<u64>();
            let states = checkpoints.iter().map(|checkpoint| &checkpoint.state);
            let unseen = states.filter(|state| seen.insert(Arc::as_ptr(state).addr()));
            bytes += unseen.map(|state| size_of_val(&**state) as u64).sum::<u64>();
            bytes += (size_of_val(&tokens[..]) + kv_cache.pages().map(size_of_val).sum::<usize>())
                as u64;
        }
        bytes
    }
}

impl<K: PartialEq> PrefixCache<K> {
    /// Returns the model's sequence that has most of the first `tokens`, or an empty one.
    pub fn longest_prefix(&self, model: &K, tokens: &[u32]) -> Sequence {
        let own = self.sequences.iter().filter(|(key, _)| key == model);
        let longest = own.max_by_key(|(_, sequence)| sequence.common_prefix(tokens));
        let mut sequence = longest.map(|(_, sequence)| sequence.clone()).unwrap_or_default();
        sequence.returns = None;
        sequence
    }

    /// Adds a sequence in place of the prefixes that it makes needless, and evicts the oldest ones
    /// above the limits.
    pub fn insert(&mut self, model: K, sequence: Sequence) {
        self.sequences.retain(|(key, old)| {
            *key != model
                || !sequence.tokens.starts_with(&old.tokens)
                || sequence.kv_cache.lacks_pages_of(&old.kv_cache)
        });
        self.sequences.push((model, sequence));
        while self.sequences.len() > SEQUENCES_MAX
            || (self.sequences.len() > 1 && self.bytes() > self.bytes_max)
        {
            self.sequences.remove(0);
        }
    }
}
