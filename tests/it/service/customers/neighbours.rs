//! The runs of one customer beside those of others.

use std::net::TcpStream;

use super::{Customer, discount};
use crate::support::fixtures::{COPY, ENDLESS};
use crate::support::raw_http::send_head;
use crate::support::{TestNode, wait_until};

const AMPLE_GAS: &str = "[limits]\ngas = '1e15'\n";

fn customers(node: &TestNode, count: usize) -> Vec<Customer<'_>> {
    (0..count)
        .map(|number| Customer::new(node, &format!("c{number} --permission metrics")))
        .collect()
}

fn start_call(customer: &Customer<'_>, query: &str) -> TcpStream {
    let line = format!("POST /v1/slices?module={query}");
    send_head(customer.node.address, &line, &[("authorization", &customer.bearer)], 0)
}

fn metric(customer: &Customer<'_>, series: &str) -> Option<f64> {
    customer.node.series(&[("authorization", &customer.bearer)], series)
}

fn stopped_workers(node: &TestNode) -> usize {
    let stat = |pid: &String| std::fs::read_to_string(format!("/proc/{pid}/stat"));
    node.children().iter().filter(|pid| stat(pid).is_ok_and(|it| it.contains(") T "))).count()
}

#[test]
fn endless_calls_take_turns_and_block_no_other_call() {
    let node = TestNode::with_config(&format!("[compute]\njobs = 1\n{AMPLE_GAS}"));
    let all = customers(&node, 13);
    let (quick, loopers) = all.split_first().unwrap();
    loopers.iter().for_each(|it| drop(it.upload("endless", ENDLESS)));
    let _calls = Vec::from_iter(
        loopers
            .iter()
            .flat_map(|it| ["endless&id=1", "endless&id=2"].map(|query| start_call(it, query))),
    );
    wait_until("one job of each token", || metric(quick, "node_guests_running") == Some(12.0));
    wait_until("its other call", || metric(quick, "node_guests_waiting") == Some(12.0));
    wait_until("all but one to wait for the core", || stopped_workers(&node) == 11);

    quick.upload("copy", COPY);
    assert_eq!(quick.call("copy", "short"), "short");
    let headers = [("authorization", &*quick.bearer)];
    let task = node.submit(&headers, "module=copy", b"task");
    assert_eq!(node.finished_task(&headers, &task)["state"], "done");

    // A run of several turns has the result that it has alone.
    quick.upload("long", discount("", 200_000_000));
    let beside = quick.send("POST /v1/slices?module=long", "long").json();
    node.here.file("input", "long");
    let alone = node.here.run("run long@c0 input --json").json();
    assert!(beside["gas"].as_u64() > Some(200_000_000), "{beside}");
    assert_eq!([&beside["gas"], &beside["output"]], [&alone[0]["gas"], &alone[0]["output"]]);
}

/// Twelve runs on one core each wait for it eleven times as long as they may run.
#[test]
fn the_wait_for_a_turn_counts_toward_no_timeout() {
    let node = TestNode::with_config(&format!("[compute]\njobs = 1\n{AMPLE_GAS}"));
    let all = customers(&node, 12);
    all.iter().for_each(|it| drop(it.upload("endless", ENDLESS)));
    let began = std::time::Instant::now();
    std::thread::scope(|scope| {
        for customer in &all {
            let line = "POST /v1/slices?module=endless&timeout_ms=300";
            scope.spawn(move || customer.send(line, "").is_error(504, "deadline"));
        }
    });
    assert!(began.elapsed().as_millis() > 10 * 300, "{:?}", began.elapsed());
}

#[test]
fn each_active_customer_keeps_its_worker_and_its_metrics() {
    let node = TestNode::with_config("[modules]\ntiering = false\n");
    let all = customers(&node, 12);
    let digests = Vec::from_iter(all.iter().map(|it| it.upload("copy", COPY)));
    let round = |input| all.iter().for_each(|it| assert_eq!(it.call("copy", input), input));
    round("first");
    round("second");
    // A busy machine can make a first run long, which ends its worker.
    assert!(metric(&all[0], "node_workers{state=\"idle\"}") >= Some(11.0));
    let labels = format!("module=\"{}\",name=\"copy\",result=\"done\",token=\"c11\"", digests[0]);
    assert_eq!(metric(&all[0], &format!("node_module_runs_total{{{labels}}}")), Some(2.0));
}

#[test]
fn beyond_the_memory_the_token_that_uses_most_is_refused() {
    let config = format!("[sandbox]\nrunning_bytes_max = '100MiB'\n{AMPLE_GAS}");
    let node = TestNode::with_config(&config);
    let all = customers(&node, 2);
    let filling = |mib: u32| {
        format!(
            "(module (memory (export \"memory\") {}) (func (export \"_start\")
              (memory.fill (i32.const 0) (i32.const 1) (i32.const {})) (loop (br 0))))",
            mib * 16,
            mib << 20
        )
    };
    all[0].upload("fill", filling(40));
    all[1].upload("fill", filling(70));
    let _modest = start_call(&all[0], "fill");
    all[1].send("POST /v1/slices?module=fill", "").is_error(503, "host_memory");
    assert_eq!(metric(&all[0], "node_guests_running"), Some(1.0));
}
