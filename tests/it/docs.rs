//! Checks the manual against the program: the `sh` blocks of `DOCUMENTS` and the walk-throughs run,
//! and reference tables match the code. `host/app/cli/manual.rs` parses all other command lines.

use std::process::Command;

use compute_app::metrics::{MetricFamily, TABLE};
use compute_prices::LoadResult;
use compute_sandbox::{LIMITS, Limit};

use crate::support::{Ran, Workplace, blake3, precompiled_node, require, reserve_port, root};

/// Pages whose `sh` blocks run here, except for `cargo test`. `docs/tutorial.md` and
/// `examples/programs/README.md` have their own tests.
const DOCUMENTS: [&str; 13] = [
    "README.md",
    "docs/audio.md",
    "docs/design/metering.md",
    "docs/images.md",
    "docs/inputs.md",
    "docs/library.md",
    "docs/models.md",
    "docs/modules.md",
    "docs/prices.md",
    "docs/proofs.md",
    "docs/scripting.md",
    "docs/wasi.md",
    "host/sandbox/README.md",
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

/// Creates a shell without the variables that only tests get. Build scripts read them, so
/// `cargo run --example` would rebuild their crates and all dependents.
fn shell(program: &str) -> Command {
    let mut shell = Command::new(program);
    for (name, _) in std::env::vars() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_", "RUSTC_BOOTSTRAP"]
            .iter()
            .any(|it| name.starts_with(it))
        {
            shell.env_remove(name);
        }
    }
    shell.current_dir(root()).env("NODE", precompiled_node()).env("NODE_NO_EAGER_COMPILE", "1");
    shell
}

/// Substitutes the program for `cargo run`, which could replace it while other tests start it.
fn without_cargo(commands: &str) -> String {
    ["cargo run -- ", "cargo run -q -- ", "cargo run --quiet -- "]
        .iter()
        .fold(commands.to_owned(), |commands, cargo| commands.replace(cargo, "$NODE "))
}

#[test]
fn ci_runs_the_test_command_of_the_readme() {
    assert!(read("README.md").contains("```sh\ncargo test\n```"));
    assert!(read(".ci/run").contains("step_tests() {\n    cargo test\n}"));
}

#[test]
fn each_file_has_the_version_of_the_program() {
    let version = env!("CARGO_PKG_VERSION");
    for (file, before) in [
        ("packaging/README.md", "compute-node_"),
        ("packaging/README.md", "compute_node-"),
        ("packaging/README.md", "compute-node-"),
        ("tests/aarch64/README.md", "compute-node-"),
        ("packaging/Dockerfile", "image.version=\""),
        ("javascript/README.md", "compute-verify-"),
        ("javascript/package.json", "\"version\": \""),
    ] {
        let text = read(file);
        assert!(text.contains(&format!("{before}{version}")), "{file}: {before}{version}");
    }
}

/// Runs a block with `here` in place of `target/`, because a node does not overwrite files that
/// another node wrote. The caller has required each target that `rustup` would download.
fn run_block(commands: &str, here: &Workplace) -> Ran {
    let target = here.path("").display().to_string();
    let script = format!(
        "node() {{ \"$NODE\" \"$@\"; }}\nrustup() {{ :; }}\n{}",
        without_cargo(commands).replace("target/", &target)
    );
    let mut shell = shell("sh");
    shell.args(["-e", "-c", &script]).env("NODE_DATA_DIR", here.path("node-data"));
    let ran = Ran::of(shell);
    Ran { stdout: ran.stdout.replace(&target, "target/"), ..ran }
}

/// A line `...` stands for any lines. Those around it may be wrapped in another way.
fn shows(shown: &str, printed: &str) -> bool {
    let words = |text: &str| text.split_whitespace().collect::<String>();
    let mut excerpts = shown.split("\n...\n");
    match excerpts.clone().count() {
        1 => shown == printed,
        _ => excerpts.all(|excerpt| words(printed).contains(&words(excerpt))),
    }
}

#[test]
fn each_sh_block_works_and_prints_what_is_shown() {
    let here = Workplace::sharing_code();
    let mut compared = 0;
    for document in DOCUMENTS {
        let text = read(document);
        assert!(examples(&text).next().is_some(), "{document} has no `sh` block");
        for Example { commands, output } in examples(&text) {
            let lacks = |tool| commands.contains(tool) && !require(tool);
            if commands == "cargo test\n" || lacks("jq") || lacks("wasm32-wasip1") {
                continue;
            }
            let ran = run_block(commands, &here);
            let is_refutation =
                output.unwrap_or_default().lines().any(|it| it.starts_with("disagree"));
            assert_eq!(ran.code, i32::from(is_refutation), "{document}:\n{commands}{ran:?}");
            if let Some(output) = output {
                assert!(shows(output, &ran.stdout), "{document}:\n{commands}{}", ran.stdout);
                compared += 1;
            }
        }
    }
    assert!(compared >= 4, "only {compared} outputs were found");
}

/// These commands would empty the cache that the other pages share.
#[test]
fn the_cache_commands_of_the_manual_work() {
    let text = read("docs/limits.md");
    let printed = run_block(examples(&text).next().unwrap().commands, &Workplace::new()).output();
    assert!(printed.contains("compiled code") && printed.contains("freed"), "{printed}");
}

/// Runs the first `bash` block of a document in `here`, on a free port instead of `port`.
fn follow(document: &str, port: &str, here: &Workplace) -> Ran {
    let text = read(document);
    let script = text.split("```bash\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let script = without_cargo(script)
        .replace(port, &reserve_port().to_string())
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
fn the_http_walk_through_runs_a_slice_in_each_way() {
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
