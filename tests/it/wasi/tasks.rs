//! The task of a component for WASI 0.3: the rules of `docs/design/tasks.md`.

use super::components::{assert_browser_agrees, assert_each_traps, results, vector};
use crate::support::{Workplace, require};

/// The kind, the handle and the payload of each event of `link-v3-events.wat`.
const EVENTS: [[u8; 3]; 9] = [
    // A poll, before anything has happened.
    [0, 0, 0],
    // Two writes are one event, which has the place of the first.
    [2, 6, 3 << 4],
    // A yield delivers nothing.
    [0, 0, 0],
    [4, 8, 0],
    // The writer was dropped after its write.
    [2, 4, 1 << 4 | 1],
    // This timer was due first, but only a wait has noticed it.
    [1, 13, 2],
    // These two have the same time.
    [1, 11, 2],
    [1, 12, 2],
    [1, 10, 2],
];

#[test]
fn events_come_oldest_first_for_each_verifier() {
    let here = Workplace::new();
    here.file("events.wasm", wat::parse_bytes(&vector("link-v3-events.wat")).unwrap());
    here.file("slice", "");
    here.run("run events.wasm slice --out .").output();
    assert_eq!(std::fs::read(here.path("slice.output")).unwrap(), EVENTS.as_flattened());
    here.run("verify events.wasm slice.proof slice --engines all").output();
    if require("nodejs") {
        assert_browser_agrees(&here, "slice.proof events.wasm slice");
    }
}

/// The vector explains its handles.
const MISUSES: [(&str, &str); 14] = [
    ("(loop (drop (call $wait (i32.const 1) (i32.const 0))) (br 0))", "deadlock"),
    ("(drop (call $wait (i32.const 4) (i32.const 0)))", "another resource type"),
    ("(drop (call $poll (i32.const 1) (i32.const 65532)))", "outside its memory"),
    ("(call $drop-set (i32.const 1))", "a waitable set that has members"),
    ("(call $begin-read (i32.const 4))", "during a read or a write"),
    ("(call $begin-read (i32.const 5))", "the wrong end"),
    ("(call $begin-read (i32.const 10))", "a subtask as a stream"),
    ("(drop (call $stdout (i32.const 4)))", "during a read or a write"),
    ("(drop (call $write (i32.const 5) (i32.const 1) (i32.const 65536)))", "outside its memory"),
    ("(loop (drop (call $cancel-read (i32.const 4))) (br 0))", "not in progress"),
    ("(call $drop-signal (i32.const 9))", "without writing its value"),
    ("(loop (drop (call $signal (i32.const 9) (i32.const 0))) (br 0))", "after its end"),
    ("(call $drop-timer (i32.const 10))", "a subtask that has not ended"),
    ("(loop (call $return (i32.const 0)) (br 0))", "`task.return` out of turn"),
];

#[test]
fn a_task_that_breaks_a_rule_traps() {
    let text = String::from_utf8(vector("link-v3-events.wat")).unwrap();
    assert_each_traps(|body| text.replace("(; MISUSES ;)", body), &MISUSES);
}

#[test]
fn a_map_is_an_object() {
    let map = r#"{"-1":{"a\"":true,"":false},"2":{}}"#;
    let arguments = format!("[{map}]");
    let slices = [&arguments, r#"[{"x":{}}]"#].map(str::as_bytes);
    let results = results(&vector("link-v3-map.wat"), &slices);
    assert_eq!(results[0].1.trim_end(), map);
    assert!(results[1].2.contains("an integer from -32768 to 32767"), "{results:?}");
}
