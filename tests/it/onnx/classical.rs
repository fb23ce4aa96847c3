//! Models of scikit-learn, and names of classes. `tests/onnx/classical.py` compares more of them
//! with onnxruntime.

use super::{bytes, graph, npy};
use crate::support::Workplace;

/// Two columns of three flowers.
const FLOWERS: [f32; 6] = [20.0, 18.0, 8.0, 22.0, 6.0, 19.0];

#[test]
fn a_classifier_of_scikit_learn_returns_labels() {
    let here = Workplace::new();
    here.file("flowers.onnx", graph::flowers());
    here.file("x.npy", npy("<f4", "3, 2", &bytes(&FLOWERS)));
    let ran = here.run("compute infer flowers.onnx x.npy --top 1");
    // Scaled, the first flower is 5 and -4: the sums are 5, -3.5 and 0.
    let softmax = |sums: [f32; 3]| sums[0].exp() / sums.iter().map(|sum| sum.exp()).sum::<f32>();
    let scores =
        [softmax([5.0, -3.5, 0.0]), softmax([4.5, -1.0, -2.0]), softmax([5.0, -2.0, -1.5])];
    let expected: Vec<String> = ["rose", "tulip", "lily"]
        .iter()
        .zip(scores)
        .map(|(name, score)| format!("x.npy  {name} {score:.3}"))
        .collect();
    assert_eq!(ran.stdout.lines().collect::<Vec<_>>(), expected, "{ran:?}");
    let ran = here.run("compute infer flowers.onnx x.npy --json");
    let outputs = &ran.json()[0]["answer"]["outputs"];
    assert_eq!(outputs[0]["data"], serde_json::json!(["rose", "tulip", "lily"]), "{ran:?}");
    let ran = here.run("compute infer flowers.onnx x.npy --out out");
    assert_eq!(ran.code, 0, "names have a form in .npz, too: {ran:?}");
}

/// Training programs number the classes from 0 or 1, or write the names before their numbers.
#[test]
fn names_of_classes_are_read_in_each_usual_form() {
    let here = Workplace::new();
    here.file("flowers.onnx", graph::flowers());
    here.file("x.npy", npy("<f4", "3, 2", &bytes(&FLOWERS)));
    for names in [
        "1: A\n2: B\n3: C\n",
        "A,0\nB,1\nC,2\n",
        r#"{"A": 0, "B": 1, "C": 2}"#,
        "{'C': 3, 'A': 1, 'B': 2}",
        r#"{"1": "A", "2": "B", "3": "C"}"#,
        r#"{"model_type": "x", "label2id": {"A": 0, "B": 1, "C": 2}}"#,
    ] {
        here.file("names", names);
        let ran = here.run("compute infer flowers.onnx x.npy --top 1 --labels names");
        let found = ran.stdout.lines().filter_map(|line| line.split_whitespace().nth(1));
        assert_eq!(found.collect::<String>(), "ABC", "{names}: {ran:?}");
    }
}
