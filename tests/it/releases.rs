//! Stored data of earlier programs: this one opens all of it. Each `COMMIT.tar.gz` in
//! `tests/releases/` is a data directory with three receipts, three modules, a rotated key, offers,
//! three ended tasks, and one task that a kill interrupted.

use std::io::Read as _;
use std::process::Command;

use compute_host::prices::{Lane, Settings, SharedBoard};
use flate2::read::GzDecoder;

use crate::support::{TestNode, Workplace, root, verify_engine};

/// Time shortly after the last offer in the archive of a commit. Offers count for 60 hours.
const OFFERED_MS: [(&str, u64); 7] = [
    ("40de36c", 1_797_806_400_000),
    ("4e559fe", 1_797_806_400_000),
    ("994d714", 1_797_927_600_000),
    ("37d1d10b", 1_798_240_800_000),
    ("f98a293d", 1_798_319_000_000),
    ("b7dcbe88", 1_798_514_900_000),
    ("ae8376b4", 1_798_709_700_000),
];

/// The version that each release prints.
const VERSIONS: [(&str, &str); 6] = [
    ("4e559fe", "0.1.0"),
    ("994d714", "0.2.0"),
    ("37d1d10b", "0.2.0"),
    ("f98a293d", "0.2.0"),
    ("b7dcbe88", "0.3.0"),
    ("ae8376b4", "0.4.0"),
];

/// Result of the module `words` on [`LINES`], from the program that wrote the archive.
const WORDS: &str = "afbf3c147004a9990bf2e4fc1ee11ccefbb3198d043a4eb15461c5cea6f7dc6d";
const LINES: &str = "b\na\nc\n";

/// Unpacks the files that a release wrote. The name of an archive begins with its commit.
fn written_by(name: &str) -> Workplace {
    unpack(name, Workplace::new())
}

fn unpack(name: &str, here: Workplace) -> Workplace {
    let archive = root().join(format!("tests/releases/{name}.tar.gz"));
    let unpack = ["--extract", "--gzip", "--no-same-owner", "--preserve-permissions", "--file"];
    let unpacked =
        Command::new("tar").args(unpack).arg(archive).current_dir(here.path("")).status();
    assert!(unpacked.unwrap().success());
    here
}

/// Returns the path of a module of `tests/releases`. Add new ones uncompressed: git has those bytes
/// already, so they cost nothing.
fn released_module(here: &Workplace, name: &str) -> String {
    let plain = root().join(format!("tests/releases/{name}.wasm"));
    if plain.exists() {
        return plain.display().to_string();
    }
    let gzip = std::fs::File::open(root().join(format!("tests/releases/{name}.wasm.gz")));
    let mut wasm = Vec::new();
    GzDecoder::new(gzip.unwrap()).read_to_end(&mut wasm).unwrap();
    here.file("module.wasm", wasm).display().to_string()
}

/// Stores a module of `tests/releases`. Its directory is that of the first release that had it.
fn add_released_module(here: &Workplace, commit: &str, name: &str) {
    let wasm = released_module(here, &format!("{commit}/{name}"));
    here.node(["compute", "module", "add", &wasm, "--name", &format!("old-{name}")]).output();
}

/// Returns the output of a successful command. Messages about former data are allowed.
fn printed(here: &Workplace, line: &str) -> String {
    let ran = here.run(line);
    assert_eq!(ran.code, 0, "{line}: {ran:?}");
    ran.stdout
}

