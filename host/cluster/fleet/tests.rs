mod late;
mod placement;

use proptest::prelude::*;

use super::assign::INLINE_BYTES_MAX;
use super::location::RunLocation;
use super::*;
use crate::job::OwnerName;
use crate::key::NodeKey;

impl Wanted for u32 {
    /// Run 0 is one that nobody waits for.
    fn is_wanted(&self) -> bool {
        *self != 0
    }
}

const NODE: fn() -> NodeId = || NodeId::new([0; 16]);

fn id(number: u8) -> MemberId {
    MemberId { owner: OwnerName::local(), id: NodeId::new([number; 16]) }
}

fn heartbeat(jobs: u64, batches: &[BatchId]) -> Heartbeat {
    Heartbeat {
        key: NodeKey::from_secret([1; 32]).public(),
        jobs,
        price: 0,
        profile: Digest::of(b""),
        abi_revision: 0,
        takes_allowances: false,
        version: String::new(),
        batches: batches.iter().map(|batch| (NODE(), *batch)).collect(),
        is_leaving: false,
    }
}

fn run(run: u32, tenant: &str, group: &[u8]) -> WaitingRun<u32> {
    WaitingRun {
        run,
        tenant: tenant.parse().unwrap(),
        module: Digest::of(b"module"),
        contents: Vec::new(),
        is_long: false,
        group: Digest::of(group),
        inline_bytes: 1,
        fetched_bytes: 0,
        copy: None,
        owners: Vec::new(),
        price_max: u64::MAX,
        time_max: Some(Duration::from_secs(5)),
        failed_at: Vec::new(),
    }
}

/// A fleet with members 1 to `members`, of one job each, and the time of their heartbeats.
fn fleet(members: u8) -> (FleetState<u32>, Instant) {
    let (mut fleet, now) = (FleetState::new(BTreeMap::new(), Some(5)), Instant::now());
    fleet.costs.insert(Digest::of(b"module"), 12_500);
    for member in 1..=members {
        fleet.note_heartbeat(id(member), heartbeat(1, &[]), &NODE(), now);
    }
    (fleet, now)
}

/// Assigns all that can be assigned, always to the first free member.
fn assigned(fleet: &mut FleetState<u32>, now: Instant) -> Vec<(MemberId, Vec<u32>)> {
    let next = || fleet.assign(now, |_| 0);
    std::iter::from_fn(next).map(|assigned| (assigned.member, assigned.runs)).collect()
}

/// Returns the number of waiting runs.
fn waiting<R>(fleet: &FleetState<R>) -> usize {
    fleet.waiting.values().map(VecDeque::len).sum()
}

#[test]
fn tenants_take_turns_and_share_no_batch() {
    let (mut fleet, now) = fleet(1);
    for number in 1..=10 {
        fleet.add(run(number, "flood", b""));
    }
    fleet.add(run(11, "other", b""));
    // By the time of the guest, one core has capacity for four of them.
    let expected = [(id(1), vec![1, 2, 3, 4]), (id(1), vec![11])];
    assert_eq!(assigned(&mut fleet, now), expected);
    assert_eq!(waiting(&fleet), 6);
}

#[test]
fn runs_of_one_group_share_a_batch_as_far_as_they_fit() {
    let (mut fleet, now) = fleet(1);
    fleet.costs.insert(Digest::of(b"module"), 100);
    fleet.add(run(1, "a", b"x"));
    fleet.add(run(2, "a", b"x"));
    fleet.add(WaitingRun { inline_bytes: INLINE_BYTES_MAX, ..run(3, "a", b"x") });
    fleet.add(run(4, "a", b"y"));
    let runs: Vec<_> = assigned(&mut fleet, now).into_iter().map(|(_, runs)| runs).collect();
    assert_eq!(runs, [vec![1, 2], vec![3]], "a member has two batches for each job");
    fleet.finish(&BatchId(1), &id(1), 0, 100);
    assert_eq!(assigned(&mut fleet, now), [(id(1), vec![4])]);
}

