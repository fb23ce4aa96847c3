//! Tasks and runs, in lists and by their ids: their states, and the reasons of failures.

use serde_json::{Value, json};

use crate::support::fixtures::{ENDLESS, FAILING};
use crate::support::seller::Seller;
use crate::support::{TestNode, Workplace, wait_until};

fn check(here: &Workplace) {
    let listed = here.node(["compute", "list", "--json"]);
    let runs: Vec<Value> =
        listed.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let outcomes: Vec<&str> = runs.iter().map(|run| run["outcome"].as_str().unwrap()).collect();
    assert_eq!(outcomes, ["failed", "done"], "the newest is first: {listed:?}");
    assert_eq!(runs[1]["module"], "transcode");
    let failed = here.node(["compute", "list", "--failed"]);
    assert_eq!(failed.stdout.lines().count(), 2, "a head and a run: {failed:?}");
    assert!(failed.stdout.contains("no such column"), "{failed:?}");
    let id = runs[0]["slice_id"].as_str().unwrap();
    for name in [id, &id[..9], "out/b.bin.proof"] {
        let logs = here.node(["compute", "logs", name]);
        assert_eq!((logs.code, &*logs.stdout), (0, "no such column\n"), "{name}: {logs:?}");
    }
    let unknown = here.node(["compute", "logs", "zzz"]);
    assert_eq!(unknown.code, 2, "{unknown:?}");
    assert!(unknown.stderr.contains("no run or task has the id `zzz`"), "{unknown:?}");
}

#[test]
fn the_reason_of_a_failure_is_found_later() {
    let here = Workplace::new();
    here.file("transcode.slice", "a");
    here.file("b.bin", "b");
    here.file("failing.wat", FAILING);
    assert_eq!(here.node(["compute", "run", "transcode.slice"]).code, 0);
    let run = ["compute", "run", "--module", "failing.wat", "--out", "out", "b.bin"];
    assert_eq!(here.node(run).code, 1);
    check(&here);
    let node = TestNode::start_in(&here);
    check(&here);
    drop(node);
}

#[test]
fn a_token_marks_only_its_own_cells() {
    let seller = Seller::new();
    seller.deposit("1", "first");
    seller.proof_for(&seller.bearer, "module=copy&id=cell", "a");
    let mark = |mark| seller.send(&format!("POST /v1/runs/cell/mark?mark={mark}"), &[], "");
    // A withdrawn run is replaced at the seller's cost.
    mark("withdrawn").is_error(422, "malformed");
    seller.send_as_staff("POST /v1/runs/cell/mark?mark=failed", "").is_error(404, "no_such_run");
    let failed = || seller.send("GET /v1/runs?failed=true", &[], "").json()["runs"][0].clone();
    assert_eq!(failed(), Value::Null);
    assert_eq!(mark("refused").status(), 200);
    assert_eq!(failed()["mark"], "refused");
}

/// Node that runs one task at a time: the first never ends, and the second waits.
fn busy_node() -> (TestNode, Vec<String>) {
    let node = TestNode::with_config("[compute]\njobs = 1");
    node.add_module("endless", ENDLESS);
    node.add_module("failing", FAILING);
    let first = node.submit(&[], "module=failing&id=one", b"1");
    node.finished_task(&[], &first);
    assert_eq!(node.post("/v1/slices?workload=transcode&id=two", b"22").status(), 200);
    let cancelled = node.submit(&[], "module=endless", b"333");
    assert_eq!(node.post(&format!("{cancelled}/cancel"), b"").status(), 200);
    // Two tasks are active for each thread.
    let running = [b"4444", b"4445"].map(|slice| node.submit(&[], "module=endless", slice));
    for task in &running {
        wait_until("the tasks to run", || node.get(task).json()["state"] == "running");
    }
    let waiting = node.submit(&[], "module=endless", b"55555");
    let [running, also_running] = running;
    let ids = [first, cancelled, running, also_running, waiting]
        .map(|path| path["/v1/slices/".len()..].into());
    (node, ids.into())
}

fn list(node: &TestNode, query: &str) -> Vec<Value> {
    let response = node.get(&format!("/v1/runs?kind=slice&{query}"));
    assert_eq!(response.status(), 200, "{query}: {}", response.text());
    response.json()["runs"].as_array().unwrap().clone()
}

