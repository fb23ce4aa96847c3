//! Images for a Hugging Face model: `preprocessor_config.json` says how they become tensors.
//! `tests/onnx/processors.py` compares more of them with Transformers.

use data_encoding::BASE64;
use serde_json::{Value, json};

use super::graph;
use crate::support::{Workplace, root};

/// Returns an image of 8x4 pixels in the format BMP. The columns have the red 0, 10, 20 and so on,
/// and no other colour.
pub fn columns() -> Vec<u8> {
    let row: Vec<u8> = (0..8).flat_map(|column| [0, 0, column * 10]).collect();
    let head = [40_u32, 8, 4, 24 << 16 | 1, 0, 96, 0, 0, 0, 0];
    let head = head.iter().flat_map(|number| number.to_le_bytes());
    let file = [150_u32, 0, 54].into_iter().flat_map(u32::to_le_bytes);
    [b"BM".to_vec(), file.collect(), head.collect(), row.repeat(4)].concat()
}

/// Each class of Transformers has an order of steps of its own. The filter 0 takes pixels as they
/// are.
#[test]
fn images_are_prepared_as_their_image_processor_does_it() {
    let here = with_mirror();
    let square = |side: u32| json!({ "height": side, "width": side });
    let plain = json!({ "resample": 0, "do_rescale": false, "do_normalize": false });
    for (class, settings, channel, expected) in [
        // Stretched to four columns, then cropped.
        ("DeiT", json!({ "size": square(4), "crop_size": square(2) }), 0, vec![30.0, 50.0]),
        // Six columns for three rows, and then the middle three: at whole pixels.
        (
            "CLIP",
            json!({ "size": { "shortest_edge": 3 }, "crop_size": square(3) }),
            0,
            vec![20.0, 30.0, 40.0],
        ),
        (
            "ConvNext",
            json!({ "size": { "shortest_edge": 2 }, "crop_pct": 0.5 }),
            0,
            vec![30.0, 40.0],
        ),
        // Blue comes first.
        (
            "MobileViT",
            json!({ "size": { "shortest_edge": 4 }, "crop_size": square(2) }),
            2,
            vec![30.0, 40.0],
        ),
        ("ViT", json!({ "size": square(2) }), 0, vec![20.0, 60.0]),
        (
            "EfficientNet",
            json!({
                "size": square(2), "do_normalize": true, "image_mean": [10], "image_std": [2],
            }),
            0,
            vec![2.5, 12.5],
        ),
    ] {
        let mut config = plain.as_object().unwrap().clone();
        config.extend(settings.as_object().unwrap().clone());
        config.insert("image_processor_type".into(), format!("{class}ImageProcessor").into());
        here.file("model/preprocessor_config.json", Value::Object(config).to_string());
        let ran = here.run("compute infer model columns.bmp --json");
        assert!(ran.code == 0 && ran.stderr.is_empty(), "{class}: {ran:?}");
        let output = &ran.json()[0]["answer"]["outputs"][0];
        let numbers: Vec<f64> =
            output["data"].as_array().unwrap().iter().map(|one| one.as_f64().unwrap()).collect();
        let row = &numbers[channel * expected.len() * expected.len()..][..expected.len()];
        assert_eq!(row, expected, "{class}");
    }
    let unknown = json!({ "image_processor_type": "DonutImageProcessor", "size": square(2) });
    here.file("model/preprocessor_config.json", unknown.to_string());
    let ran = here.run("compute infer model columns.bmp");
    assert!(ran.code == 0 && ran.stderr.contains("`DonutImageProcessor`"), "{ran:?}");
}

fn with_mirror() -> Workplace {
    let here = Workplace::new();
    here.file("model/model.onnx", graph::mirror());
    here.file("columns.bmp", columns());
    here
}

#[test]
fn settings_with_a_byte_order_mark_apply() {
    let here = with_mirror();
    let settings = json!({ "size": [1, 2], "resample": 0, "do_rescale": false, "image_mean": 10 });
    let text = format!("\u{feff}{settings}\r\n");
    let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [text.into_bytes(), utf16] {
        here.file("model/preprocessor_config.json", file);
        let ran = here.run("infer model columns.bmp --json");
        assert!(ran.code == 0 && ran.stderr.is_empty(), "{ran:?}");
        let data = ran.json()[0]["answer"]["outputs"][0]["data"].clone();
        let data: Vec<f64> = serde_json::from_value(data).unwrap();
        assert_eq!(data, [10.0, 50.0, -10.0, -10.0, -10.0, -10.0]);
    }
}

