//! Metrics of a node at work and under attack.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::{Command, Stdio};

use compute_app::metrics::{MetricKind, TABLE};
use compute_base::key::NodeKey;

use super::access::{bearer, token};
use crate::courier::wire;
use crate::support::fixtures::{ECHO, ENDLESS};
use crate::support::raw_http::exchange;
use crate::support::{TestNode, blake3, require, wait_for, wait_until};

/// A module that the gate refuses, because it exports no memory.
const REFUSED: &str = r#"(module (func (export "run") (result i32) (i32.const 0)))"#;

fn offer(node: &TestNode, price: u64, lane: &str, provider: &str) {
    let body = format!(r#"{{"price":{price},"lane":"{lane}","provider":"{provider}"}}"#);
    let json = [("content-type", "application/json")];
    assert_eq!(node.request("POST /v1/prices", &json, body.as_bytes()).status(), 201);
}

/// Text of all metrics at one moment.
struct Scrape(String);

impl Scrape {
    fn of(node: &TestNode) -> Self {
        let response = node.get("/metrics");
        assert_eq!(response.headers["content-type"], "text/plain; version=0.0.4");
        Self(response.text())
    }

    /// Returns the series, each as a name with its labels.
    fn series(&self) -> BTreeSet<&str> {
        self.0
            .lines()
            .filter(|line| !line.starts_with('#'))
            .map(|line| line.rsplit_once(' ').unwrap().0)
            .collect()
    }

    #[track_caller]
    fn is(&self, series: &str, value: f64) {
        let found = self
            .0
            .lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse::<f64>().ok());
        assert_eq!(found, Some(value), "{series} in\n{}", self.0);
    }
}

/// Starts a node that has processed each kind of request.
fn busy() -> TestNode {
    let node =
        TestNode::with_config("[queue]\nentries_max = 3\n[limits]\ngas = 1000000000000000\n");
    node.transcode(b"a slice");
    node.transcode(b"a slice");
    node.post("/v1/slices?workload=transcode&id=one", b"a slice");
    assert_eq!(node.post("/v1/slices?workload=transcode&id=one", b"another").status(), 409);
    node.add_module("echo", ECHO);
    assert_eq!(node.post("/v1/slices?module=echo", b"").status(), 200);
    assert_eq!(node.post("/v1/modules", REFUSED.as_bytes()).status(), 422);
    for (i, provider) in ["anna", "bob", "carol", "anna", "bob"].into_iter().enumerate() {
        offer(&node, 10 + i as u64, "transcode", provider);
    }
    node.add_module("endless", ENDLESS);
    for i in 0..3 {
        node.submit(&[], &format!("module=endless&id=endless-{i}"), b"");
    }
    let later = [("prefer", "respond-async")];
    let refused = node.request("POST /v1/slices?module=endless", &later, b"");
    assert_eq!(refused.status(), 429);
    node
}

