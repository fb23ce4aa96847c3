//! The workload `onnx`: inference, on the command line and over HTTP.
//! `tests/onnx/check.py` compares the outputs of real models with those of another program.

mod classical;
mod graph;
mod objects;
mod images;
mod texts;

use std::path::PathBuf;

use serde_json::Value;

use self::graph::{Constant, Operator};
use crate::support::{Ran, TestNode, Workplace, blake3, noise, root};

const NAMES: [&str; 10] =
    ["zero", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine"];

/// The model that comes with the examples: it reads a digit.
fn digits() -> PathBuf {
    root().join("examples/digits/digits.onnx")
}

fn infer(here: &Workplace, arguments: &[&str]) -> Ran {
    let model = digits();
    here.node([&["compute", "infer", model.to_str().unwrap()], arguments].concat())
}

/// Returns an .npy file.
fn npy(kind: &str, shape: &str, elements: &[u8]) -> Vec<u8> {
    let header = format!("{{'descr': '{kind}', 'fortran_order': False, 'shape': ({shape}), }}\n");
    let length = u16::try_from(header.len()).unwrap().to_le_bytes();
    [b"\x93NUMPY\x01\x00", &length[..], header.as_bytes(), elements].concat()
}

/// Draws a one: a vertical stroke on a square of 28 pixels.
fn stroke() -> Vec<f32> {
    let is_ink = |at: usize| (12..15).contains(&(at % 28)) && (5..23).contains(&(at / 28));
    (0..28 * 28).map(|at| f32::from(u8::from(is_ink(at)))).collect()
}

fn bytes(elements: &[f32]) -> Vec<u8> {
    elements.iter().flat_map(|number| number.to_le_bytes()).collect()
}

/// Returns the elements of an .npy file, behind its header.
fn elements(npy: &[u8]) -> Vec<f32> {
    let header = usize::from(u16::from_le_bytes([npy[8], npy[9]]));
    let (elements, []) = npy[10 + header..].as_chunks() else { panic!("{npy:?}") };
    elements.iter().map(|number| f32::from_le_bytes(*number)).collect()
}

#[test]
fn an_image_is_classified_with_labels() {
    let here = Workplace::new();
    let examples = root().join("examples/digits");
    let ran = infer(&here, &[examples.to_str().unwrap(), "--top", "1"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.lines().count() > 1, "{ran:?}");
    for line in ran.stdout.lines() {
        let (file, output) = line.split_once("  ").unwrap();
        let digit = file.strip_suffix(".png").unwrap().split('-').next_back().unwrap();
        let name = NAMES[digit.parse::<usize>().unwrap()];
        assert_eq!(output.split(' ').next(), Some(name), "{line}");
    }
}

/// The table in the manual has the output for each example, and the digest of its file. They are
/// the same on every machine. `BLESS=1` writes the table.
#[test]
fn each_example_has_the_output_in_the_manual() {
    const HEAD: &str = "|---|---|---|\n| `drawn-2.png`";
    let path = root().join("docs/models.md");
    let manual = std::fs::read_to_string(&path).unwrap();
    let begin = manual.find(HEAD).expect("the manual has the table") + "|---|---|---|\n".len();
    let table = manual[begin..].split("\n\n").next().unwrap();
    let here = Workplace::new();
    let examples = root().join("examples/digits");
    let arguments = [examples.to_str().unwrap(), "--top", "1"];
    let shown = infer(&here, &arguments).stdout;
    assert_eq!(infer(&here, &[&arguments[..], &["--out", "outputs"]].concat()).code, 0);
    let mut expected = String::new();
    for line in shown.lines() {
        let (file, output) = line.split_once("  ").unwrap();
        let name = file.rsplit('/').next().unwrap();
        let digest = blake3(std::fs::read(here.path(format!("outputs/{name}.json"))).unwrap());
        expected += &format!("| `{name}` | {output} | `{digest}` |\n");
    }
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, manual.replace(table, expected.trim_end())).unwrap();
    } else {
        assert_eq!(table, expected.trim_end());
    }
}