/// Asserts that everything is there, and returns the serving node. The last of the `tasks` was
/// interrupted.
fn opened_whole(commit: &str, tasks: [&str; 4]) -> TestNode {
    let here = written_by(commit);
    let board = here.path("node-data/price_board.bin");
    let (_, offered_ms) = OFFERED_MS.into_iter().find(|(known, _)| *known == commit).unwrap();
    let (board, loaded) = SharedBoard::open(board, &Settings::default(), offered_ms);
    let median = board.bands(Lane::Transcode, &[], offered_ms).median.map(|median| median.price);
    assert_eq!((loaded.name(), median), ("loaded", Some(104)));

    let receipts = printed(&here, "compute courier list");
    assert_eq!(receipts.matches("alice to bob").count(), 3, "{receipts}");
    let modules = printed(&here, "compute module list");
    for module in ["words", "sort", "spin"] {
        assert!(modules.contains(module), "{module} is not in {modules}");
    }
    let keys = printed(&here, "key show");
    assert!(keys.contains("former"), "{keys}");
    here.file("lines", LINES);
    let words = printed(&here, "compute run --module words lines");
    assert!(words.starts_with(WORDS), "{words}");

    let node = TestNode::start_in(&here);
    for task in tasks {
        let status = node.finished_task(&[], &format!("/v1/slices/{task}"));
        assert_eq!(status["state"], "done", "{status}");
    }
    node
}

/// Asserts that the node serves the proof that the archive has under an id of the client's choice.
fn assert_has_proof(node: &TestNode) {
    let proof = node.get("/v1/proofs/my-own-id");
    assert_eq!((proof.status(), &proof.json()["slice_id"]), (200, &"my-own-id".into()));
}

#[test]
fn the_version_is_that_of_no_release() {
    for file in std::fs::read_dir(root().join("tests/releases")).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        let Some(commit) = name.strip_suffix(".interface") else { continue };
        let release = VERSIONS.into_iter().find(|(known, _)| *known == commit);
        let (_, version) = release.unwrap_or_else(|| panic!("add {commit} to VERSIONS"));
        assert_ne!(env!("CARGO_PKG_VERSION"), version, "raise the version after {commit}");
    }
}

#[test]
fn data_of_ae8376b4_opens_whole() {
    let tasks = [
        "a963fd1c0122a97eb0ff9f4778c5a7dd",
        "97660f31626d9b757c9b771141c5cc12",
        "3c1fd7ef065e88ed98dfbc28768633c8",
        "c6d0fadfe87a37c60bfba77427b88f0e",
    ];
    assert_has_proof(&opened_whole("ae8376b4", tasks));
}

#[test]
fn data_of_b7dcbe88_opens_whole() {
    let tasks = [
        "847aba38ca9bd14b44f28008d8bf2930",
        "554ad32c12306502a10fed0ec6ce1700",
        "9c087b79f650fe6d20ed7c6a87b8c073",
        "37daac8ad80bc5ee1082ccd9b97adb00",
    ];
    assert_has_proof(&opened_whole("b7dcbe88", tasks));
}

/// Starts the seller of an archive, from whom its buyer then buys a fourth slice.
fn trade_again(here: &Workplace, former_url: &str) -> TestNode {
    let seller = TestNode::start_in(here);
    let remote = here.path("buyer/state/remotes/studio.json");
    let text = std::fs::read_to_string(&remote).unwrap();
    here.file(remote, text.replace(former_url, &seller.url()));
    here.file("in/transcode-4.slice", "4");
    printed(
        here,
        "--data-dir buyer run in/transcode-4.slice --on studio --cost-max 1 --out bought",
    );
    seller
}

/// The archive has a seller's data directory, and a buyer's with its books.
#[test]
fn a_trade_of_b7dcbe88_goes_on() {
    let here = written_by("b7dcbe88-market");
    let balances = printed(&here, "account list --json");
    assert!(balances.contains("\"19.969999994\""), "{balances}");
    let _seller = trade_again(&here, "http://127.0.0.1:7944");
    printed(&here, "--data-dir buyer account check --on studio");
}

#[test]
fn data_of_f98a293d_opens_whole() {
    let tasks = [
        "d70a7c056915045fc99c7becd17a22a9",
        "dffa4f3af4bf16887b339bc44ab39d8e",
        "6d5445b323f2caddd9ae40b425426a5d",
        "5ca65886eb5dd48341c490ef54451462",
    ];
    assert_has_proof(&opened_whole("f98a293d", tasks));
}

