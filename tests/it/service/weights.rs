//! A model in several files, as programs export it, sent in a form.

use std::time::Duration;

use crate::support::http::request_within;
use crate::support::{Message, TestNode};

/// Longest wait for an answer: a busy machine compiles the guest for minutes.
const ANSWER: Duration = Duration::from_secs(600);

/// ONNX model that multiplies its input by a matrix of 3 by 2, whose numbers are in `weights.bin`.
const MODEL: &[u8] =
    b"\x08\x08:\x83\x01\x0a\x11\x0a\x01x\x0a\x01w\x12\x01y\x22\x06MatMul\x12\x01g*?\
    \x08\x03\x08\x02\x10\x01B\x01wj\x17\x0a\x08location\x12\x0bweights.binj\x0b\x0a\
    \x06offset\x12\x010j\x0c\x0a\x06length\x12\x0224p\x01Z\x14\x0a\x01x\x12\x0f\x0a\
    \x0d\x08\x01\x12\x09\x0a\x03\x12\x01n\x0a\x02\x08\x03b\x14\x0a\x01y\x12\x0f\x0a\
    \x0d\x08\x01\x12\x09\x0a\x03\x12\x01n\x0a\x02\x08\x02B\x04\x0a\x00\x10\x11";

/// Sends a form with files, the last of which is the slice.
fn infer(node: &TestNode, query: &str, files: &[(&str, &[u8])]) -> Message {
    let mut form = Vec::new();
    for (number, (name, content)) in (1..).zip(files) {
        let part = if number == files.len() { "slice" } else { "asset" };
        let head =
            format!("--x\r\ncontent-disposition: form-data; name={part}; filename=\"{name}\"");
        form.extend([head.as_bytes(), b"\r\n\r\n", content, b"\r\n"].concat());
    }
    form.extend(b"--x--\r\n");
    let headers = [("content-type", "multipart/form-data; boundary=x")];
    let line = format!("POST /v1/slices?workload=onnx&{query}");
    request_within(ANSWER, node.address, &line, &headers, &form)
}

#[test]
fn a_model_in_a_form_finds_its_weights() {
    let node = TestNode::start();
    let weights: Vec<u8> = (0..6_u8).flat_map(|number| f32::from(number).to_le_bytes()).collect();
    let input =
        br#"{"inputs": [{"name": "x", "shape": [1, 3], "datatype": "FP32", "data": [1, 2, 3]}]}"#;
    let (model, slice) = (("net.onnx", MODEL), ("x.json", &input[..]));
    let answer = infer(&node, "fail=true", &[model, ("weights.bin", &weights), slice]).json();
    assert_eq!(answer["outcome"]["code"], "done", "{answer}");
    let names = &answer["job"]["world"]["asset_names"];
    assert_eq!(*names, serde_json::json!(["0", "weights.bin"]), "{answer}");
    let named =
        infer(&node, "asset_name=m&asset_name=n", &[model, ("weights.bin", &weights), slice]);
    let names = &named.json()["job"]["world"]["asset_names"];
    assert_eq!(*names, serde_json::json!(["m", "n"]), "the caller's names");
}