#[test]
fn a_classifier_writes_its_scores_in_the_chosen_format() {
    let here = Workplace::new();
    here.file("7.png", std::fs::read(root().join("examples/digits/drawn-7.png")).unwrap());
    for (format, magic) in [("npy", &b"\x93NUMPY"[..]), ("npz", b"PK")] {
        let option = format!("output={format}");
        infer(&here, &["7.png", "--arg", &option, "--out", "out"]).output();
        let written = std::fs::read(here.path(format!("out/7.png.{format}"))).unwrap();
        assert!(written.starts_with(magic), "{format}");
        let ran = infer(&here, &["7.png", "--arg", &option, "--out", "out", "--top", "1"]);
        assert!(ran.code == 1 && ran.stderr.contains("`output=json`"), "{ran:?}");
    }
    let scores = elements(&std::fs::read(here.path("out/7.png.npy")).unwrap());
    assert_eq!((0..10).max_by(|one, other| scores[*one].total_cmp(&scores[*other])), Some(7));
}

#[test]
fn the_output_has_the_format_and_the_rows_of_the_input() {
    let here = Workplace::new();
    let rows = [stroke(), stroke().into_iter().rev().collect(), vec![0.25; 28 * 28]];
    here.file("one.npy", npy("<f4", "1, 1, 28, 28", &bytes(&rows[0])));
    here.file("all.npy", npy("<f4", "3, 1, 28, 28", &bytes(&rows.concat())));
    // numpy uses float64 by default, and people leave out a batch of one.
    let wide = rows[0].iter().flat_map(|number| f64::from(*number).to_le_bytes());
    here.file("wide.npy", npy("<f8", "1, 28, 28", &wide.collect::<Vec<u8>>()));
    let list: Vec<Vec<Vec<&[f32]>>> = vec![vec![rows[0].chunks(28).collect()]];
    here.file("list.json", serde_json::to_vec(&list).unwrap());
    let inputs = ["one.npy", "all.npy", "list.json", "wide.npy"];
    let ran = infer(&here, &[&inputs[..], &["--out", "outputs"]].concat());
    assert_eq!(ran.code, 0, "{ran:?}");
    let output = |name: &str| std::fs::read(here.path("outputs").join(name)).unwrap();
    let (one, all) = (elements(&output("one.npy")), elements(&output("all.npy")));
    assert_eq!((one.len(), all.len()), (10, 30));
    assert_eq!(one, all[..10], "each row has the output that it has alone");
    assert_eq!(elements(&output("wide.npy")), one);
    assert!(one[1] > 0.5, "{one:?}");
    let json: Value = serde_json::from_slice(&output("list.json")).unwrap();
    let output = &json["outputs"][0];
    assert_eq!(
        (&output["datatype"], output["shape"][1].as_u64()),
        (&Value::from("FP32"), Some(10))
    );
    let listed = output["data"].as_array().unwrap().iter().map(|one| one.as_f64().unwrap() as f32);
    assert_eq!(listed.collect::<Vec<_>>(), one, "the same tensor has the same output");
    let again = infer(&here, &[&inputs[..], &["--out", "outputs"]].concat());
    assert!(again.stderr.contains("done: 0 processed, 4 were there already; "), "{again:?}");
}

#[test]
fn an_input_that_does_not_fit_is_named_with_its_fault() {
    let here = Workplace::new();
    here.file("short.npy", npy("<f4", "1, 5", &[0; 20]));
    here.file("cut.npy", npy("<f4", "1, 1, 28, 28", &[0; 20]));
    here.file("page.json", "{\"inputs\": [");
    for (file, reason) in [
        ("short.npy", "the slice has 1x5; reshape it"),
        ("cut.npy", "is truncated"),
        ("page.json", "not valid JSON"),
    ] {
        let ran = infer(&here, &[file]);
        assert_eq!(ran.code, 1, "{ran:?}");
        assert!(ran.stderr.contains(&format!("error: `{file}`: ")), "{ran:?}");
        assert!(ran.stderr.contains(reason), "{ran:?}");
    }
    let ran = infer(&here, &["short.npy", "--arg", "tpo=5"]);
    assert!(ran.stderr.contains("unknown option `tpo=5`"), "{ran:?}");
    let ran = here.node(["compute", "infer", "short.npy", "short.npy"]);
    assert!(ran.stderr.contains("is not an ONNX model"), "{ran:?}");
}

#[test]
fn a_text_for_a_model_without_tokenizer_is_explained() {
    let here = Workplace::new();
    here.file("review.txt", "A text.");
    let ran = infer(&here, &["review.txt"]);
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.stderr.contains("name a folder with it, or use --tokenizer"), "{ran:?}");
}

