//! Checks the manual against the program: the `sh` blocks of `DOCUMENTS` and the walk-throughs run,
//! and reference tables match the code. Commands in `text` blocks are not run.

use std::process::Command;

use compute_host::metrics::{MetricFamily, TABLE};
use compute_host::prices::LoadResult;
use compute_host::sandbox::{LIMITS, Limit};

use crate::support::{NODE, Ran, Workplace, blake3, require, root};

/// Pages whose `sh` blocks run here, unless CI runs them. `docs/tutorial.md` and
/// `examples/programs/README.md` have their own tests.
const DOCUMENTS: [&str; 9] = [
    "README.md",
    "CONTRIBUTING.md",
    "docs/audio.md",
    "docs/design/metering.md",
    "docs/images.md",
    "docs/models.md",
    "docs/prices.md",
    "docs/proofs.md",
    "docs/wasi.md",
];

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

/// An `sh` block, with the `text` block that directly follows it.
struct Example<'a> {
    commands: &'a str,
    output: Option<&'a str>,
}

fn examples(text: &str) -> impl Iterator<Item = Example<'_>> {
    text.split("```sh\n").skip(1).map(|rest| {
        let (commands, rest) = rest.split_once("```").unwrap();
        let output = rest.strip_prefix("\n\n```text\n").and_then(|rest| rest.split("```").next());
        Example { commands, output }
    })
}

/// Creates a shell without the variables that Cargo sets for tests. The build script of `ring`
/// reads them, so a nested `cargo run` would rebuild it and all its dependents.
fn shell(program: &str) -> Command {
    let mut shell = Command::new(program);
    for (name, _) in std::env::vars() {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            shell.env_remove(name);
        }
    }
    shell.current_dir(root()).env("NODE_NO_EAGER_COMPILE", "1");
    shell
}

/// Returns true for commands that CI runs itself, at least in its full form, because they contain
/// this test or take too long for a test.
fn is_run_by_ci(command: &str) -> bool {
    let ci = read(".ci/run");
    let with_more = format!("{command} ");
    command.contains(".ci/")
        || ci
            .lines()
            .map(str::trim_start)
            .any(|line| line == command || line.starts_with(&with_more))
}

#[test]
fn each_file_has_the_version_of_the_program() {
    let version = env!("CARGO_PKG_VERSION");
    for (file, before) in [
        ("README.md", "compute-node_"),
        ("README.md", "compute_node-"),
        ("packaging/README.md", "compute-node_"),
        ("packaging/README.md", "compute_node-"),
        ("packaging/README.md", "compute-node-"),
        ("tests/aarch64/README.md", "compute-node-"),
        ("packaging/Dockerfile", "image.version=\""),
        ("javascript/package.json", "\"version\": \""),
    ] {
        let text = read(file);
        assert!(text.contains(&format!("{before}{version}")), "{file}: {before}{version}");
    }
}

/// Runs a block with `here` in place of `target/`, because a node does not overwrite files that
/// another node wrote.
fn run_block(commands: &str, here: &Workplace) -> Ran {
    let target = here.path("").display().to_string();
    let script =
        format!("node() {{ \"$NODE\" \"$@\"; }}\n{}", commands.replace("target/", &target));
    let mut shell = shell("sh");
    shell
        .args(["-e", "-c", &script])
        .env("NODE", NODE)
        .env("NODE_DATA_DIR", here.path("node-data"));
    let ran = Ran::of(shell);
    Ran { stdout: ran.stdout.replace(&target, "target/"), ..ran }
}

#[test]
fn each_sh_block_works_and_prints_what_is_shown() {
    let here = Workplace::new();
    let mut compared = 0;
    for document in DOCUMENTS {
        let text = read(document);
        assert!(examples(&text).next().is_some(), "{document} has no `sh` block");
        for Example { commands, output } in examples(&text) {
            if commands.lines().all(is_run_by_ci) {
                continue;
            }
            let ran = run_block(commands, &here);
            let is_refutation = output.is_some_and(|output| output.starts_with("disagree"));
            assert_eq!(ran.code, i32::from(is_refutation), "{document}:\n{commands}{ran:?}");
            if let Some(output) = output {
                assert_eq!(ran.stdout, output, "{document}:\n{commands}");
                compared += 1;
            }
        }
    }
    assert!(compared >= 4, "only {compared} outputs were found");
}

