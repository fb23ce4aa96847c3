//! Recorded calls, and `--if-equal`.

use serde_json::{Value, json};

use super::{ASK, Customer, discount, files_with};
use crate::exec::tool;
use crate::support::{Message, TestNode, Workplace};

const RECORDING: &str = "/v1/modules/discount/recording";

impl Customer<'_> {
    fn record(&self, module: &str, last: usize) {
        self.upload("discount", module);
        assert_eq!(self.send(&format!("PUT {RECORDING}?last={last}"), "").status(), 200);
    }

    fn try_build(&self, module: &str) -> Message {
        self.send("POST /v1/modules?name=discount&if_equal=true", module)
    }

    /// Returns the recorded inputs, the latest first.
    fn recorded(&self) -> Vec<String> {
        let calls = self.send(&format!("GET {RECORDING}"), "").json()["calls"].clone();
        let input = |call: &Value| {
            self.send(&format!("GET {RECORDING}/{}", call["input"].as_str().unwrap()), "").text()
        };
        calls.as_array().unwrap().iter().map(input).collect()
    }
}

#[test]
fn a_name_moves_exactly_if_each_aspect_is_equal() {
    let node = TestNode::start();
    let acme = Customer::new(&node, "acme --gas 1M");
    let write = "(call $write (i32.const 0) (i32.const 1))";
    let exit = |code: u8| format!("(return (i32.const {code}))");
    // The builds of one group are equal.
    let groups = [
        vec![String::new(), "(nop)".into()],
        vec![ASK.into()],
        vec!["(unreachable)".into(), format!("{write} (unreachable)")],
        vec!["(drop (i32.load (i32.const -1)))".into()],
        vec!["(loop (br 0))".into(), format!("{write} (loop (br 0))")],
        vec![exit(1), format!("(nop) {}", exit(1))],
        vec![exit(2)],
    ];
    let builds = groups.iter().enumerate().flat_map(|(at, all)| all.iter().map(move |it| (at, it)));
    let builds = Vec::from_iter(builds.map(|(group, special)| (group, discount(special, 1))));
    acme.record(&builds[0].1, 9);
    ["plain", "!special"].into_iter().for_each(|input| drop(acme.call("discount", input)));
    for (group, present) in &builds {
        for (other_group, new) in &builds {
            let before = acme.upload("discount", present);
            let tried = acme.try_build(new);
            if group == other_group {
                assert_eq!(tried.json()["digest"], acme.build_of("discount"), "{present} {new}");
            } else {
                tried.is_error(409, "not_equal");
                let report = &tried.json()["report"];
                assert_eq!([&report["calls"], &report["differing"]], [2, 1]);
                assert_eq!(acme.build_of("discount"), before);
                assert_eq!(report["digest"], acme.build_of(report["digest"].as_str().unwrap()));
            }
        }
    }
}

#[test]
fn a_recording_keeps_the_latest_calls_and_failures_longer() {
    let mut node = TestNode::start();
    let acme = Customer::new(&node, "acme");
    acme.record(&discount("(unreachable)", 1), 2);
    for input in ["!1", "!2", "!3", "a", "b", "c", "b"] {
        acme.call("discount", input);
    }
    acme.call(&acme.build_of("discount"), "by digest");
    let headers = [("authorization", &*acme.bearer)];
    node.finished_task(&headers, &node.submit(&headers, "module=discount", b"!task"));
    let expected = ["!task", "by digest", "b", "!3"];
    assert_eq!(acme.recorded(), expected);

    let (bearer, folder) = (acme.bearer, node.here.path("node-data/state/recordings/tokens/acme"));
    assert_eq!(folder.join("discount/parts").read_dir().unwrap().count(), 4);
    // A loss of power leaves empty files.
    compute_base::private_file::create(&folder.join("discount/calls/99"), b"").unwrap();
    node = node.kill_and_restart();
    let acme = Customer { node: &node, bearer, here: Workplace::new() };
    assert_eq!(acme.recorded(), expected);
    acme.module("record discount --stop").output();
    acme.call("discount", "after the end");
    assert_eq!(folder.read_dir().unwrap().count(), 0);
}

#[test]
fn the_same_call_to_other_builds_evicts_no_other_call() {
    let node = TestNode::start();
    let acme = Customer::new(&node, "acme");
    acme.record(&discount("", 1), 2);
    acme.call("discount", "rare");
    for rounds in 1..4 {
        acme.upload("discount", discount("", rounds));
        acme.call("discount", "frequent");
    }
    assert_eq!(acme.recorded(), ["frequent", "rare"]);
}

#[test]
fn a_recording_stays_within_the_stored_bytes() {
    let node = TestNode::start();
    let acme = Customer::new(&node, "acme --storage 100KiB");
    acme.record(&discount("", 1), 1_000);
    (0..30).for_each(|number| drop(acme.call("discount", &number.to_string())));
    acme.call("discount", &"too long ".repeat(10_000));
    assert_eq!(acme.recorded(), Vec::from_iter((18..30).rev().map(|it| it.to_string())));
    let data = format!("(data \"{}\"))", "x".repeat(50 << 10));
    let large = discount("", 1).strip_suffix(')').unwrap().to_owned() + &data;
    let trial = &acme.try_build(&large).json()["trial"];
    assert_eq!([&trial["calls"], &trial["left_out"]], [12, 1]);
    assert_eq!(acme.recorded().len(), 6);
}