#[test]
fn each_kind_of_request_is_counted_in_its_metric() {
    let node = busy();
    let scrape = wait_for("a guest to run", || {
        Some(Scrape::of(&node)).filter(|scrape| scrape.0.contains("\nnode_queue_running 3\n"))
    });
    // `node_module_info` links the name of a module to its digest.
    let runs = |name: &str, result: &str| {
        let named = format!(",name=\"{name}\"}} 1");
        let module = scrape
            .0
            .lines()
            .find_map(|line| line.strip_prefix("node_module_info{module=")?.strip_suffix(&*named));
        let labels = format!("name=\"{name}\",result=\"{result}\",token=\"owner\"");
        format!("node_module_runs_total{{module={},{labels}}}", module.unwrap())
    };
    for (series, value) in [
        (r#"node_slices_total{outcome="done",source="run",workload="transcode"}"#, 2.0),
        (r#"node_slices_total{outcome="done",source="memory",workload="transcode"}"#, 1.0),
        (
            r#"node_slices_total{outcome="slice_id_conflict",source="none",workload="transcode"}"#,
            1.0,
        ),
        (r#"node_slices_total{outcome="failed",source="run",workload="module"}"#, 1.0),
        (r#"node_slice_duration_seconds_count{workload="transcode"}"#, 2.0),
        (r#"node_guest_duration_seconds_count{workload="module"}"#, 1.0),
        (r#"node_slice_gas_count{workload="transcode"}"#, 2.0),
        (r#"node_cache_hits_total{cache="memory"}"#, 1.0),
        (r#"node_cache_hits_total{cache="store"}"#, 0.0),
        ("node_cache_misses_total", 3.0),
        ("node_queue_waiting", 0.0),
        (r#"node_compilations_total{result="compiled"}"#, 3.0),
        ("node_compile_duration_seconds_count", 3.0),
        (r#"node_gate_refusals_total{rule="no_memory"}"#, 1.0),
        ("node_modules", 2.0),
        (r#"node_http_requests_total{method="POST",route="/v1/modules",status="2xx"}"#, 2.0),
        (r#"node_http_requests_total{method="POST",route="/v1/modules",status="4xx"}"#, 1.0),
        (r#"node_http_request_duration_seconds_count{method="POST",route="/v1/prices"}"#, 5.0),
        (r#"node_http_too_many_requests_total{route="/v1/slices"}"#, 1.0),
        (r#"price_band_p25{lane="transcode"}"#, 11.0),
        (r#"price_band_median{lane="all"}"#, 12.0),
        (r#"price_band_p75{lane="transcode"}"#, 13.0),
        (r#"price_band_samples{lane="inference"}"#, 0.0),
        (r#"price_band_providers{lane="transcode"}"#, 3.0),
        (r#"price_board_load_total{result="fresh"}"#, 1.0),
        (r#"price_board_load_total{result="damaged"}"#, 0.0),
        ("courier_pending", 0.0),
        ("courier_failing_destinations", 0.0),
        (r#"node_store_ready{store="disk"}"#, 1.0),
        (r#"node_store_ready{store="proofs"}"#, 1.0),
        (r#"node_host_failures_total{code="store"}"#, 0.0),
        (&runs("transcode", "done"), 2.0),
        (&runs("echo", "failed"), 1.0),
        (&runs("echo", "done"), 0.0),
        (concat!(r#"node_build_info{version=""#, env!("CARGO_PKG_VERSION"), r#""}"#), 1.0),
    ] {
        scrape.is(series, value);
    }
    assert!(
        !scrape.series().contains(r#"price_band_median{lane="inference"}"#),
        "a lane without offers has no band"
    );
    let started = node.metric("node_start_time_seconds");
    let now =
        std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs_f64();
    assert!(now - 600.0 < started && started <= now, "{started}");
    node.metric("node_guests_running");
    assert!(node.metric("node_modules_bytes") > 100.0);
}

#[test]
fn each_exported_metric_is_declared_and_valid() {
    let scrape = Scrape::of(&busy());
    // `tests/cluster` checks those of a cluster, and `access` that of the certificate.
    let elsewhere = ["node_cluster_", "node_certificate_"];
    let is_here = |name: &str| !elsewhere.iter().any(|prefix| name.starts_with(prefix));
    for family in TABLE.iter().filter(|family| is_here(family.name)) {
        let declared = format!("# TYPE {} {}\n", family.name, family.kind.name());
        assert!(scrape.0.contains(&declared), "the metrics lack {declared}");
    }
    for series in scrape.series() {
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let is_of = |kind: MetricKind, name: &str| {
            TABLE.iter().find(|family| family.kind == kind && family.name == name)
        };
        let base =
            ["_bucket", "_sum", "_count"].into_iter().find_map(|suffix| name.strip_suffix(suffix));
        let family = base.and_then(|base| is_of(MetricKind::Histogram, base));
        let family = family
            .or_else(|| is_of(MetricKind::Counter, name))
            .or_else(|| is_of(MetricKind::Gauge, name));
        let family = family.unwrap_or_else(|| panic!("{name} is not declared"));
        let mut labels: Vec<&str> =
            labels.split("\",").filter_map(|label| Some(label.split_once('=')?.0)).collect();
        labels.retain(|label| *label != "le");
        let mut declared = family.labels.to_vec();
        declared.sort_unstable();
        assert_eq!(labels, declared, "{series}");
    }
    if !require("promtool") {
        return;
    }
    let mut promtool = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    promtool.stdin.take().unwrap().write_all(scrape.0.as_bytes()).unwrap();
    let checked = promtool.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&checked.stderr);
    assert!(checked.status.success() && errors.is_empty(), "{errors}");
}

/// Clients can choose any number of names.
#[test]
fn a_flood_of_names_creates_no_new_time_series() {
    const FLOOD: usize = 100;
    let node = TestNode::with_config("[queue]\nentries_max = 1\n");
    let request_all = |name: &str| {
        for line in [
            format!("GET /{name}"),
            format!("GET /v1/proofs/{name}"),
            format!("GET /v1/slices/{name}"),
            format!("GET /v1/modules/{name}"),
            format!("DELETE /v1/modules/{name}"),
            format!("POST /v1/modules?name={name}"),
            format!("POST /v1/slices?workload={name}"),
            format!("POST /v1/slices?workload=transcode&id={name}"),
            format!("{} /v1/modules", name.to_uppercase()),
        ] {
            node.request(&line, &[("x-request-id", name), ("user-agent", name)], b"");
        }
        // One offer is not enough for a band.
        offer(&node, 1, &blake3(name), name);
    };
    request_all("first");
    // Offers in any lane count in `all`, which at some point has enough of them.
    (0..5).for_each(|i| offer(&node, 1, "all", &format!("provider{i}")));
    // The scrape is itself a request, which the next scrape shows.
    Scrape::of(&node);
    let before = Scrape::of(&node);
    (0..FLOOD).for_each(|i| request_all(&format!("name{i}x")));
    let after = Scrape::of(&node);
    let series = before.series();
    let new: Vec<&str> = after.series().into_iter().filter(|one| !series.contains(one)).collect();
    assert!(new.is_empty(), "{new:?}");
    after.is(
        r#"node_http_requests_total{method="GET",route="none",status="4xx"}"#,
        1.0 + FLOOD as f64,
    );
}

/// The metrics name each token that uses the cores, even if its clients disconnect early, and each
/// token that the node refuses.
#[test]
fn the_metrics_show_the_usage_and_refusals_of_each_token() {
    let ((alice, first), (bob, second)) = (token("alice", "run"), token("bob", "run metrics"));
    let node = TestNode::with_config(&format!(
        "{first}\nrequests_per_second = 2\n{second}\n[limits]\ngas = 1000000000000000\n"
    ));
    let (alice, bob) = (bearer(&alice), bearer(&bob));
    let request = |token: &str, line: &str, body: &[u8]| {
        node.request(line, &[("authorization", token)], body)
    };
    let value = |series: &str| node.series(&[("authorization", &bob)], series).unwrap_or(0.0);
    assert_eq!(request(&bob, "POST /v1/slices?workload=transcode", b"a slice").status(), 200);
    assert_eq!(value("node_token_runs_total{token=\"bob\"}"), 1.0);
    assert_eq!(value("node_token_bytes_total{token=\"bob\"}"), 7.0);
    let gas = value("node_token_gas_total{token=\"bob\"}");
    assert!(gas > 0.0);
    assert_eq!(request(&bob, "POST /v1/slices?workload=nothing", b"").status(), 422);
    assert_eq!(value("node_token_refusals_total{status=\"4xx\",token=\"bob\"}"), 1.0);
    let statuses: Vec<u16> = std::thread::scope(|scope| {
        let list = || request(&alice, "GET /v1/modules", b"").status();
        let requests: Vec<_> = (0..20).map(|_| scope.spawn(list)).collect();
        requests.into_iter().map(|request| request.join().unwrap()).collect()
    });
    let refused = statuses.iter().filter(|status| **status == 429).count();
    assert!(refused > 0, "{statuses:?}");
    assert_eq!(value("node_token_refusals_total{status=\"429\",token=\"alice\"}"), refused as f64);
    assert_eq!(value("node_token_gas_total{token=\"alice\"}"), 0.0);
}

/// A failure of the courier's disk appears in the log and in a metric.
#[test]
fn a_bundle_that_cannot_be_stored_is_logged_and_counted() {
    let node = TestNode::start();
    let staged = node.here.path("node-data/state/courier/received");
    let _ = std::fs::remove_dir_all(&staged);
    std::fs::write(&staged, b"").unwrap();
    let key = NodeKey::from_secret([5; NodeKey::BYTES]);
    node.here.run(&format!("compute courier peer add alice {}", key.public())).output();
    let delivery = wire::delivery(b"bundle", &key, node.here.public_key().parse().unwrap());
    let response = exchange(node.address, &wire::request(b"bundle", &delivery, &key));
    response.unwrap().is_error(503, "storage_failed");
    assert_eq!(node.count("courier_storage_failures_total"), 1);
    wait_until("the line in the log", || node.has_logged("cannot receive a bundle"));
}
