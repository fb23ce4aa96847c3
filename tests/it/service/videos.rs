//! Videos over HTTP: the node accepts them, converts them later, and goes on after a kill.

use std::io::Write as _;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::access::{bearer, token};
use crate::support::fixtures::ENDLESS;
use crate::support::raw_http::{read_status, send_head};
use crate::support::{Message, TestNode, Workplace, file_of_run, root, wait_until};

/// Twelve seconds with 180 frames, in three segments.
fn lake() -> Vec<u8> {
    std::fs::read(root().join("examples/videos/lake.mp4")).unwrap()
}

/// Sends a video, and returns the path of its status.
#[track_caller]
fn send(node: &TestNode, headers: &[(&str, &str)], query: &str, video: &[u8]) -> String {
    accepted(&node.request(&format!("POST /v1/videos?{query}"), headers, video))
}

#[track_caller]
fn accepted(response: &Message) -> String {
    assert_eq!(response.status(), 202, "{}", response.text());
    let path = response.task_path();
    assert_eq!(response.headers["location"], path);
    path
}

/// Returns the names of the node's directories of videos.
fn stored(here: &Workplace) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(here.path("node-data/state/film-tasks"));
    let paths = entries.into_iter().flatten().map(|entry| entry.unwrap().path());
    paths.filter(|path| !path.ends_with("staged")).collect()
}

/// Returns the files of the segments of the only video.
fn files_of_segments(here: &Workplace) -> Vec<PathBuf> {
    let entries = |path: PathBuf| std::fs::read_dir(path).into_iter().flatten().flatten();
    let below = entries(stored(here)[0].join("parts"));
    below.flat_map(|entry| entries(entry.path())).map(|file| file.path()).collect()
}

/// Returns the number of finished segments that are not concatenated.
fn finished(here: &Workplace) -> usize {
    let files = files_of_segments(here);
    files.iter().filter(|file| file.extension().is_some_and(|it| it == "done")).count()
}

#[test]
fn a_sent_video_becomes_the_same_as_by_command() {
    let node = TestNode::start();
    node.here.file("lake.mp4", lake());
    let path = send(&node, &[], "to=webm+96+to%3D5s", &lake());
    let status = node.finished_task(&[], &path);
    assert_eq!((&status["state"], &status["frames"]), (&"done".into(), &75.into()), "{status}");
    let output = status["output"].as_str().unwrap();
    let video = node.get(output);
    assert_eq!((video.status(), &*video.headers["content-type"]), (200, "video/webm"));
    assert_eq!(status["output_bytes"], video.body.len());
    let part = node.request(&format!("GET {output}"), &[("range", "bytes=100-")], b"");
    assert_eq!((part.status(), &*part.body), (206, &video.body[100..]));
    assert_eq!(node.metric("node_video_frames_total"), 75.0);

    let convert = ["compute", "convert", "lake.mp4", "--to", "webm 96 to=5s", "--proof"];
    node.here.node(convert).output();
    let by_command = |name: &str| std::fs::read(node.here.path(name)).unwrap();
    assert!(video.body == by_command("lake.webm"), "the video differs");
    let proof = node.get(status["proof"].as_str().unwrap());
    assert!(proof.body == by_command("lake.webm.proof"), "the proof differs");

    let list = node.get("/v1/videos").json();
    assert_eq!(list, json!({ "videos": [status] }));
    assert_eq!(node.request(&format!("DELETE {path}"), &[], b"").status(), 204);
    node.get(&path).is_error(404, "no_such_film");
    assert_eq!(stored(&node.here).len(), 0);
}

/// Starts a node whose only job is busy. Returns the path of the task that occupies it.
fn busy_node(config: &str) -> (TestNode, String) {
    let limits = "[compute]\njobs = 1\ntimeout_ms = '1h'\n[limits]\ngas = '9e18'\n";
    let node = TestNode::with_config(&format!("{limits}{config}"));
    node.add_module("endless", ENDLESS);
    let endless = node.submit(&[], "module=endless", b"");
    wait_until("the only job to be busy", || node.metric("node_guests_running") == 1.0);
    (node, endless)
}

/// Returns what `node list` shows of the videos: id, state and outcome.
fn listed(here: &Workplace) -> Vec<[Value; 3]> {
    let runs = here.run("list --kind video --json").json();
    runs.iter().map(|run| ["task", "state", "outcome"].map(|key| run[key].clone())).collect()
}

