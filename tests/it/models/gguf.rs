//! Models in GGUF. The tests of the workload `language` cover the format itself.

use compute_proof::SliceProof;
use serde_json::json;

use super::{ALPHABET, INNER, TEMPLATE, WIDTH, alphabet_tensors, byte_names, chat};
use crate::support::fixtures::forged;
use crate::support::{TestNode, Workplace};

/// Returns the files of the model that completes each prompt with the alphabet.
pub fn alphabet_files(count: usize) -> Vec<Vec<u8>> {
    let length = |count: usize| (count as u64).to_le_bytes().to_vec();
    let word = |number: usize| (number as u32).to_le_bytes().to_vec();
    let string = |text: &str| [length(text.len()), text.into()].concat();
    let (number, text) = (|it| [word(4), word(it)].concat(), |it| [word(8), string(it)].concat());
    let list =
        |kind, items: Vec<Vec<u8>>| [word(9), word(kind), length(items.len()), items.concat()];
    let mut tokens: Vec<String> = byte_names().map(String::from).collect();
    // The only merge has bytes that no text has.
    tokens[0xfe] = "ÿÿ".to_owned();
    tokens.extend(["<|end|>", "<|user|>", "<|model|>"].map(String::from));
    let settings = [
        ("general.architecture", text("llama")),
        ("llama.context_length", number(500)),
        ("llama.embedding_length", number(WIDTH)),
        ("llama.block_count", number(1)),
        ("llama.feed_forward_length", number(INNER)),
        ("llama.attention.head_count", number(1)),
        ("llama.attention.key_length", number(INNER)),
        (
            "llama.attention.layer_norm_rms_epsilon",
            [word(6), 1e-6_f32.to_le_bytes().into()].concat(),
        ),
        ("tokenizer.ggml.model", text("gpt2")),
        ("tokenizer.ggml.tokens", list(8, tokens.iter().map(|it| string(it)).collect()).concat()),
        (
            "tokenizer.ggml.token_type",
            list(5, [vec![word(1); 256], vec![word(3); 3]].concat()).concat(),
        ),
        ("tokenizer.ggml.merges", list(8, vec![string("ÿ ÿ")]).concat()),
        ("tokenizer.chat_template", text(TEMPLATE)),
    ];
    let tensors = alphabet_tensors();
    let file = |(index, tensors): (usize, &[super::AlphabetTensor])| {
        let mut keys = vec![("split.no", number(index)), ("split.count", number(count))];
        keys.extend(settings.iter().filter(|_| index == 0).cloned());
        let mut header =
            [b"GGUF".into(), word(3), length(tensors.len()), length(keys.len())].concat();
        header.extend(keys.into_iter().flat_map(|(key, value)| [string(key), value].concat()));
        let mut data = Vec::new();
        for (_, name, (shape, numbers)) in tensors {
            let sizes = shape.iter().rev().flat_map(|size| length(*size)).collect();
            let name = string(&format!("{name}.weight"));
            header.extend([name, word(shape.len()), sizes, word(0), length(data.len())].concat());
            data.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
        }
        header.resize(header.len().next_multiple_of(32), 0);
        [header, data].concat()
    };
    tensors.chunks(tensors.len().div_ceil(count)).enumerate().map(file).collect()
}