#[test]
fn invalid_settings_are_never_skipped_in_silence() {
    let here = with_mirror();
    for (asset, text, is_refused, message) in [
        ("config", r#"{"id2label": {"0": "Eng"#, true, "`config.json` is not valid JSON"),
        ("preprocessor_config", "[]", true, "is not a JSON object"),
        ("preprocessor_config", r#"{"do_rescale": "false"}"#, true, "set it to true or false"),
        ("preprocessor_config", r#"{"image_std": [1, 0, 1]}"#, true, "`image_std` is [1,0,1]"),
        ("preprocessor_config", r#"{"size": {"longest_edge": 4}}"#, false, "not supported"),
    ] {
        here.file("settings", text);
        let assets = format!("--asset model=model/model.onnx --asset {asset}=settings");
        let ran = here.run(&format!("run onnx columns.bmp {assets} --out -"));
        assert!(ran.stderr.contains(message), "{text}: {}", ran.stderr);
        assert_eq!(ran.code != 0, is_refused, "{text}");
    }
}

#[test]
fn invalid_settings_that_a_run_does_not_need_get_a_warning() {
    let here = with_mirror();
    // This valid file names the pooling's settings a second time.
    here.file("model/modules.json", r#"[{"type": "models.Pooling", "path": "1_Pooling"}]"#);
    here.file("model/1_Pooling/config.json", "");
    let inferred =
        here.node(["infer", "model", "columns.bmp", "--arg=image 4x4", "--out=out", "--proof"]);
    for ran in [inferred, here.run("model add model")] {
        assert_eq!((ran.code, ran.stderr.matches("warning: ").count()), (0, 1), "{ran:?}");
        assert!(ran.stderr.contains("`model/1_Pooling/config.json` is not valid JSON"), "{ran:?}");
    }
    // A rerun needs the files as they are.
    let ran = here.run("verify out/columns.bmp.json.proof columns.bmp --model model");
    assert!(ran.code == 0 && !ran.stderr.contains("warning: "), "{ran:?}");
}

#[test]
fn infer_names_each_setting_that_it_does_not_apply() {
    let here = with_mirror();
    for (file, text, message) in [
        ("config", r#"{"id2label": {"0": "NaN"}, "problem_type": null}"#, ""),
        ("config", r#"{"id2label": {"1": "cat"}, "problem_type": "regression"}"#, ""),
        ("config", r#"{"id2label": {"cat": "0"}}"#, "invalid `id2label`"),
        ("config", r#"{"id2label": {"0": 7}}"#, "invalid `id2label`"),
        ("config", r#"{"id2label": ["cat"]}"#, "invalid `id2label`"),
        ("config", r#"{"id2label": {"0": "cat", "2": "dog"}}"#, "no name for the class 1"),
        ("config", r#"{"id2label": {"0": "cat"}, "num_labels": 2}"#, "no name for the class 1"),
        ("config", r#"{"problem_type": "multi_label"}"#, "invalid `problem_type`"),
        ("config", r#"{"problem_type": 1}"#, "invalid `problem_type`"),
        ("preprocessor_config", r#"{"rescale_factor": NaN}"#, "`rescale_factor` to NaN"),
        ("preprocessor_config", r#"{"image_mean": NaN, "image_std": NaN}"#, "mean`, `image_std`"),
        ("preprocessor_config", r#"{"image_std": [1, 2]}"#, "[1,2], which is not supported"),
    ] {
        let file = here.file(format!("model/{file}.json"), text);
        let ran = here.node(["infer", "model", "columns.bmp", "--arg=image 4x4", "--json"]);
        assert!(ran.code == 0 && ran.stderr.contains(message), "{text}: {ran:?}");
        assert_eq!(ran.stderr.is_empty(), message.is_empty(), "{text}: {ran:?}");
        std::fs::remove_file(file).unwrap();
    }
}

/// Browsers and old programs have other endings for a JPEG, phones save HEIC, web pages a data URL,
/// and a Mac writes a second file beside each on a foreign drive.
#[test]
fn a_folder_of_saved_images_is_processed_whole() {
    let here = Workplace::new();
    here.file("model.onnx", graph::mirror());
    let lake = std::fs::read(root().join("examples/images/lake.jpg")).unwrap();
    for name in ["a.jpg", "b.jfif", "c.JPE"] {
        here.file(format!("saved/{name}"), &lake);
    }
    let photo = std::fs::read(root().join("tests/image/forms/iphone.heic")).unwrap();
    for name in ["d.heic", "e.HIF"] {
        here.file(format!("saved/{name}"), &photo);
    }
    let address = format!("data:image/jpeg;base64,{}", BASE64.encode(&lake));
    here.file("saved/f.jpg", address);
    here.file("saved/._a.jpg", "Mac OS X");
    let ran = here.node(["compute", "infer", "model.onnx", "saved", "--arg", "image 4x4"]);
    assert_eq!((ran.code, ran.stdout.lines().count()), (0, 6), "{ran:?}");
}
