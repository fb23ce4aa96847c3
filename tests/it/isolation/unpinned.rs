//! Snapshots of runs that each have another seed or time.

use std::sync::Arc;

use compute_sandbox::SeedAndTime;

use super::snapshots::compare;

#[test]
fn a_snapshot_serves_each_unpinned_value_that_it_has_not_read() {
    let random = "(drop (call $random_get (i32.const 200) (i32.const 8)))";
    let clock = |id| {
        format!("(drop (call $clock_time_get (i32.const {id}) (i64.const 0) (i32.const 208)))")
    };
    let status = "(drop (call $fd_filestat_get (i32.const 3) (i32.const 320)))";
    let create = "(drop (call $path_open (i32.const 3) (i32.const 0) (i32.const 1040) (i32.const 8)
        (i32.const 1) (i64.const -1) (i64.const -1) (i32.const 0) (i32.const 300)))";
    // A subscription to the real-time clock, at 1970 and 2^60 ns.
    let sleep_until = "(i64.store (i32.const 3024) (i64.const 0x1000000000000000))
        (i32.store (i32.const 3040) (i32.const 1))
        (drop (call $poll_oneoff (i32.const 3000) (i32.const 3100) (i32.const 1) (i32.const 3200)))";
    let created = "(drop (call $fd_filestat_get (i32.load (i32.const 300)) (i32.const 400)))";
    let run = format!("{random} {} {status} {created}", clock(0));
    for (initialize, reads_seed, reads_time) in [
        ("", false, false),
        (create, false, false),
        (&clock(1), false, false),
        (random, true, false),
        (&clock(0), false, true),
        (status, false, true),
        (sleep_until, false, true),
    ] {
        for (seed, time) in [(true, true), (true, false), (false, true)] {
            let (_, restored) = compare(initialize, &run, |invocation| {
                let world = &mut invocation.world;
                let settings = Arc::make_mut(&mut world.settings);
                let number = invocation.input.len();
                settings.seed = Some(0);
                world.unpinned = SeedAndTime { seed, time };
                world.unpinned.replace(settings, number, number);
            });
            let is_refused = seed && reads_seed || time && reads_time;
            assert_eq!(restored, if is_refused { 0 } else { 2 }, "{initialize} {seed} {time}");
        }
    }
}
