//! The bits of products, and files of weights.

use super::tiny::{Tiny, noise};
use super::{assert_near, failure};
use crate::float::{Activation, exp};
use crate::matrix::{FineMatrix, Matrix};
use crate::tensors::Tensors;

fn matrix(width: usize, rows: usize) -> (Matrix, Vec<f32>) {
    let numbers = noise(7, width * rows);
    let mut matrix = Matrix::new(width, rows);
    numbers.chunks(width).for_each(|row| matrix.push(row));
    (matrix, numbers)
}

/// Widths and rows that fill no group, and counts of vectors that fill no pair.
#[test]
fn a_product_is_near_that_of_floats() {
    for (width, rows, count) in [(64, 4, 1), (100, 7, 5), (576, 33, 35)] {
        let (matrix, numbers) = matrix(width, rows);
        let vectors = noise(3, width * count);
        let plain = vectors.chunks(width).flat_map(|vector| {
            numbers.chunks(width).map(move |row| {
                row.iter().zip(vector).map(|(a, b)| f64::from(*a) * f64::from(*b)).sum()
            })
        });
        assert_near(&matrix.times(&vectors), &plain.collect::<Vec<f64>>(), 0.01);
    }
}

#[test]
fn a_vector_has_the_same_product_beside_others() {
    let (matrix, _) = matrix(200, 9);
    let vectors = noise(5, 200 * 37);
    let each = vectors.chunks(200).flat_map(|vector| matrix.times(vector));
    let bits = |numbers: Vec<f32>| numbers.into_iter().map(f32::to_bits).collect::<Vec<_>>();
    assert_eq!(bits(matrix.times(&vectors)), bits(each.collect()));
}

#[test]
fn a_fine_matrix_is_a_hundred_times_nearer() {
    let numbers = noise(9, 128 * 8);
    let mut fine = FineMatrix::new(128, 8);
    numbers.chunks(128).for_each(|row| fine.push(row));
    for (index, row) in numbers.chunks(128).enumerate() {
        let mut found = vec![0.0; 128];
        fine.add_row(index, &mut found);
        assert_near(&found, &row.iter().copied().map(f64::from).collect::<Vec<_>>(), 5e-5);
    }
}

#[test]
fn functions_are_near_those_of_the_library() {
    for step in -800..800 {
        let x = step as f32 / 10.0;
        let exact = f64::from(x).exp();
        assert!((f64::from(exp(x)) - exact).abs() <= 4e-7 * exact, "exp({x})");
        for (activation, plain) in [
            (Activation::Silu, super::plain::silu as fn(f64) -> f64),
            (Activation::Gelu, super::plain::gelu),
            (Activation::GeluTanh, super::plain::gelu_tanh),
            (Activation::Tanh, f64::tanh),
        ] {
            let mut found = [x];
            activation.apply(&mut found);
            let exact = plain(f64::from(x));
            assert!((f64::from(found[0]) - exact).abs() <= 2e-6 * (1.0 + exact.abs()), "{x}");
        }
    }
}

fn model() -> Tiny {
    let mut model = Tiny::default();
    ["a", "b", "c"].iter().for_each(|name| model.weights(name, &[3, 5]));
    model
}

#[test]
fn weights_of_several_files_are_one_model() {
    let model = model();
    let folder = model.save_without_weights();
    let index = r#"{"weight_map": {"a": "model-1.safetensors", "b": "model-2.safetensors"}}"#;
    std::fs::write(folder.path().join("model.safetensors.index.json"), index).unwrap();
    let save = |name: &str, place: fn(usize) -> bool| {
        std::fs::write(folder.path().join(name), model.safetensors(place)).unwrap();
    };
    save("model-1.safetensors", |place| place == 0);
    let missing = Tensors::open(folder.path()).unwrap_err().to_string();
    assert!(missing.contains("`model-2.safetensors`; name this file"), "{missing}");
    save("model-2.safetensors", |place| place > 0);
    let mut tensors = Tensors::open(folder.path()).unwrap();
    for name in ["a.weight", "c.weight"] {
        assert_eq!(tensors.read(name, [3, 5]).unwrap(), model.tensors[name].1);
    }
    let wrong = tensors.read("a.weight", [5, 3]).unwrap_err().to_string();
    assert!(wrong.contains("the shape [3, 5], and by config.json it is [5, 3]"), "{wrong}");
}

#[test]
fn half_floats_are_read_exactly() {
    // 1.5, -2 and 0.25 in F16 and BF16.
    for (kind, bits) in [("F16", [0x3e00u16, 0xc000, 0x3400]), ("BF16", [0x3fc0, 0xc000, 0x3e80])] {
        let header = format!(r#"{{"x":{{"dtype":"{kind}","shape":[3],"data_offsets":[0,6]}}}}"#);
        let data: Vec<u8> = bits.iter().flat_map(|bits| bits.to_le_bytes()).collect();
        let length = (header.len() as u64).to_le_bytes();
        let folder = Tiny::default().save_without_weights();
        let file = folder.path().join("model.safetensors");
        std::fs::write(&file, [&length, header.as_bytes(), &data].concat()).unwrap();
        let found = Tensors::open(folder.path()).unwrap().read("x", [1, 3]).unwrap();
        assert_eq!(found, [1.5, -2.0, 0.25]);
        std::fs::write(&file, [&length, header.as_bytes(), &data[1..]].concat()).unwrap();
        let cut = Tensors::open(folder.path()).unwrap_err().to_string();
        assert!(cut.contains("no whole file of safetensors; fetch it again"), "{cut}");
    }
}

#[test]
fn an_unknown_model_is_refused_with_the_way_out() {
    let mut model = model();
    let refused = failure(&model, &[], "hello");
    assert!(refused.contains("`config.json` is missing or damaged; name it"), "{refused}");
    model.config = serde_json::json!({ "model_type": "mamba" });
    let refused = failure(&model, &[], "hello");
    assert!(refused.contains("of the type `mamba`; it runs Llama"), "{refused}");
    let refused = failure(&model, &["tokens=many"], "hello");
    assert!(refused.contains("`tokens=many` is unknown; the statements are"), "{refused}");
}
