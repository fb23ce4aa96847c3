//! `Location` and `Link`: absolute paths for a direct request, and relative ones behind a proxy.

use super::access::{bearer, token};
use crate::support::fixtures::ECHO;
use crate::support::node::SERVE;
use crate::support::{TestNode, Workplace};

#[test]
fn links_are_relative_only_behind_a_proxy() {
    let (secret, config) = token("client", "run upload");
    let authorization = bearer(&secret);
    for (option, header, is_relative) in [
        (None, None, false),
        (None, Some(("x-forwarded-for", "192.0.2.1")), true),
        (Some("--behind-proxy"), None, true),
    ] {
        let here = Workplace::new();
        here.config(&config);
        let node = TestNode::spawn(&here, here.command(SERVE.into_iter().chain(option)));
        let headers: Vec<_> =
            header.into_iter().chain([("authorization", &*authorization)]).collect();
        // Returns the absolute path in a header. `root` leads from the request's path to `/`.
        let link = |path: &str, more: &[(&str, &str)], name: &str, root: &str| {
            let headers = [&headers[..], more].concat();
            let response = node.request(&format!("POST {path}"), &headers, ECHO.as_bytes());
            let link = response.headers[name].trim_start_matches('<').split('>').next().unwrap();
            let link = link.strip_prefix(if is_relative { root } else { "" }).unwrap();
            assert!(link.starts_with("/v1/"), "{path}: {response:?}");
            link.to_owned()
        };
        let slices = "/v1/slices?workload=transcode";
        let task =
            link(&format!("{slices}&gas=1"), &[("prefer", "respond-async")], "location", "..");
        node.finished_task(&headers, &task);
        for path in [
            link(&format!("{task}/retry"), &[], "location", "../../.."),
            link(slices, &[("accept", "application/octet-stream")], "link", ".."),
            link("/v1/modules", &[], "location", ".."),
            link("/v1/videos?to=webm", &[], "location", ".."),
        ] {
            assert_eq!(node.request(&format!("GET {path}"), &headers, b"").status(), 200, "{path}");
        }
    }
}
