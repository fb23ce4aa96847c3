//! Each run that ends at a limit names the limit, and the option that raises it.

use crate::support::wasi::program;
use crate::support::{TestNode, Workplace};

/// Grows the memory until it gets no more, and traps, as the allocators of most languages do.
const HUNGRY: &str = "(func (export \"_start\")
    (loop $more (br_if $more (i32.ne (memory.grow (i32.const 16)) (i32.const -1)))) unreachable)";

/// Writes the file `report.csv` to its current directory.
const REPORT: &str = "(data (i32.const 1024) \"report.csva,b\")
    (func (export \"_start\")
      (drop (call $path_open (i32.const 3) (i32.const 1) (i32.const 1024) (i32.const 10)
        (i32.const 1) (i64.const 66) (i64.const 0) (i32.const 0) (i32.const 0)))
      (i32.store (i32.const 8) (i32.const 1034)) (i32.store (i32.const 12) (i32.const 3))
      (drop (call $fd_write (i32.load (i32.const 0)) (i32.const 8) (i32.const 1) (i32.const 20))))";

/// Repeats `call`, and exits with its first error number.
fn repeated(call: &str) -> String {
    format!(
        "(data (i32.const 1024) \"x\")
        (func (export \"_start\") (local $error i32)
          (loop $more (local.set $error {call}) (br_if $more (i32.eqz (local.get $error))))
          (call $proc_exit (local.get $error)))"
    )
}

#[test]
fn a_run_that_ends_at_a_limit_names_it_and_its_option() {
    let here = Workplace::new();
    here.config("[limits]\noutput_bytes = 50000\n");
    here.file("data", "a slice");
    let open = "(call $path_open (i32.const 3) (i32.const 1) (i32.const 1024) (i32.const 1)
        (i32.const 1) (i64.const 66) (i64.const 0) (i32.const 0) (i32.const 0))";
    let write = |fd: u32| {
        format!(
            "(i32.store (i32.const 8) (i32.const 4096)) (i32.store (i32.const 12) (i32.const 60000))
            (drop (call $fd_write (i32.const {fd}) (i32.const 8) (i32.const 1) (i32.const 20)))"
        )
    };
    let start = |body: &str| format!("(func (export \"_start\") {body})");
    for (body, options, named) in [
        (HUNGRY.to_owned(), "", vec!["268435456 bytes", "`--memory`"]),
        (HUNGRY.to_owned(), "--memory 1MiB", vec!["1048576 bytes", "`--memory`"]),
        (start("(loop $l (br $l))"), "--gas 5000000", vec!["5000000 gas", "`--gas`"]),
        (start(&write(1)), "", vec!["50000 bytes", "`limits.output_bytes`"]),
        (start(&(write(2) + &write(2))), "", vec!["65536 bytes", "`limits.log_bytes`"]),
        (repeated(open), "", vec!["1024 files at once"]),
        (
            repeated("(call $fd_filestat_set_size (i32.const 1) (i64.const 300000000))"),
            "",
            vec!["`limits.output_bytes`"],
        ),
    ] {
        here.file("program.wat", program(&body));
        let ran = here.run(&format!("compute run --module program.wat {options} data"));
        for name in &named {
            assert!(ran.stderr.contains(name), "{body}: {ran:?}");
        }
    }
    here.file("program.wat", program(&start("(loop $l (br $l))")));
    let ran = here.run("compute run --module program.wat --timeout 1ms data");
    ran.is_error("`--timeout`");
    let stored = "compute run --module program.wat --gas 5000000 data";
    let first = here.run(&format!("{stored} --no-cache"));
    assert_eq!(here.run(stored), first, "the stored answer says the same");
}

#[test]
fn a_request_gets_the_remark_on_its_limit() {
    let node = TestNode::start();
    node.add_module("hungry", program(HUNGRY));
    let ran = node.request("POST /v1/slices?module=hungry", &[], b"a slice");
    let answer: serde_json::Value = serde_json::from_slice(&ran.body).unwrap();
    assert_eq!(answer["outcome"]["code"], "trap_unreachable");
    let log = answer["log"].as_str().unwrap();
    assert!(log.contains("268435456 bytes") && log.contains("`memory_bytes`"), "{log}");
}

#[test]
fn a_file_outside_of_out_is_named_and_can_be_the_output() {
    let here = Workplace::new();
    here.file("data", "a slice");
    here.file("program.wat", program(REPORT));
    let run = "compute run --module program.wat --out out --output-from";
    let missing = here.run(&format!("{run} file:report.csv data"));
    assert_eq!((missing.code, &*missing.stdout), (1, "no_output_file  data\n"));
    assert!(missing.stderr.contains("`--output-from file:/report.csv`"), "{missing:?}");
    here.run(&format!("{run} file:/report.csv data")).output();
    assert_eq!(std::fs::read(here.path("out/data.output")).unwrap(), b"a,b");
    let verify = "compute verify out/data.proof data --module program.wat --engines all";
    assert_eq!(here.run(verify).output(), "agree\n");
    for wrong in ["file:", "file:/", "file:a/b", "file:/a//b", "file:/../a"] {
        assert_eq!(here.run(&format!("{run} {wrong} data")).code, 2, "{wrong}");
    }
}

#[test]
fn an_endless_recursion_is_named_with_its_functions() {
    let here = Workplace::new();
    here.file("data", "a slice");
    for (names, expected) in [
        (["$walk", "$visit"], ["`walk`", "`visit`"]),
        // The functions of WASI precede them.
        (["", ""], ["function 47", "function 48"]),
    ] {
        let [walk, visit] = names;
        let body = format!(
            "(func (export \"_start\") (drop (call 47 (i32.const 0))))
            (func {walk} (param i32) (result i32) (i32.add (i32.const 1) (call 48 (local.get 0))))
            (func {visit} (param i32) (result i32) (i32.add (i32.const 2) (call 47 (local.get 0))))"
        );
        here.file("program.wat", program(&body));
        let ran = here.run("compute run --module program.wat data");
        assert!(ran.code == 1 && ran.stderr.contains("the recursion is too deep"), "{ran:?}");
        assert!(expected.iter().all(|name| ran.stderr.contains(name)), "{ran:?}");
    }
}
