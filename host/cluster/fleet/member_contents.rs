//! `MemberContents`: the modules and assets that this node has sent to a member. The member is not
//! asked, so it cannot attract work.

use std::collections::HashMap;

use crate::digest::Digest;

/// Digests of one member, above which the record begins anew.
const DIGESTS_MAX: usize = 1_024;

/// For each digest, whether a run with it has ended there.
#[derive(Default)]
pub struct MemberContents(HashMap<Digest, bool>);

impl MemberContents {
    pub fn note_sent(&mut self, contents: &[Digest]) {
        if self.0.len() > DIGESTS_MAX {
            self.0.clear();
        }
        for digest in contents {
            self.0.entry(*digest).or_default();
        }
    }

    pub fn note_used(&mut self, contents: &[Digest]) {
        self.0.extend(contents.iter().map(|digest| (*digest, true)));
    }

    /// Returns how many of `contents` the member has or is fetching.
    pub fn count(&self, contents: &[Digest]) -> usize {
        contents.iter().filter(|digest| self.0.contains_key(digest)).count()
    }

    /// Returns whether a run can start without a fetch or a compilation.
    pub fn are_ready(&self, contents: &[Digest]) -> bool {
        contents.iter().all(|digest| self.0.get(digest) == Some(&true))
    }
}
