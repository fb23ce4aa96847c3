//! Running slices over HTTP.

use compute_proof::SliceProof;
use data_encoding::BASE64;
use serde_json::Value;

use crate::support::fixtures::ECHO;
use crate::support::{TestNode, blake3, noise};

#[test]
fn a_response_has_a_proof_that_anyone_can_validate() {
    let node = TestNode::start();
    let bytes = noise(1, 3_000_000);
    let mut response = node.transcode(&bytes);
    assert_eq!((&response["source"], &response["proof"]), (&"run".into(), &blake3(&bytes).into()));
    response.as_object_mut().unwrap().remove("source");
    let proof = SliceProof::from_json(response.to_string().as_bytes()).unwrap();
    let id = proof.slice_id().as_str();

    let stored = node.get(&format!("/v1/proofs/{id}"));
    assert_eq!(stored.json(), response);
    let binary = node.request(
        &format!("GET /v1/proofs/{id}"),
        &[("accept", "application/vnd.compute-host.proof")],
        b"",
    );
    assert_eq!(binary.body, proof.to_bytes());
    node.here.file("a.proof", &binary.body);
    assert_eq!(node.here.run("compute proof validate a.proof").code, 0);
    let spool = node.here.path("node-data/cache/spool");
    assert_eq!(std::fs::read_dir(spool).unwrap().count(), 0, "the temporary file is removed");

    assert_eq!(node.transcode(&bytes)["source"], "memory");
    assert_eq!(node.restart().transcode(&bytes)["source"], "store");
}

#[test]
fn a_guest_gets_arguments_and_returns_output() {
    let node = TestNode::start();
    node.add_module("echo", ECHO);
    let output = [("accept", "application/octet-stream")];
    let response = node.request("POST /v1/slices?module=echo&arg=a%20b&arg=c", &output, b"slice");
    assert_eq!((response.status(), &*response.body), (200, &b"a b\0c"[..]));
    let proof = BASE64.decode(response.headers["slice-proof"].as_bytes()).unwrap();
    let proof = SliceProof::from_bytes(&proof).unwrap();
    assert_eq!(
        (proof.slice_id().as_str(), "done"),
        (&*response.headers["slice-id"], &*response.headers["slice-outcome"])
    );
    assert_eq!(proof.output().blake3.to_string(), blake3(&response.body));

    // If only the proof was stored, the slice is run once more for its output.
    let node = node.restart();
    let again = node.request("POST /v1/slices?module=echo&arg=a%20b&arg=c", &output, b"slice");
    assert_eq!(again.body, response.body);
}

#[test]
fn a_failing_guest_is_a_successful_response() {
    let node = TestNode::start();
    node.add_module("echo", ECHO);
    let response = node.post("/v1/slices?module=echo", b"");
    assert_eq!(response.status(), 200);
    assert_eq!(response.json()["outcome"], serde_json::json!({ "code": "failed", "failure": 7 }));
    let poor = node.post("/v1/slices?workload=transcode&gas=1", b"slice").json();
    assert_eq!((&poor["outcome"]["code"], &poor["proof"]), (&"out_of_gas".into(), &Value::Null));
}

#[test]
fn a_form_can_have_arguments_and_assets() {
    let node = TestNode::start();
    node.add_module("echo", ECHO);
    let form = |parts: &[(&str, &str)]| {
        let parts: String = parts
            .iter()
            .map(|(name, value)| {
                format!("--x\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
            })
            .collect();
        let body = parts + "--x--\r\n";
        let headers = [("content-type", "multipart/form-data; boundary=x")];
        node.request("POST /v1/slices?module=echo&arg=0", &headers, body.as_bytes())
    };
    let response =
        form(&[("arg", "1"), ("asset", "weights"), ("arg", "2"), ("slice", "data")]).json();
    assert_eq!(response["output"]["blake3"], blake3("0\x001\x002"));
    assert_eq!(response["job"]["assets"], serde_json::json!([blake3("weights")]));
    assert_eq!(response["job"]["input"]["blake3"], blake3("data"));
    for wrong in [&[("arg", "1")][..], &[("slice", "a"), ("arg", "1")], &[("other", "a")], &[]] {
        assert_eq!(form(wrong).status_and_code(), (422, "malformed".to_owned()), "{wrong:?}");
    }
}

/// Each part may be as long as the documents say, and arrives unchanged.
#[test]
fn a_form_may_be_as_long_as_a_slice() {
    let node = TestNode::start();
    let (asset, slice) = (noise(1, 3_000_000), noise(2, 5_000_000));
    let part = |name: &str, bytes: &[u8]| {
        let head = format!(
            "--x\r\ncontent-disposition: form-data; name=\"{name}\"; filename=\"f\"\r\n\r\n"
        );
        [head.as_bytes(), bytes, b"\r\n"].concat()
    };
    let body = [part("asset", &asset), part("slice", &slice), b"--x--\r\n".to_vec()].concat();
    let headers = [("content-type", "multipart/form-data; boundary=x")];
    let response = node.request("POST /v1/slices?workload=transcode", &headers, &body);
    assert_eq!(response.status(), 200, "{response:?}");
    let response = response.json();
    assert_eq!(response["job"]["assets"], serde_json::json!([blake3(&asset)]));
    assert_eq!(
        (&response["job"]["input"]["blake3"], &response["outcome"]["code"]),
        (&blake3(&slice).into(), &"done".into())
    );
}

#[test]
fn an_invalid_request_to_run_is_named() {
    let node = TestNode::with_config("[serve]\nslice_bytes_max = 1000\n");
    assert_eq!(node.post("/v1/slices?workload=transcode&id=one", b"a").status(), 200);
    for (query, body, (status, code)) in [
        ("workload=transcode&id=one", &b"b"[..], (409, "slice_id_conflict")),
        ("workload=transcode", &[0; 1001], (413, "too_large")),
        ("workload=transcod", b"", (422, "unknown_workload")),
        ("module=nothing", b"", (404, "no_such_module")),
        ("module=..%2f..%2fetc", b"", (422, "malformed")),
        ("workload=transcode&quorum=2", b"", (422, "no_cluster")),
        ("", b"", (422, "malformed")),
        ("workload=transcode&module=x", b"", (422, "malformed")),
        ("workload=transcode&gsa=1", b"", (422, "malformed")),
        ("workload=transcode&gas=1&gas=2", b"", (422, "malformed")),
        ("workload=transcode&gas=-1", b"", (422, "malformed")),
        ("workload=transcode&id=a%0d%0ab", b"", (422, "malformed")),
        ("workload=transcode&id=", b"", (422, "malformed")),
    ] {
        let response = node.post(&format!("/v1/slices?{query}"), body);
        assert_eq!(response.status_and_code(), (status, code.to_owned()), "{query}");
    }
    for path in [
        "/v1/proofs/none",
        "/v1/proofs/..%2f..%2flock",
        "/v1/slices/none",
        "/v1/slices/../proofs",
        "//v1/proofs/x",
    ] {
        assert_eq!(node.get(path).status(), 404, "{path}");
    }
    node.get("/v1/proofs/%00").is_error(422, "malformed");
}

#[test]
fn a_slice_id_may_need_percent_encoding() {
    let node = TestNode::start();
    let response = node.post("/v1/slices?workload=transcode&id=a/b%3Fc%25", b"a");
    assert_eq!(response.json()["slice_id"], "a/b?c%");
    assert_eq!(node.get("/v1/proofs/a%2Fb%3Fc%25").json()["slice_id"], "a/b?c%");
}