#[test]
fn commands_list_cancel_and_retry_a_queued_video() {
    let (node, endless) = busy_node("");
    let here = node.here.clone();
    // Two videos begin, and the third waits for its turn.
    let paths = [0, 1, 2].map(|_| send(&node, &[], "to=jpg+64", &lake()));
    let [first, second, third] = paths.each_ref().map(|path| &path["/v1/videos/".len()..]);
    let entry =
        |id: &str, state: &str, outcome: Option<&str>| [json!(id), json!(state), json!(outcome)];
    wait_until("two videos to begin", || node.get(&paths[1]).json()["state"] == "running");
    let running = [second, first].map(|id| entry(id, "running", None));
    assert_eq!(listed(&here), [&[entry(third, "waiting", None)], &running[..]].concat());
    let list = here.run("list").output();
    assert!(list.contains(&format!("{}  video         waiting", &third[..12])), "{list}");
    assert_eq!(
        node.get("/v1/runs?kind=slice").json()["runs"].as_array().unwrap().len(),
        1,
        "only the slice"
    );

    for id in [third, first] {
        let ran = here.run(&format!("cancel unknown {}", &id[..12]));
        assert!(ran.stdout.contains("cancelled") && ran.stderr.contains("`unknown`"), "{ran:?}");
        assert_eq!(ran.code, 2);
        assert_eq!(node.get(&format!("/v1/videos/{id}")).json()["error"]["code"], "cancelled");
    }
    assert!(here.run(&format!("logs {first}")).output().contains("cancelled by its client"));
    node.get(&format!("/v1/runs/{first}/output")).is_error(409, "not_done");
    node.post(&format!("/v1/runs/{second}/retry"), b"").is_error(409, "not_ended");
    node.post(&format!("/v1/runs/{first}/retry?gas=1G"), b"").is_error(422, "malformed");

    // Without a running node, the commands open the queue themselves.
    node.post(&format!("{endless}/cancel"), b"");
    node.finished_task(&[], &paths[1]);
    drop(node);
    here.run(&format!("retry {first}")).output();
    let again = listed(&here)[0][0].as_str().unwrap().to_owned();
    let cancelled = |id| entry(id, "failed", Some("cancelled"));
    let done = entry(second, "done", Some("done"));
    assert_eq!(
        listed(&here),
        [entry(&again, "waiting", None), cancelled(third), done, cancelled(first)]
    );

    let node = TestNode::start_in(&here);
    assert_eq!(node.finished_task(&[], &format!("/v1/videos/{again}"))["state"], "done");
    for file in ["output", "proof"] {
        assert_eq!(node.get(&format!("/v1/runs/{again}/{file}")).status(), 200, "{file}");
    }
    let output = |id: &str| node.get(&format!("/v1/runs/{id}/output")).body;
    assert!(output(&again) == output(second));
    assert!(node.get(&format!("/runs/{again}")).text().contains("Save the output"));
    node.post(&format!("/v1/runs/{again}/retry"), b"").is_error(410, "input_gone");
}

#[test]
fn the_pages_of_the_list_have_each_video_and_run_once() {
    let node = TestNode::start();
    for number in 0..3_u8 {
        node.finished_task(&[], &send(&node, &[], "to=webm", &[number]));
        node.post("/v1/slices?workload=transcode", &[number]);
    }
    let all = node.get("/v1/runs").json()["runs"].as_array().unwrap().clone();
    // Each video has the run that has failed to split it.
    let kinds: Vec<&Value> = all.iter().map(|run| &run["kind"]).collect();
    assert_eq!(kinds, ["slice", "slice", "video"].repeat(3));
    let mut paged = Vec::new();
    let mut page = node.get("/v1/runs?max=2").json();
    loop {
        paged.extend(page["runs"].as_array().unwrap().clone());
        let Some(next) = page["next"].as_str() else { break };
        page = node.get(&format!("/v1/runs?max=2&after={next}")).json();
    }
    assert_eq!(paged, all);
    for query in ["kind=film", "after=1-2"] {
        node.get(&format!("/v1/runs?{query}")).is_error(422, "malformed");
    }
}

#[test]
fn deleting_an_unfinished_video_evicts_no_other() {
    let (node, _) = busy_node("[videos]\nfinished_max = 1\n");
    let kept = send(&node, &[], "to=webm", &lake());
    node.post(&format!("{}/cancel", kept.replace("videos", "runs")), b"");
    let path = send(&node, &[], "to=webm", &lake());
    assert_eq!(node.request(&format!("DELETE {path}"), &[], b"").status(), 204);
    assert_eq!((node.get(&kept).status(), stored(&node.here).len()), (200, 1));
}