#[test]
fn short_runs_come_in_large_batches_and_long_ones_alone() {
    for (cost_us, expected) in [(1, 256), (1_000, 50), (49_000, 1), (10_000_000, 1)] {
        let (mut fleet, now) = fleet(1);
        fleet.costs.insert(Digest::of(b"module"), cost_us);
        (1..=300).for_each(|number| fleet.add(run(number, "a", b"")));
        assert_eq!(assigned(&mut fleet, now)[0].1.len(), expected, "{cost_us}");
    }
}

#[test]
fn a_silent_members_runs_go_to_another_one() {
    let (mut fleet, now) = fleet(2);
    fleet.add(run(1, "a", b""));
    assert_eq!(assigned(&mut fleet, now), [(id(1), vec![1])]);
    let later = now + SILENT_AFTER;
    fleet.note_heartbeat(id(2), heartbeat(1, &[]), &NODE(), later);
    fleet.expire(later);
    assert_eq!(assigned(&mut fleet, later), [], "the member may still reply");
    fleet.expire(later + Duration::from_millis(1));
    assert_eq!(assigned(&mut fleet, later), [(id(2), vec![1])]);
    assert_eq!(fleet.finish(&BatchId(0), &id(1), 0, 1), None, "the first member is too late");
    assert_eq!(fleet.finish(&BatchId(1), &id(1), 0, 1), None, "not its batch");
    assert_eq!(fleet.finish(&BatchId(1), &id(2), 0, 1), Some(1));
    assert_eq!(fleet.finish(&BatchId(1), &id(2), 0, 1), None, "a result counts once");
}

#[test]
fn a_member_that_forgets_a_batch_has_failed_with_it() {
    let (mut fleet, now) = fleet(2);
    fleet.add(run(1, "a", b""));
    assigned(&mut fleet, now);
    let later = now + LISTED_AFTER + Duration::from_secs(1);
    fleet.note_heartbeat(id(1), heartbeat(1, &[BatchId(0)]), &NODE(), later);
    assert_eq!(assigned(&mut fleet, later), []);
    fleet.note_heartbeat(id(1), heartbeat(1, &[BatchId(1)]), &NODE(), later);
    assert_eq!(assigned(&mut fleet, later), [(id(2), vec![1])]);
}

/// One slice that breaks each member takes down 255 others with it only once.
#[test]
fn runs_that_failed_come_in_ever_smaller_batches() {
    let (mut fleet, now) = fleet(0);
    fleet.costs.insert(Digest::of(b"module"), 1);
    (1..=256).for_each(|number| fleet.add(run(number, "a", b"")));
    let mut sizes = Vec::new();
    for member in 1..=3 {
        fleet.note_heartbeat(id(member), heartbeat(1, &[]), &NODE(), now);
        let batch = fleet.assign(now, |_| 0).unwrap();
        assert!(batch.runs.contains(&1) && batch.member == id(member));
        sizes.push(batch.runs.len());
        fleet.fail_batch(&batch.batch, &batch.member);
    }
    assert_eq!(sizes, [256, 16, 1]);
    assert!(fleet.assign(now, |_| 0).is_some_and(|batch| !batch.runs.contains(&1)));
    assert_eq!(fleet.take_given_up(), [1], "the node runs it itself");
}

#[test]
fn the_copies_of_a_slice_go_to_different_owners() {
    let (mut fleet, now) = fleet(2);
    let other = MemberId { owner: "other".parse().unwrap(), ..id(3) };
    fleet.note_heartbeat(other.clone(), heartbeat(1, &[]), &NODE(), now);
    for slice in 1..=2 {
        for number in 0..2 {
            let copy = Some(SliceCopy { slice, number });
            fleet.add(WaitingRun { copy, ..run(slice as u32, "a", b"") });
        }
    }
    let expected = [(id(1), vec![1]), (other.clone(), vec![1, 2]), (id(2), vec![2])];
    assert_eq!(assigned(&mut fleet, now), expected);
    fleet.fail(&BatchId(1), &other, 0);
    assert_eq!(assigned(&mut fleet, now), [], "no third owner is there");
    assert_eq!(fleet.take_given_up(), [1]);
}

