//! Guests that abuse the host's functions.

use std::sync::atomic::AtomicU64;

use compute_jobs::job::Slice;
use compute_sandbox::digest::{Digest, HashThreads};
use compute_sandbox::{Input, Invocation, Outcome};

use super::{ARGS, Everywhere, LIMITS, PRELUDE, admitted, ends, has_valid_proof, run, sandbox};

/// A host call that is cheap for the guest must not be expensive for the host.
#[test]
fn host_calls_are_charged_by_their_length() {
    for call in [
        "(call $blake3 (i32.const 0) (i32.const 65536) (i32.const 0))",
        "(call $blake3_update (i32.const 0) (i32.const 65536))",
        "(call $log (i32.const 0) (i32.const 65536))",
        "(drop (call $input_read (i32.const 0) (i64.const 0) (i32.const 65536)))",
        "(drop (call $args_read (i32.const 0) (i64.const 0) (i32.const 65536)))",
        "(drop (call $asset_read (i32.const 0) (i32.const 0) (i64.const 0) (i32.const 65536)))",
    ] {
        let calls = |count| {
            let body = format!(
                "(local $i i32) (loop $l {call}
                   (br_if $l (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) (i32.const {count}))))
                 (i32.const 0)"
            );
            run(&body)
        };
        let hundred = calls(100);
        assert_eq!(hundred.outcome, Outcome::Done, "{call}");
        assert!(hundred.usage.gas > 100 * 65_536 / 16, "{call}: {}", hundred.usage.gas);
        assert_eq!(calls(1_000_000_000).outcome, Outcome::OutOfGas, "{call}");
    }
}

/// In a long file, reading one byte costs the host a group of 256 KiB. A guest that jumps from
/// group to group pays for each.
#[test]
fn scattered_reads_of_a_long_slice_are_charged() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, vec![7; 2 << 20]).unwrap();
    let slice = Slice::from_file(file.path(), u64::MAX).unwrap();
    let run = |second: u64| {
        let wat = format!(
            "(module {PRELUDE} (func (export \"run\") (result i32) (local $i i32)
               (loop $l
                 (drop (call $input_read (i32.const 0) (i64.const 0) (i32.const 1)))
                 (drop (call $input_read (i32.const 0) (i64.const {second}) (i32.const 1)))
                 (br_if $l (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) (i32.const 50))))
               (i32.const 0)))"
        );
        let program = sandbox().compile(&admitted(&wat)).unwrap();
        let input: Box<dyn Input> =
            Box::new(slice.open(&HashThreads::new(1), &AtomicU64::new(0)).unwrap());
        let work = Invocation { args: ARGS.into(), ..Invocation::new(input, LIMITS) };
        let execution = sandbox().run(&program, work).unwrap();
        assert_eq!(execution.outcome, Outcome::Done);
        execution.usage.gas
    };
    let (near, far) = (run(1000), run(1 << 20));
    assert!(near < 50_000, "one group, read once: {near}");
    assert!(far > 100 * (256 << 10) / 16, "a hundred groups: {far}");
}

#[test]
fn an_unaffordable_length_runs_out_of_gas() {
    for call in [
        "(call $input_blake3 (i64.const 0) (i64.const -1) (i32.const 0))",
        "(call $input_blake3 (i64.const -1) (i64.const -1) (i32.const -1))",
        "(call $blake3 (i32.const 0) (i32.const -1) (i32.const 0))",
        "(call $blake3_update (i32.const -1) (i32.const -1))",
        "(call $output_write (i32.const 0) (i32.const -1))",
        "(call $log (i32.const 0) (i32.const -1))",
        "(drop (call $args_read (i32.const 0) (i64.const 0) (i32.const -1)))",
        "(drop (call $asset_read (i32.const 0) (i32.const 0) (i64.const 0) (i32.const -1)))",
        "(drop (call $asset_read (i32.const -1) (i32.const -1) (i64.const -1) (i32.const -1)))",
    ] {
        ends("2^32-1 bytes and more", &format!("{call} (i32.const 0)"), Outcome::OutOfGas);
    }
}

