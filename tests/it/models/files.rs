//! The choice among the files of a model, and the refusal of those that cannot run.

use super::{ALPHABET, alphabet};
use crate::support::{Workplace, root};

#[test]
fn a_model_that_cannot_run_is_not_stored() {
    let here = Workplace::new();
    let weights = std::fs::read(alphabet(&here).join("model.safetensors")).unwrap();
    let onnx = std::fs::read(root().join("examples/digits/digits.onnx")).unwrap();
    let refused = |model: &str, reason: &str| {
        let added = here.run(&format!("compute model add {model}"));
        assert!(added.code == 2 && added.stderr.contains(reason), "{added:?}");
    };
    here.file("chat.gguf", b"GGUF\x03\0\0\0");
    refused("chat.gguf", "is truncated: it ends within its header");
    here.file("cut.onnx", &onnx[..onnx.len() / 2]);
    refused("cut.onnx", "truncated");
    here.file("alphabet/model.safetensors", &weights[..weights.len() - 1]);
    refused("alphabet", "truncated");
    std::fs::remove_file(here.path("alphabet/tokenizer.json")).unwrap();
    refused("alphabet", "`tokenizer.json` is missing");
    here.file("alphabet/config.json", r#"{"model_type": "phi"}"#);
    refused("alphabet", "the model type `phi`");
    for (layer, reason) in [("attention", "runs only from a GGUF"), ("mamba", "is not supported")] {
        let config = format!(r#"{{"model_type": "granitemoehybrid", "layer_types": ["{layer}"]}}"#);
        here.file("alphabet/config.json", &config);
        refused("alphabet", reason);
    }
    assert_eq!(here.run("compute model list").stdout, "");
}

#[test]
fn an_unknown_name_is_answered_with_the_stored_ones() {
    let here = Workplace::new();
    alphabet(&here);
    here.file("prompt.txt", "Spell the alphabet.");
    assert_eq!(here.run("compute model add alphabet --name letters").code, 0);
    let ran = here.run("compute infer letter prompt.txt");
    assert!(ran.code == 2 && ran.stderr.contains("the stored models are `letters`"), "{ran:?}");
    assert_eq!(here.run("compute infer letters prompt.txt").stdout.trim(), ALPHABET);
}

#[test]
fn safetensors_come_before_an_export_beside_them() {
    let here = Workplace::new();
    alphabet(&here);
    let onnx = std::fs::read(root().join("examples/digits/digits.onnx")).unwrap();
    here.file("alphabet/onnx/model.onnx", onnx);
    let workload = |config: &str| {
        here.file("alphabet/config.json", config);
        here.run("compute model add alphabet --json").json()[0]["workload"].clone()
    };
    assert_eq!(workload(r#"{"model_type": "bert", "is_decoder": true}"#), "onnx");
    assert_eq!(workload(r#"{"model_type": "bert"}"#), "language");
    let described = here.run("compute infer alphabet --describe");
    assert!(described.stdout.starts_with("input"), "{described:?}");
}

#[test]
fn a_row_without_an_output_fails_the_command() {
    let here = Workplace::new();
    alphabet(&here);
    // The notes on these rows displace the one on the failed row from the log.
    let later = "w\n".repeat(1_500);
    for (line, code) in [("c,#N/A".to_owned(), 0), ("a".repeat(600), 1)] {
        here.file("rows.txt", format!("{line}\n{later}"));
        for out in ["", " --out out", " --out out"] {
            let ran = here.run(&format!("infer alphabet rows.txt --lines --arg max_tokens=2{out}"));
            assert_eq!(ran.code, code, "{out}: {ran:?}");
        }
        let table = std::fs::read_to_string(here.path("out/rows.txt.csv")).unwrap();
        assert_eq!(table.matches("\nw,ab").count(), 1_500);
        assert_eq!(table.contains("a,#N/A\n"), code == 1);
    }
}
