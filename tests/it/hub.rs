//! `node infer` with the name of a model on the Hugging Face Hub, which the test mocks.

mod faults;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use serde_json::json;

use crate::models::gguf::alphabet_files;
use crate::support::{Ran, Workplace, root};

const COMMIT: &str = "0123456789abcdef";

/// The files of a repository with two quantizations.
const LETTERS: [&str; 4] = [
    "config.json",
    "letters-Q8_0.gguf",
    "Q4_K_M/letters-Q4_K_M-00001-of-00002.gguf",
    "Q4_K_M/letters-Q4_K_M-00002-of-00002.gguf",
];

/// A mock Hub. It truncates the first response with a model in ONNX.
struct Hub {
    address: String,
    /// Paths of the requests, and the offset of each range.
    requests: Arc<Mutex<Vec<(String, usize)>>>,
}

impl Hub {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let requests: Arc<Mutex<Vec<(String, usize)>>> = Arc::default();
        let seen = requests.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                respond(stream.unwrap(), &seen);
            }
        });
        Self { address, requests }
    }

    fn requests_for(&self, suffix: &str) -> Vec<usize> {
        let requests = self.requests.lock().unwrap();
        let found = requests.iter().filter(|(path, _)| path.ends_with(suffix));
        found.map(|(_, from)| *from).collect()
    }
}

fn respond(mut stream: TcpStream, seen: &Mutex<Vec<(String, usize)>>) {
    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines().map(Result::unwrap);
    let path = lines.next().unwrap().split(' ').nth(1).unwrap().to_owned();
    let headers: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let range = headers.iter().find_map(|line| line.strip_prefix("range: bytes="));
    let from: usize = range.map_or(0, |range| range.trim_end_matches('-').parse().unwrap());
    seen.lock().unwrap().push((path.clone(), from));
    let body = match path.as_str() {
        "/api/models/some/digits?blobs=true"
        | "/api/models/some/digits/revision/v1?blobs=true"
        | "/api/models/some/digits/revision/refs%2Fpr%2F1?blobs=true" => {
            let files = r#"[{"rfilename": "README.md"}, {"rfilename": "onnx/model.onnx"}]"#;
            format!(r#"{{"sha": "{COMMIT}", "siblings": {files}}}"#).into_bytes()
        }
        path if path == format!("/some/digits/resolve/{COMMIT}/onnx/model.onnx") => {
            std::fs::read(root().join("examples/digits/digits.onnx")).unwrap()
        }
        "/api/models/some/letters?blobs=true" => {
            let files = LETTERS.map(|name| json!({ "rfilename": name }));
            json!({ "sha": COMMIT, "siblings": files }).to_string().into()
        }
        "/api/models/some/letters/revision/older?blobs=true" => {
            json!({ "sha": "older", "siblings": [{ "rfilename": LETTERS[1] }] }).to_string().into()
        }
        "/api/models/some/mixed?blobs=true" => {
            let files = ["letters-IQ2_M.gguf", "letters-Q5_K_M.gguf", "chat_template.jinja"];
            let files = files.map(|name| json!({ "rfilename": name }));
            json!({ "sha": COMMIT, "siblings": files }).to_string().into()
        }
        path if path.ends_with("Q5_K_M.gguf") => alphabet_files(1).remove(0),
        path if path.ends_with(".jinja") => b"{{ messages[0].content }}".into(),
        path if path.ends_with(LETTERS[1]) => alphabet_files(1).remove(0),
        path if path.ends_with(LETTERS[2]) => alphabet_files(2).remove(0),
        path if path.ends_with(LETTERS[3]) => alphabet_files(2).remove(1),
        path if path.starts_with("/api/models/refused/") => {
            let size: u64 = if path.contains("large") { 140 << 30 } else { 1 };
            let weights = json!({ "rfilename": "model.safetensors", "size": size });
            let files = ["config.json", "tokenizer.json"].map(|name| json!({ "rfilename": name }));
            json!({ "sha": COMMIT, "siblings": [weights, files[0], files[1]] }).to_string().into()
        }
        path if path.starts_with("/refused/") => {
            let name = path.split('/').nth(2).unwrap();
            let config = match name {
                "large" => json!({ "model_type": "llama" }),
                "large-gpt2" => json!({ "model_type": "gpt2" }),
                "yarn" => json!({ "model_type": "qwen2", "rope_scaling": { "type": name } }),
                _ => json!({ "model_type": name }),
            };
            config.to_string().into()
        }
        _ => {
            stream.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n").unwrap();
            return;
        }
    };
    let status = if from > 0 { "206 Partial Content" } else { "200 OK" };
    let rest = &body[from..];
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n", rest.len());
    let is_broken = path.ends_with(".onnx") && from == 0;
    let sent = if is_broken { rest.len() / 2 } else { rest.len() };
    stream.write_all(&[head.as_bytes(), &rest[..sent]].concat()).unwrap();
}

fn add(here: &Workplace, hub: &Hub, model: &str) -> Ran {
    let mut add = here.command(["compute", "model", "add", model, "--name=model", "--json"]);
    add.env("HF_ENDPOINT", &hub.address).env("HF_HOME", here.path("hub"));
    Ran::of(add)
}

#[test]
fn a_model_is_fetched_once_by_its_name() {
    let (here, hub) = (Workplace::new(), Hub::start());
    let image = root().join("examples/digits/drawn-7.png");
    let home = here.path("hub");
    let infer = |offline: &str| {
        let mut infer = here.command(["compute", "infer", "some/digits", "--top", "1"]);
        infer.arg(&image).env("HF_ENDPOINT", &hub.address).env("HF_HOME", &home);
        infer.env("HF_HUB_OFFLINE", offline);
        Ran::of(infer)
    };
    let refused = infer("1");
    assert_eq!(refused.code, 2, "{refused:?}");
    assert!(refused.stderr.contains("HF_HUB_OFFLINE forbids"), "{refused:?}");

    let fetched = infer("");
    assert_eq!(fetched.code, 0, "{fetched:?}");
    assert!(fetched.stdout.contains("seven 0.991"), "{fetched:?}");
    let froms = hub.requests_for(".onnx");
    assert!(
        froms.len() == 2 && froms[0] == 0 && froms[1] > 0,
        "a truncated download resumes: {froms:?}"
    );

    assert_eq!(infer("1").stdout, fetched.stdout);
    assert_eq!(hub.requests_for("").len(), 3, "a fetched model is not requested again");
}

#[test]
fn a_tag_fetches_only_the_files_of_its_quantization() {
    let (here, hub) = (Workplace::new(), Hub::start());
    here.file("prompt.txt", "Spell the alphabet.");
    let run = |line: &str| {
        let mut command = here.command(line.split(' '));
        command.env("HF_ENDPOINT", &hub.address).env("HF_HOME", here.path("hub"));
        Ran::of(command)
    };
    let fetched = || LETTERS.map(|file| hub.requests_for(file).len());
    for (name, files) in [("letters:q8_0", [0, 1, 0, 0]), ("letters", [0, 1, 1, 1])] {
        let ran = run(&format!("compute infer some/{name} prompt.txt"));
        assert!(ran.stdout.starts_with("abcdef") && fetched() == files, "{ran:?}");
    }
    let requests = hub.requests_for("").len();
    let added = run("compute model add some/letters:Q8_0");
    assert!(added.stdout.starts_with("stored some/letters:Q8_0"), "{added:?}");
    assert_eq!(hub.requests_for("").len(), requests, "a fetched model is not requested again");
    let missing = run("compute infer some/letters:Q6_K prompt.txt");
    assert!(missing.code == 2 && missing.stderr.contains("are letters-Q8_0.gguf"), "{missing:?}");
}

#[test]
fn a_later_quantization_leaves_the_cached_one_as_it_is() {
    let (here, hub) = (Workplace::new(), Hub::start());
    let main = here.file("hub/hub/models--some--letters/refs/main", "older");
    for _ in 0..2 {
        for tag in ["Q8_0", "Q4_K_M"] {
            let added = add(&here, &hub, &format!("some/letters:{tag}"));
            assert_eq!(added.code, 0, "{added:?}");
        }
        assert_eq!(hub.requests_for(&format!("older/{}", LETTERS[1])).len(), 1);
        assert_eq!(hub.requests_for(&format!("{COMMIT}/{}", LETTERS[2])).len(), 1);
        assert_eq!(hub.requests_for("").len(), 7, "a fetched model is not requested again");
    }
    assert_eq!(std::fs::read_to_string(main).unwrap(), "older");
}

#[test]
fn only_a_file_that_can_run_is_fetched_with_its_template() {
    let (here, hub) = (Workplace::new(), Hub::start());
    let added = add(&here, &hub, "some/mixed");
    assert!(added.stdout.contains("chat_template.jinja"), "{added:?}");
    let refused = add(&here, &hub, "some/mixed:iq2_m");
    assert!(refused.code == 2 && refused.stderr.contains("quantization IQ2_M"), "{refused:?}");
    assert!(hub.requests_for("IQ2_M.gguf").is_empty());
}

#[test]
fn a_revision_may_have_slashes() {
    let (here, hub) = (Workplace::new(), Hub::start());
    let added = add(&here, &hub, "some/digits@refs/pr/1");
    assert_eq!(added.code, 0, "{added:?}");
    assert!(here.path("hub/hub/models--some--digits/refs/refs/pr/1").is_file());
}

#[test]
fn a_model_that_the_hub_lacks_is_an_error_with_a_remedy() {
    let (here, hub) = (Workplace::new(), Hub::start());
    here.file("prompt.txt", "Hello");
    let mut infer = here.command(["compute", "infer", "some/other", "prompt.txt"]);
    infer.env("HF_ENDPOINT", &hub.address).env("HF_HOME", here.path("hub"));
    let ran = Ran::of(infer);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains("cannot fetch the model `some/other`"), "{ran:?}");
    assert!(ran.stderr.contains("HF_TOKEN"), "{ran:?}");
}

