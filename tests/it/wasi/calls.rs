//! Calls for arguments, environment, clocks, random bytes and waiting, and ends of a run.

use compute_sandbox::{Outcome, Trap, WorldSettings};

use super::{BAD_FILE, CallList, INVALID, NO_SYSTEM_CALL, NOT_SOCKET, RESULT, TEXT, run};

#[test]
fn a_program_finds_its_arguments_and_its_environment() {
    let list = CallList::new()
        .call("args_sizes_get", &[RESULT, RESULT + 4])
        .tell(RESULT, 8)
        .call("args_get", &[RESULT, TEXT])
        .tell(RESULT, 12)
        .tell(TEXT, 22)
        .call("environ_sizes_get", &[RESULT, RESULT + 4])
        .tell(RESULT, 8)
        .call("environ_get", &[RESULT, TEXT])
        .tell(TEXT, 8);
    let settings = WorldSettings { environment: b"A=b\0C=d".to_vec(), ..WorldSettings::default() };
    let told = run(&list.wat(), &settings, b"").output;
    let number = |number: u32| number.to_le_bytes().to_vec();
    let expected = [
        [0, 3, 22, 0, 1_000, 1_008, 1_012].map(number).concat(),
        b"program\0one\0two words\0".to_vec(),
        [0, 2, 8, 0].map(number).concat(),
        b"A=b\0C=d\0".to_vec(),
    ];
    assert_eq!(told, expected.concat());
}

#[test]
fn a_clock_moves_with_each_reading_and_each_wait() {
    let mut wait = [0; 48];
    // In five milliseconds, by the monotonic clock.
    wait[..8].copy_from_slice(&7_u64.to_le_bytes());
    wait[16] = 1;
    wait[24..32].copy_from_slice(&5_000_000_u64.to_le_bytes());
    let told = CallList::new()
        .call("clock_time_get", &[0, 1, RESULT])
        .tell(RESULT, 8)
        .call("clock_time_get", &[1, 1, RESULT])
        .tell(RESULT, 8)
        .put(TEXT, &wait)
        .call("poll_oneoff", &[TEXT, TEXT + 100, 1, RESULT])
        .tell_result()
        .tell(TEXT + 100, 8)
        .call("clock_time_get", &[3, 1, RESULT])
        .tell(RESULT, 8)
        .call("clock_res_get", &[0, RESULT])
        .tell(RESULT, 8)
        .call("clock_time_get", &[4, 1, RESULT])
        .told();
    assert_eq!(told.long(4), 946_684_800_000_000_000);
    assert_eq!(told.long(16), 1_000_001_000);
    assert_eq!((told.0[28], told.long(32)), (1, 7), "one event, with its user data");
    assert_eq!(told.long(44), 1_005_002_000);
    assert_eq!(told.long(56), 1_000);
    assert_eq!(u32::from(told.0[64]), INVALID);
}

#[test]
fn files_are_ready_before_any_clock() {
    let subscription = |kind: u8, what: u32, timeout: u64| {
        let mut bytes = [0; 48];
        (bytes[0], bytes[8]) = (kind + 1, kind);
        bytes[16..20].copy_from_slice(&what.to_le_bytes());
        bytes[24..32].copy_from_slice(&timeout.to_le_bytes());
        bytes
    };
    let all = [subscription(0, 1, 1), subscription(1, 0, 0), subscription(2, 1, 0)].concat();
    let told = CallList::new()
        .put(TEXT, &all)
        .call("poll_oneoff", &[TEXT, TEXT + 200, 3, RESULT])
        .tell_result()
        .tell(TEXT + 200, 64)
        .call("poll_oneoff", &[TEXT, TEXT + 200, 0, RESULT])
        .put(TEXT, &subscription(1, 77, 0))
        .call("poll_oneoff", &[TEXT, TEXT + 200, 1, RESULT])
        .tell(TEXT + 208, 4)
        .told();
    assert_eq!(told.0[4], 2, "the clock has no event");
    assert_eq!((told.long(8), told.0[18], told.long(24)), (2, 1, 9), "bytes of the slice");
    assert_eq!((told.long(40), told.0[50]), (3, 2));
    assert_eq!(u32::from(told.0[72]), INVALID);
    assert_eq!(u32::from(told.0[80]), BAD_FILE, "an event has the error");
}

#[test]
fn random_bytes_depend_on_the_seed() {
    let list = CallList::new()
        .call("random_get", &[TEXT, 20])
        .tell(TEXT, 20)
        .call("random_get", &[TEXT, 20])
        .tell(TEXT, 20);
    let with = |seed| {
        let settings = WorldSettings { seed, ..WorldSettings::default() };
        run(&list.wat(), &settings, b"").output
    };
    let [none, one, other] = [None, Some(1), Some(2)].map(with);
    assert!(one != other && one != none && one[4..24] != one[28..48]);
    assert_eq!(one, with(Some(1)));
}

#[test]
fn an_exit_has_a_code_and_exact_gas() {
    let exiting = |code: u32| {
        let body = format!("(call $proc_exit (i32.const {code}))");
        let mut list = CallList::new();
        list.body = body;
        run(&list.wat(), &WorldSettings::default(), b"")
    };
    let (done, failed) = (exiting(0), exiting(7));
    assert_eq!((done.outcome, failed.outcome), (Outcome::Done, Outcome::Failed(7)));
    assert_eq!(done.usage, failed.usage);
    assert!(done.usage.gas < 200_000, "{}", done.usage.gas);
    let mut list = CallList::new().call("proc_raise", &[9]);
    assert_eq!(list.told().numbers(), [NO_SYSTEM_CALL]);
    list.body = "(drop (call $proc_raise (i32.const 6)))".to_owned();
    let aborted = run(&list.wat(), &WorldSettings::default(), b"");
    assert_eq!(aborted.outcome, Outcome::Trap(Trap::Unreachable));
}

#[test]
fn there_is_no_socket() {
    let list = CallList::new()
        .call("sock_accept", &[0, 0, RESULT])
        .call("sock_recv", &[0, 0, 0, 0, RESULT, RESULT])
        .call("sock_send", &[0, 0, 0, 0, RESULT])
        .call("sock_shutdown", &[0, 1])
        .call("sock_shutdown", &[50, 1])
        .call("sched_yield", &[]);
    let expected = [NOT_SOCKET, NOT_SOCKET, NOT_SOCKET, NOT_SOCKET, BAD_FILE, 0];
    assert_eq!(list.told().numbers(), expected);
    let log = run(&list.wat(), &WorldSettings::default(), b"").log;
    assert_eq!(String::from_utf8(log).unwrap().matches("there is no network").count(), 1);
}

/// A pointer outside of the memory ends the run, as in the `compute` ABI.
#[test]
fn a_bad_pointer_ends_the_run() {
    let end = 20 << 16;
    for (name, arguments) in [
        ("args_sizes_get", vec![end - 3, 0]),
        ("random_get", vec![end - 5, 6]),
        ("fd_write", vec![1, end - 7, 1, 0]),
        ("clock_time_get", vec![0, 0, end - 7]),
        ("path_open", vec![3, 0, end - 1, 2, 0, 0, 0, 0, 0]),
        ("poll_oneoff", vec![end - 47, 0, 1, 0]),
    ] {
        let list = CallList::new().call(name, &arguments);
        let execution = run(&list.wat(), &WorldSettings::default(), b"");
        assert_eq!(execution.outcome, Outcome::PointerOutOfRange, "{name}");
    }
}