#[test]
fn a_killed_node_resumes_with_its_finished_segments() {
    const FRAMES_OF_SEGMENT: usize = 60;
    let node = TestNode::with_config("[compute]\njobs = 1\n");
    let here = node.here.clone();
    // This speed takes seconds for each segment.
    let path = send(&node, &[], "to=webm+speed%3D2+audio%3Dno", &lake());
    wait_until("the first segment", || finished(&here) > 0);
    drop(node);
    let kept = finished(&here);
    assert!(kept < 3, "the video was converted before the node was killed");
    let node = TestNode::start_in(&here);
    let status = node.finished_task(&[], &path);
    assert_eq!((&status["state"], &status["frames"]), (&"done".into(), &180.into()), "{status}");
    assert_eq!(node.count("node_video_frames_total") as usize, 180 - kept * FRAMES_OF_SEGMENT);
    assert!(!stored(&here)[0].join("parts").exists(), "the segments are left");
    let node = node.restart();
    assert_eq!(node.get(&path).json(), status);
}

#[test]
fn a_node_killed_while_concatenating_reuses_the_segments() {
    let node = TestNode::with_config("[compute]\njobs = 1\n");
    let here = node.here.clone();
    node.add_module("endless", ENDLESS);
    let path = send(&node, &[], "to=webm+speed%3D2+audio%3Dno", &lake());
    wait_until("the first segment", || finished(&here) > 0);
    // The last job of the video waits behind this one.
    let _endless = send_head(node.address, "POST /v1/slices?module=endless", &[], 0);
    let is_concatenated = || files_of_segments(&here).iter().any(|file| file.ends_with("joined"));
    wait_until("the segments to be concatenated", || is_concatenated() && finished(&here) == 0);
    drop(node);
    let node = TestNode::start_in(&here);
    let status = node.finished_task(&[], &path);
    assert_eq!((&status["state"], &status["frames"]), (&"done".into(), &180.into()), "{status}");
    assert_eq!(node.count("node_video_frames_total"), 0, "segments were converted again");
}

#[test]
fn the_segments_of_a_video_count_for_its_sender() {
    let bytes = lake().len();
    let limits = format!("[compute]\njobs = 1\n[videos]\nbytes_max = {}\n", 2 * bytes);
    let node = TestNode::with_config(&limits);
    let path = send(&node, &[], "to=webm+speed%3D2+audio%3Dno", &lake());
    wait_until("the first segment", || finished(&node.here) > 0);
    assert!(node.metric("node_videos_bytes") > bytes as f64);
    let full = node.request("POST /v1/videos?to=webm", &[], &lake());
    full.is_error(429, "queue_full");
    assert_eq!(node.request(&format!("DELETE {path}"), &[], b"").status(), 204);
    assert_eq!(node.metric("node_videos_bytes"), 0.0);
    send(&node, &[], "to=jpg+64", &lake());
}

#[test]
fn a_video_that_becomes_too_large_is_given_up() {
    let node = TestNode::with_config("[videos]\nfinished_bytes_max = 10000\n");
    let path = send(&node, &[], "to=webm+96+speed%3D8", &lake());
    let status = node.finished_task(&[], &path);
    assert_eq!(status["error"]["code"], "film_too_large", "{status}");
    assert!(!stored(&node.here)[0].join("video").exists(), "the new video is left");
}

#[test]
fn invalid_videos_and_options_are_refused_or_fail() {
    let node = TestNode::start();
    let long = "w".repeat(501);
    for (query, body, expected) in [
        ("to=webm", &b""[..], "the video is missing"),
        ("", b"video", "`to` is missing"),
        ("to=+", b"video", "`to` is empty"),
        (&*format!("to={long}"), b"video", "`to` has 501 bytes"),
        ("to=webm&size=720", b"video", "size"),
        ("to=avi", b"video", "unknown format `avi`; the formats are webm and mp4"),
        ("to=webm+from%3Dnow", b"video", "from takes a time"),
        ("to=mp4+bitrate%3D5", b"video", "bitrate takes 10k to 500M"),
        ("to=png+quality%3D50", b"video", "`quality` does not apply to png"),
    ] {
        let refused = node.post(&format!("/v1/videos?{query}"), body);
        refused.is_error(422, "malformed");
        assert!(refused.text().contains(expected), "{query}: {}", refused.text());
    }
    for query in ["max=0", "max=1001", "first=1"] {
        node.get(&format!("/v1/videos?{query}")).is_error(422, "malformed");
    }
    let mut truncated = send_head(node.address, "POST /v1/videos?to=webm", &[], 1_000_000);
    truncated.write_all(&[0; 600_000]).unwrap();
    drop(truncated);
    wait_until("its share to be free", || node.metric("node_videos_bytes") == 0.0);
    assert_eq!(stored(&node.here).len(), 0);
    assert_eq!(node.get("/v1/videos").json()["videos"], Value::Array(Vec::new()));

    for (to, video, expected) in [
        ("webm", b"<!doctype html>".to_vec(), "unknown video format"),
        ("webm+from%3D1h", lake(), "write a smaller `from`"),
    ] {
        let path = send(&node, &[], &format!("to={to}"), &video);
        let status = node.finished_task(&[], &path);
        let message = status["error"]["message"].as_str().unwrap_or_default();
        assert!(message.contains(expected), "{to}: {status}");
        node.get(&file_of_run(&path, "output")).is_error(409, "not_done");
    }
    for id in ["0".repeat(32), "x".to_owned(), "..%2f..".to_owned()] {
        node.get(&format!("/v1/videos/{id}")).is_error(404, "no_such_film");
        node.request(&format!("DELETE /v1/videos/{id}"), &[], b"").is_error(404, "no_such_film");
    }
}

