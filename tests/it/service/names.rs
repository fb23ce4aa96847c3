//! Module names that tokens set, in the commands of the node's owner.

use super::access::{bearer, token};
use crate::support::TestNode;
use crate::support::fixtures::{COPY, FAILING};

/// Log of the token's module.
const LOG: &str = "no such column";

#[test]
fn a_token_cannot_replace_a_program_of_the_owner() {
    let (secret, config) = token("client", "upload");
    let node = TestNode::with_config(&format!("[serve]\nisolate_tenants = false\n{config}"));
    let here = &node.here;
    for name in ["python", "quickjs", "image", "copy.wat", "other"] {
        let line = format!("POST /v1/modules?name={name}");
        let added = node.request(&line, &[("authorization", &bearer(&secret))], FAILING.as_bytes());
        assert!(added.status() < 300, "{added:?}");
    }
    here.file("data.txt", "data");
    here.file("script", "print(1)");
    here.file("copy.wat", COPY);
    let run = |options: &str| {
        let ran = here.run(&format!("compute run {options} data.txt"));
        (ran.code, ran.stderr.contains("a token has set this name"), ran.stderr.contains(LOG))
    };
    for (options, expected) in [
        ("--python script", (2, true, false)),
        ("--javascript script", (2, true, false)),
        ("--module python", (2, true, false)),
        // The built-in workload runs, and finds no image.
        ("--module image", (1, true, false)),
        ("--module copy.wat", (0, true, false)),
        ("--module other", (1, false, true)),
    ] {
        assert_eq!(run(options), expected, "{options}");
    }
    assert_eq!(here.run("compute module add copy.wat --name python").code, 0);
    assert_eq!(run("--module python"), (0, false, false), "the owner may choose any interpreter");
}