/// Calls with a range of memory: the placeholder of the pointer, and the length if the guest does
/// not choose it.
const RANGES: &[(&str, Option<u32>)] = &[
    ("(call $blake3 (i32.const PTR) (i32.const LEN) (i32.const 0))", None),
    ("(call $blake3_update (i32.const PTR) (i32.const LEN))", None),
    ("(call $output_write (i32.const PTR) (i32.const LEN))", None),
    ("(call $log (i32.const PTR) (i32.const LEN))", None),
    ("(drop (call $input_read (i32.const PTR) (i64.const 0) (i32.const LEN)))", None),
    ("(drop (call $input_read (i32.const PTR) (i64.const -1) (i32.const LEN)))", None),
    ("(drop (call $args_read (i32.const PTR) (i64.const 0) (i32.const LEN)))", None),
    ("(drop (call $args_read (i32.const PTR) (i64.const -1) (i32.const LEN)))", None),
    ("(drop (call $asset_read (i32.const 0) (i32.const PTR) (i64.const 0) (i32.const LEN)))", None),
    (
        "(drop (call $asset_read (i32.const 0) (i32.const PTR) (i64.const -1) (i32.const LEN)))",
        None,
    ),
    ("(call $blake3 (i32.const 0) (i32.const 1) (i32.const PTR))", Some(32)),
    ("(call $blake3_finish (i32.const PTR))", Some(32)),
    ("(call $input_blake3 (i64.const 0) (i64.const 10) (i32.const PTR))", Some(32)),
    ("(call $input_blake3 (i64.const 2) (i64.const 5) (i32.const PTR))", Some(32)),
    ("(call $input_blake3 (i64.const 99) (i64.const 99) (i32.const PTR))", Some(32)),
    ("(call $proof_commit (i32.const PTR))", Some(32)),
    (
        "(call $matmul (i32.const 4) (i32.const PTR) (i32.const 2) (i32.const 0) (i32.const 1) (i32.const 0))",
        Some(32),
    ),
    (
        "(call $matmul (i32.const 4) (i32.const 0) (i32.const 1) (i32.const PTR) (i32.const 2) (i32.const 0))",
        Some(32),
    ),
    (
        "(call $matmul (i32.const 1) (i32.const 0) (i32.const 4) (i32.const 0) (i32.const 2) (i32.const PTR))",
        Some(32),
    ),
    (
        "(call $matmul_i8 (i32.const 1) (i32.const PTR) (i32.const 0) (i32.const 1) (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 0))",
        Some(64),
    ),
    (
        "(call $matmul_i8 (i32.const 4) (i32.const 0) (i32.const PTR) (i32.const 2) (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 0))",
        Some(32),
    ),
    (
        "(call $matmul_i8 (i32.const 1) (i32.const 0) (i32.const 0) (i32.const 1) (i32.const PTR) (i32.const 0) (i32.const 2) (i32.const 0))",
        Some(256),
    ),
    (
        "(call $matmul_i8 (i32.const 1) (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 0) (i32.const PTR) (i32.const 8) (i32.const 0))",
        Some(32),
    ),
    (
        "(call $matmul_i8 (i32.const 1) (i32.const 0) (i32.const 0) (i32.const 2) (i32.const 0) (i32.const 0) (i32.const 4) (i32.const PTR))",
        Some(32),
    ),
];

/// Each host function gets each pointer with each length, around both ends of the memory and around
/// overflow. The guest reads both from its arguments.
#[test]
fn a_pointer_outside_of_memory_ends_the_run() {
    const END: u32 = 65_536;
    let pointers =
        [0, 1, END - 32, END - 31, END - 1, END, END + 1, 1 << 31, u32::MAX - 31, u32::MAX];
    let lengths = [0, 1, 31, 32, 33, 65_504, END - 1, END, END + 1];
    for (call, fixed) in RANGES {
        let call = call
            .replace("(i32.const PTR)", "(i32.load (i32.const 200))")
            .replace("(i32.const LEN)", "(i32.load (i32.const 204))");
        let wat = format!(
            r#"(module {PRELUDE} (func (export "run") (result i32)
                 (drop (call $args_read (i32.const 200) (i64.const 0) (i32.const 8)))
                 {call} (i32.const 0)))"#
        );
        let guest = Everywhere::new(&wat);
        for pointer in pointers {
            for length in fixed.map_or(lengths.to_vec(), |length| vec![length]) {
                let is_in = u64::from(pointer) + u64::from(length) <= END.into();
                let is_output = call.contains("output_write");
                let outcome = match () {
                    () if !is_in => Outcome::PointerOutOfRange,
                    () if is_output && u64::from(length) > LIMITS.output_bytes => {
                        Outcome::OutputLimit
                    }
                    () if call.contains("99") => Outcome::InputRange,
                    () => Outcome::Done,
                };
                let args = [pointer.to_le_bytes(), length.to_le_bytes()].concat();
                let execution = guest.run(&args, LIMITS);
                assert_eq!(execution.outcome, outcome, "{call}: {length} bytes at {pointer}");
                has_valid_proof("a wild pointer", LIMITS, &execution);
            }
        }
    }
}

/// A range that is outside the memory becomes valid only after the memory has grown.
#[test]
fn a_pointer_into_grown_memory_is_valid() {
    let write = "(call $output_write (i32.const 65536) (i32.const 1))";
    let grow = "(drop (memory.grow (i32.const 1)))";
    ends(
        "before it has grown",
        &format!("{write} {grow} (i32.const 0)"),
        Outcome::PointerOutOfRange,
    );
    ends("after it has grown", &format!("{grow} {write} (i32.const 0)"), Outcome::Done);
    let far = "(call $output_write (i32.const 131072) (i32.const 1))";
    ends(
        "beyond what it has grown to",
        &format!("{grow} {far} (i32.const 0)"),
        Outcome::PointerOutOfRange,
    );
}

