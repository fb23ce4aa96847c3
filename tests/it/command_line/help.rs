//! Help pages, suggestions, completions and man pages.

use std::collections::BTreeSet;

use crate::support::{Workplace, root};

/// Returns the commands that a help page lists, in their order.
fn listed(help: &str) -> Vec<&str> {
    let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let lines = lines.take_while(|line| line.is_empty() || line.starts_with(' '));
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split("  ").next());
    names.filter(|names| !names.is_empty()).flat_map(|names| names.split(", ")).collect()
}

#[test]
fn the_first_page_has_all_commands_on_one_screen() {
    let here = Workplace::new();
    let help = here.run("--help").output();
    assert!(help.lines().count() <= 24 && help.lines().all(|line| line.len() <= 80), "{help}");
    let listed = listed(&help);
    assert_eq!(listed[..6], ["module", "run", "exec", "verify", "compare", "courier"]);

    here.run("man pages").output();
    let page = std::fs::read_to_string(here.path("pages/node.1")).unwrap();
    let all = page.lines().filter_map(|line| line.strip_prefix("node\\-")?.strip_suffix("(1)"));
    assert_eq!(BTreeSet::from_iter(listed), all.chain(["help"]).collect());
}

#[test]
fn the_examples_of_the_first_page_succeed() {
    let here = Workplace::new();
    here.file("data.txt", "some words");
    for (name, language) in [("guest.wasm", "rust"), ("port.wasm", "c")] {
        let built = root().join(format!("guest-workloads/dist/transcode-{language}.wasm"));
        here.file(name, std::fs::read(built).unwrap());
    }
    let help = here.run("--help").output();
    let examples = help.lines().filter_map(|line| line.strip_prefix("  node "));
    assert_eq!(Vec::from_iter(examples.map(|line| here.run(line).code)), [0; 3]);
}

#[test]
fn each_command_of_compute_works_without_the_prefix() {
    let here = Workplace::new();
    let help = here.run("compute --help").output();
    let commands = listed(&help);
    assert!(commands.len() >= 16, "{help}");
    for command in commands.into_iter().filter(|command| *command != "help") {
        let long = here.run(&format!("compute {command} --help")).output();
        let short = here.run(&format!("{command} --help")).output();
        assert_eq!(short, long.replace("node compute ", "node "));
    }
    here.file("transcode.slice", "a slice");
    for line in ["run transcode.slice", "courier peer list", "price offer 1 --lane transcode"] {
        let long = here.run(&format!("compute --data-dir other {line}"));
        assert_eq!(here.run(line).output(), long.output());
    }
}

#[test]
fn a_mistyped_command_suggests_the_right_one() {
    let here = Workplace::new();
    for (line, meant) in [
        ("covert a.png", "convert"),
        ("compute covert", "convert"),
        ("comptue run", "compute"),
        ("rnu", "run"),
        ("--data-dir data infe", "infer"),
        ("module lsit", "list"),
        ("courier peer dad", "add"),
        ("verification", "verify"),
    ] {
        here.run(line).is_error(format!("a similar subcommand exists: '{meant}'\n"));
    }
    assert!(!here.run("compile-for").stderr.contains("compile-for-later"));
    assert!(!here.run("xyzzy").stderr.contains("similar"));
}

#[test]
fn the_help_of_each_command_has_an_example() {
    let here = Workplace::new();
    for command in [
        "",
        "run",
        "proof",
        "proof show",
        "proof validate",
        "health",
        "key",
        "key trust",
        "completions",
    ] {
        let help = here.run(&format!("{command} --help")).output();
        assert!(help.contains("Example"), "`node {command} --help`:\n{help}");
    }
}

#[test]
fn each_shell_gets_completions() {
    let here = Workplace::new();
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let script = here.run(&format!("completions {shell}")).output();
        assert!(script.contains("no-cache") && script.contains("data-dir"), "{shell}");
        for hidden in ["earlier releases", "compute)", "run-guests"] {
            assert!(!script.contains(hidden), "{shell}: {hidden}");
        }
    }
}

#[test]
fn each_command_has_a_man_page() {
    let here = Workplace::new();
    here.run("man pages/man1").is(0, "", "");
    let page = |name: &str| std::fs::read_to_string(here.path("pages/man1").join(name)).unwrap();
    assert!(page("node-run.1").contains("no\\-cache"));
    assert!(page("node.1").contains("node\\-serve(1)"));
    assert!(!here.path("pages/man1/node-compute.1").exists());
    here.file("file", "");
    let refused = here.run("man file");
    assert_eq!(refused.code, 2);
    assert!(
        refused.stderr.starts_with("error: cannot write the man pages to `file`: "),
        "{refused:?}"
    );
}