#[test]
fn a_model_describes_its_inputs_and_outputs() {
    let ran = infer(&Workplace::new(), &["--describe"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.lines().any(|line| line.ends_with("FP32 1x1x28x28")), "{ran:?}");
}

/// Returns a form with assets that have no names.
fn form(assets: &[&[u8]], slice: &[u8]) -> Vec<u8> {
    let part = |name: &str, content: &[u8]| {
        let head = format!("--x\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n");
        [head.as_bytes(), content, b"\r\n"].concat()
    };
    let assets: Vec<u8> = assets.iter().flat_map(|asset| part("asset", asset)).collect();
    [assets, part("slice", slice), b"--x--\r\n".to_vec()].concat()
}

const FORM: [(&str, &str); 2] =
    [("content-type", "multipart/form-data; boundary=x"), ("accept", "application/octet-stream")];

/// A damaged model ends in an outcome with a reason, whatever it contains.
#[test]
fn damaged_models_end_in_an_outcome() {
    let node = TestNode::start();
    let (model, input) = (std::fs::read(digits()).unwrap(), npy("<f4", "1, 28, 28", &[0; 3136]));
    let line = "POST /v1/slices?workload=onnx&arg=top%3D1";
    let response = node.request(line, &FORM, &form(&[&model], &input));
    assert_eq!((response.status(), &*response.headers["slice-outcome"]), (200, "done"));
    assert!(response.text().starts_with("[{\"label\":\""), "{}", response.text());
    let mut failed = 0;
    for seed in 0..60 {
        let places = noise(seed, 12);
        let mut damaged = model.clone();
        // Half of the faults are near the beginning, where the graph is, and not in the weights.
        for place in places.as_chunks::<4>().0 {
            let place = u32::from_le_bytes(*place) as usize;
            let end = if seed % 2 == 0 { damaged.len() } else { damaged.len() / 20 };
            damaged[place % end] ^= 1 << (place % 7);
        }
        if seed % 10 == 0 {
            damaged.truncate(damaged.len() / (1 + seed as usize / 10));
        }
        let response = node.request(line, &FORM, &form(&[&damaged], &input));
        assert_eq!(response.status(), 200, "seed {seed}: {}", response.text());
        failed += u32::from(response.headers["slice-outcome"] != "done");
    }
    assert!(failed > 5, "only {failed} models were damaged where it matters");
}

#[test]
fn labels_have_a_name_for_each_class() {
    let here = Workplace::new();
    let drawn = root().join("examples/digits/drawn-2.png");
    let classify = |labels: &str| {
        here.file("labels.txt", labels);
        infer(&here, &[drawn.to_str().unwrap(), "--top", "1", "--labels", "labels.txt"])
    };
    let lines = NAMES.map(str::to_uppercase).join("\n");
    let numbered: Vec<String> =
        lines.lines().enumerate().map(|(index, name)| format!("{index},{name}")).collect();
    let numbered = numbered.join("\r\n");
    for labels in [&format!("\n{lines}\n\n"), &numbered, &format!("index,name\n{numbered}")] {
        let ran = classify(labels);
        assert!(ran.code == 0 && ran.stdout.contains("TWO"), "{labels}: {ran:?}");
    }
    let ran = classify(&format!("{lines}\nTEN"));
    assert!(ran.stderr.contains("has 11 labels, but the model has 10 classes"), "{ran:?}");
    assert_eq!(ran.code, 1, "{ran:?}");
}

/// The folder of a model that tells the language of a text.
fn language() -> PathBuf {
    root().join("examples/language")
}

#[test]
fn a_model_folder_classifies_texts_with_labels() {
    let (here, model) = (Workplace::new(), language());
    let texts = model.join("texts");
    let arguments = ["compute", "infer", model.to_str().unwrap(), texts.to_str().unwrap()];
    let ran = here.node(arguments);
    assert_eq!((ran.code, ran.stdout.lines().count()), (0, 5), "{ran:?}");
    for line in ran.stdout.lines() {
        let (file, output) = line.split_once("  ").unwrap();
        let name = file.rsplit('/').next().unwrap().strip_suffix(".txt").unwrap();
        assert_eq!(
            output.split(' ').next().map(str::to_lowercase).as_deref(),
            Some(name),
            "{line}"
        );
        assert!(output.contains(" 1.000, "), "the scores are probabilities: {line}");
    }
    let ran = here.node(["compute", "infer", texts.to_str().unwrap(), "a.txt"]);
    assert!(ran.stderr.contains("neither model.onnx nor onnx/model.onnx"), "{ran:?}");
}

#[test]
fn a_text_has_one_output_however_it_is_saved() {
    let here = Workplace::new();
    let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let (text, windows) = ("für\ndas", "für\r\ndas\r\n");
    here.file("unix.txt", text);
    here.file("notepad.txt", format!("\u{feff}{windows}"));
    here.file("utf-16.txt", [b"\xff\xfe", &wide(windows)[..]].concat());
    here.file("latin.txt", b"f\xfcr");
    here.file("empty.txt", "\r\n");
    let (model, tokenizer) = (language().join("model.onnx"), language().join("tokenizer.json"));
    let files =
        ["compute", "infer", model.to_str().unwrap(), "--tokenizer", tokenizer.to_str().unwrap()];
    let ran = here.node([&files[..], &["unix.txt", "notepad.txt", "utf-16.txt"]].concat());
    let outputs = ran.stdout.lines().map(|line| line.split_once("  ").unwrap().1);
    let outputs: Vec<&str> = outputs.collect();
    assert!(outputs.len() == 3 && outputs[0].starts_with("German 0.9"), "{ran:?}");
    assert_eq!([outputs[0]; 3], outputs[..]);
    for (file, reason) in [("latin.txt", "not UTF-8 text"), ("empty.txt", "the text is empty")] {
        let ran = here.node([&files[..], &[file]].concat());
        assert!(ran.code == 1 && ran.stderr.contains(reason), "{ran:?}");
    }
}

#[test]
fn a_text_is_classified_over_http() {
    let node = TestNode::start();
    let read = |name: &str| std::fs::read(language().join(name)).unwrap();
    let (model, tokenizer, config) =
        (read("model.onnx"), read("tokenizer.json"), read("config.json"));
    let line = "POST /v1/slices?workload=onnx&arg=top%3D1";
    for assets in [[&*model, &*tokenizer, &*config], [&*model, &*config, &*tokenizer]] {
        let response = node.request(line, &FORM, &form(&assets, "Il sole è già alto.".as_bytes()));
        assert!(response.text().starts_with("[{\"label\":\"Italian\""), "{}", response.text());
    }
    let damaged = &tokenizer[..tokenizer.len() / 2];
    let line = format!("{line}&fail=true");
    let response = node.request(&line, &FORM, &form(&[&model, damaged], b"x"));
    assert_eq!(response.status(), 422);
    assert!(response.text().contains("`tokenizer.json` is invalid"), "{}", response.text());
}

/// The input of each small model, and the function from an input element to its output.
const X: [f32; 4] = [-4.0, -1.0, 0.5, 7.0];
type Function = fn(f32) -> f32;

/// Some exporters write the activation HardSwish as four operators. The guest fuses them,
/// and leaves alone what only looks alike.
#[test]
fn fused_operators_have_the_same_output() {
    const SUM: Operator = ("Add", ["x", "three", ""]);
    const CLIP: Operator = ("Clip", ["0", "zero", "six"]);
    const PRODUCT: Operator = ("Mul", ["x", "1", ""]);
    const QUOTIENT: Operator = ("Div", ["2", "six", ""]);
    let hard_swish: Function = |x| x * (x + 3.0).clamp(0.0, 6.0) / 6.0;
    let cases: [([Operator; 4], Function); 7] = [
        ([SUM, CLIP, PRODUCT, QUOTIENT], hard_swish),
        ([("Add", ["three", "x", ""]), CLIP, ("Mul", ["1", "x", ""]), QUOTIENT], hard_swish),
        ([SUM, CLIP, ("Div", ["1", "six", ""]), ("Mul", ["x", "2", ""])], hard_swish),
        ([("Add", ["x", "six", ""]), CLIP, PRODUCT, QUOTIENT], |x| {
            x * (x + 6.0).clamp(0.0, 6.0) / 6.0
        }),
        ([SUM, ("Clip", ["0", "zero", "three"]), PRODUCT, QUOTIENT], |x| {
            x * (x + 3.0).clamp(0.0, 3.0) / 6.0
        }),
        ([SUM, CLIP, ("Mul", ["0", "1", ""]), QUOTIENT], |x| {
            (x + 3.0) * (x + 3.0).clamp(0.0, 6.0) / 6.0
        }),
        ([SUM, CLIP, PRODUCT, ("Div", ["2", "three", ""])], |x| {
            x * (x + 3.0).clamp(0.0, 6.0) / 3.0
        }),
    ];
    let constants: [Constant; 3] =
        [("zero", &[], &[0.0]), ("three", &[], &[3.0]), ("six", &[], &[6.0])];
    let here = Workplace::new();
    for (operators, expected) in cases {
        assert_close(&here, (&operators, &constants), &X.map(expected));
    }
}

/// Factors and terms behind an operator become a part of it. Nothing else that reads its result or
/// its weights changes.
#[test]
fn folded_constants_have_the_same_output() {
    const CONV: Operator = ("Conv", ["x", "weights", ""]);
    const CONV_WITH_TERMS: Operator = ("Conv", ["x", "weights", "terms"]);
    const TWICE: Operator = ("Mul", ["0", "two", ""]);
    let constants: [Constant; 4] = [
        ("two", &[1], &[2.0]),
        ("three", &[], &[3.0]),
        ("weights", &[2, 1, 1], &[5.0, -1.0]),
        ("terms", &[2], &[0.5, 4.0]),
    ];
    let cases: [(&[Operator], &[Function]); 7] = [
        (
            &[("HardSwish", ["x", "", ""]), TWICE, ("Add", ["three", "1", ""])],
            &[|x| x * (x + 3.0).clamp(0.0, 6.0) / 3.0 + 3.0],
        ),
        (
            &[("HardSwish", ["x", "", ""]), ("Add", ["0", "three", ""]), ("Mul", ["1", "two", ""])],
            &[|x| x * (x + 3.0).clamp(0.0, 6.0) / 3.0 + 6.0],
        ),
        (&[CONV, TWICE, ("Add", ["1", "three", ""])], &[|x| 10.0 * x + 3.0, |x| 3.0 - 2.0 * x]),
        (
            &[CONV_WITH_TERMS, ("Add", ["0", "three", ""]), ("Mul", ["1", "two", ""])],
            &[|x| 10.0 * x + 7.0, |x| 14.0 - 2.0 * x],
        ),
        (&[CONV, TWICE, ("Add", ["0", "1", ""])], &[|x| 15.0 * x, |x| -3.0 * x]),
        (&[CONV, TWICE, CONV, ("Add", ["1", "2", ""])], &[|x| 15.0 * x, |x| -3.0 * x]),
        (
            &[CONV_WITH_TERMS, TWICE, ("Conv", ["x", "weights", ""]), ("Sub", ["1", "2", ""])],
            &[|x| 5.0 * x + 1.0, |x| 8.0 - x],
        ),
    ];
    let here = Workplace::new();
    for (operators, expected) in cases {
        let expected: Vec<f32> = expected.iter().flat_map(|row| X.map(row)).collect();
        assert_close(&here, (operators, &constants), &expected);
    }
}

/// The library that runs models has other results for these.
#[test]
fn small_scores_and_infinite_numbers_keep_their_size() {
    let here = Workplace::new();
    let constants: [Constant; 5] = [
        ("fifty", &[], &[50.0]),
        ("infinite", &[], &[f32::NEG_INFINITY]),
        ("tiny", &[], &[1e-38]),
        ("least", &[], &[-10.0]),
        ("most", &[], &[0.0]),
    ];
    let scores = [("Mul", ["x", "fifty", ""]), ("LogSoftmax", ["0", "", ""])];
    assert_close(&here, (&scores, &constants), &[-550.0, -400.0, -325.0, 0.0]);
    let masked = [
        ("Add", ["x", "infinite", ""]),
        ("ReduceMax", ["0", "", ""]),
        ("Mul", ["1", "tiny", ""]),
        ("Clip", ["2", "least", "most"]),
    ];
    assert_close(&here, (&masked, &constants), &[-10.0]);
}

/// Asserts the output of a model for `X`.
#[track_caller]
fn assert_close(
    here: &Workplace,
    (operators, constants): (&[Operator], &[Constant]),
    expected: &[f32],
) {
    here.file("x.npy", npy("<f4", "1, 1, 4", &bytes(&X)));
    here.file("net.onnx", graph::model(operators, constants));
    let ran = here.node(["compute", "infer", "net.onnx", "x.npy", "--out", "out"]);
    assert_eq!(ran.code, 0, "{operators:?}: {ran:?}");
    let output = here.path("out/x.npy");
    let found = elements(&std::fs::read(&output).unwrap());
    std::fs::remove_file(output).unwrap();
    let is_close = |(found, expected): (&f32, &f32)| (found - expected).abs() < 1e-5;
    assert!(
        found.len() == expected.len() && found.iter().zip(expected).all(is_close),
        "{operators:?}: {found:?} and not {expected:?}"
    );
}
