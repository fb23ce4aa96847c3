//! The style sheet and the scripts.

use super::{TestNode, page_of};

#[test]
fn style_and_script_are_cached_until_they_change() {
    let node = TestNode::start();
    let page = page_of(&node, &[], "/");
    let addresses = page.elements.iter().filter_map(|element| match &*element.name {
        "script" => element.attribute("src"),
        "link" if element.is("rel", "stylesheet") => element.attribute("href"),
        _ => None,
    });
    for address in addresses {
        let response = node.get(address);
        let (path, digest) = address.split_once('?').unwrap();
        assert_eq!(response.headers["etag"], format!("\"{digest}\""));
        assert_eq!(blake3::hash(&response.body).to_string(), digest);
        assert!(response.headers["cache-control"].contains("immutable"), "{address}");
        assert_eq!(response.headers["x-content-type-options"], "nosniff");
        let kind = if path.ends_with(".css") {
            "text/css; charset=utf-8"
        } else {
            "text/javascript; charset=utf-8"
        };
        assert_eq!(response.headers["content-type"], kind);
        let known =
            |tag: &str| node.request(&format!("GET {address}"), &[("if-none-match", tag)], b"");
        let unchanged = known(&format!("\"other\", W/\"{digest}\""));
        assert_eq!((unchanged.status(), unchanged.body.len()), (304, 0));
        assert_eq!(unchanged.headers["etag"], format!("\"{digest}\""));
        assert_eq!(known("\"other\"").status(), 200);
        for stale in [path.to_owned(), format!("{path}?{}", "0".repeat(64))] {
            assert_eq!(node.get(&stale).headers["cache-control"], "no-cache", "{stale}");
        }
    }
}