#[test]
fn only_its_token_is_recorded_and_only_that_and_an_admin_read() {
    let node = TestNode::with_config("[serve]\nisolate_tenants = false\n");
    let [acme, other, admin] =
        ["acme", "other", "admin --permission admin"].map(|it| Customer::new(&node, it));
    acme.record(&discount("", 1), 9);
    acme.call("discount&env=KEY=secret", "own");
    [&other, &admin]
        .into_iter()
        .for_each(|it| assert_eq!(it.call("discount", "foreign"), "foreign"));
    assert_eq!([acme.recorded(), admin.recorded()], [["own"], ["own"]]);
    assert_eq!(files_with(&node.here, "foreign"), "");
    let part = |text: &str| format!("GET {RECORDING}/{}", crate::support::blake3(text));
    acme.send(&part("KEY=secret"), "").is_error(404, "no_recorded_calls");
    for name in ["discount", "discount@acme"] {
        for line in [format!("GET {RECORDING}"), format!("PUT {RECORDING}"), part("own")] {
            other.send(&line.replace("discount", name), "").is_error(403, "forbidden");
        }
    }
    other.try_build(&discount("", 2)).is_error(409, "no_recorded_calls");
    assert_eq!(node.here.run("backup copy").code, 0);
    assert!(!node.here.path("copy/state/recordings").exists());
}

#[test]
fn a_handler_is_tried_with_the_world_of_each_call() {
    let node = TestNode::start();
    let acme = Customer::new(&node, "acme");
    let steps = "head; random; clock; env; cat page";
    acme.record(&tool(steps), 9);
    node.here.file("public/page", "the page");
    node.here.run("module configure discount@acme --root public --env KEY=1");
    let get = || acme.send("GET /handlers/discount/a", "");
    assert_ne!(get().body, get().body);
    let refused = acme.try_build(&tool("head; random; clock; cat page")).json();
    assert_eq!(refused["report"]["differing"], 2, "{refused}");
    let moved = acme.try_build(&tool(&format!("err new; {steps}"))).json();
    assert_eq!([&moved["trial"]["calls"], &moved["names"]], [&json!(2), &json!(["discount"])]);
    assert!(get().body.ends_with(b"KEY=1\0the page"), "the settings have moved");
}

#[test]
fn the_owner_tries_a_build_without_a_server() {
    let node = TestNode::start();
    let here = node.here.clone();
    node.add_module("discount", discount("", 1));
    here.run("module record discount").output();
    node.post("/v1/slices?module=discount", b"!");
    assert_eq!(node.stop(), 0);
    for (special, code) in [(ASK, 1), ("(nop)", 0)] {
        here.file("discount.wat", discount(special, 1));
        assert_eq!(here.run("module upload discount.wat --if-equal").code, code);
    }
    assert_eq!(here.run("module calls discount --json").json().len(), 1);
}

#[test]
fn a_new_build_must_have_the_function_that_a_call_names() {
    let node = TestNode::start();
    let acme = Customer::new(&node, "acme");
    let plugin = include_str!("../../../vectors/link-library.wat");
    acme.send("POST /v1/modules?name=discount&invoke=shout", plugin);
    acme.send(&format!("PUT {RECORDING}"), "");
    assert_eq!(acme.call("discount&arg=shout", "a"), "A");
    let renamed = plugin.replace("\"shout\"", "\"yell\"");
    let tried = acme.send("POST /v1/modules?name=discount&invoke=yell&if_equal=true", &renamed);
    tried.is_error(422, "other_function");
    assert_eq!(acme.call("discount&arg=shout", "b"), "B");
}

#[test]
fn a_recording_ends_with_its_name() {
    let node = TestNode::start();
    let acme = Customer::new(&node, "acme");
    let removals: [&dyn Fn() -> String; 3] = [
        &|| acme.module("remove discount").output(),
        &|| acme.module(&format!("remove {}", acme.build_of("discount"))).output(),
        &|| node.here.run("module remove discount@acme").output(),
    ];
    for remove in removals {
        acme.record(&discount("", 1), 9);
        acme.call("discount", "private");
        acme.upload("other", discount("", 2));
        acme.module("remove other").output();
        assert_eq!(acme.recorded(), ["private"]);
        remove();
        acme.send(&format!("GET {RECORDING}"), "").is_error(404, "no_recorded_calls");
    }
}

#[test]
fn a_replay_is_billed_as_a_run() {
    let node = TestNode::with_config("[market]\nunit = 'EUR'\nprices.default = { run = '1' }\n");
    let acme = Customer::new(&node, "acme --account acme");
    node.here.run("account deposit acme 5 --reference first").output();
    acme.record(&discount("", 1), 9);
    ["a", "b"].into_iter().for_each(|input| drop(acme.call("discount", input)));
    let present = acme.build_of("discount");
    acme.here.file("discount.wat", discount("", 2));
    acme.module("upload discount.wat --if-equal").is_error("--cost-max");
    let capped = acme.module("upload discount.wat --if-equal --cost-max 1");
    assert!(capped.code == 2 && capped.stderr.contains("cost: 1.00 EUR"), "{capped:?}");
    assert_eq!(acme.build_of("discount"), present);
    acme.here.file("discount.wat", discount("", 3));
    let paid = acme.module("upload discount.wat --if-equal --cost-max 9");
    assert!(paid.code == 0 && paid.stderr.contains("cost: 2.00 EUR"), "{paid:?}");
    let checked = acme.here.run("account check --on platform");
    assert_eq!(checked.code, 0, "{checked:?}");
    acme.try_build(&discount("", 4)).is_error(402, "no_funds");
}
