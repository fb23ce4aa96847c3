//! OpenAPI description: compared with the routes here, and with the node's behaviour in
//! `tests/openapi/run.sh`.

use serde_json::Value;

use crate::support::{TestNode, root};

/// Replaces each path parameter by an example.
fn example(path: &str) -> String {
    path.replace("{module}", "none")
        .replace("{model}", "none")
        .replace("{video}", &"0".repeat(32))
        .replace("{task}", &"0".repeat(32))
        .replace("{slice_id}", "none")
}

/// The OpenAPI description, from its golden file.
fn description() -> Value {
    serde_json::from_slice(&std::fs::read(root().join("tests/vectors/openapi.json")).unwrap())
        .unwrap()
}

#[test]
fn the_node_answers_exactly_the_described_requests() {
    let node = TestNode::start();
    let described = node.get("/v1/openapi.json").json();
    assert_eq!(described["info"]["version"], env!("CARGO_PKG_VERSION"));
    for (path, item) in described["paths"].as_object().unwrap() {
        for method in ["get", "post", "delete", "put", "patch"] {
            let response =
                node.request(&format!("{} {}", method.to_uppercase(), example(path)), &[], b"");
            let found = (
                response.status_and_code(),
                item[method]["responses"][response.status().to_string()].is_object(),
            );
            assert_eq!(response.headers["x-content-type-options"], "nosniff");
            let is_route = !matches!(&*response.code(), "not_found" | "method_not_allowed");
            assert_eq!(is_route, item[method].is_object(), "{method} {path}: {response:?}");
            assert!(!is_route || found.1, "{method} {path}: {found:?} is not described");
        }
    }
}

#[test]
fn the_manual_has_the_start_of_each_described_path() {
    let text = std::fs::read_to_string(root().join("docs/service.md")).unwrap();
    for path in description()["paths"].as_object().unwrap().keys() {
        let start = path.split('/').take(3).collect::<Vec<_>>().join("/");
        assert!(text.contains(&format!("`{start}`")), "docs/service.md has no `{start}`");
    }
}

/// Adds each description and summary below `value` to `found`, with its place in the file.
fn collect_texts(value: &Value, place: &str, found: &mut Vec<(String, String)>) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                let place = format!("{place}/{name}");
                match member.as_str().filter(|_| name == "description" || name == "summary") {
                    Some(text) => found.push((place, text.to_owned())),
                    None => collect_texts(member, &place, found),
                }
            }
        }
        Value::Array(items) => {
            for (i, item) in items.iter().enumerate() {
                collect_texts(item, &format!("{place}/{i}"), found);
            }
        }
        _ => {}
    }
}

/// A description is read without the summary above it, so `They.` or `It does.` says nothing.
#[test]
fn each_openapi_description_has_three_words() {
    let mut found = Vec::new();
    collect_texts(&description(), "", &mut found);
    assert!(found.len() >= 200, "only {} descriptions were found", found.len());
    for (place, text) in found {
        assert!(text.split_whitespace().count() >= 3, "{place}: {text:?} does not stand alone");
    }
}
