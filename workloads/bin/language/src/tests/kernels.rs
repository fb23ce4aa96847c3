//! Quantized kernels, activations and checkpoints.

use crate::graph::{Graph, HostDecoder};
use crate::llama::activation::activate;
use crate::math::{Activation, exp};
use crate::quantized::{QuantizedMatrix, QuantizedMatrix16};
use crate::weights::Weights;

use super::tiny_model::{TinyModel, noise};
use super::{assert_close, failure};

fn matrix(width: usize, rows: usize) -> (QuantizedMatrix, Vec<f32>) {
    let elements = noise(7, width * rows);
    let mut matrix = QuantizedMatrix::new(width, rows);
    elements.chunks(width).for_each(|row| matrix.push(row));
    (matrix, elements)
}

/// The sizes include partial groups and odd batches.
#[test]
fn a_quantized_matmul_is_close_to_f64() {
    for (width, rows, count) in [(64, 4, 1), (100, 7, 5), (576, 33, 35)] {
        let (matrix, elements) = matrix(width, rows);
        let inputs = noise(3, width * count);
        let reference = inputs.chunks(width).flat_map(|input| {
            elements.chunks(width).map(move |row| {
                row.iter().zip(input).map(|(a, b)| f64::from(*a) * f64::from(*b)).sum()
            })
        });
        assert_close(&matrix.forward(&inputs), &reference.collect::<Vec<f64>>(), 0.01);
    }
}

#[test]
fn a_matmul_is_independent_of_the_batch() {
    let (matrix, _) = matrix(200, 9);
    let inputs = noise(5, 200 * 37);
    let each = inputs.chunks(200).flat_map(|input| matrix.forward(input));
    let bits = |elements: Vec<f32>| elements.into_iter().map(f32::to_bits).collect::<Vec<_>>();
    assert_eq!(bits(matrix.forward(&inputs)), bits(each.collect()));
}

#[test]
fn a_16_bit_matrix_is_a_hundred_times_more_precise() {
    let elements = noise(9, 128 * 8);
    let mut matrix = QuantizedMatrix16::new(128, 8);
    elements.chunks(128).for_each(|row| matrix.push(row));
    for (index, row) in elements.chunks(128).enumerate() {
        let mut output = vec![0.0; 128];
        matrix.add_row(index, &mut output);
        assert_close(&output, &row.iter().copied().map(f64::from).collect::<Vec<_>>(), 5e-5);
    }
}

#[test]
fn activations_are_close_to_libm() {
    for step in -800..800 {
        let x = step as f32 / 10.0;
        let exact = f64::from(x).exp();
        assert!((f64::from(exp(x)) - exact).abs() <= 4e-7 * exact, "exp({x})");
        for (activation, reference) in [
            (Activation::Silu, super::reference::silu as fn(f64) -> f64),
            (Activation::Gelu, super::reference::gelu),
            (Activation::GeluTanh, super::reference::gelu_tanh),
            (Activation::Tanh, f64::tanh),
        ] {
            let mut output = [x];
            activation.apply(&mut output);
            let exact = reference(f64::from(x));
            assert!((f64::from(output[0]) - exact).abs() <= 2e-6 * (1.0 + exact.abs()), "{x}");
        }
    }
}

#[test]
fn the_activations_of_a_graph_match_those_of_the_guest() {
    let steps = (-800..800).map(|step| step as f32 / 100.0);
    let inputs: Vec<f32> = steps.chain([-1e4, -300.0, 300.0, 1e4]).collect();
    let folder = TinyModel::default().save();
    use Activation::{Gelu, GeluTanh, Relu, Silu, Tanh};
    for activation in [Gelu, GeluTanh, Relu, Silu, Tanh] {
        let mut graph = Graph::default();
        let x = graph.constant(&inputs);
        activate(&mut graph, activation, x);
        let decoder = HostDecoder::new(graph, folder.path(), inputs.len(), 1).unwrap();
        let mut expected = inputs.clone();
        activation.apply(&mut expected);
        for (actual, expected) in decoder.logits(&[0], 1).unwrap().into_iter().zip(expected) {
            assert!((actual - expected).abs() <= 3e-6, "{activation:?}: {actual}, not {expected}");
        }
    }
}

fn model() -> TinyModel {
    let mut model = TinyModel::default();
    ["a", "b", "c"].iter().for_each(|name| model.weights(name, &[3, 5]));
    model
}

#[test]
fn a_sharded_checkpoint_loads_as_one_model() {
    let model = model();
    let folder = model.save_without_weights();
    let index = r#"{"weight_map": {"a": "model-1.safetensors", "b": "model-2.safetensors"}}"#;
    std::fs::write(folder.path().join("model.safetensors.index.json"), index).unwrap();
    let save = |name: &str, is_in: fn(usize) -> bool| {
        std::fs::write(folder.path().join(name), model.safetensors(is_in)).unwrap();
    };
    save("model-1.safetensors", |index| index == 0);
    let missing = Weights::open(folder.path()).unwrap_err().to_string();
    assert!(missing.contains("shard `model-2.safetensors` is missing; pass it"), "{missing}");
    save("model-2.safetensors", |index| index > 0);
    let weights = Weights::open(folder.path()).unwrap();
    for name in ["a.weight", "c.weight"] {
        assert_eq!(weights.read(name, [3, 5]).unwrap(), model.tensors[name].1);
    }
    let wrong = weights.read("a.weight", [5, 3]).unwrap_err().to_string();
    assert!(wrong.contains("the shape [3, 5], but `config.json` implies [5, 3]"), "{wrong}");
}

#[test]
fn half_floats_are_read_exactly() {
    // 1.5, -2 and 0.25 in F16 and BF16.
    for (dtype, bits) in [("F16", [0x3e00u16, 0xc000, 0x3400]), ("BF16", [0x3fc0, 0xc000, 0x3e80])]
    {
        let header = format!(r#"{{"x":{{"dtype":"{dtype}","shape":[3],"data_offsets":[0,6]}}}}"#);
        let data: Vec<u8> = bits.iter().flat_map(|bits| bits.to_le_bytes()).collect();
        let length = (header.len() as u64).to_le_bytes();
        let folder = TinyModel::default().save_without_weights();
        let file = folder.path().join("model.safetensors");
        std::fs::write(&file, [&length, header.as_bytes(), &data].concat()).unwrap();
        let output = Weights::open(folder.path()).unwrap().read("x", [1, 3]).unwrap();
        assert_eq!(output, [1.5, -2.0, 0.25]);
        std::fs::write(&file, [&length, header.as_bytes(), &data[1..]].concat()).unwrap();
        let message = Weights::open(folder.path()).unwrap_err().to_string();
        assert!(message.contains("is truncated or not a safetensors file"), "{message}");
    }
}

#[test]
fn an_unsupported_model_is_refused_with_a_remedy() {
    let mut model = model();
    let message = failure(&model, &[], "hello");
    assert!(message.contains("`config.json` is missing; it belongs beside"), "{message}");
    model.config = serde_json::json!({ "model_type": "mamba" });
    let message = failure(&model, &[], "hello");
    assert!(message.contains("`mamba` is not supported; supported are llama"), "{message}");
    let message = failure(&model, &["tokens=many"], "hello");
    assert!(message.contains("invalid option `tokens=many`; tokens takes a positive"), "{message}");
}