/// The archive has a seller's data directory, and a buyer's with three proofs and a statement.
#[test]
fn a_trade_of_f98a293d_goes_on() {
    let here = written_by("f98a293d-market");
    let read = |name: &str| std::fs::read_to_string(here.path(name)).unwrap();
    let buyer = |line: &str| printed(&here, &format!("--data-dir buyer {line}"));
    let check = format!("account statement check --proofs bought --key {}", read("key"));
    let balances = printed(&here, "account list --json");
    assert!(balances.contains(read("balance").trim()), "{balances}");
    buyer(&format!("{check} first.statement --inputs in"));

    let _seller = trade_again(&here, "http://127.0.0.1:7943");
    here.file("second.statement", buyer("account statement --on studio"));
    buyer(&format!("{check} first.statement second.statement"));
}

/// The archive also has a stored model, and a video conversion that a kill interrupted.
#[test]
fn data_of_37d1d10b_opens_whole() {
    let tasks = [
        "891d4070e7e1a5411dba3e80d006f5a5",
        "46c8f3df9344493f7fa9dba5960923ef",
        "e360dc1c1954243a9d6456e67ca86525",
        "019bb9666b9ffd8d1132bc5dc5c0a23b",
    ];
    let node = opened_whole("37d1d10b", tasks);
    assert_has_proof(&node);
    assert_eq!(node.get("/v1/models/tongue").json()["id"], "tongue");
    let video = "/v1/films/9b64fd8dc21b29a85c285a29faac627f";
    assert_eq!(node.finished_task(&[], video)["state"], "done");
    assert!(node.get(&format!("{video}/output")).body.starts_with(b"\x1a\x45\xdf\xa3"));
}

#[test]
fn data_of_994d714_opens_whole() {
    let tasks = [
        "988cab25a1068898cb366faa9003204f",
        "fa569e5469b586ba417e5ef3a8313a85",
        "d80b5271ddbc1b881ff250708b067a70",
        "e4ea59c1ead4a437bb8cbfe57421aa23",
    ];
    assert_has_proof(&opened_whole("994d714", tasks));
}

#[test]
fn data_of_4e559fe_opens_whole() {
    let tasks = [
        "9afec8f9653c1833b7557339fed6d2af",
        "5bd6c0097dd0a387bf6baf3b7f581279",
        "b144f5fcd102a7c9c4f08a40784f4a85",
        "446bb78520364834f48d2e01fa536af4",
    ];
    assert_has_proof(&opened_whole("4e559fe", tasks));
}

/// Its proofs have version 1, which no release had.
#[test]
fn data_of_40de36c_opens_without_its_proofs() {
    let tasks = [
        "ad46ccd365c726c338930b402b3cc69d",
        "9c6e0969d27315a79ad34fb00cbbb230",
        "eb5a158e5689c974cb3acbcf17a293f3",
        "b5debf07fae22616491839b75f759aad",
    ];
    opened_whole("40de36c", tasks);
}

#[test]
fn proofs_of_4e559fe_are_validated_and_verified() {
    let former = written_by("4e559fe");
    let modules = former.path("node-data/state/modules");
    let slice = root().join("LICENSE");
    let here = Workplace::new();
    for (proof, module, arguments) in [
        ("words", "e8f7e7b156863809f0bda45a67a8844fac0b4f1dc647a42a5880bde16fd33077", None),
        (
            "sort",
            "e8a77de88fab8600bc328b2aaa1af200267ce35cbc2485023f40d1954ae6e225",
            Some("--arg=-r"),
        ),
    ] {
        let proof = root().join(format!("tests/releases/{proof}.proof")).display().to_string();
        let validated = here.node(["compute", "proof", "validate", &proof]);
        assert_eq!(validated.code, 0, "{validated:?}");
        // No file of a node enters a job by its path.
        let module = here
            .file("module.wasm", std::fs::read(modules.join(format!("{module}.wasm"))).unwrap());
        let verify = ["compute", "verify", &proof, slice.to_str().unwrap(), "--module"];
        let verify = verify.into_iter().chain([module.to_str().unwrap()]).chain(arguments);
        let verified = here.node(verify);
        assert_eq!(verified.code, 0, "{verified:?}");
    }
}

