//! Calls on open files.

use super::{
    BAD_FILE, BUFFER, CREATE, CallList, FILE_TOO_BIG, INVALID, NO_SPACE, NOT_SUPPORTED, READ,
    READ_ONLY, READ_WRITE, RESULT, SECOND, TEXT, TOO_MANY_FILES, WRITE, run,
};
use compute_sandbox::{Outcome, OutputSource, WorldSettings};

#[test]
fn standard_input_is_the_slice() {
    let told = CallList::new()
        .read(0, 4)
        .read(0, 100)
        .call("fd_seek", &[0, (-3_i64).cast_unsigned(), 2, RESULT])
        .tell(RESULT, 8)
        .read(0, 3)
        .told();
    assert_eq!(&told.0[8..12], b"the ");
    assert_eq!((told.0[16], &told.0[20..25]), (5, &b"slice"[..]));
    assert_eq!(told.long(124), 6);
    assert_eq!(&told.0[told.0.len() - 3..], b"ice");
}

#[test]
fn a_file_is_written_and_read() {
    let told = CallList::new()
        .open("tmp/a", CREATE, READ_WRITE)
        .tell_result()
        .write(4, "some text")
        .call("fd_seek", &[4, 2, 0, RESULT])
        .write(4, "XY")
        .call("fd_tell", &[4, RESULT])
        .tell_result()
        .buffer(SECOND, 12)
        .put(SECOND, &[9; 12])
        .call("fd_pread", &[4, BUFFER, 1, 0, RESULT])
        .tell_result()
        .tell(SECOND, 12)
        .put(TEXT, b"end")
        .buffer(TEXT, 3)
        .call("fd_pwrite", &[4, BUFFER, 1, 12, RESULT])
        .buffer(SECOND, 15)
        .call("fd_pread", &[4, BUFFER, 1, 0, RESULT])
        .tell(SECOND, 15)
        .told();
    let numbers = |at: usize| u32::from_le_bytes(told.0[at..at + 4].try_into().unwrap());
    assert_eq!([0, 4, 8, 12, 16, 20, 24, 28].map(numbers), [0, 4, 0, 0, 0, 0, 4, 0]);
    assert_eq!((numbers(32), &told.0[36..45]), (9, &b"soXY text"[..]));
    assert_eq!(&told.0[56..71], b"soXY text\0\0\0end");
}

#[test]
fn descriptors_have_the_lowest_free_number_and_a_limit() {
    let mut list = CallList::new()
        .open("tmp/a", CREATE, READ)
        .tell_result()
        .open("tmp/a", 0, READ)
        .tell_result()
        .call("fd_close", &[4])
        .call("fd_close", &[4])
        .open("tmp/a", 0, READ)
        .tell_result()
        .call("fd_renumber", &[5, 0])
        .call("fd_renumber", &[5, 0])
        .open("tmp/a", 0, READ)
        .tell_result();
    let expected = [0, 4, 0, 5, 0, BAD_FILE, 0, 4, 0, BAD_FILE, 0, 5];
    assert_eq!(list.told().numbers(), expected);
    list.body += &"(drop (call $path_open (i32.const 3) (i32.const 1) (i32.const 1000)
        (i32.const 5) (i32.const 0) (i64.const 0) (i64.const 0) (i32.const 0) (i32.const 60000)))"
        .repeat(1_018);
    let told = list.open("tmp/a", 0, READ).told().numbers();
    assert_eq!(told.last(), Some(&TOO_MANY_FILES));
}

#[test]
fn the_size_of_a_file_is_limited() {
    let big = 256 << 20;
    let told = CallList::new()
        .open("tmp/a", CREATE, READ_WRITE)
        .call("fd_filestat_set_size", &[4, big])
        .open("tmp/b", CREATE, READ_WRITE)
        .call("fd_filestat_set_size", &[5, 1])
        .call("fd_filestat_set_size", &[4, big + 1])
        .put(TEXT, b"x")
        .buffer(TEXT, 1)
        .call("fd_pwrite", &[4, BUFFER, 1, 1 << 62, RESULT])
        .call("fd_filestat_set_size", &[4, 10])
        .call("fd_allocate", &[5, 0, 5])
        .call("fd_filestat_get", &[5, RESULT])
        .tell(RESULT + 32, 4)
        .told();
    let expected = [0, 0, 0, NO_SPACE, FILE_TOO_BIG, FILE_TOO_BIG, 0, 0, 0, 5];
    assert_eq!(told.numbers(), expected);
}

