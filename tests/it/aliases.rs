//! Released names that stay as aliases of the standard ones (docs/aliases.md).

use std::time::UNIX_EPOCH;

use compute_host::job::Workload;
use data_encoding::BASE64URL_NOPAD;
use serde_json::Value;

use crate::image::bmp;
use crate::support::{TestNode, Workplace};

#[test]
fn a_workload_and_its_alias_are_one_module() {
    let node = TestNode::start();
    node.here.file("a.bmp", bmp(8, 8));
    let hashes = ["image", "media"].map(|name| {
        node.here.run(&format!("compute run --workload {name} --arg png a.bmp")).output()
    });
    assert_eq!(hashes[0], hashes[1]);
    let digest = |name: &str| Workload::named(name).unwrap().digest();
    for (name, alias) in [("image", "media"), ("audio", "sound"), ("mux", "film")] {
        assert_eq!(digest(name), digest(alias));
    }
    let task = node.submit(&[], "workload=media&arg=png", &bmp(8, 8));
    assert_eq!(node.finished_task(&[], &task)["workload"], "media");
    assert_eq!(node.get("/v1/slices").json()["runs"][0]["module"], "media");

    let converted = node.here.run("compute convert a.bmp --to png --json").json().remove(0);
    assert_eq!(converted["images"][0]["file"], "a.png");
    assert_eq!(converted["pictures"], converted["images"]);
}

#[test]
fn the_routes_of_videos_answer_at_their_released_paths() {
    let node = TestNode::with_config("[films]\nbytes_max = 1000");
    node.post("/v1/films?to=webm", &[0; 2_000]).is_error(413, "too_large");
    let accepted = node.post("/v1/films?to=webm", b"no video");
    let id = accepted.json()["film"].as_str().unwrap().to_owned();
    assert_eq!(accepted.headers["location"], format!("/v1/films/{id}"));
    let path = format!("/v1/films/{id}");
    assert_eq!(node.finished_task(&[], &path)["status"], path);
    assert_eq!(node.get(&format!("/v1/videos/{id}")).json()["video"], id);
    assert_eq!(node.get("/v1/films").json()["films"][0]["film"], id);
    for file in ["output", "proof"] {
        node.get(&format!("{path}/{file}")).is_error(409, "not_done");
    }
    assert_eq!(node.request(&format!("DELETE {path}"), &[], b"").status(), 204);
    assert_eq!(node.metric("node_film_frames_total"), 0.0);
}

#[test]
fn again_retries_a_task() {
    let node = TestNode::start();
    let task = node.submit(&[], "workload=transcode&gas=10", &[7; 100_000]);
    node.finished_task(&[], &task);
    let id = &task["/v1/slices/".len()..];
    assert_eq!(node.post(&format!("{task}/again"), b"").status(), 202);
    assert_eq!(node.post(&format!("/v1/runs/{id}/again"), b"").status(), 200);
    assert!(node.here.run(&format!("compute again {id}")).output().contains("transcode"));
}

#[test]
fn the_files_of_a_run_are_at_their_released_paths() {
    let node = TestNode::start();
    let task = node.submit(&[], "workload=image&arg=png", b"no image");
    let status = node.finished_task(&[], &task);
    let run = task.replace("/v1/slices/", "/v1/runs/");
    for (file, code) in [("output", 200), ("log", 200), ("input", 410)] {
        let [old, new] = [&task, &run].map(|path| node.get(&format!("{path}/{file}")));
        assert_eq!((old.status(), &old.body), (code, &new.body), "{file}");
    }
    let binary = [("accept", "application/vnd.compute-host.proof")];
    let proof = node.request(&format!("GET {}", status["proof"].as_str().unwrap()), &binary, b"");
    assert_eq!(node.get(&format!("{run}/proof")).body, proof.body);
    assert_eq!(node.get("/v1/slices?max=1").json(), node.get("/v1/runs?max=1").json());
    let metrics = node.get("/metrics").text();
    assert!(metrics.contains(r#"route="/v1/slices/{task}/log""#), "{metrics}");
}

#[test]
fn rights_are_permissions() {
    let token = Workplace::new().run("token new a --right run --json").json().remove(0);
    assert_eq!(token["rights"][0], "run");
    assert_eq!(token["permissions"], token["rights"]);
    let config = format!("[tokens.a]\nhash = {}\nrights = ['run']", token["hash"]);
    let bearer = format!("Bearer {}", token["secret"].as_str().unwrap());
    let node = TestNode::with_config(&config);
    assert_eq!(node.request("GET /v1/slices", &[("authorization", &bearer)], b"").status(), 200);
}

#[test]
fn an_invitation_expires_after_a_time_or_after_days() {
    let here = Workplace::new();
    here.run("cluster init lab --server nats://127.0.0.1:4222").output();
    let hours_left = |options: &str| {
        here.run(&format!("cluster invite lab anna {options}")).output();
        let access = std::fs::read(here.path("lab/anna.access")).unwrap();
        let access: Value = serde_json::from_slice(&access).unwrap();
        let claims = access["login"]["jwt"].as_str().unwrap().split('.').nth(1).unwrap();
        let claims = BASE64URL_NOPAD.decode(claims.as_bytes()).unwrap();
        let claims: Value = serde_json::from_slice(&claims).unwrap();
        let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
        (claims["exp"].as_u64().unwrap() - now).div_ceil(3600)
    };
    assert_eq!(["", "--expires 12h", "--days 2"].map(hours_left), [90 * 24, 12, 48]);
    for (options, message) in [
        ("--expires 0s", "from 1s to 3650d"),
        ("--expires 3651d", "from 1s to 3650d"),
        ("--expires 1d --days 1", "cannot be used with"),
    ] {
        here.run(&format!("cluster invite lab anna {options}")).is_error(message);
    }
}