/// Runs the first `bash` block of a document in `here`, on a free port instead of `port`.
fn follow(document: &str, port: &str, here: &Workplace) -> Ran {
    let text = read(document);
    let script = text.split("```bash\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let own = listener.local_addr().unwrap().port();
    drop(listener);
    let script = script
        .replace(port, &own.to_string())
        .replace("target/", &format!("{}/", here.path("").display()));
    let mut bash = shell("bash");
    // If a command fails, the node must stop.
    let script = format!("trap 'kill $! 2> /dev/null || true' EXIT\n{script}");
    bash.args(["-e", "-c", &script]);
    let ran = Ran::of(bash);
    assert_eq!(ran.code, 0, "{}{}", ran.stdout, ran.stderr);
    ran
}

#[test]
fn the_courier_walk_through_delivers_a_bundle() {
    let here = Workplace::new();
    let ran = follow("docs/courier.md", "7700", &here);
    let received = ran.stdout.lines().last().and_then(|line| line.rsplit("  ").next()).unwrap();
    assert_eq!(std::fs::read(received).unwrap(), std::fs::read(here.path("bundle.bin")).unwrap());
}

#[test]
fn the_http_walk_through_runs_three_slices() {
    if !require("curl") {
        return;
    }
    let here = Workplace::new();
    let ran = follow("docs/service.md", "7701", &here);
    let counted = blake3("{\"lines\":176,\"words\":1413}\n");
    let last = ran.stdout.lines().last().unwrap();
    assert!(ran.stdout.contains("\"state\":") && last.starts_with(&counted), "{ran:?}");
    let modules = here.path("service/state/modules/names/word-count");
    assert!(modules.exists(), "the module is stored");
}

#[test]
fn the_buyer_gets_the_bill_that_the_manual_shows() {
    let here = Workplace::new();
    let checked = follow("docs/market.md", "7702", &here).stdout;
    assert!(
        checked.contains("agrees with its proof") && !checked.contains("no proof"),
        "{checked}"
    );
    let statement = std::fs::read(here.path("may.statement")).unwrap();
    let statement: serde_json::Value = serde_json::from_slice(&statement).unwrap();
    let charge = &statement["statement"]["entries"][1];
    let document = read("docs/market.md");
    for row in [
        format!("| gas | {} |", charge["run"]["gas"]),
        format!("| bytes, in and out | {} |", charge["run"]["bytes"]),
        format!("| charge | | | {} |", charge["amount"].as_str().unwrap()),
    ] {
        assert!(document.contains(&row), "docs/market.md lacks `{row}`");
    }
}

#[test]
fn each_outcome_and_error_code_is_documented() {
    let documents = ["docs/outcomes.md", "docs/limits.md", "docs/proofs.md"].map(read).concat();
    let mut found = 0;
    for source in [
        "primitives/outcome",
        "sandbox/error",
        "slices/modules/stored/error",
        "slices/runner/answer",
        "commands/run",
        "commands/proof",
        "proof/codec",
        "world/gate/refusal",
    ] {
        let text = std::fs::read_to_string(root().join(format!("host/{source}.rs"))).unwrap();
        let codes = text
            .split("=> \"")
            .chain(text.split("code: \""))
            .skip(1)
            .filter_map(|rest| rest.split_once('"'));
        for (code, _) in codes.filter(|(code, _)| {
            code.contains('_') && code.chars().all(|c| c.is_ascii_lowercase() || c == '_')
        }) {
            found += 1;
            assert!(documents.contains(&format!("`{code}`")), "{source}.rs has the code {code}");
        }
    }
    assert!(found >= 40, "only {found} codes were found");
}

#[test]
fn each_refusal_of_a_delivery_is_documented() {
    let document = read("docs/courier.md");
    let is_name = |text: &&str| {
        text.contains('_') && text.chars().all(|c| c.is_ascii_lowercase() || c == '_')
    };
    let names_in = |source: &str, after: &str| {
        let text = std::fs::read_to_string(root().join("host").join(source)).unwrap();
        let words: Vec<String> = text
            .split(after)
            .skip(1)
            .filter_map(|rest| Some(rest.split_once('"')?.0.to_owned()))
            .collect();
        words.into_iter().filter(|word| is_name(&word.as_str())).collect::<Vec<_>>()
    };
    let refusals = names_in("courier/receive.rs", "=> (\"");
    assert!(refusals.len() >= 8, "{refusals:?}");
    for name in refusals {
        assert!(document.contains(&format!("`{name}`")), "docs/courier.md lacks `{name}`");
    }
}

#[test]
fn each_http_error_code_is_documented() {
    let document = read("docs/service.md");
    let mut codes = Vec::new();
    for source in crate::tidy::sources(&root().join("host")) {
        let text = std::fs::read_to_string(source).unwrap();
        codes.extend(text.split("Problem::new(").skip(1).filter_map(|rest| {
            let (status, rest) = rest.split_once('"')?;
            let is_literal =
                status.chars().all(|c| c.is_ascii_digit() || c.is_whitespace() || c == ',');
            is_literal.then_some(rest.split_once('"')?.0.to_owned())
        }));
    }
    assert!(codes.len() >= 20, "{codes:?}");
    for code in codes {
        assert!(document.contains(&format!("`{code}`")), "docs/service.md lacks `{code}`");
    }
}

#[test]
fn each_result_of_loading_a_price_board_is_documented() {
    let document = read("docs/prices.md");
    for name in LoadResult::NAMES {
        assert!(document.contains(&format!("\n| `{name}` | ")), "docs/prices.md lacks `{name}`");
    }
}

/// Each metric is documented once, with its exact description.
#[test]
fn each_metric_is_documented() {
    let document = read("docs/metrics.md");
    for MetricFamily { name, kind, labels, meaning } in TABLE.iter() {
        let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
        let row = format!("| `{name}` | {} | {} | {meaning} |\n", kind.name(), labels.join(", "));
        assert!(document.contains(&row), "docs/metrics.md lacks\n{row}");
    }
    let table = document.split("## Names").nth(1).unwrap().split("\n## ").next().unwrap();
    assert_eq!(
        table.lines().filter(|line| line.starts_with("| `")).count(),
        TABLE.len(),
        "the document has other rows"
    );
}

/// The table of the gate's limits in the document is that of the code.
#[test]
fn each_gate_limit_is_documented() {
    let document = read("docs/limits.md");
    for Limit { key, default, what, reason, .. } in LIMITS {
        let row = format!("| `{key}` | {default} | {what} | {reason} |\n");
        assert!(document.contains(&row), "docs/limits.md lacks\n{row}");
    }
    let rows = document
        .split("## Rules")
        .next()
        .unwrap()
        .lines()
        .filter(|line| line.starts_with("| `"))
        .count();
    assert_eq!(rows, LIMITS.len() + 1, "the document has other rows");
}
