//! Execution profile: the rules that decide, together with the job, the result of a run. Two nodes
//! with the same profile get the same result for the same job.
//!
//! | profile      | type   |                                                             |
//! |--------------|--------|-------------------------------------------------------------|
//! | ABI          | u16    | version of the host functions                               |
//! | gas schedule | u16    | version                                                     |
//! | gas table    | digest | of costs, prices of host calls and a start, constants below |
//! | quantum      | u64    | gas granted at once, and forfeited by a run that ends badly |
//! | unchecked    | u64    | gas that a frame spends without a check of the rest         |
//! | small        | u64    | gas that a function spends which never checks the rest      |
//! | return       | u64    | gas that a frame spends without a check behind a deep call  |
//! | call height  | u64    | levels of calls below a function that are not deep          |
//! | stack rule   | u16    | version of how frames are charged                           |
//! | stack        | u64    | limit in bytes                                              |
//! | NaN rule     | u16    | version of where NaNs are made canonical                    |
//! | start rule   | u16    | version of what runs, and is charged, before `run`          |
//! | table        | u64    | elements up to which a table can grow                       |
//! | held         | u64    | bytes of a slice beyond which reads are charged by groups   |
//! | group        | u64    | bytes of a group                                            |
//! | world        | u16    | version of what a WASI program observes, and of its prices  |
//!
//! Integers are little-endian. BLAKE3 of these 116 bytes, in the domain `compute-host execution
//! profile v3`, names the profile. `tests/vectors/` pins each that this program knows.

use std::sync::LazyLock;

use serde::Serialize;

use compute_meter as meter;
use compute_primitives::digest::Digest;
use compute_primitives::limits::{GROUP_BYTES, HELD_BYTES_MAX, TABLE_GROWTH_MAX};
use compute_primitives::version::WorldVersion;

const DOMAIN: &str = "compute-host execution profile v3";

/// Rules of execution, each as its version or value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct ExecutionProfile {
    pub abi: u16,
    pub gas_schedule: u16,
    pub gas_table: Digest,
    /// In units of gas, as the four that follow, except `call_height`.
    pub quantum: u64,
    pub unchecked: u64,
    pub small: u64,
    pub after_deep_call: u64,
    pub call_height: u64,
    pub stack_rule: u16,
    pub stack_bytes: u64,
    pub nan_rule: u16,
    pub start_rule: u16,
    pub table_elements: u64,
    pub held_bytes: u64,
    pub group_bytes: u64,
    pub world: u16,
}

/// Returns the profile of new jobs.
pub fn profile() -> ExecutionProfile {
    profile_of(WorldVersion::default())
}

/// Returns the version of the world whose rules a profile names; `None` if this program does not
/// know the profile.
pub fn world_of(profile: &Digest) -> Option<WorldVersion> {
    static KNOWN: LazyLock<[(Digest, WorldVersion); WorldVersion::ALL.len()]> =
        LazyLock::new(|| WorldVersion::ALL.map(|world| (profile_of(world).digest(), world)));
    KNOWN.iter().find(|(known, _)| known == profile).map(|(_, world)| *world)
}

/// Returns the profile of jobs in this version of the world.
pub fn profile_of(world: WorldVersion) -> ExecutionProfile {
    static GAS_TABLE: LazyLock<Digest> = LazyLock::new(|| Digest::of(meter::table().as_bytes()));
    ExecutionProfile {
        abi: 1,
        gas_schedule: meter::SCHEDULE_VERSION,
        gas_table: *GAS_TABLE,
        quantum: meter::QUANTUM,
        unchecked: meter::UNCHECKED_MAX,
        small: meter::SMALL_MAX,
        after_deep_call: meter::RETURN_MAX,
        call_height: meter::CALL_HEIGHT_MAX.into(),
        stack_rule: meter::STACK_RULE_VERSION,
        stack_bytes: meter::STACK_BYTES,
        nan_rule: meter::NAN_RULE_VERSION,
        start_rule: meter::START_RULE_VERSION,
        table_elements: TABLE_GROWTH_MAX,
        held_bytes: HELD_BYTES_MAX,
        group_bytes: GROUP_BYTES as u64,
        world: world.number(),
    }
}

impl ExecutionProfile {
    /// Returns the digest that names the profile. Equal rules have equal digests.
    pub fn digest(&self) -> Digest {
        Digest::in_domain(DOMAIN, &self.to_bytes())
    }

    fn to_bytes(self) -> Vec<u8> {
        let Self {
            abi,
            gas_schedule,
            gas_table,
            quantum,
            unchecked,
            small,
            after_deep_call,
            call_height,
            ..
        } = self;
        let Self {
            stack_rule,
            stack_bytes,
            nan_rule,
            start_rule,
            table_elements,
            held_bytes,
            group_bytes,
            world,
            ..
        } = self;
        let mut bytes = Vec::with_capacity(128);
        bytes.extend(abi.to_le_bytes());
        bytes.extend(gas_schedule.to_le_bytes());
        bytes.extend(gas_table.as_bytes());
        for number in [quantum, unchecked, small, after_deep_call, call_height] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.extend(stack_rule.to_le_bytes());
        bytes.extend(stack_bytes.to_le_bytes());
        bytes.extend(nan_rule.to_le_bytes());
        bytes.extend(start_rule.to_le_bytes());
        for number in [table_elements, held_bytes, group_bytes] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.extend(world.to_le_bytes());
        bytes
    }

    /// Returns the profile as JSON, with the digest.
    pub fn to_json(&self) -> serde_json::Value {
        let mut object = serde_json::json!(self);
        object["digest"] = serde_json::json!(self.digest());
        object
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_changes_the_digest() {
        let current = profile();
        let others = [
            ExecutionProfile { abi: current.abi + 1, ..current },
            ExecutionProfile { gas_schedule: current.gas_schedule + 1, ..current },
            ExecutionProfile { gas_table: Digest::of(b"another"), ..current },
            ExecutionProfile { quantum: current.quantum + 1, ..current },
            ExecutionProfile { unchecked: current.unchecked + 1, ..current },
            ExecutionProfile { small: current.small + 1, ..current },
            ExecutionProfile { after_deep_call: current.after_deep_call + 1, ..current },
            ExecutionProfile { call_height: current.call_height + 1, ..current },
            ExecutionProfile { stack_rule: current.stack_rule + 1, ..current },
            ExecutionProfile { stack_bytes: current.stack_bytes + 1, ..current },
            ExecutionProfile { nan_rule: current.nan_rule + 1, ..current },
            ExecutionProfile { start_rule: current.start_rule + 1, ..current },
            ExecutionProfile { table_elements: current.table_elements + 1, ..current },
            ExecutionProfile { held_bytes: current.held_bytes + 1, ..current },
            ExecutionProfile { group_bytes: current.group_bytes + 1, ..current },
            ExecutionProfile { world: current.world + 1, ..current },
        ];
        let mut digests: Vec<Digest> =
            others.iter().chain([&current]).map(ExecutionProfile::digest).collect();
        digests.sort();
        digests.dedup();
        assert_eq!(digests.len(), others.len() + 1);
        assert_eq!(current.to_bytes().len(), 116);
        // One other profile for each field.
        assert_eq!(
            others.len(),
            serde_json::json!(current).as_object().map_or(0, serde_json::Map::len)
        );
    }
}
