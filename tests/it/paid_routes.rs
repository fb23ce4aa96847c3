//! Every route that runs a guest is paid for, and the OpenAI routes say how much.

use serde_json::{Value, json};

use crate::models::alphabet;
use crate::support::fixtures::{COPY, FAILING};
use crate::support::{Message, TestNode, Workplace, root};

const FORM: &str = "--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\nlisten\r\n\
    --b\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\naudio\r\n--b--\r\n";

struct Shop {
    node: TestNode,
    bearer: String,
}

impl Shop {
    fn new(here: &Workplace) -> Self {
        here.config("[market]\nunit = 'EUR'\nprices.default = { run = '1' }\n");
        let secret = here.run("token new shop --permission run --account shop --save").stdout;
        Self { node: TestNode::start_in(here), bearer: format!("Bearer {}", secret.trim()) }
    }

    fn owner(&self, line: &str) {
        let ran = self.node.here.run(line);
        assert_eq!(ran.code, 0, "{ran:?}");
    }

    fn send(&self, line: &str, body: &[u8]) -> Message {
        let mut headers = vec![("authorization", &*self.bearer)];
        if body == FORM.as_bytes() {
            headers.push(("content-type", "multipart/form-data; boundary=b"));
        }
        self.node.request(line, &headers, body)
    }
}

/// Stores a model without files under the name of its task. `model add` would run it.
fn empty_model(here: &Workplace, task: &str) {
    let record = json!({
        "version": 1, "name": task, "workload": "language", "task": task, "added_unix_ms": 0,
        "files": [],
    });
    let path = here.file(format!("node-data/state/models/names/{task}.json"), record.to_string());
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o600);
    std::fs::set_permissions(path, private).unwrap();
}

/// Returns the target and the body of a request that would run something.
fn work_for(path: &str, failed_task: &str) -> (String, Vec<u8>) {
    let text = |field: &str, value: Value| {
        json!({ "model": "write", field: value, "stream": field == "prompt" }).to_string().into()
    };
    let (query, body) = match path {
        "/v1/slices" => ("?module=copy", b"data".into()),
        "/v1/splits" => ("?module=copy&split_bytes=16&records=lines", b"data".into()),
        "/handlers/copy" | "/v1/slices/{task}/retry" | "/v1/runs/{id}/retry" => ("", Vec::new()),
        "/v1/videos" => {
            ("?to=webm", std::fs::read(root().join("examples/videos/lake.mp4")).unwrap())
        }
        "/v1/chat/completions" => {
            ("", text("messages", json!([{ "role": "user", "content": "a" }])))
        }
        "/v1/messages" => {
            let messages = [json!({ "role": "user", "content": "a" })];
            let body = json!({ "model": "write", "messages": messages, "max_tokens": 1 });
            ("", body.to_string().into())
        }
        "/v1/completions" => ("", text("prompt", "a".into())),
        "/v1/responses" => ("", text("input", "a".into())),
        "/v1/embeddings" => ("", br#"{"model": "read", "input": ["a", "b"]}"#.into()),
        "/v1/rerank" => ("", br#"{"model": "read", "query": "a", "documents": ["b"]}"#.into()),
        "/v1/audio/transcriptions" | "/v1/audio/translations" => ("", FORM.into()),
        _ => panic!("{path} can respond with 402; add a request for it, or list it as free"),
    };
    (path.replace("{task}", failed_task).replace("{id}", failed_task) + query, body)
}

#[test]
fn each_described_route_refuses_an_empty_account() {
    let here = Workplace::new();
    let shop = Shop::new(&here);
    ["write", "read", "listen"].into_iter().for_each(|task| empty_model(&here, task));
    for (name, module) in [("copy", COPY), ("failing", FAILING)] {
        here.file("module.wat", module);
        shop.owner(&format!("compute module add module.wat --name {name}"));
    }
    shop.owner("account deposit shop 1 --reference one-run");
    let headers = [("authorization", &*shop.bearer)];
    let task = shop.node.submit(&headers, "module=failing", b"");
    shop.node.finished_task(&headers, &task);

    let api = shop.send("GET /v1/openapi.json", b"").json();
    // Handlers are not in the description.
    let mut routes = vec![("GET".to_owned(), "/handlers/copy")];
    for (path, item) in api["paths"].as_object().unwrap() {
        let operations = item.as_object().unwrap().iter();
        let paid = operations.filter(|(_, operation)| operation["responses"]["402"].is_object());
        routes.extend(paid.map(|(method, _)| (method.to_uppercase(), &**path)));
    }
    // These need a paid proof, a peer or a recording, which the tests of these have.
    routes
        .retain(|(_, path)| !["/v1/disputes", "/v1/courier/outbox", "/v1/modules"].contains(path));
    assert!(routes.len() >= 14, "{routes:?}");
    for (method, path) in routes {
        let (target, body) = work_for(path, task.rsplit('/').next().unwrap());
        let refused = shop.send(&format!("{method} {target}"), &body);
        let said = ["no_funds", "has 0.00 EUR available", "`node account deposit`"];
        let is_clear = said.iter().all(|words| refused.text().contains(words));
        assert!(refused.status() == 402 && is_clear, "{method} {path}: {}", refused.text());
    }
    let account = shop.send("GET /v1/account", b"").json();
    assert_eq!([&account["balance"], &account["held"], &account["used"]], ["0.00", "0.00", "1.00"]);
}

#[test]
fn the_usage_of_a_completion_has_its_gas_and_cost() {
    let here = Workplace::new();
    let shop = Shop::new(&here);
    shop.owner(&format!("compute model add {}", alphabet(&here).display()));
    shop.owner("account deposit shop 100 --reference first");
    let streams = [
        json!({}),
        json!({ "stream": true }),
        json!({ "stream": true, "stream_options": { "include_usage": true } }),
    ];
    for (route, field) in
        [("chat/completions", "messages"), ("completions", "prompt"), ("responses", "input")]
    {
        for (index, mut body) in streams.clone().into_iter().enumerate() {
            let prompt = format!("{route} {index}");
            let messages = json!([{ "role": "user", "content": prompt }]);
            body[field] = if field == "messages" { messages } else { prompt.into() };
            body["model"] = "alphabet".into();
            let response = shop.send(&format!("POST /v1/{route}"), body.to_string().as_bytes());
            let text = response.text();
            let parse = |line: &str| serde_json::from_str(line.trim_start_matches("data: ")).ok();
            let last: Value = text.lines().rev().find_map(parse).unwrap();
            let usage = &last.get("response").unwrap_or(&last)["usage"];
            let proof = shop.send(&format!("GET /v1/proofs/{}", response.headers["slice-id"]), b"");
            let expected = [&proof.json()["gas"], &json!("1.00")];
            assert_eq!([&usage["gas"], &usage["cost"]], expected, "{text}");
            assert_eq!(last["choices"] == json!([]), index == 2 && field != "input", "{text}");
        }
    }
}
