//! Another account of the machine, at a node without tokens.

use std::collections::BTreeSet;

use crate::support::node::SERVE;
use crate::support::{TestNode, Workplace, require, root};

/// These tell nothing about the owner's data, or need a peer's signature.
const PUBLIC: [&str; 6] = [
    "/healthz",
    "/readyz",
    "/verify",
    "/v1/openapi.json",
    "/v1/courier/bundles",
    "/v1/courier/peers",
];

fn is_refused(node: &TestNode, line: &str, user: u32) -> bool {
    let request = || {
        // SAFETY: the call has no preconditions. The sockets of this thread then belong to `user`.
        unsafe { libc::setfsuid(user) };
        node.request(&line.replace(['{', '}'], ""), &[], b"")
    };
    let response = std::thread::scope(|scope| scope.spawn(request).join().unwrap());
    response.status() == 403 && response.text().contains("token new")
}

fn api_routes(node: &TestNode) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for (path, methods) in node.get("/v1/openapi.json").json()["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().keys();
        let methods = methods.filter(|it| !["head", "parameters"].contains(&it.as_str()));
        lines.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    lines
}

fn page_routes() -> BTreeSet<String> {
    let files = ["page", "page/navigation", "page/runs", "page/runs/sessions"];
    let read =
        |name| std::fs::read_to_string(root().join(format!("host/app/http/{name}.rs"))).unwrap();
    let source = files.map(read).concat();
    let paths = source.split("\"/").skip(1).map(|rest| rest.split('"').next().unwrap());
    // A hint mentions this route of the API.
    paths.filter(|path| *path != "mcp").map(|path| format!("GET /{path}")).collect()
}

#[test]
fn another_account_gets_no_page_and_no_private_route() {
    if !require("root") {
        return;
    }
    let open = "private = false";
    for (option, setting) in [(None, ""), (Some("--private"), open), (None, open)] {
        let is_private = option.is_some() || setting != open;
        let here = Workplace::new();
        here.config(format!("[serve]\n{setting}\n"));
        let node = TestNode::spawn(&here, here.command(SERVE.into_iter().chain(option)));
        let (api, pages) = (api_routes(&node), page_routes());
        assert!(api.len() > 50 && pages.len() > 30);
        assert!(api.union(&pages).all(|line| !is_refused(&node, line, 0)));
        for line in api.union(&pages) {
            let is_public = PUBLIC.contains(&line.split_once(' ').unwrap().1);
            let expected = !is_public && (is_private || pages.contains(line));
            assert_eq!(is_refused(&node, line, 54_321), expected, "{line}");
        }
    }
}
