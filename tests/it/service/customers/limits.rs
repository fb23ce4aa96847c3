//! The limits of a token, and what an upload takes.

use super::{Customer, discount};
use crate::support::fixtures::{COPY, ENDLESS};
use crate::support::{TestNode, root, wait_until};

#[test]
fn no_request_raises_the_limits_of_a_token() {
    let node = TestNode::start();
    let limits = "--gas 2M --memory 1MiB --output-size 10 --timeout 1m --permission admin";
    let acme = Customer::new(&node, &format!("acme {limits}"));
    acme.upload("copy", COPY);
    let expected =
        serde_json::json!({ "gas": 2e6 as u64, "memory_bytes": 1 << 20, "output_bytes": 10 });
    let limits_of =
        |id: &str| acme.send(&format!("GET /v1/proofs/{id}"), "").json()["job"]["limits"].clone();
    let handled = acme.send("GET /handlers/copy", "");
    assert_eq!(limits_of(&handled.headers["slice-id"]), expected);
    let headers = [("authorization", &*acme.bearer)];
    node.finished_task(&headers, &node.submit(&headers, "module=copy&id=task", b""));
    assert_eq!(limits_of("task"), expected);
    let long = acme.send("POST /v1/slices?module=copy", "more than ten bytes").json();
    assert_eq!(long["outcome"]["code"], "output_limit");
    for higher in ["gas=2000001", "memory_bytes=2000000", "timeout_ms=60001"] {
        let refused = acme.send(&format!("POST /v1/slices?module=copy&{higher}"), "");
        refused.is_error(422, "limit_too_high");
        assert!(refused.text().contains("`limits` of this token"), "{}", refused.text());
    }
}

#[test]
fn a_reload_changes_limits_also_for_waiting_tasks() {
    let node = TestNode::with_config("[compute]\njobs = 1\n");
    let acme = Customer::new(&node, "acme --gas 1e15 --storage 1MiB");
    acme.upload("endless", ENDLESS);
    let headers = [("authorization", &*acme.bearer)];
    let tasks = [0, 1, 2].map(|id| node.submit(&headers, &format!("module=endless&id={id}"), b""));
    let config = node.here.path("node-data/config.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(config, text.replace("gas = 1000000000000000", "gas = '5k'")).unwrap();
    // The invalid id ends the request before it waits for a job.
    let is_low =
        || acme.send("POST /v1/slices?module=endless&gas=5001&id=", "").code() == "limit_too_high";
    node.signal(rustix::process::Signal::HUP);
    wait_until("the reload", is_low);
    tasks[..2].iter().for_each(|task| drop(acme.send(&format!("POST {task}/cancel"), "")));
    node.finished_task(&headers, &tasks[2]);
    assert_eq!(acme.send("GET /v1/proofs/2", "").json()["job"]["limits"]["gas"], 5_000);

    Customer::new(&node, "acme --renew --memory 1MiB");
    let listed = node.here.run("token list --json").json();
    let kept =
        serde_json::json!({ "gas": 5_000, "memory_bytes": 1 << 20, "stored_bytes": 1 << 20 });
    assert_eq!(listed[0]["limits"], kept);
}

#[test]
fn a_full_token_prunes_its_old_builds() {
    let node = TestNode::start();
    let [acme, other] = ["acme --storage 1000", "other"].map(|it| Customer::new(&node, it));
    let shared = other.upload("own", discount("", 1));
    let upload = |round| acme.send("POST /v1/modules?name=discount", discount("", round));
    let stored = (1..).map(upload).map_while(|it| it.json()["digest"].as_str().map(str::to_owned));
    let builds = Vec::from_iter(stored);
    assert!(builds.len() >= 4 && builds[0] == shared, "{builds:?}");
    let refused = upload(60);
    refused.is_error(507, "module_quota");
    assert!(refused.text().contains("`node module prune`"), "{}", refused.text());

    // The second build has had the name last.
    for build in [&builds[1], &builds[2]] {
        assert_eq!(acme.module(&format!("rollback discount {build}")).code, 0);
    }
    other.send("DELETE /v1/modules?keep=0&token=acme", "").is_error(403, "forbidden");
    node.here.run("module prune --token acne").is_error("no token `acne`");
    acme.module("prune --keep 1").output();
    let has = |build: &&String| acme.send(&format!("GET /v1/modules/{build}"), "").status() == 200;
    assert!(builds.iter().filter(has).eq(&builds[1..3]));
    assert_eq!((upload(60).status(), other.call("own", "a")), (201, "a".into()));
    assert!(node.here.run("module prune --token acme --keep 0").output().starts_with("removed 2"));
}

#[test]
fn old_builds_of_some_tokens_leave_room_for_the_others() {
    let node = TestNode::with_config("[modules]\nmodules_max = 16\n");
    let all = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|name| Customer::new(&node, name));
    let mut rounds = 1..;
    let mut fill = |who: &Customer<'_>| {
        let upload = |round| who.send("POST /v1/modules", discount("", round)).status();
        rounds.by_ref().map(upload).take_while(|status| *status == 201).count()
    };
    assert_eq!([0, 1, 2, 3].map(|at| fill(&all[at])), [8, 2, 2, 2]);
}

#[test]
fn an_upload_takes_and_tells_what_the_commands_do() {
    let node = TestNode::start();
    let vector = |name| std::fs::read(root().join("tests/vectors").join(name)).unwrap();
    let extism = std::fs::read(root().join("host/link/drivers/extism-v1.wat")).unwrap();
    for (file, query, options) in [
        ("link-library.wat", "invoke=shout", "--invoke shout"),
        ("link-library.wat", "invoke=shout&driver=extism", "--invoke shout --driver extism"),
        ("link-v1-handler.wasm", "", ""),
    ] {
        node.here.file(file, vector(file));
        let checked = node.here.run(&format!("module check {file} {options} --json")).output();
        let checked: serde_json::Value = serde_json::from_str(&checked).unwrap();
        let stored = node.post(&format!("/v1/modules?{query}"), &vector(file)).json();
        assert_eq!(
            [&stored["digest"], &stored["functions"]],
            [&checked["digest"], &checked["functions"]]
        );
        let count = |list: &serde_json::Value| list.as_array().unwrap().len();
        assert_eq!(count(&stored["warnings"]), count(&checked["missing_imports"]));
    }

    let part = |name: &str, bytes: &[u8]| {
        let head = format!("--b\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n");
        [head.as_bytes(), bytes, b"\r\n"].concat()
    };
    let form =
        [part("module", &vector("link-library.wat")), part("driver", &extism), "--b--".into()];
    let headers = [("content-type", "multipart/form-data; boundary=b")];
    node.request("POST /v1/modules?name=own&invoke=shout", &headers, &form.concat());
    let output = [("accept", "application/octet-stream")];
    assert_eq!(node.request("POST /v1/slices?module=own", &output, b"quiet").text(), "QUIET");
    for query in ["invoke=run", "driver=other", "driver=extism"] {
        node.post(&format!("/v1/modules?{query}"), COPY.as_bytes()).is_error(422, "driver");
    }
}
