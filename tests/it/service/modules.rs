//! Module upload over HTTP.

use compute_sandbox::FILE_BYTES_MAX;

use crate::support::fixtures::ECHO;
use crate::support::{TestNode, blake3};

const REFUSED: &str =
    r#"(module (import "env" "exit" (func)) (func (export "run") (result f32) (f32.const 0)))"#;

#[test]
fn a_module_is_stored_shown_and_removed() {
    let node = TestNode::start();
    let wasm = wat::parse_str(ECHO).unwrap();
    let added = node.post("/v1/modules?name=echo", &wasm);
    assert_eq!(added.status(), 201);
    let digest = blake3(&wasm);
    assert_eq!(added.headers["location"], format!("/v1/modules/{digest}"));
    assert_eq!(
        (&added.json()["digest"], &added.json()["new"]),
        (&digest.as_str().into(), &true.into())
    );
    // The same module again, as text.
    let again = node.request(
        "POST /v1/modules",
        &[("content-type", "text/plain; charset=utf-8")],
        ECHO.as_bytes(),
    );
    assert_eq!((again.status(), &again.json()["new"]), (200, &false.into()));

    for key in [&*digest, "echo"] {
        let shown = node.get(&format!("/v1/modules/{key}")).json();
        assert_eq!(
            (&shown["names"], &shown["bytes"]),
            (&serde_json::json!(["echo"]), &wasm.len().into())
        );
    }
    assert_eq!(node.get("/v1/modules").json()["modules"].as_array().unwrap().len(), 1);
    let bytes = node.request("GET /v1/modules/echo", &[("accept", "application/wasm")], b"");
    assert_eq!((&*bytes.headers["content-type"], bytes.body), ("application/wasm", wasm));

    let removed = node.request(&format!("DELETE /v1/modules/{digest}"), &[], b"").json();
    assert_eq!(removed["module_removed"], true);
    for line in ["GET /v1/modules/echo", "DELETE /v1/modules/echo", "GET /v1/modules/0"] {
        assert_eq!(
            node.request(line, &[], b"").status_and_code(),
            (404, "no_such_module".to_owned()),
            "{line}"
        );
    }
}

#[test]
fn the_list_of_modules_has_pages() {
    let node = TestNode::start();
    let mut added: Vec<String> = (0..5)
        .map(|number| {
            let module = ECHO.replace("i32.const 7", &format!("i32.const {}", 10 + number));
            node.post("/v1/modules", module.as_bytes()).json()["digest"]
                .as_str()
                .unwrap()
                .to_owned()
        })
        .collect();
    let (mut seen, mut path) = (Vec::new(), "/v1/modules?limit=2".to_owned());
    loop {
        let page = node.get(&path).json();
        let modules = page["modules"].as_array().unwrap();
        assert!(modules.len() <= 2);
        seen.extend(modules.iter().map(|module| module["digest"].as_str().unwrap().to_owned()));
        let Some(next) = page["next"].as_str() else { break };
        path = format!("/v1/modules?limit=2&after={next}");
    }
    added.sort_unstable();
    assert_eq!(seen, added);
    for wrong in ["limit=0", "limit=1001", "limit=x", "after=x", "before=x"] {
        assert_eq!(
            node.get(&format!("/v1/modules?{wrong}")).status_and_code(),
            (422, "malformed".to_owned()),
            "{wrong}"
        );
    }
}

#[test]
fn the_http_refusal_equals_that_of_the_command_line() {
    let node = TestNode::start();
    node.here.file("refused.wat", REFUSED);
    let refused = node.post("/v1/modules", REFUSED.as_bytes());
    let printed = node.here.run("compute module check refused.wat --json").stdout;
    let printed: serde_json::Value = serde_json::from_str(&printed).unwrap();
    let rules = printed["refusals"].as_array().unwrap();
    assert!(rules.len() > 1, "{printed}");
    refused.is_error(422, rules[0]["code"].as_str().unwrap());
    let problem = refused.json();
    assert_eq!(&problem["report"]["refusals"], &printed["refusals"]);
    assert_eq!(refused.headers["content-type"], "application/problem+json");
    assert!(problem["detail"].as_str().unwrap().contains(rules[0]["message"].as_str().unwrap()));
    assert_eq!(node.get("/v1/modules").json()["modules"].as_array().unwrap().len(), 0);
}

#[test]
fn invalid_module_requests_are_named() {
    let node = TestNode::start();
    node.post("/v1/modules", b"(module").is_error(422, "not_a_module");
    node.post("/v1/modules?name=Upper", b"(module)").is_error(422, "malformed");
    node.post("/v1/modules?nmae=x", b"(module)").is_error(422, "malformed");
    let json = node.request("POST /v1/modules", &[("content-type", "application/json")], b"{}");
    json.is_error(415, "unsupported_media_type");
    // curl calls all data a form, and sends files by PUT.
    let form = [("content-type", "application/x-www-form-urlencoded")];
    let module = b"(module (memory (export \"memory\") 1) (func (export \"run\") (result i32) \
        i32.const 0))";
    assert_eq!(node.request("PUT /v1/modules", &form, module).status(), 201);
    let large = vec![0; FILE_BYTES_MAX as usize + 1];
    node.post("/v1/modules", &large).is_error(413, "too_large");
    let html = node.request("GET /v1/modules/echo", &[("accept", "text/html")], b"");
    html.is_error(406, "not_acceptable");
}

#[test]
fn a_full_module_store_refuses_and_removes_nothing() {
    let node = TestNode::with_config("[modules]\nmodules_max = 1\n");
    node.add_module("echo", ECHO);
    let more = ECHO.replace("i32.const 7", "i32.const 8");
    node.post("/v1/modules?name=more", more.as_bytes()).is_error(507, "module_quota");
    assert_eq!(node.get("/v1/modules/echo").status(), 200);
}