#[test]
fn a_run_goes_only_to_the_owners_that_it_names() {
    let (mut fleet, now) = fleet(2);
    let anna = MemberId { owner: "anna".parse().unwrap(), ..id(3) };
    fleet.note_heartbeat(anna.clone(), heartbeat(1, &[]), &NODE(), now);
    let only = |number, owner: &str| {
        let owners = vec![owner.parse().unwrap()];
        WaitingRun { owners, ..run(number, "a", b"") }
    };
    fleet.add(only(1, "anna"));
    fleet.add(only(2, "bob"));
    fleet.add(run(3, "a", b""));
    assert_eq!(assigned(&mut fleet, now), [(anna, vec![1]), (id(1), vec![3])]);
    assert_eq!(fleet.take_given_up(), [2], "bob has no member");
}

/// Two owners of ten lie together. They offer many machines that reply at once, while all honest
/// ones are busy. The control: without parts for owners, they alone run a third of the slices.
#[test]
fn two_owners_of_ten_cannot_get_most_quorums() {
    let (mut fleet, now) = fleet(0);
    let mut random = 1_u64;
    let mut choose = |below: usize| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (random >> 33) as usize % below
    };
    for owner in 0..10 {
        for member in 0..if owner < 2 { 20 } else { 1 } {
            let id = MemberId { owner: format!("o{owner}").parse().unwrap(), ..id(member) };
            fleet.note_heartbeat(id, heartbeat(1, &[]), &NODE(), now);
        }
    }
    let (mut slice, mut lies, mut copies) = (0, 0, HashMap::<u32, u32>::new());
    let (mut busy, last_liar) = (VecDeque::new(), "o1".parse().unwrap());
    while slice < 20_000 {
        while waiting(&fleet) < 20 {
            slice += 1;
            for number in 0..2 {
                let copy = Some(SliceCopy { slice, number });
                fleet.add(WaitingRun { copy, ..run(slice as u32, "a", b"") });
            }
        }
        while let Some(batch) = fleet.assign(now, &mut choose) {
            if batch.member.owner > last_liar {
                busy.push_back(batch);
                continue;
            }
            for (at, slice) in batch.runs.iter().enumerate() {
                fleet.finish(&batch.batch, &batch.member, at, 1);
                let liars = copies.entry(*slice).or_default();
                *liars += 1;
                lies += u32::from(*liars == 2);
            }
        }
        let batch = busy.pop_front().unwrap();
        for at in 0..batch.runs.len() {
            fleet.finish(&batch.batch, &batch.member, at, 10_000);
        }
    }
    // By chance it would be one of 45.
    assert!(lies < 1_000, "{lies}");
}

/// The members of seven owners keep what they get. The control: if the parts were never forgotten,
/// the slices would wait for them for ever.
#[test]
fn a_quorum_does_not_wait_for_owners_that_take_nothing() {
    let (mut fleet, mut now) = fleet(0);
    let (mut kept, mut late) = (Vec::new(), 0);
    for slice in 0..20_000 {
        let copy = Some(SliceCopy { slice, number: 0 });
        fleet.add(WaitingRun { copy, time_max: None, ..run(1, "a", b"") });
    }
    for second in 0..200 {
        for owner in 0..8 {
            let id = MemberId { owner: format!("o{owner}").parse().unwrap(), ..id(1) };
            fleet.note_heartbeat(id, heartbeat(1, &kept), &NODE(), now);
        }
        while let Some(batch) = fleet.assign(now, |owners| owners - 1) {
            if batch.member.owner.to_string() != "o0" {
                kept.push(batch.batch);
                continue;
            }
            for at in 0..batch.runs.len() {
                fleet.finish(&batch.batch, &batch.member, at, 1);
                late += u32::from(second >= 100);
            }
        }
        now += Duration::from_secs(1);
        fleet.expire(now);
    }
    assert!(late > 1_000, "{late}");
}

#[test]
fn the_location_of_a_run_is_known() {
    let (mut fleet, now) = fleet(2);
    fleet.add(run(1, "a", b""));
    let locations = |fleet: &FleetState<u32>, now| fleet.locations(|run| *run == 1, now);
    assert_eq!(locations(&fleet, now), [RunLocation::Waits { able: 2, failed: 0 }]);
    let waiting = WaitingSlices { token: Some("a".to_owned()), slices: 1, members: 2 };
    assert_eq!(fleet.queues(), [waiting]);
    assert_eq!(assigned(&mut fleet, now), [(id(1), vec![1])]);
    let time = Duration::from_secs(3);
    assert_eq!(locations(&fleet, now + time), [RunLocation::At { member: id(1), time }]);
    fleet.fail(&BatchId(0), &id(1), 0);
    assert_eq!(locations(&fleet, now), [RunLocation::Waits { able: 1, failed: 1 }]);
    assert_eq!(fleet.locations(|run| *run == 2, now), []);
}

