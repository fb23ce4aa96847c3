//! Scripts that CPython runs as a guest, and how a node gets CPython. A script in place of `pip`
//! stands for the package index; `tests/programs/script.py` uses the real one.

use crate::support::fixtures::returning_wasm;
use crate::support::{Ran, Workplace};

/// Gets CPython from a `pip` that runs `body`, whose argument `$target` is the folder for the
/// package.
fn get(here: &Workplace, body: &str) -> Ran {
    let target = "for target; do [ \"$last\" = --target ] && break; last=$target; done";
    here.script("bin/python3", &format!("{target}\n{body}"));
    let mut command = here.command(["compute", "module", "get", "python"]);
    command.env("PATH", format!("{}:/usr/bin:/bin", here.path("bin").display()));
    Ran::of(command)
}

#[test]
fn a_program_with_another_digest_is_refused() {
    let here = Workplace::new();
    let other = get(&here, "mkdir $target/bin; echo other > $target/bin/python.wasm");
    assert_eq!(other.code, 2, "{other:?}");
    assert!(other.stderr.contains("has another `bin/python.wasm` than expected"), "{other:?}");
    let offline = get(&here, "echo 'no such host' >&2; exit 1");
    for said in ["no such host", "node module add FILE --name python"] {
        assert!(offline.code == 2 && offline.stderr.contains(said), "{said}: {offline:?}");
    }
    assert_eq!(here.run("compute module list").output(), "", "nothing is stored");
}

#[test]
fn a_script_is_an_asset_of_the_interpreter() {
    let here = Workplace::new();
    here.file("count.py", "print(1)");
    here.file("data", "some data");
    let missing = here.run("compute run --python count.py data");
    missing.is_error("module get python");
    here.file("python.wasm", returning_wasm(0));
    here.run("compute module add python.wasm --name python").output();
    let ran = here.run("compute run --json --python count.py --arg --all data").json();
    let job = &ran[0]["job"];
    assert_eq!(job["world"]["asset_names"], serde_json::json!(["count.py"]));
    let arguments = compute_host::digest::Digest::of(b"/assets/count.py\0--all").to_string();
    assert_eq!(job["args"], arguments);
}
