//! Late placement: a run gets its member when a core is free there.

use super::*;

fn seeded(mut state: u64) -> impl FnMut(usize) -> usize {
    move |below| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % below
    }
}

/// A run at a simulated member.
struct SimulatedRun {
    batch: BatchId,
    slice: usize,
    left_ms: usize,
}

/// Returns the total time of jobs with these lengths on 100 members, divided by the ideal time.
/// A member runs its slices in their order, and loses the work of a recalled batch.
fn simulate(lengths_ms: &[usize]) -> f64 {
    const STEP_MS: usize = 10;
    let (mut fleet, start) = fleet(0);
    let mut choose = seeded(1);
    let mut members = BTreeMap::<MemberId, (usize, Vec<SimulatedRun>)>::new();
    for number in 0..100 {
        let member = MemberId { owner: format!("o{}", number % 7).parse().unwrap(), ..id(number) };
        let jobs = 1 + usize::from(number % 2);
        fleet.note_heartbeat(member.clone(), heartbeat(jobs as u64, &[]), &NODE(), start);
        members.insert(member, (jobs, Vec::new()));
    }
    // Earlier jobs of the module were short.
    fleet.costs.insert(Digest::of(b"module"), 100);
    (1..=lengths_ms.len()).for_each(|number| fleet.add(run(number as u32, "a", b"")));
    let mut time_ms = 0;
    let mut finished = 0;
    while finished < lengths_ms.len() {
        let now = start + Duration::from_millis(time_ms as u64);
        if time_ms % 1_000 == 0 {
            for (batch, member) in fleet.recall(now) {
                members.get_mut(&member).unwrap().1.retain(|run| run.batch != batch);
            }
        }
        while let Some(Assignment { batch, member, runs }) = fleet.assign(now, &mut choose) {
            for (slice, run) in runs.into_iter().enumerate() {
                let left_ms = lengths_ms[run as usize - 1];
                members.get_mut(&member).unwrap().1.push(SimulatedRun { batch, slice, left_ms });
            }
        }
        time_ms += STEP_MS;
        for (member, (jobs, runs)) in &mut members {
            runs.iter_mut().take(*jobs).for_each(|run| run.left_ms -= STEP_MS);
            for run in runs.extract_if(.., |run| run.left_ms == 0) {
                let number = *fleet.run(&run.batch, member, run.slice).unwrap();
                let took_us = 1_000 * lengths_ms[number as usize - 1] as u64;
                fleet.finish(&run.batch, member, run.slice, took_us);
                finished += 1;
            }
        }
    }
    (time_ms * fleet.cores()) as f64 / lengths_ms.iter().sum::<usize>() as f64
}

#[test]
fn a_hundred_members_take_nearly_the_ideal_time() {
    let mut random = seeded(96);
    let length_ms = |_| [10, 10, 100, 1_000, 4_000, 5_000][random(6)];
    let lengths_ms: Vec<_> = (0..4_000).map(length_ms).collect();
    let ratio = simulate(&lengths_ms);
    println!("total time / ideal time: {ratio:.3}");
    assert!(ratio <= 1.15, "{ratio}");
}

#[test]
fn long_runs_of_a_short_module_return_to_the_queue() {
    let (mut fleet, now) = fleet(1);
    (1..=3).for_each(|number| fleet.add(run(number, "a", b"")));
    assert_eq!(assigned(&mut fleet, now), [(id(1), vec![1, 2, 3])]);
    assert_eq!(fleet.recall(now), []);
    let later = now + Duration::from_secs(1);
    assert_eq!(fleet.recall(later), [(BatchId(0), id(1))]);
    fleet.note_heartbeat(id(2), heartbeat(1, &[]), &NODE(), later);
    assert_eq!(assigned(&mut fleet, later), [(id(1), vec![1]), (id(2), vec![2])]);
    assert_eq!(fleet.recall(later + Duration::from_secs(9)), [], "both have a core");
    assert_eq!(fleet.waiting_jobs(), 1);
}

#[test]
fn the_member_with_the_content_is_preferred_while_free() {
    let (mut fleet, now) = fleet(3);
    let with_asset =
        |number| WaitingRun { contents: vec![Digest::of(b"asset")], ..run(number, "a", b"") };
    fleet.add(with_asset(1));
    let first = fleet.assign(now, |count| count - 1).unwrap();
    fleet.finish(&first.batch, &id(3), 0, 1).unwrap();
    (2..=3).for_each(|number| fleet.add(with_asset(number)));
    assert_eq!(assigned(&mut fleet, now), [(id(3), vec![2]), (id(1), vec![3])]);
}

#[test]
fn a_run_for_a_busy_owner_holds_up_no_other_run() {
    let (mut fleet, now) = fleet(1);
    fleet.costs.clear();
    let anna = MemberId { owner: "anna".parse().unwrap(), ..id(2) };
    fleet.note_heartbeat(anna.clone(), heartbeat(1, &[]), &NODE(), now);
    for number in 1..=2 {
        fleet.add(WaitingRun { owners: vec![anna.owner.clone()], ..run(number, "a", b"") });
    }
    fleet.add(run(3, "a", b""));
    assert_eq!(assigned(&mut fleet, now), [(anna, vec![1]), (id(1), vec![3])]);
}