#[test]
fn a_model_that_cannot_run_is_refused_before_its_weights() {
    let (here, hub) = (Workplace::new(), Hub::start());
    for (name, reason) in [
        ("gemma", "type `gemma`"),
        ("yarn", "is `yarn`"),
        ("large", "140.00 GiB, and the files of a job may have 64.00 GiB"),
        ("large-gpt2", "may have 1.00 GiB"),
    ] {
        let ran = add(&here, &hub, &format!("refused/{name}"));
        assert!(ran.code == 2 && ran.stderr.contains(reason), "{ran:?}");
    }
    assert_eq!(hub.requests_for("config.json").len(), 4);
    assert!(hub.requests_for(".safetensors").is_empty());
}

#[test]
fn a_named_revision_is_looked_up_each_time() {
    let (here, hub) = (Workplace::new(), Hub::start());
    for _ in 0..2 {
        let mut add = here.command(["compute", "model", "add", "some/digits@v1", "--name=digits"]);
        add.env("HF_ENDPOINT", &hub.address).env("HOME", here.path("")).env("HF_HOME", "~/cache");
        let added = Ran::of(add);
        assert_eq!(added.code, 0, "{added:?}");
    }
    assert_eq!(hub.requests_for("/revision/v1?blobs=true").len(), 2);
    assert!(here.path("cache/hub/models--some--digits/refs/v1").is_file());
}