#[test]
fn a_form_has_the_options_before_the_video() {
    let node = TestNode::start();
    let form = |parts: &[(&str, &[u8])]| {
        let mut body = Vec::new();
        for (name, content) in parts {
            let head = format!("--b\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n");
            body.extend([head.as_bytes(), content, b"\r\n"].concat());
        }
        body.extend(b"--b--\r\n");
        let headers = [("content-type", "multipart/form-data; boundary=b")];
        node.request("POST /v1/videos", &headers, &body)
    };
    let status = node.get(&accepted(&form(&[("to", b"jpg 64 at=3s"), ("video", &lake())]))).json();
    let expected = (&"jpg 64 at=3s".into(), &lake().len().into());
    assert_eq!((&status["to"], &status["source_bytes"]), expected);
    let (to, video) = (("to", &b"webm"[..]), ("video", &b"video"[..]));
    for parts in
        [&[video, to][..], &[to, video, to], &[to, to, video], &[to], &[("slice", b"video")]]
    {
        form(parts).is_error(422, "malformed");
    }
}

#[test]
fn each_token_has_its_own_videos_and_a_share() {
    let [alice, bob, carol] = [("alice", "run metrics"), ("bob", "run"), ("carol", "price")]
        .map(|(name, it)| token(name, it));
    let limits = "[videos]\nentries_max = 10\nbytes_max = 1000000\nfinished_max = 2\n";
    let node = TestNode::with_config(&format!("{limits}{}\n{}\n{}", alice.1, bob.1, carol.1));
    let [alice, bob, carol] = [alice, bob, carol].map(|(secret, _)| bearer(&secret));
    let [alice, bob, carol] = [&alice, &bob, &carol].map(|it| [("authorization", &**it)]);
    // These videos fail at once. They are kept as others are.
    let convert = |headers: &[(&str, &str)]| {
        let path = send(&node, headers, "to=webm", b"no video");
        node.finished_task(headers, &path);
        path
    };
    let paths = [0, 1].map(|_| convert(&alice));
    let files = ["output", "proof"].map(|file| file_of_run(&paths[0], file));
    for path in files.iter().chain(&paths[..1]) {
        let line = format!("GET {path}");
        assert_eq!(node.request(&line, &bob, b"").status(), 404, "{path}");
        node.request(&line, &carol, b"").is_error(403, "forbidden");
    }
    node.request(&format!("DELETE {}", paths[0]), &bob, b"").is_error(404, "no_such_film");
    assert_eq!(node.request("GET /v1/videos", &bob, b"").json()["videos"], Value::Array(vec![]));
    let page = node.request("GET /v1/videos?max=1", &alice, b"").json();
    let next = page["next"].as_str().unwrap();
    assert!(paths[1].ends_with(next), "the newest is first: {page}");
    let rest = node.request(&format!("GET /v1/videos?after={next}"), &alice, b"").json();
    assert_eq!((&rest["videos"][0]["status"], &rest["next"]), (&(&*paths[0]).into(), &Value::Null));

    // The token with the most videos loses one.
    convert(&bob);
    wait_until("alice to lose her oldest video", || {
        node.request(&format!("GET {}", paths[0]), &alice, b"").status() == 404
    });
    assert_eq!(node.request(&format!("GET {}", paths[1]), &alice, b"").status(), 200);

    let long = node.request("POST /v1/videos?to=webm", &alice, &vec![0; 900_001]);
    long.is_error(413, "too_large");
    assert!(long.text().contains("`videos.bytes_max`"), "{}", long.text());
    let mut waits = send_head(node.address, "POST /v1/videos?to=webm", &alice, 800_000);
    wait_until("the space to be reserved", || {
        node.series(&alice, "node_videos_bytes") == Some(800_000.0)
    });
    let full = node.request("POST /v1/videos?to=webm", &alice, &vec![0; 150_000]);
    full.is_error(429, "queue_full");
    assert!(full.headers.contains_key("retry-after") && full.text().contains("`videos.bytes_max`"));
    let other = node.request("POST /v1/videos?to=webm", &bob, &vec![0; 150_000]);
    assert_eq!(other.status(), 202, "{}", other.text());
    waits.write_all(&vec![0; 800_000]).unwrap();
    assert_eq!(read_status(&mut waits), 202);
}
