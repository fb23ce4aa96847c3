//! Users of the files of native code. A file has one part for each tenant that used it.

use std::collections::HashMap;

use compute_base::digest::Digest;
use compute_base::storage::{Evicted, Retention};

use crate::job::Tenant;

/// The parts of all files. Each part has a number; the numbers are in the order of use.
#[derive(Default)]
pub struct CodeUsers {
    parts: Retention<Tenant, Digest>,
    /// The numbers of a file's parts.
    files: HashMap<Digest, HashMap<Tenant, u64>>,
    next_number: u64,
}

impl CodeUsers {
    /// Records that `tenant` uses the file `name` of this size now.
    pub fn record_use(&mut self, tenant: &Tenant, name: &Digest, bytes: u64) {
        let number = self.next_number;
        self.next_number += 1;
        let former = self.files.entry(*name).or_default().insert(tenant.clone(), number);
        if let Some(former) = former {
            self.parts.remove(tenant, former, Evicted::Entry);
        }
        self.parts.add(tenant, number, *name, bytes);
    }

    /// Returns the bytes of all parts.
    pub const fn bytes(&self) -> u64 {
        self.parts.all().bytes
    }

    /// Forgets each file for which `exists` does not hold.
    pub fn retain(&mut self, exists: impl Fn(&Digest) -> bool) {
        for (_, users) in self.files.extract_if(|name, _| !exists(name)) {
            for (tenant, number) in users {
                self.parts.remove(&tenant, number, Evicted::Entry);
            }
        }
    }

    /// Evicts parts while all together exceed `bytes_max`: each time, the tenant with the most
    /// bytes loses its least recently used part. Returns the first file without parts, which the
    /// caller must delete. Call it until it returns `None`.
    pub fn evict(&mut self, bytes_max: u64) -> Option<Digest> {
        while let Some(victim) = self.parts.next_victim(u64::MAX, bytes_max) {
            self.parts.remove(&victim.owner, victim.number, Evicted::Entry);
            let Some(users) = self.files.get_mut(&victim.entry) else { continue };
            users.remove(&victim.owner);
            if users.is_empty() {
                self.files.remove(&victim.entry);
                return Some(victim.entry);
            }
        }
        None
    }
}
