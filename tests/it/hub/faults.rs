//! A Hub that sends wrong bytes, limits the rate or fails, and a cache of another program.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde_json::json;

use super::COMMIT;
use crate::support::{Ran, Workplace, blake3};

/// The smallest ONNX file, which has an empty graph, and its SHA-256.
const WEIGHTS: &str = ":\0";
const SHA256: &str = "7648eb81c4e9fef7b51879c6fcd6fb4b8863eea0cb2a978c508711dc52c80041";

const MODEL: &str = "hub/models--some--model";

#[derive(Clone, Copy)]
struct Behavior {
    /// The bytes that the Hub sends as the weights.
    weights: &'static str,
    /// Whether the listing states the checksum; otherwise a header does.
    lists_checksum: bool,
    /// The status and the headers of a failure, and the number of further requests that get it.
    failure: &'static str,
    failures: usize,
    /// A part of the requests that fail.
    failing: &'static str,
}

const HEALTHY: Behavior =
    Behavior { weights: WEIGHTS, lists_checksum: true, failure: "", failures: 0, failing: "" };

/// A user of a mock Hub.
struct User {
    here: Workplace,
    endpoint: String,
    hub: Arc<Mutex<Behavior>>,
}

impl User {
    fn of(behavior: Behavior) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let hub = Arc::new(Mutex::new(behavior));
        let shared = hub.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().map(Result::unwrap) {
                let lines = BufReader::new(&stream).lines().map(Result::unwrap);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let (status, body) = respond(&head[0], &mut shared.lock().unwrap());
                let rest = format!("connection: close\r\ncontent-length: {}", body.len());
                write!(&stream, "HTTP/1.1 {status}\r\n{rest}\r\n\r\n{body}").unwrap();
            }
        });
        Self { here: Workplace::new(), endpoint, hub }
    }

    fn add(&self, offline: &str) -> Ran {
        let mut add = self.here.command(["compute", "model", "add", "some/model", "--json"]);
        add.env("HF_ENDPOINT", &self.endpoint).env("HF_HUB_CACHE", self.here.path("hub"));
        add.env("HF_HUB_OFFLINE", offline);
        Ran::of(add)
    }

    /// Writes weights into the cache, as another program does.
    fn cache(&self, weights: &str) {
        self.here.file(format!("{MODEL}/refs/main"), COMMIT);
        self.here.file(format!("{MODEL}/snapshots/{COMMIT}/model.onnx"), weights);
    }
}

/// Returns the status with further headers, and the body.
fn respond(request: &str, hub: &mut Behavior) -> (String, String) {
    if hub.failures > 0 && request.contains(hub.failing) {
        hub.failures -= 1;
        return (hub.failure.to_owned(), String::new());
    }
    let ok = "200 OK".to_owned();
    if request.contains("/api/models/some/model?blobs=true") {
        let mut weights = json!({ "rfilename": "model.onnx" });
        if hub.lists_checksum {
            weights["lfs"] = json!({ "sha256": SHA256 });
        }
        let files = json!([weights, { "rfilename": "tokenizer.json", "size": 2 }]);
        (ok, json!({ "sha": COMMIT, "siblings": files }).to_string())
    } else if request.contains("tokenizer.json") {
        (ok, "{}".to_owned())
    } else if hub.lists_checksum {
        (ok, hub.weights.to_owned())
    } else {
        (format!("{ok}\r\nx-linked-etag: \"{SHA256}\""), hub.weights.to_owned())
    }
}

/// Asserts that a command has stored the true weights and the tokenizer.
#[track_caller]
fn assert_whole(added: &Ran) {
    assert_eq!(added.code, 0, "{added:?}");
    let files = &added.json()[0]["files"];
    assert_eq!(files[0]["digest"], blake3(WEIGHTS));
    assert_eq!(files[1]["name"], "tokenizer");
}

#[test]
fn weights_with_another_checksum_are_not_kept() {
    for (weights, lists_checksum) in [(":1", true), (":1", false), ("<html>", true), ("a", false)] {
        let user = User::of(Behavior { weights, lists_checksum, ..HEALTHY });
        let refused = user.add("");
        assert!(refused.code == 2 && refused.stderr.contains("SHA-256"), "{refused:?}");
        assert!(!user.here.path(format!("{MODEL}/snapshots/{COMMIT}/model.onnx")).exists());
        *user.hub.lock().unwrap() = HEALTHY;
        assert_whole(&user.add(""));
    }
}

#[test]
fn a_cache_of_another_program_is_completed_and_checked() {
    for cached in [WEIGHTS, ":1"] {
        let user = User::of(HEALTHY);
        user.cache(cached);
        assert_whole(&user.add(""));
        let offline = user.add("1");
        assert_whole(&offline);
        assert_eq!(offline.stderr, "");
        // A missing file voids the marker, so the truncated one is found too.
        let folder = user.here.path(format!("{MODEL}/snapshots/{COMMIT}"));
        std::fs::remove_file(folder.join("model.onnx")).unwrap();
        std::fs::write(folder.join("tokenizer.json"), "{").unwrap();
        let again = user.add("");
        assert_whole(&again);
        assert_eq!(again.json()[0]["files"][1]["digest"], blake3("{}"));
    }
}

#[test]
fn cached_weights_work_without_the_hub_with_a_note() {
    let mut user = User::of(HEALTHY);
    user.cache(WEIGHTS);
    user.endpoint = "no address".to_owned();
    for offline in ["1", ""] {
        let added = user.add(offline);
        assert!(added.code == 0 && added.stderr.contains("settings may be missing"), "{added:?}");
    }
}

#[test]
fn a_rate_limit_or_an_outage_of_the_hub_is_waited_for() {
    for (failure, failures, failing, seconds) in [
        ("429 Limited\r\nretry-after: 1", 2, "/api/", 2),
        ("429 Limited\r\nratelimit: \"resolvers\";r=0;t=2", 1, "model.onnx", 3),
        ("503 Unavailable\r\nretry-after: 2", 1, "model.onnx", 2),
        ("502 Bad Gateway", 2, "/api/", 3),
    ] {
        let user = User::of(Behavior { failure, failures, failing, ..HEALTHY });
        let began = Instant::now();
        assert_whole(&user.add(""));
        assert!(began.elapsed() >= Duration::from_secs(seconds), "{failure}");
    }
}

#[test]
fn a_lasting_failure_of_the_hub_ends_the_download() {
    for (failure, requests, reason) in [
        ("503 Unavailable\r\nretry-after: 0", 6, "6 attempts failed"),
        ("429 Limited\r\nratelimit: \"resolvers\";r=0;t=3599", 1, "try again in 3600 s"),
        ("403 Forbidden", 1, "HF_TOKEN"),
    ] {
        let user = User::of(Behavior { failure, failures: 100, failing: "model.onnx", ..HEALTHY });
        let refused = user.add("");
        assert!(refused.code == 2 && refused.stderr.contains(reason), "{refused:?}");
        assert_eq!(100 - user.hub.lock().unwrap().failures, requests, "{failure}");
    }
}
