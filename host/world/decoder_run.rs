//! The state of `decoder_forward`: within a run, and from one run to the next.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use compute_decoder::{Graph, GraphVersion, PrefixCache, Sequence, Threads};

use super::digest::Digest;

/// The threads and the prefix cache that the runs of one tenant may use. They only save time.
#[derive(Debug, Default)]
pub struct DecoderResources {
    pub(crate) threads: Threads,
    prefixes: Mutex<PrefixCache<Digest>>,
}

impl DecoderResources {
    /// Most threads of a run. With more, generation only waits for memory and for other threads.
    pub const THREADS_MAX: usize = 32;

    pub fn new(threads: Threads) -> Self {
        Self { threads, prefixes: Mutex::default() }
    }

    /// Starts helpers, so that there are `count` threads. If the system has none to give, runs take
    /// longer.
    pub fn with_threads(count: usize) -> Self {
        Self::new(Threads::start(count, move || count).unwrap_or_default())
    }

    /// Returns the memory of the prefix cache.
    pub fn bytes(&self) -> u64 {
        self.prefixes().bytes()
    }

    pub(crate) fn prefixes(&self) -> MutexGuard<'_, PrefixCache<Digest>> {
        self.prefixes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The graph and the sequence that a run remembers.
pub struct DecoderRun {
    pub(crate) version: GraphVersion,
    pub(crate) bytes: Vec<u8>,
    pub(crate) graph: Graph,
    pub(crate) sequence: Sequence,
    /// The resources, and the digest of version, graph and weights. Only the first graph of a run
    /// uses the prefix cache, because gas does not pay for the search.
    pub(crate) cache: Option<(Arc<DecoderResources>, Digest)>,
}

impl Drop for DecoderRun {
    fn drop(&mut self) {
        if let Some((resources, model)) = self.cache.take() {
            resources.prefixes().insert(model, std::mem::take(&mut self.sequence));
        }
    }
}