/// Later programs bring other modules, so those of the release are here.
#[test]
fn proofs_of_994d714_are_validated_and_verified() {
    let here = Workplace::sharing_code();
    let path = |name: &str| root().join(name).display().to_string();
    for (proof, module, slice, job) in [
        ("lake", "media", "examples/images/lake.jpg", &["--arg=png 100"][..]),
        (
            "seven",
            "onnx",
            "examples/digits/drawn-7.png",
            &["--arg=top=2", "--asset", &format!("model={}", path("examples/digits/digits.onnx"))],
        ),
    ] {
        let proof = path(&format!("tests/releases/{proof}.proof"));
        let validated = here.node(["compute", "proof", "validate", &proof]);
        assert_eq!(validated.code, 0, "{validated:?}");
        let wasm = released_module(&here, &format!("994d714-{module}"));
        let verify =
            ["compute", "verify", &proof, &path(slice), "--module", &wasm].map(str::to_owned);
        let job = job.iter().map(|word| (*word).to_owned());
        let engines = ["--engines".to_owned(), verify_engine().to_owned()];
        let verified = here.node(verify.into_iter().chain(job).chain(engines));
        assert_eq!(verified.code, 0, "{verified:?}");
    }
}

/// `tests/language/check.py` has the proof of a language model, which needs the Hub.
#[test]
fn proofs_of_37d1d10b_are_verified() {
    let here = Workplace::sharing_code();
    let path = |name: &str| root().join("tests/releases/37d1d10b").join(name).display().to_string();
    let verify = |proof: &str, slice: &str, more: &[&str]| {
        here.node(
            [&["compute", "verify", &path(proof), slice, "--engines", verify_engine()], more]
                .concat(),
        )
    };
    let without = verify("clip.webm.proof", &path("clip.mp4"), &[]);
    assert!(without.code == 2 && without.stdout.contains("earlier release"), "{without:?}");

    for module in ["media", "sound", "film", "video"] {
        add_released_module(&here, "37d1d10b", module);
    }
    let image = root().join("examples/digits/drawn-7.png").display().to_string();
    for (proof, slice, more) in [
        ("drawn-7.webp.proof", image, &[][..]),
        ("tone.opus.proof", path("tone.mp3"), &["--arg", "opus mono 24k"]),
        ("clip.webm.proof", path("clip.mp4"), &[]),
    ] {
        let verified = verify(proof, &slice, more);
        assert!(verified.code == 0 && verified.stdout.starts_with("agree"), "{verified:?}");
    }
    let other = verify("clip.webm.proof", &path("clip.mp4"), &["--arg", "mp4 1080"]);
    assert!(other.code == 2 && other.stdout.contains("another conversion"), "{other:?}");
}

