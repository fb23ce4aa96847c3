//! Records of several lines, and the end of a gzip file.

use std::io::Write as _;

use super::{TABLE, ends, gzip, read, workplace};
use crate::support::fixtures::FAILING;
use crate::support::wasi::program;

/// Returns a program that prints the second line of each record.
fn picking(record_lines: usize) -> String {
    program(&format!(
        r#"(func (export "_start") (local $line i32)
          (i32.store (i32.const 8) (i32.const 64)) (i32.store (i32.const 12) (i32.const 1))
          (loop $next
            (drop (call $fd_read (i32.const 0) (i32.const 8) (i32.const 1) (i32.const 4)))
            (if (i32.eqz (i32.load (i32.const 4))) (then return))
            (if (i32.eq (i32.rem_u (local.get $line) (i32.const {record_lines})) (i32.const 1))
              (then
                (drop (call $fd_write (i32.const 1) (i32.const 8) (i32.const 1) (i32.const 4)))))
            (local.set $line
              (i32.add (local.get $line) (i32.eq (i32.load8_u (i32.const 64)) (i32.const 10))))
            (br $next)))"#
    ))
}

#[test]
fn records_of_several_lines_are_whole_or_are_refused() {
    let here = workplace();
    let lines: Vec<_> = (0..84).map(|line| format!("line{line}\n")).collect();
    here.file("t", lines.concat());
    for (count, reduce) in [(2, "--reduce copy"), (3, ""), (4, ""), (7, "--reduce copy")] {
        here.file("pick.wat", picking(count));
        let run = format!("run pick.wat t --split 200 --out out {reduce}");
        ends(here.run(&run), 2, "error: the result depends on the cut");
        let ran = here.run(&format!("{run} --record-lines {count}"));
        assert!(ran.code == 0 && !ran.stderr.contains("warning"), "{ran:?}");
        let picked: String = lines[1..].iter().step_by(count).map(String::as_str).collect();
        assert_eq!(read(&here, "out/t.output"), picked);
    }
    ends(here.run("verify out/t.proof t --module pick.wat"), 0, "agree");
}

#[test]
fn sequences_are_known_by_their_name_or_their_content() {
    let here = workplace();
    let reads = "@r\nACGT\n+\n@\",F\n".repeat(6);
    for (name, text, said) in [
        ("r.FQ.gz", "a\nb\nc\nd\n".repeat(9), "is cut as records of 4 lines, with no header"),
        ("reads", reads.clone(), "is cut as records of 4 lines, with no header"),
        ("r.fastq", reads + "@r\nAC", "ends within a record, after 2 of 4 lines"),
        ("wrapped.fq", "@r\nACG\nT\n+\nFFF\nF\n".repeat(6), "inside a record that begins with `@`"),
        ("r.fa", format!(">r\n{}", "ACGT\n".repeat(20)), "inside a record that begins with `>`"),
    ] {
        here.file(name, gzip(&text));
        let code = if said.starts_with("inside a record") { 2 } else { 0 };
        ends(here.run(&format!("run --module copy {name} --split 30 --out out")), code, said);
    }
}

#[test]
fn a_job_says_that_no_sample_ran() {
    let here = workplace();
    here.file("failing.wat", FAILING);
    let files = "run --module copy --reduce copy t.csv failing.wat --out out";
    ends(here.run(files), 0, "not tested on a sample: each part is a whole file");
    ends(here.run("run failing.wat t.csv --split 16 --out out"), 1, "on a sample: they fail");
}

#[test]
fn a_gzip_file_may_be_padded_but_not_truncated() {
    let block = |text: &str| {
        let header = flate2::GzBuilder::new().extra(*b"BC\x02\0\0\0");
        let mut encoder = header.write(Vec::new(), flate2::Compression::fast());
        encoder.write_all(text.as_bytes()).unwrap();
        encoder.finish().unwrap()
    };
    let here = workplace();
    let run = |pieces: &[Vec<u8>]| {
        here.file("t.gz", pieces.concat());
        here.run("run --module copy t.gz --split 99 --out out")
    };
    for whole in [[block(TABLE), block("")], [gzip(TABLE), vec![0; 20_000]]] {
        let ran = run(&whole);
        assert!(ran.code == 0 && !ran.stderr.contains("warning"), "{ran:?}");
        assert_eq!(read(&here, "out/t.gz.output"), TABLE);
    }
    ends(here.run("verify out/t.gz.proof t.gz"), 0, "agree");
    ends(run(&[block(""), block(TABLE)]), 0, "BGZF end-of-file marker is missing");
    run(&[gzip(TABLE), vec![0], gzip(TABLE)]).is_error("data follows the zeros");
    run(&[gzip(TABLE), gzip(TABLE)[..20].to_vec()]).is_error("cannot decompress");
}