#[test]
fn the_input_and_the_assets_cannot_be_written() {
    let told = CallList::new()
        .open("in/slice", 0, READ)
        .read(4, 9)
        .open("assets/1", 0, READ)
        .read(5, 6)
        .told();
    assert_eq!(&told.0[12..21], b"the slice");
    assert_eq!(&told.0[33..39], b"second");
    let told = CallList::new()
        .open("in/slice", 0, READ_WRITE)
        .open("assets/0", 0, WRITE)
        .open("in/new", CREATE, WRITE)
        .on("path_unlink_file", "assets/0", |ptr, len| vec![3, ptr, len])
        .write(0, "x")
        .call("fd_read", &[1, BUFFER, 1, RESULT])
        .told();
    let expected = [READ_ONLY, READ_ONLY, READ_ONLY, READ_ONLY, BAD_FILE, BAD_FILE];
    assert_eq!(told.numbers(), expected);
}

#[test]
fn flags_and_times_are_kept() {
    let told = CallList::new()
        .open("tmp/a", CREATE, READ_WRITE)
        .write(4, "abc")
        .call("fd_fdstat_set_flags", &[4, 1])
        .call("fd_seek", &[4, 0, 0, RESULT])
        .write(4, "d")
        .call("fd_filestat_get", &[4, RESULT])
        .tell(RESULT + 32, 4)
        .call("fd_filestat_set_times", &[4, 5, 6, 0b0101])
        .call("fd_filestat_get", &[4, RESULT])
        .tell(RESULT + 40, 4)
        .tell(RESULT + 48, 4)
        .call("fd_filestat_set_times", &[4, 5, 6, 0b0011])
        .call("fd_fdstat_set_flags", &[4, 99])
        .call("fd_fdstat_set_rights", &[4, 0, 0])
        .call("fd_advise", &[4, 0, 0, 3])
        .call("fd_advise", &[4, 0, 0, 6])
        .call("fd_sync", &[4])
        .call("fd_datasync", &[99])
        .call("fd_fdstat_get", &[3, RESULT])
        .tell(RESULT, 1)
        .tell(RESULT + 100, 3)
        .told();
    let expected = [
        0,
        0,
        0,
        0,
        0,
        0,
        4,
        0,
        0,
        5,
        6,
        INVALID,
        INVALID,
        NOT_SUPPORTED,
        0,
        INVALID,
        0,
        BAD_FILE,
        0,
        3,
    ];
    assert_eq!(told.numbers(), expected);
}

#[test]
fn the_output_can_be_a_file() {
    let settings =
        WorldSettings { output: OutputSource::File("a".to_owned()), ..WorldSettings::default() };
    let list = CallList::new().open("out/a", CREATE, WRITE).write(4, "in the file");
    let execution = run(&list.wat(), &settings, b"");
    assert_eq!(execution.output, b"in the file");
    assert!(!execution.log.is_empty(), "standard output is in the log");
    let execution = run(&CallList::new().wat(), &settings, b"");
    assert_eq!((execution.outcome, execution.output.len()), (Outcome::NoOutputFile, 0));
}

#[test]
fn nothing_is_read_beyond_the_end() {
    let told = CallList::new()
        .open("tmp/a", CREATE, READ_WRITE)
        .call("fd_seek", &[4, 10, 0, RESULT])
        .buffer(SECOND, 1)
        .call("fd_read", &[4, BUFFER, 1, RESULT])
        .tell_result()
        .open("assets/0", 0, READ)
        .call("fd_pread", &[5, BUFFER, 1, 1 << 62, RESULT])
        .tell_result()
        .told();
    assert_eq!(told.numbers(), [0, 0, 0, 0, 0, 0, 0]);
}

/// So a run that is compared with a proof can end when it has more output than the proof says.
#[test]
fn the_output_never_becomes_shorter() {
    let told = CallList::new()
        .write(1, "text")
        .call("fd_filestat_set_size", &[1, 2])
        .call("fd_filestat_set_size", &[1, 6])
        .told();
    assert_eq!(&told.0[..6], b"text\0\0");
    let rest: Vec<u8> = [0, INVALID, 0].into_iter().flat_map(u32::to_le_bytes).collect();
    // The numbers follow what the guest wrote before.
    assert_eq!(&told.0[4..], rest);
}
