//! Members that keep their slices for long, and members on slow links.

use super::super::assign::FETCHED_BYTES_MAX;
use super::*;

/// The member says again and again that it still has the batch.
#[test]
fn a_member_cannot_keep_a_slice_for_ever() {
    let (mut fleet, mut now) = fleet(2);
    fleet.add(run(1, "a", b""));
    assert_eq!(assigned(&mut fleet, now), [(id(1), vec![1])]);
    for _ in 0..36 {
        now += Duration::from_secs(1);
        (1..=2).for_each(|member| {
            fleet.note_heartbeat(id(member), heartbeat(1, &[BatchId(0)]), &NODE(), now);
        });
        fleet.expire(now);
    }
    assert_eq!(assigned(&mut fleet, now), [(id(2), vec![1])]);
}

#[test]
fn a_batch_has_only_slices_that_a_line_can_carry() {
    let (mut fleet, now) = fleet(1);
    fleet.costs.insert(Digest::of(b"module"), 1);
    let fetched = |number| WaitingRun { fetched_bytes: 1 << 20, ..run(number, "a", b"") };
    (1..=40).for_each(|number| fleet.add(fetched(number)));
    let batches: Vec<_> = assigned(&mut fleet, now).iter().map(|(_, runs)| runs.len()).collect();
    let expected = (FETCHED_BYTES_MAX >> 20) as usize;
    assert_eq!(batches, [expected, expected], "a member has two batches for each job");
}

#[test]
fn a_member_has_time_to_fetch_its_slices() {
    let (mut fleet, now) = fleet(1);
    let bytes = 60 * BYTES_PER_SECOND_MIN;
    fleet.add(WaitingRun { fetched_bytes: bytes, ..run(1, "a", b"") });
    assert_eq!(assigned(&mut fleet, now), [(id(1), vec![1])]);
    for (seconds, runs) in [(90, 1), (97, 0)] {
        let later = now + Duration::from_secs(seconds);
        fleet.note_heartbeat(id(1), heartbeat(1, &[BatchId(0)]), &NODE(), later);
        fleet.expire(later);
        assert_eq!(fleet.runs(&BatchId(0), &id(1)).len(), runs, "after {seconds} seconds");
    }
}