#[test]
fn a_gguf_file_runs_with_a_proof_that_names_it() {
    let (here, file) = (Workplace::new(), alphabet_files(1).remove(0));
    here.file("prompt.txt", "Spell the alphabet.");
    here.file("alphabet.gguf", &file);
    let ran = here.run("compute infer alphabet.gguf prompt.txt --out out --proof");
    assert_eq!(ran.code, 0, "{ran:?}");
    let proof = "out/prompt.txt.proof";
    assert_eq!(std::fs::read(here.path("out/prompt.txt")).unwrap(), ALPHABET.as_bytes());
    let shown = here.run(&format!("compute proof show {proof} --json")).stdout;
    assert!(shown.contains(&blake3::hash(&file).to_string()), "{shown}");
    let verify =
        |model: &str| here.run(&format!("compute verify {proof} prompt.txt --model {model}"));
    // Ollama's files have such names.
    here.file("sha256-0a1b", &file);
    let same = verify("sha256-0a1b");
    assert!(same.stdout.starts_with("agree"), "{same:?}");
    // This check starts threads in its confined process.
    let checked = verify("alphabet.gguf --answer out/prompt.txt --json");
    assert!(checked.code == 0 && checked.stdout.contains(r#""answer""#), "{checked:?}");
    here.file("other.gguf", [&file[..], &[0]].concat());
    assert_ne!(verify("other.gguf").code, 0);

    // A folder without a model does not hide the stored one.
    here.file("alphabet/notes.txt", "");
    verify("alphabet").is_error("has no model");
    assert_eq!(here.run("compute model add alphabet.gguf").code, 0);
    assert_eq!(here.run("infer alphabet prompt.txt --arg output=text").stdout.trim(), ALPHABET);
    assert!(verify("alphabet").stdout.starts_with("agree"));
    let response = chat(&TestNode::start_in(&here), &json!({})).json();
    assert_eq!(response["choices"][0]["message"]["content"], ALPHABET, "{response}");
}

#[test]
fn each_completion_in_a_directory_gets_its_own_verdict() {
    let here = Workplace::new();
    here.file("alphabet.gguf", alphabet_files(1).remove(0));
    // The shortest prompt runs first, so the order of the runs is not that of the files.
    for (name, tokens) in [("a", 9), ("b", 7), ("c", 5), ("d", 3), ("e", 2)] {
        let request = json!({ "question": "Spell.".repeat(tokens), "max_tokens": tokens });
        here.file(format!("in/{name}.txt"), request.to_string());
    }
    let ran = here.run("infer alphabet.gguf in --out out --proof");
    assert_eq!(ran.code, 0, "{ran:?}");
    let verify = || here.run("verify out in --answer out --model alphabet.gguf");
    let ran = verify();
    assert!(ran.code == 0 && ran.stdout.matches(": agree").count() == 5, "{ran:?}");
    let ran = here.run("verify out in --answer out --model alphabet.gguf --python a.py");
    assert!(ran.code == 2 && ran.stderr.contains("--python"), "{ran:?}");

    let proof = SliceProof::read(&std::fs::read(here.path("out/a.txt.proof")).unwrap()).unwrap();
    here.file("out/a.txt.proof", forged(proof.job().clone(), b"false").to_bytes());
    here.file("out/a.txt", "false");
    here.file("out/b.txt", "changed");
    std::fs::remove_file(here.path("out/c.txt")).unwrap();
    let ran = verify();
    let verdicts = [
        "a.txt.proof: disagree: the model generates another completion",
        "b.txt.proof: disagree: `out/b.txt` beside the proof",
        "c.txt.proof: unverifiable: its completion is not found",
        "d.txt.proof: agree",
        "e.txt.proof: agree",
    ];
    assert!(ran.code == 1 && verdicts.iter().all(|it| ran.stdout.contains(it)), "{ran:?}");
    let ran = here.run("verify out/b.txt.proof in/b.txt --answer out/b.txt --model alphabet.gguf");
    assert_eq!(ran.code, 1, "{ran:?}");
}

#[test]
fn a_split_model_runs_only_with_all_its_files() {
    let (here, files) = (Workplace::new(), alphabet_files(2));
    here.file("prompt.txt", "Spell the alphabet.");
    here.file("split/a-00001-of-00002.gguf", &files[0]);
    let ran = here.run("compute infer split/a-00001-of-00002.gguf prompt.txt");
    assert!(ran.code == 2 && ran.stderr.contains("`a-00002-of-00002.gguf` is missing"), "{ran:?}");
    here.file("split/a-00002-of-00002.gguf", &files[1][..files[1].len() - 1]);
    let added = here.run("compute model add split");
    assert!(added.code == 2 && added.stderr.contains("is truncated"), "{added:?}");
    assert_eq!(here.run("compute model list").stdout, "");
    here.file("split/a-00002-of-00002.gguf", &files[1]);
    assert_eq!(here.run("compute infer split prompt.txt").stdout.trim(), ALPHABET);
}