#[test]
fn tasks_and_runs_are_one_list() {
    let (node, ids) = busy_node();
    let [first, cancelled, running, also_running, waiting] = &ids[..] else { panic!() };
    let all = list(&node, "");
    let members = |name: &str| all.iter().map(|run| run[name].clone()).collect::<Vec<_>>();
    // The newest is first. Runs and ended tasks follow those that have not ended.
    assert_eq!(members("state"), ["waiting", "running", "running", "failed", "done", "done"]);
    assert_eq!(
        members("module"),
        ["endless", "endless", "endless", "endless", "transcode", "failing"]
    );
    assert_eq!(
        members("task"),
        [
            json!(waiting),
            json!(also_running),
            json!(running),
            json!(cancelled),
            Value::Null,
            json!(first)
        ]
    );
    assert_eq!(members("input_bytes"), [5, 4, 4, 3, 2, 1]);
    assert_eq!(
        (&all[3]["outcome"], &all[5]["reason"]),
        (&json!("cancelled"), &json!("no such column"))
    );
    for (query, expected) in [
        ("state=waiting", &[5][..]),
        ("failed=true", &[3, 1]),
        ("failed=false&state=done", &[2]),
        ("outcome=cancelled", &[3]),
        ("module=transcode", &[2]),
        ("module=failing", &[1]),
        ("id=tw", &[2]),
        (&format!("id={}", &running[..12]), &[4]),
        ("until_unix_ms=5", &[]),
    ] {
        let found = list(&node, query);
        let found: Vec<_> = found.iter().map(|run| run["input_bytes"].as_u64().unwrap()).collect();
        assert_eq!(found, expected, "{query}");
    }
    let (mut paged, mut after) = (Vec::new(), String::new());
    loop {
        let page = node.get(&format!("/v1/runs?kind=slice&max=2{after}")).json();
        let runs = page["runs"].as_array().unwrap();
        assert!(runs.len() <= 2);
        paged.extend(runs.clone());
        let Some(next) = page["next"].as_str() else { break };
        after = format!("&after={next}");
    }
    assert_eq!(paged, all);
    for (query, status) in
        [("module=none", 404), ("max=0", 422), ("after=x", 422), ("stat=done", 422)]
    {
        assert_eq!(node.get(&format!("/v1/runs?kind=slice&{query}")).status(), status, "{query}");
    }
    let log = node.get("/v1/runs/one/log");
    assert_eq!((log.status(), &*log.text()), (200, "no such column\n"));
    assert_eq!(node.get("/v1/runs/two/output").status(), 200);
}

#[test]
fn a_task_is_cancelled_by_the_beginning_of_its_id() {
    let (node, ids) = busy_node();
    let listed = node.here.node(["compute", "list"]);
    assert!(listed.stdout.lines().nth(1).unwrap().contains("waiting"), "{listed:?}");
    for id in &ids[2..] {
        let cancelled = node.here.node(["compute", "cancel", &id[..12]]);
        assert_eq!(cancelled.code, 0, "{cancelled:?}");
        assert!(cancelled.stdout.contains("cancelled"), "{cancelled:?}");
    }
    let again = node.here.node(["compute", "cancel", &ids[4]]);
    assert!(again.code == 2 && again.stderr.contains("has ended"), "{again:?}");
    let here = node.here.clone();
    drop(node);
    let offline = here.node(["compute", "list", "--failed"]);
    assert_eq!(offline.stdout.lines().count(), 6, "a head, four tasks and a run: {offline:?}");
}

#[test]
fn the_log_of_a_success_outlives_a_restart() {
    let node = TestNode::start();
    node.add_module("talking", FAILING.replace("i32.const 3)", "i32.const 0)"));
    assert_eq!(node.post("/v1/slices?module=talking&id=one", b"1").status(), 200);
    let log = node.restart().get("/v1/runs/one/log");
    assert_eq!((log.status(), &*log.text()), (200, "no such column\n"));
}

#[test]
fn a_failed_task_runs_again_with_more_gas() {
    let node = TestNode::start();
    let slice = vec![7; 100_000];
    let first = node.submit(&[], "workload=transcode&gas=10", &slice);
    assert_eq!(node.finished_task(&[], &first)["outcome"], "out_of_gas");
    let id = &first["/v1/slices/".len()..];
    let node = node.restart();
    let again = node.here.node(["compute", "retry", &id[..12], "--gas", "1G"]);
    assert!(again.code == 0 && again.stdout.contains("transcode"), "{again:?}");
    let done = || node.here.node(["compute", "list"]).stdout.lines().nth(1).unwrap().to_owned();
    wait_until("the new task to end", || done().contains("done"));

    let second = node.post(&format!("{first}/retry?gas=1000000000"), b"");
    assert_eq!(second.status(), 202, "{}", second.text());
    let second = second.json()["status"].as_str().unwrap().to_owned();
    assert_eq!(node.finished_task(&[], &second)["outcome"], "done");
    for (path, status, code) in [
        (format!("{second}/retry"), 410, "input_gone"),
        (format!("{first}/retry?gas=9000000000000000000"), 422, "limit_too_high"),
        (format!("{first}/retry?memory=1"), 422, "malformed"),
        (format!("/v1/slices/{}/retry", "0".repeat(32)), 404, "no_such_task"),
    ] {
        let refused = node.post(&path, b"");
        assert_eq!(refused.status(), status, "{path}: {}", refused.text());
        assert_eq!(refused.json()["code"], code, "{path}");
    }
    assert_eq!(node.post("/v1/slices?workload=transcode&id=run", b"1").status(), 200);
    let no_task = node.here.node(["compute", "retry", "run"]);
    assert!(no_task.code == 2 && no_task.stderr.contains("no copy of its input"), "{no_task:?}");
}

#[test]
fn a_failure_has_the_code_of_the_guest() {
    let node = TestNode::start();
    node.add_module("failing", FAILING);
    let failed = node.post("/v1/slices?module=failing&fail=true", b"1");
    assert_eq!(failed.status(), 422, "{}", failed.text());
    let problem = failed.json();
    assert_eq!((&problem["detail"], &problem["failure"]), (&json!("no such column"), &json!(3)));
}

#[test]
fn a_workload_has_the_name_that_users_type() {
    let node = TestNode::start();
    let task = node.submit(&[], "workload=image&arg=png", b"no image");
    assert_eq!(node.finished_task(&[], &task)["workload"], "image");
    assert_eq!(node.get("/v1/runs").json()["runs"][0]["module"], "image");
    assert!(node.get("/metrics").text().contains(r#"name="image""#));
}
