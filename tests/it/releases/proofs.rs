//! The proofs and packs of each release verify.

use std::io::Read as _;

use flate2::read::GzDecoder;

use super::{printed, unpack, written_by};
use crate::support::{Workplace, root, verify_engine};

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
    verify("clip.webm", &["clip.mp4", "--segments", "1"]);
}

#[test]
fn a_completion_of_b6c19bde_is_verified() {
    let here = unpack("ae8376b4-proofs", Workplace::sharing_code());
    add_released_module(&here, "b6c19bde", "language");
    let proof = root().join("tests/releases/b6c19bde/prompt.txt.proof").display().to_string();
    let job = ["prompt.txt", "--model", "sliding.gguf", "--arg", "max_tokens=3"];
    let verified =
        here.node([&["verify", &proof, "--engines", verify_engine()], &job[..]].concat());
    assert!(verified.code == 0 && verified.stdout.starts_with("agree"), "{verified:?}");
}

#[test]
fn an_inference_of_b6c19bde_is_verified() {
    let here = Workplace::sharing_code();
    add_released_module(&here, "b6c19bde", "onnx");
    let [proof, image, model] = [
        "tests/releases/b6c19bde/drawn-7.png.json.proof",
        "examples/digits/drawn-7.png",
        "examples/digits/digits.onnx",
    ]
    .map(|name| root().join(name).display().to_string());
    let verified =
        here.node(["verify", &proof, &image, "--model", &model, "--engines", verify_engine()]);
    assert!(verified.code == 0 && verified.stdout.starts_with("agree"), "{verified:?}");
}

/// `tests/agents/check.py` verifies the script and the session, which need `python-data`.
#[test]
fn proofs_of_b7dcbe88_are_verified() {
    let here = unpack("b7dcbe88-proofs", Workplace::sharing_code());
    add_released_module(&here, "f98a293d", "image");
    for module in ["audio", "language", "mux", "video"] {
        add_released_module(&here, "b7dcbe88", module);
    }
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

/// `tests/agents/released.py` verifies the session.
#[test]
fn packs_of_240f7211_are_verified() {
    let here = written_by("240f7211-proofs");
    for pack in ["job", "records"] {
        let verdict = printed(&here, &format!("verify packs/{pack}.zip"));
        assert!(verdict.starts_with("agree"), "{pack}: {verdict}");
    }
}

/// Its job has an input name. `tests/agents/released.py` verifies the packs of scripts.
#[test]
fn a_pack_of_b22c2adf_is_verified() {
    let verdict = printed(&written_by("b22c2adf-proofs"), "verify packs/named.zip");
    assert!(verdict.starts_with("agree"), "{verdict}");
}

/// The tree of `exec` has `.env` and an ignored file.
#[test]
fn packs_and_proofs_of_b6c19bde_are_verified() {
    let here = written_by("b6c19bde-proofs");
    for line in [
        "packs/exec-write.zip",
        "packs/plugin.zip",
        "results/plain/upper.wasm.proof --module results/upper.wasm --dir results/project::.",
        "results/shouted/quiet.txt.proof results/quiet.txt --module results/plugin.wat",
        "results/shouted/quiet.txt.proof results/quiet.txt --module results/plugin.wat \
        --driver extism --invoke shout",
    ] {
        let verdict = printed(&here, &format!("verify {line}"));
        assert!(verdict.starts_with("agree"), "{line}: {verdict}");
    }
}

/// That release has packed the files of `.git`, and the matches of `--exclude` in a root that is
/// apart from the inputs.
#[test]
fn a_proof_of_b6c19bde_is_verified_from_its_root() {
    let here = written_by("b6c19bde-root");
    let job = "results/in/a.proof in/a --module tool.wat --root project --exclude *.log";
    assert!(printed(&here, &format!("verify {job}")).starts_with("agree"));
    let ran = here.run(&format!("proof pack {job}"));
    assert!(ran.code == 2 && ran.stderr.contains("project/.git/config"), "{ran:?}");
}

/// The node has the result of a preview, in which the guest moves a file to `/tmp`.
#[test]
fn a_result_of_b6c19bde_loses_no_moved_file() {
    let here = written_by("b6c19bde-scratch");
    let ran = here.run("exec --reproducible --dir p::/p --write tool.wat");
    assert!(ran.code == 125 && ran.stderr.contains("scratch directory"), "{ran:?}");
    assert!(here.path("p/a").exists());
}