#[test]
fn proofs_of_f98a293d_are_verified() {
    let here = unpack("f98a293d-proofs", Workplace::sharing_code());
    for file in [
        "examples/digits/digits.onnx",
        "examples/digits/drawn-7.png",
        "tests/releases/37d1d10b/clip.mp4",
        "tests/releases/37d1d10b/tone.mp3",
        "tests/vectors/link-v1-command.wasm",
    ] {
        let path = root().join(file);
        here.file(path.file_name().unwrap(), std::fs::read(&path).unwrap());
    }
    for file in std::fs::read_dir(root().join("tests/releases/f98a293d")).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        add_released_module(&here, "f98a293d", name.split('.').next().unwrap());
    }
    let verify = |proof: &str, more: &[&str]| {
        let proof = format!("proofs/{proof}.proof");
        let verify = ["compute", "verify", &proof, "--engines", "winch"];
        let verified = here.node([&verify, more].concat());
        assert!(verified.code == 0 && verified.stdout.starts_with("agree"), "{verified:?}");
    };
    for (name, module) in [
        ("component", "link-v1-command.wasm"),
        ("exception-values", "exception-values.wat"),
        ("garbage-collection", "garbage-collection.wat"),
        ("memory64", "memory64.wat"),
        ("tail-calls", "tail-calls.wat"),
    ] {
        verify(&format!("{name}/words.txt"), &["words.txt", "--module", module, "--arg", "words"]);
    }
    verify("prompt.txt", &["prompt.txt", "--model", "tiny.gguf"]);
    // The module is known to check completions, so the next rule applies.
    let ran =
        here.run("verify proofs/prompt.txt.proof prompt.txt --model tiny.gguf --answer words.txt");
    assert!(ran.stdout.contains("the proof is of another completion"), "{ran:?}");
    verify("drawn-7.png.json", &["drawn-7.png", "--model", "digits.onnx"]);
    verify("drawn-7.webp", &["drawn-7.png", "--arg", "webp 20"]);
    verify("tone.opus", &["tone.mp3", "--arg", "opus mono 24k"]);
    verify("clip.webm", &["clip.mp4", "--parts", "1"]);
}

/// When `audio` or `mux` changes, add that of the release to `tests/releases/b7dcbe88`.
/// `tests/agents/check.py` verifies the script and the session, which need `python-data`.
#[test]
fn proofs_of_b7dcbe88_are_verified() {
    let here = unpack("b7dcbe88-proofs", Workplace::sharing_code());
    add_released_module(&here, "f98a293d", "image");
    add_released_module(&here, "b7dcbe88", "language");
    add_released_module(&here, "b7dcbe88", "video");
    for (line, argument) in [
        (
            "reduced/table.csv.proof table.csv --module word-count-rust.wasm --module sort-lines-c.wasm",
            None,
        ),
        ("joined/table.csv.proof table.csv --module sort-lines-c.wasm", None),
        ("called/arguments.json.proof arguments.json --module function.wasm", Some("--arg=shout")),
        ("response.txt --module handler.wasm", None),
        ("prompt.txt.proof prompt.txt --model experts.gguf", None),
        ("drawn-7.webp.proof drawn-7.png", Some("--arg=webp 20")),
        ("tone.opus.proof tone.mp3", Some("--arg=opus mono 24k")),
        ("clip.webm.proof clip.mp4", None),
    ] {
        let line = format!("verify proofs/{line} --engines winch");
        let verified = here.node(line.split(' ').chain(argument));
        assert!(verified.code == 0 && verified.stdout.starts_with("agree"), "{line}: {verified:?}");
    }
}

/// `tests/agents/released.py` verifies the packs that need `python-data`.
#[test]
fn packs_and_proofs_of_ae8376b4_are_verified() {
    let here = unpack("ae8376b4-proofs", Workplace::sharing_code());
    add_released_module(&here, "ae8376b4", "language");
    for line in [
        "packs/job.zip",
        "packs/directory.zip",
        "packs/split.zip",
        "packs/images.zip",
        "proofs/prompt.txt.proof prompt.txt --model sliding.gguf",
    ] {
        let verdict = printed(&here, &format!("verify {line} --engines {}", verify_engine()));
        assert!(verdict.starts_with("agree") || verdict.contains(": agree"), "{line}: {verdict}");
    }
}

#[test]
fn a_former_receipt_keeps_its_id_and_precedes_new_versions() {
    let here = written_by("ae8376b4");
    let list = || here.run("courier list --json").json();
    let former = list().remove(0);
    let send = |bytes: &[u8]| {
        here.file("transcode-1.slice", bytes);
        here.run("courier send transcode-1.slice alice --to bob --json").json().remove(0)
    };
    assert_eq!(send(&[b'1'; 777])["id"], former["id"]);
    assert_eq!(send(b"edited")["was"], "new");
    assert_eq!(send(&[b'1'; 777])["was"], "new");
}
