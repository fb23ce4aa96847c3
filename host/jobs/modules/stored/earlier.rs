//! The built-in workloads that a node ran before an upgrade. Buyers with an earlier release name
//! them by their digests, and never upload them.

use std::collections::BTreeSet;

use compute_base::digest::Digest;

use super::StoredModules;
use crate::job::{BuiltInModule, built_in, successor_of};
use crate::modules::proof_parts::ProofParts;

pub struct EarlierWorkloads {
    digests: BTreeSet<Digest>,
    parts: ProofParts,
}

impl StoredModules {
    /// Lets jobs name the earlier workloads in `parts`.
    pub fn with_earlier_workloads(self, parts: ProofParts) -> Self {
        let earlier = EarlierWorkloads { digests: parts.earlier_workloads(), parts };
        Self { earlier: Some(earlier), ..self }
    }

    /// Returns the built-in workload of which this module is a version that the node has.
    pub(super) fn workload_of(&self, digest: &Digest) -> Option<&'static BuiltInModule> {
        self.parts_with(digest).map_or_else(|| built_in(digest), |_| successor_of(digest))
    }

    pub(super) fn read_earlier(&self, digest: &Digest) -> Option<Vec<u8>> {
        self.parts_with(digest)?.module(digest).map(|(wasm, _)| wasm)
    }

    fn parts_with(&self, digest: &Digest) -> Option<&ProofParts> {
        self.earlier.as_ref().filter(|it| it.digests.contains(digest)).map(|it| &it.parts)
    }
}