#[test]
fn a_member_that_is_too_dear_gets_no_work() {
    let (mut fleet, now) = fleet(0);
    for (price, is_new) in [(6, true), (6, false), (5, true)] {
        let heartbeat = Heartbeat { price, ..heartbeat(1, &[]) };
        assert_eq!(fleet.note_heartbeat(id(1), heartbeat, &NODE(), now), is_new);
        assert_eq!(fleet.has_member_for(&[], u64::MAX), price <= 5);
    }
    fleet.add(WaitingRun { price_max: 4, ..run(1, "a", b"") });
    fleet.add(WaitingRun { price_max: 5, ..run(2, "a", b"") });
    assert_eq!(assigned(&mut fleet, now), [(id(1), vec![2])]);
    assert_eq!(fleet.take_given_up(), [1], "its client pays less");
}

#[test]
fn a_silent_member_gets_nothing_until_its_next_heartbeat() {
    let (mut fleet, now) = fleet(2);
    for number in 1..=2 {
        fleet.add(run(number, "a", b""));
        let batch = fleet.assign(now, |_| 0).unwrap();
        fleet.note_no_reply(&batch.batch, &batch.member);
        assert_eq!(assigned(&mut fleet, now), [(id(2), vec![number])]);
        assert_eq!(batch.member, id(1));
        fleet.note_heartbeat(id(1), heartbeat(1, &[]), &NODE(), now);
    }
    fleet.expire(now + SILENT_AFTER + Duration::from_secs(1));
    let left: Vec<_> = fleet.members().into_iter().map(|member| member.id).collect();
    assert_eq!(left, [id(1)], "a member without a run may be silent for longer");
}

#[test]
fn a_refused_run_has_not_failed() {
    let (mut fleet, now) = fleet(1);
    fleet.add(run(1, "a", b""));
    for batch in 0..5 {
        assert_eq!(assigned(&mut fleet, now), [(id(1), vec![1])]);
        fleet.refuse(&BatchId(batch));
        assert_eq!(assigned(&mut fleet, now), [], "until the member's next heartbeat");
        fleet.note_heartbeat(id(1), heartbeat(1, &[]), &NODE(), now);
    }
}

#[test]
fn without_members_the_node_gets_its_runs_back() {
    let (mut fleet, now) = fleet(1);
    (1..=3).for_each(|number| fleet.add(run(number, "a", b"")));
    let leaving = Heartbeat { is_leaving: true, ..heartbeat(1, &[]) };
    fleet.note_heartbeat(id(1), leaving, &NODE(), now);
    assert!(!fleet.has_member_for(&[], u64::MAX));
    assert_eq!(assigned(&mut fleet, now), []);
    assert_eq!(fleet.take_given_up(), [1, 2, 3]);
}

#[test]
fn unwanted_runs_are_dropped() {
    let (mut fleet, now) = fleet(1);
    fleet.add(run(0, "a", b""));
    assert_eq!(assigned(&mut fleet, now), []);
    assert_eq!((waiting(&fleet), fleet.take_unwanted().len()), (0, 0));
    fleet.add(run(1, "a", b""));
    assigned(&mut fleet, now);
    let sent = fleet.sent.get_mut(&BatchId(0)).unwrap();
    sent.runs[0].as_mut().unwrap().run = 0;
    assert_eq!(fleet.take_unwanted(), [(BatchId(0), id(1))]);
}

/// Events: a kind, a member, and a number of a batch or of seconds.
fn events() -> impl Strategy<Value = Vec<(u8, u8, u64)>> {
    prop::collection::vec((0..7_u8, 0..4_u8, 0..8_u64), 0..200)
}

