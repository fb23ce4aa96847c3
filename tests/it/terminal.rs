//! Tables and colours on a pseudo-terminal, and their absence in a pipe.

use std::process::{Command, Stdio};

use crate::support::fixtures::COPY;
use crate::support::{Ran, Workplace, plain_node};

/// Returns what a terminal shows of a shell command that has these variables.
fn shown(here: &Workplace, variables: &str, line: &str) -> String {
    let command = format!("{variables} {} --data-dir node-data {line}", plain_node());
    let mut script = Command::new("script");
    script.args(["--quiet", "--command", &command, "/dev/null"]);
    script
        .env_remove("NO_COLOR")
        .env_remove("CLICOLOR")
        .env_remove("CLICOLOR_FORCE")
        .env_remove("CI");
    script.current_dir(here.path("")).env("TERM", "xterm").stdin(Stdio::null());
    Ran::of(script).stdout.replace("\r\n", "\n")
}

fn piped(here: &Workplace, line: &str) -> Ran {
    Ran::of(here.plain_command(line.split(' ')))
}

fn after_a_run() -> Workplace {
    let here = Workplace::new();
    here.file("copy.wat", COPY);
    here.file("data", "geese");
    assert_eq!(piped(&here, "run copy.wat data --out out").code, 0);
    here
}

#[test]
fn lists_have_headers_on_a_terminal_only() {
    let here = after_a_run();
    let key = "14f7e075889d6c548cb152d9ac7642406b902473938c67f8b02e74a472307330";
    for (setup, list, header) in [
        ("module add copy.wat --name copy", "module list", "digest size names"),
        (
            "token new ada --permission run --save",
            "token list",
            "name permissions account validity",
        ),
        ("key trust add ada KEY", "key trust list", "key name"),
        ("courier peer add ada KEY", "courier peer list", "name key address default"),
        ("courier send data", "courier list", "id name size sender to tries state error"),
    ] {
        let ran = piped(&here, &setup.replace("KEY", key));
        assert_eq!(ran.code, 0, "{ran:?}");
        let table = shown(&here, "NO_COLOR=1", list);
        let titles: Vec<_> = table.lines().next().unwrap().split_whitespace().collect();
        assert_eq!(titles.join(" "), header);
        assert_eq!(piped(&here, list).stdout.lines().count() + 1, table.lines().count(), "{table}");
        assert!(shown(&here, "", &format!("{list} --json")).starts_with('{'));
    }
    assert_eq!(shown(&here, "", "key trust list | cat"), format!("{key}  ada\n"));
}

#[test]
fn columns_are_aligned_by_the_width_of_escaped_text() {
    let here = after_a_run();
    for name in ["日本語.wat", "e\u{301}.wat", "a\x1b[2J.wat"] {
        here.file(name, COPY);
    }
    let table = shown(&here, "TERM=dumb", "verify *.wat data --engines wasmi --runs 1 --jobs 1");
    for start in [
        "guest           engine",
        "日本語.wat      wasmi",
        "e\u{301}.wat           wasmi",
        "a\\u{1b}[2J.wat  wasmi",
    ] {
        assert!(table.lines().any(|line| line.starts_with(start)), "{table}");
    }
    assert!(!table.contains('\x1b'), "{table:?}");
}

#[test]
fn verdicts_have_colour_unless_it_is_unwanted() {
    let here = after_a_run();
    let verify = "verify copy.wat out/data.proof data";
    let has =
        |variables: &str, line: &str, text: &str| shown(&here, variables, line).contains(text);
    assert!(has("NO_COLOR=", verify, "\x1b[32magree\x1b[0m"));
    assert!(has("", "proof validate out/data.proof", "\x1b[32mvalid\x1b[0m"));
    for variables in ["NO_COLOR=1", "CLICOLOR=0", "TERM=dumb"] {
        assert!(has(variables, verify, "\nagree\n"), "{variables}");
    }
    assert!(!has("CLICOLOR_FORCE=1", &format!("{verify} 2>&1 | cat"), "\x1b"));
    here.file("out/data.output", "ducks");
    assert!(has("", verify, "\x1b[31mrefuted\x1b[0m: output"));
}

#[test]
fn verify_suggests_the_proof_beside_an_output() {
    let here = after_a_run();
    here.file("out/data", "geese");
    for paths in ["out/data", "out/data.output", "out/data data", "out/data --key self"] {
        piped(&here, &format!("verify {paths}")).is_error("beside it: `out/data.proof`");
    }
}