#[test]
fn the_input_and_output_of_a_hash_may_overlap() {
    let execution = run("(call $blake3 (i32.const 100) (i32.const 10) (i32.const 95))
        (call $proof_commit (i32.const 95)) (i32.const 0)");
    assert_eq!(execution.proof, Some(Digest::of(b"0123456789")));
    let onto_itself = run("(call $blake3 (i32.const 100) (i32.const 10) (i32.const 100))
        (call $output_write (i32.const 100) (i32.const 32)) (i32.const 0)");
    assert_eq!(onto_itself.output, Digest::of(b"0123456789").as_bytes());
}

#[test]
fn a_range_outside_of_the_input_ends_the_run() {
    for (offset, len) in [
        ("0", "11"),
        ("10", "1"),
        ("11", "0"),
        ("1", "10"),
        ("-1", "1"),
        ("-1", "0"),
        ("-5", "10"),
        ("0x8000000000000000", "0"),
    ] {
        let hash = format!(
            "(call $input_blake3 (i64.const {offset}) (i64.const {len}) (i32.const 0)) (i32.const \
            0)"
        );
        ends("a range outside of the input", &hash, Outcome::InputRange);
    }
    ends(
        "nothing, at the end",
        "(call $input_blake3 (i64.const 10) (i64.const 0) (i32.const 0)) (i32.const 0)",
        Outcome::Done,
    );
}

#[test]
fn a_missing_asset_ends_the_run() {
    ends(
        "an asset that is not there",
        "(drop (call $asset_read (i32.const 1) (i32.const 0) (i64.const 0) (i32.const 1))) \
        (i32.const 0)",
        Outcome::NoSuchAsset,
    );
    ends(
        "an asset that is not there",
        "(drop (call $asset_read (i32.const -1) (i32.const 0) (i64.const 0) (i32.const 1))) \
        (i32.const 0)",
        Outcome::NoSuchAsset,
    );
    ends("its length", "(i32.wrap_i64 (call $asset_len (i32.const 1)))", Outcome::Failed(-1));
}

#[test]
fn a_guest_reads_its_slice_arguments_and_assets() {
    let read = |call: &str| {
        let body = format!("(call $output_write (i32.const 0) {call}) (i32.const 0)");
        String::from_utf8(run(&body).output).unwrap()
    };
    assert_eq!(read("(call $input_read (i32.const 0) (i64.const 0) (i32.const 99))"), "abcdefghij");
    assert_eq!(read("(call $input_read (i32.const 0) (i64.const 3) (i32.const 4))"), "defg");
    assert_eq!(read("(call $input_read (i32.const 0) (i64.const 8) (i32.const 4))"), "ij");
    assert_eq!(read("(call $input_read (i32.const 0) (i64.const 10) (i32.const 4))"), "");
    assert_eq!(read("(call $input_read (i32.const 0) (i64.const -1) (i32.const 4))"), "");
    assert_eq!(read("(call $args_read (i32.const 0) (i64.const 1) (i32.const 99))"), "rguments");
    assert_eq!(read("(call $args_read (i32.const 0) (i64.const -1) (i32.const 99))"), "");
    assert_eq!(
        read("(call $asset_read (i32.const 0) (i32.const 0) (i64.const 5) (i32.const 99))"),
        "ts"
    );
    ends("a length", "(i32.wrap_i64 (call $input_len))", Outcome::Failed(10));
    ends("a length", "(i32.wrap_i64 (call $args_len))", Outcome::Failed(9));
    ends("a length", "(i32.wrap_i64 (call $asset_len (i32.const 0)))", Outcome::Failed(7));
}

#[test]
fn a_part_of_the_input_can_be_hashed() {
    let part = run("(call $input_blake3 (i64.const 2) (i64.const 5) (i32.const 0)) (call $proof_commit (i32.const 0))
        (i32.const 0)");
    assert_eq!(part.proof, Some(Digest::of(b"cdefg")));
    let streamed =
        run("(call $blake3_update (i32.const 100) (i32.const 4)) (call $blake3_update (i32.const 104) (i32.const 6))
        (call $blake3_finish (i32.const 0)) (call $proof_commit (i32.const 0)) (i32.const 0)");
    assert_eq!(streamed.proof, Some(Digest::of(b"0123456789")));
    let second = run(
        "(call $blake3_update (i32.const 100) (i32.const 4)) (call $blake3_finish (i32.const 0))
        (call $blake3_finish (i32.const 0)) (call $proof_commit (i32.const 0)) (i32.const 0)",
    );
    assert_eq!(second.proof, Some(Digest::of(b"")), "a finished hash starts again");
}
