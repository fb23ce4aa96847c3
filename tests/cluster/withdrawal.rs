//! False results that the node has stored already.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use crate::fake::FakeMember;
use crate::server::{Member, NatsServer, serve, status, wait_for_members};
use crate::support::{TestNode, Workplace, blake3};

fn is_true(node: &TestNode, slice: &str, options: &str) -> bool {
    let ran = node.post(&format!("/v1/slices?workload=transcode&{options}"), slice.as_bytes());
    assert_eq!(ran.status(), 200, "{}", ran.text());
    ran.json()["proof"] == blake3(slice)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_way_to_an_expulsion_withdraws_unchecked_results() {
    let Some(server) = NatsServer::start() else { return };
    let _honest = Member::of("anna", &server);
    let liar = FakeMember::join(&server, "mallory").await;
    let key = liar.key.public().to_string();
    let lies = tokio::spawn(liar.lie());
    let ways: [fn(TestNode, &str) -> TestNode; 6] = [
        |node, _| after(node.here.run("cluster expel mallory").output().lines().count() == 2, node),
        |node, _| after(is_true(&node, "one", "here=true&no_cache=true"), node),
        |node, _| after(is_true(&node, "one", "owners=anna&no_cache=true"), node),
        |node, _| after(is_true(&node, "true", "owners=mallory&no_cache=true"), node),
        |node, _| after(is_true(&node, "new", "owners=mallory&audit_one_in=1"), node),
        |node, url| {
            // A crash has interrupted the expulsion.
            let here = node.here.clone();
            assert_eq!(node.stop(), 0);
            let reason = here.file("node-data/state/expelled/mallory/reason", "");
            fs::set_permissions(reason, Permissions::from_mode(0o600)).unwrap();
            serve(&here, url)
        },
    ];
    tokio::task::block_in_place(|| {
        for expel in ways {
            let here = Workplace::new();
            here.config("[cluster]\naudit_one_in = 0\n");
            let node = serve(&here, &server.url());
            wait_for_members(&node, 2);
            assert!(["one", "two"].iter().all(|slice| !is_true(&node, slice, "owners=mallory")));
            assert!(["true", "other"].iter().all(|slice| is_true(&node, slice, "owners=anna")));
            assert!(is_true(&node, "audited", "owners=anna&audit_one_in=1"));
            let node = expel(node, &server.url());
            let expelled = status(&node)["expelled"].clone();
            assert_eq!(Vec::from_iter(expelled.as_object().unwrap().keys()), ["mallory"]);
            assert!(here.run("list --failed").stdout.contains("withdrawn"));

            here.run("cluster readmit mallory").output();
            assert!(["one", "two"].iter().all(|slice| is_true(&node, slice, "here=true")));
            let withdrawn = here.run("cluster withdrawn --json").json();
            assert_eq!(withdrawn.len(), 2);
            let evidence = withdrawn[0]["file"].as_str().unwrap();
            assert!(here.run(&format!("proof show --json {evidence}")).output().contains(&key));
            let of_anna = here.run("cluster expel anna").output();
            assert!(of_anna.lines().count() > 0);
            let audited = node.post("/v1/slices?workload=transcode", b"audited").json();
            assert!(!of_anna.contains(audited["slice_id"].as_str().unwrap()));
        }
    });
    lies.abort();
}

#[track_caller]
fn after(is_as_expected: bool, node: TestNode) -> TestNode {
    assert!(is_as_expected);
    node
}