proptest! {
    /// Whatever happens to members and batches, each run leaves exactly once.
    #[test]
    fn no_run_is_lost_or_doubled(events in events()) {
        let (mut fleet, mut now) = fleet(3);
        let (mut next, mut left) = (1, Vec::new());
        for (event, member, number) in events {
            let member = id(member);
            match event {
                0 | 1 => {
                    fleet.add(run(next, if number < 4 { "a" } else { "b" }, b""));
                    next += 1;
                }
                2 => drop(fleet.assign(now, |_| 0)),
                3 => left.extend(fleet.finish(&BatchId(number), &member, 0, 1)),
                4 => fleet.fail(&BatchId(number), &member, 0),
                5 => fleet.refuse(&BatchId(number)),
                _ => {
                    now += Duration::from_secs(number);
                    fleet.note_heartbeat(member, heartbeat(2, &[]), &NODE(), now);
                    fleet.expire(now);
                }
            }
            left.extend(fleet.take_given_up());
        }
        // A member that reports all its results ends the rest.
        fleet.note_heartbeat(id(9), heartbeat(1_000, &[]), &NODE(), now);
        (0..4).for_each(|member| fleet.remove_member(&id(member)));
        while let Some(Assignment { batch, member, runs }) = fleet.assign(now, |free| free - 1) {
            for slice in 0..runs.len() {
                left.extend(fleet.finish(&batch, &member, slice, 1));
            }
        }
        left.extend(fleet.take_given_up());
        left.sort_unstable();
        prop_assert_eq!(left, (1..next).collect::<Vec<_>>());
    }
}

#[test]
fn a_member_cannot_break_the_node_with_its_numbers() {
    let (mut fleet, now) = fleet(0);
    fleet.note_heartbeat(id(1), heartbeat(u64::MAX, &[]), &NODE(), now);
    for number in 1..=3 {
        fleet.add(run(number, "a", b""));
        let batch = BatchId(fleet.next_batch);
        assert_eq!(assigned(&mut fleet, now), [(id(1), vec![number])]);
        assert_eq!(fleet.finish(&batch, &id(1), 0, u64::MAX), Some(number));
    }
    fleet.note_heartbeat(id(2), heartbeat(0, &[]), &NODE(), now);
    assert_eq!(fleet.member(&id(2)).unwrap().jobs, 1);
}

/// Else a member could keep the longest output of each slice in the node's memory.
#[test]
fn a_batch_has_one_unfinished_output() {
    let (mut fleet, now) = fleet(1);
    fleet.add(run(1, "a", b""));
    fleet.add(run(2, "a", b""));
    assert_eq!(assigned(&mut fleet, now), [(id(1), vec![1, 2])]);
    let batch = BatchId(0);
    fleet.output(&batch, &id(1), 0).unwrap().extend(b"first");
    assert_eq!(fleet.output(&batch, &id(1), 0).unwrap(), b"first");
    assert_eq!(fleet.output(&batch, &id(1), 1).unwrap(), b"");
    assert_eq!(fleet.output(&batch, &id(1), 0).unwrap(), b"", "the other one took its place");
    assert_eq!(fleet.output(&batch, &id(2), 0), None, "not its batch");
    assert_eq!(fleet.output(&batch, &id(1), 2), None, "no such slice");
}

#[test]
fn one_owner_fills_no_memory_with_members() {
    let (mut fleet, now) = fleet(0);
    let member = |owner: &str, number: usize| {
        let mut random = [0; 16];
        random[..8].copy_from_slice(&number.to_le_bytes());
        MemberId { owner: owner.parse().unwrap(), id: NodeId::new(random) }
    };
    for number in 0..OWNER_MEMBERS_MAX + 10 {
        fleet.note_heartbeat(member("flood", number), heartbeat(1, &[]), &NODE(), now);
    }
    let long = Heartbeat { version: "1".repeat(VERSION_BYTES_MAX + 1), ..heartbeat(1, &[]) };
    fleet.note_heartbeat(member("long", 0), long, &NODE(), now);
    fleet.note_heartbeat(member("other", 0), heartbeat(1, &[]), &NODE(), now);
    assert_eq!(fleet.members().len(), OWNER_MEMBERS_MAX + 1);
    fleet.note_heartbeat(member("flood", 0), heartbeat(7, &[]), &NODE(), now);
    assert_eq!(fleet.member(&member("flood", 0)).unwrap().jobs, 7, "a known member is accepted");
}
