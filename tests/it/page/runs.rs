//! Runs are found by their file names, arguments and proof ids, and by an admin.

use super::markup::unescape;
use super::permissions::{get_as, page_as, request_as, tokens};
use super::run_slice;
use crate::support::{TestNode, Workplace};

#[test]
fn a_run_is_found_by_file_name_arguments_and_proof_id() {
    let here = Workplace::new();
    here.file("in/March.csv", "3");
    here.file("in/april.csv", "4");
    here.run("run --workload transcode in").output();
    let node = TestNode::start_in(&here);
    let task = node.submit(&[], "workload=transcode&file_name=may.csv", b"5");
    node.finished_task(&[], &task);
    let query = "workload=transcode&arg=by&arg=region";
    let named = run_slice(&node, &[], &format!("{query}&id=one&file_name=june.csv"), b"6");
    let node = node.restart();
    let claim = named["claim"].as_str().unwrap();
    for (filter, text, name) in [
        ("search", "marcH", "March.csv"),
        ("search", "may", "may.csv"),
        ("search", "region", "june.csv"),
        ("id", claim, "june.csv"),
        ("id", &claim[..8], "june.csv"),
    ] {
        let found = here.run(&format!("list --json --{filter} {text}")).json();
        assert_eq!(found.iter().map(|run| &run["file_name"]).collect::<Vec<_>>(), [name]);
        let page = node.get(&format!("/runs?{filter}={text}")).text();
        assert!(page.contains(name) && !page.contains("april"), "{text}");
    }
    assert!(node.get(&format!("/runs/{claim}")).text().contains("<code>region</code>"));
    let unnamed = run_slice(&TestNode::start(), &[], &format!("{query}&id=one"), b"6");
    assert_eq!(unnamed["claim"], claim);
    assert_eq!(here.run(&format!("logs {claim}")).code, 0);
    let long = format!("/v1/slices?{query}&file_name={}", "a".repeat(256));
    node.post(&long, b"").is_error(422, "malformed");
}

#[test]
fn only_an_admin_lists_and_opens_the_runs_of_others() {
    let run = "\"run\"";
    let node = TestNode::with_config(&tokens(&[("ann", run), ("bob", run), ("me", "\"admin\"")]));
    node.here.file("local.csv", "1");
    node.here.run("run --workload transcode --id local local.csv").output();
    for (number, token) in (0..60).zip(["ann", "bob"].iter().cycle()) {
        let line = format!("POST /v1/slices?workload=transcode&id={token}{number}");
        assert_eq!(request_as(&node, token, &line, b"").status(), 200);
    }
    let links = |token: &str, path: &str| -> Vec<String> {
        let page = page_as(&node, token, path);
        let links = page.elements.iter().filter_map(|element| element.attribute("href"));
        let is_of_list = |link: &&str| link.starts_with("runs/") || link.starts_with("runs?");
        links.filter(is_of_list).map(|link| format!("/{}", unescape(link))).collect()
    };
    let mut all = links("me", "/runs");
    let older = all.pop().unwrap();
    all.extend(links("me", &older));
    assert_eq!(all.len(), 61);
    assert_eq!(all[..2], ["/runs/bob59?token=bob", "/runs/ann58?token=ann"]);
    assert_eq!(links("me", "/runs?token=-"), ["/runs/local?token=-"]);
    assert_eq!([links("me", "/runs?token=ann").len(), links("bob", "/runs").len()], [30; 2]);
    let files = ["/runs/ID/output", "/runs/ID/proof", "/runs/ID/page"];
    for path in ["/runs", "/runs/ID", "/page/run/ID", "/page/output/ID"].iter().chain(&files) {
        for (id, owner) in [("ann0", "ann"), ("local", "-")] {
            let path = format!("{}?token={owner}", path.replace("ID", id));
            let statuses = ["me", "bob"].map(|token| get_as(&node, token, &path).status());
            assert_eq!(statuses, [200, 403], "{path}");
        }
    }
    let pack = |token| request_as(&node, token, "POST /runs/ann0/pack?token=ann", b"").status();
    assert_eq!(["me", "bob"].map(pack), [200, 403]);
}
