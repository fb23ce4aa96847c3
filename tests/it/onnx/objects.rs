//! Detectors: objects in an image, by name and place.

use serde_json::{Value, json};

use super::graph;
use super::images::columns;
use crate::support::{Ran, Workplace};

/// Returns label, score in percent and place of each object.
fn objects(ran: &Ran) -> Value {
    assert_eq!(ran.code, 0, "{ran:?}");
    let output = &ran.json()[0]["answer"]["classes"][0];
    let object = |object: &Value| {
        let place = &object["box"];
        let edges = ["xmin", "ymin", "xmax", "ymax"].map(|side| place[side].clone());
        let percent = (object["score"].as_f64().unwrap() * 100.0).round();
        json!([object["label"], percent, edges])
    };
    output.as_array().unwrap().iter().map(object).collect()
}

/// DETR has a number of object queries, of which most find nothing.
#[test]
fn a_detector_returns_labels_and_bounding_boxes() {
    let here = Workplace::new();
    here.file("image.bmp", columns());
    let labels = json!({ "0": "cat", "1": "dog" });
    let config = json!({ "architectures": ["DetrForObjectDetection"], "id2label": labels });
    here.file("model/config.json", config.to_string());
    let size = json!({ "shortest_edge": 8, "longest_edge": 12 });
    let steps = json!({ "image_processor_type": "DetrImageProcessor", "size": size });
    here.file("model/preprocessor_config.json", steps.to_string());
    // The image has 8x4 pixels, and becomes 12x6: 16 would be too long.
    let inputs: [(&str, &[u8]); 2] =
        [("pixel_values", &[1, 3, 6, 12]), ("pixel_mask", &[1, 6, 12])];
    let scores = [0.0, 5.0, 0.0, 0.0, 0.0, 5.0, 9.0, 0.0, 0.0];
    let boxes = [0.5, 0.5, 0.5, 1.0, 0.5, 0.5, 1.0, 1.0, 0.0, 0.25, 0.25, 0.5];
    let outputs: [(&str, &[u8], &[f32]); 2] =
        [("logits", &[1, 3, 3], &scores), ("pred_boxes", &[1, 3, 4], &boxes)];
    here.file("model/model.onnx", graph::constant(&inputs, &outputs, &[]));
    let found = objects(&here.run("compute infer model image.bmp --json"));
    assert_eq!(found, json!([["cat", 100.0, [0, 0, 1, 2]], ["dog", 99.0, [2, 0, 6, 4]]]));
    let ran = here.run("compute infer model image.bmp --top 1");
    assert!(ran.stdout.ends_with("cat 1.000 at 0,0,1x2\n"), "{ran:?}");
    let ran = here.run("compute infer model image.bmp --arg softmax");
    assert!(ran.code != 0 && ran.stderr.contains("detects objects"), "{ran:?}");
}

/// YOLO rates a grid of places, so it finds each object several times. It sees the whole image,
/// with bars above and below.
#[test]
fn a_detector_of_a_grid_finds_each_object_once() {
    let here = Workplace::new();
    here.file("image.bmp", columns());
    let places = [
        // Middle, size, and scores of a cat and a dog.
        [4.0, 4.0, 4.0, 4.0, 0.1, 0.8],
        [4.0, 4.0, 4.0, 3.9, 0.1, 0.9],
        [4.0, 4.0, 4.0, 4.0, 0.6, 0.1],
        [1.0, 3.0, 2.0, 2.0, 0.0, 0.5],
        [4.0, 4.0, 4.0, 4.0, 0.2, 0.0],
        [0.0; 6],
        [0.0; 6],
    ];
    let rows: Vec<f32> = (0..6).flat_map(|row| places.map(|place| place[row])).collect();
    let metadata = [("task", "detect"), ("names", "{0: 'cat', 1: 'dog'}")];
    let model =
        graph::constant(&[("images", &[1, 3, 8, 8])], &[("output0", &[1, 6, 7], &rows)], &metadata);
    here.file("yolo.onnx", model);
    let output = here.run("compute infer yolo.onnx image.bmp --json");
    let tensor = output.json()[0]["answer"]["outputs"][0]["data"].clone();
    assert_eq!(serde_json::from_value::<Vec<f32>>(tensor).unwrap(), rows);
    let found = objects(&output);
    let expected = json!([
        ["dog", 90.0, [2, 0, 6, 4]],
        ["cat", 60.0, [2, 0, 6, 4]],
        ["dog", 50.0, [0, 0, 2, 2]]
    ]);
    assert_eq!(found, expected);
    let found = objects(&here.run("compute infer yolo.onnx image.bmp --json --arg threshold=0.7"));
    assert_eq!(found, json!([["dog", 90.0, [2, 0, 6, 4]]]));
    let ran = here.run("compute infer yolo.onnx image.bmp --arg threshold=0.95");
    assert!(ran.stdout.ends_with("image.bmp  nothing\n"), "{ran:?}");
    let ran = here.run("compute infer yolo.onnx image.bmp --out tensors --arg output=npy");
    assert_eq!(ran.code, 0, "{ran:?}");
    let tensor = std::fs::read(here.path("tensors/image.bmp.npy")).unwrap();
    assert_eq!(super::elements(&tensor), rows);
}
