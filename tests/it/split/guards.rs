//! A split job gives the result of one run, or refuses, unless the user has stated the cut.

use super::{MAPPED, TABLE, ends, gzip, read, workplace};
use crate::support::fixtures::FAILING;
use crate::support::wasi::{cat, program};
use crate::support::{Ran, Workplace};

/// Returns a program that prints a text, and copies its slice to `/out/rows.csv`.
fn saving(printed: &str) -> String {
    program(&format!(
        r#"(data (i32.const 100) "out/rows.csv") (data (i32.const 200) "out/stdout.txt")
        (data (i32.const 300) "{printed}")
        (func $save (param $path i32) (param $bytes i32)
          (drop (call $path_open (i32.const 3) (i32.const 1) (local.get $path) (local.get $bytes)
            (i32.const 1) (i64.const 66) (i64.const 0) (i32.const 0) (i32.const 0)))
          (drop (call $fd_write (i32.load (i32.const 0))
            (i32.const 8) (i32.const 1) (i32.const 4))))
        (func (export "_start")
          (i32.store (i32.const 8) (i32.const 300)) (i32.store (i32.const 12) (i32.const {}))
          (drop (call $fd_write (i32.const 1) (i32.const 8) (i32.const 1) (i32.const 4)))
          (call $save (i32.const 200) (i32.const 14))
          (i32.store (i32.const 12) (i32.const 60000))
          (drop (call $fd_read (i32.const 0) (i32.const 8) (i32.const 1) (i32.const 12)))
          (call $save (i32.const 100) (i32.const 12)))"#,
        printed.len()
    ))
}

/// Returns a workplace whose runtime `own` is this program, whatever the script.
fn with_runtime(program: &str) -> Workplace {
    let here = workplace();
    here.file("own.wat", program);
    here.file("root/driver", "none");
    here.file("script.py", "pass");
    ends(here.run("module add own.wat --name interpreter"), 0, "");
    ends(here.run("runtime add own --module interpreter --root root"), 0, "");
    here
}

fn split(here: &Workplace, options: &str) -> Ran {
    here.run(&format!("run --split 16 --out out {options}"))
}

#[test]
fn a_gzip_file_is_cut_and_verified_by_its_content() {
    let here = workplace();
    here.file("t.csv.gz", [gzip(&TABLE[..9]), gzip(&TABLE[9..])].concat());
    let line = "note: `t.csv.gz` is cut as `csv`, delimiter `,`, with a header of 1 line\n";
    ends(split(&here, "--module copy t.csv.gz"), 0, line);
    assert_eq!(read(&here, "out/t.csv.gz.output"), MAPPED);
    here.file("long.gz", gzip(&TABLE.repeat(9)));
    for (input, code, why) in
        [("t.csv.gz", 0, "agree"), ("t.csv", 0, "agree"), ("long.gz", 2, "longer than the parts")]
    {
        ends(here.run(&format!("verify out/t.csv.gz.proof {input}")), code, why);
    }
}

#[test]
fn a_sample_shows_that_the_result_depends_on_the_cut() {
    let here = workplace();
    let difference = r#"4,d` in one part, and `a,b\n1,"x\ny"\na,b\n2,bbbbbbbb\n3,"#;
    ends(split(&here, "--module copy --reduce copy t.csv"), 2, difference);
    assert!(!here.path("out/t.csv.output").exists());
    ends(split(&here, "--module copy --reduce copy --records csv t.csv"), 0, difference);
    let ran = split(&here, "--module copy --reduce copy --header-lines 0 t.csv");
    assert!(ran.code == 0 && !ran.stderr.contains("warning"), "{ran:?}");
}

#[test]
fn a_guest_that_reads_lines_gets_no_repeated_header() {
    let here = workplace();
    here.file("t.txt", TABLE);
    let ran = split(&here, "--module copy t.txt");
    assert!(ran.stderr.contains("as first guessed, the result depends on the cut"), "{ran:?}");
    ends(ran, 0, "is cut as `lines`");
    assert_eq!(read(&here, "out/t.txt.output"), TABLE);
}

#[test]
fn outputs_that_do_not_join_well_get_a_warning() {
    let here = workplace();
    for (guest, warning) in [
        (saving("7"), "has no line end"),
        (saving(""), "no part has an output"),
        (cat("in/slice"), "begin with the same line"),
    ] {
        here.file("guest.wat", guest);
        ends(split(&here, "--module guest.wat t.csv"), 0, warning);
    }
}

#[test]
fn a_failing_part_is_named_by_its_lines() {
    let here = workplace();
    here.file("failing.wat", FAILING);
    ends(split(&here, "--module failing.wat t.csv"), 1, "part 1`: no such column (lines 2 to 3)");
}

#[test]
fn a_script_finds_its_part_under_the_name_of_the_input() {
    let here = with_runtime(&cat("in/t.csv"));
    here.file("t.csv.gz", gzip(TABLE));
    ends(split(&here, "--runtime own --python script.py t.csv.gz"), 0, "");
    assert_eq!(read(&here, "out/t.csv.gz.output"), MAPPED);
    ends(here.run("verify out/t.csv.gz.proof t.csv.gz"), 0, "agree");
}

#[test]
fn the_parts_of_each_file_have_its_name_and_the_alias() {
    let here = with_runtime(&cat("in/slice"));
    here.file("in/a.csv.gz", gzip(TABLE));
    here.file("in/b.csv", TABLE);
    ends(split(&here, "--runtime own --python script.py --reduce copy --header-lines 1 in"), 0, "");
    assert_eq!(read(&here, "out/in.output"), MAPPED.repeat(2));
    ends(here.run("verify out/in.proof in"), 0, "agree");
    std::fs::rename(here.path("in/b.csv"), here.path("in/c.csv")).unwrap();
    ends(here.run("verify out/in.proof in"), 2, "has seen `in/c.csv` under the name `b.csv`");
}

#[test]
fn the_file_of_a_map_script_arrives_or_is_named() {
    let options = "--runtime own --python script.py t.csv";
    let here = with_runtime(&saving(""));
    ends(split(&here, options), 0, "its file `rows.csv`");
    assert_eq!(read(&here, "out/t.csv.output"), MAPPED);
    ends(here.run("verify out/t.csv.proof t.csv"), 0, "agree");
    let both = with_runtime(&saving("done"));
    ends(split(&both, options), 2, "the script writes `rows.csv`");
    ends(split(&both, &format!("{options} --output-from file:rows.csv")), 0, "");
    assert_eq!(read(&both, "out/t.csv.output"), MAPPED);
    let later = with_runtime(&cat("in/t.csv"));
    later.file("script.py", "if rare: rows.to_csv('rare.csv')");
    ends(split(&later, options), 0, "only standard output is kept");
}

#[test]
fn a_reduce_script_delivers_its_files() {
    let options =
        "--module copy --runtime own --reduce script.py --reduce-arg x --records csv t.csv";
    let here = with_runtime(&saving("done"));
    ends(split(&here, options), 0, "");
    assert_eq!(read(&here, "out/t.csv.output/rows.csv"), MAPPED);
    ends(here.run("verify out/t.csv.proof t.csv --sample 1"), 0, "agree");
    here.file("out/t.csv.output/rows.csv", "forged");
    ends(here.run("verify out/t.csv.proof t.csv"), 1, "rows.csv");
    here.file("out/t.csv.output/rows.csv", MAPPED);
    ends(split(&here, "--module copy t.csv"), 0, "");

    let printing = with_runtime(&cat("in/slice"));
    ends(split(&printing, options), 0, "");
    assert_eq!(read(&printing, "out/t.csv.output"), MAPPED);
}
