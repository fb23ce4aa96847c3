//! Tensors in JSON: in the KServe v2 inference protocol, which Triton shares, or as nested arrays.

use std::fmt::Write as _;

use hf_model::text::decode_lossy;
use runtime::Failure;
use serde_json::{Value, json};
use tract_onnx::prelude::*;

use crate::dtype::{self, NamedTensor, with_types};
use crate::model::{ModelInfo, TensorSpec};

/// A parsed JSON request.
pub struct JsonRequest {
    pub id: Option<Value>,
    pub tensors: Vec<NamedTensor>,
    /// Names of the requested outputs; empty for all.
    pub outputs: Vec<String>,
}

pub fn is_json(input: &[u8]) -> bool {
    decode_lossy(&input[..input.len().min(64)]).trim_start().starts_with(['{', '['])
}

/// Returns whether the slice has tensors, as opposed to a text that happens to be JSON.
pub fn has_tensors(input: &[u8], model: &ModelInfo) -> bool {
    let value: Value = match is_json(input) {
        true => serde_json::from_str(&decode_lossy(input)).unwrap_or_default(),
        false => Value::Null,
    };
    let is_input = |spec: &TensorSpec| value.get(&spec.name).is_some();
    value["inputs"].is_array() || model.inputs.iter().any(is_input)
}

pub fn read(input: &[u8]) -> Result<JsonRequest, Failure> {
    let value: Value = serde_json::from_str(&decode_lossy(input))
        .map_err(|error| Failure::Input(format!("the input is not valid JSON: {error}")))?;
    let names = |key: &str| -> Vec<String> {
        let list = value[key].as_array().into_iter().flatten();
        list.filter_map(|one| one["name"].as_str().map(str::to_string)).collect()
    };
    let tensors = match &value {
        Value::Object(object) => match object.get("inputs") {
            Some(Value::Array(inputs)) => {
                inputs.iter().map(kserve_tensor).collect::<Result<_, _>>()?
            }
            _ => object
                .iter()
                .map(|(name, data)| Ok((name.clone(), tensor(name, data, None)?)))
                .collect::<Result<_, Failure>>()?,
        },
        list => vec![(String::new(), tensor("", list, None)?)],
    };
    Ok(JsonRequest { id: value.get("id").cloned(), tensors, outputs: names("outputs") })
}

fn kserve_tensor(input: &Value) -> Result<NamedTensor, Failure> {
    let name = input["name"].as_str().unwrap_or_default().to_string();
    let shape = input["shape"].as_array().map(|shape| {
        shape.iter().map(|dim| dim.as_u64().map(|dim| dim as usize)).collect::<Option<Vec<_>>>()
    });
    let data = input.get("data").ok_or_else(|| {
        Failure::Input(format!("the input `{name}` has no `data`; send its elements in the JSON"))
    })?;
    let values = tensor(&name, data, shape.flatten())?;
    let datatype = input["datatype"].as_str().unwrap_or("FP32");
    let dtype = dtype::from_name(datatype).ok_or_else(|| {
        Failure::Input(format!(
            "the input `{name}` has the datatype `{datatype}`; use a numeric one, such as FP32"
        ))
    })?;
    Ok((name.clone(), dtype::cast(values, dtype, &name)?))
}

/// Parses nested arrays. Their nesting gives the shape, unless `shape` is set.
fn tensor(name: &str, data: &Value, shape: Option<Vec<usize>>) -> Result<Tensor, Failure> {
    let mut dims = vec![];
    let mut first = data;
    while let Value::Array(list) = first {
        dims.push(list.len());
        first = list.first().unwrap_or(&Value::Null);
    }
    let mut elements = vec![];
    let is_numeric = flatten(data, &mut elements);
    let shape = shape.unwrap_or(dims);
    let integers: Option<Vec<i64>> = elements.iter().map(|number| number.as_i64()).collect();
    let tensor = match integers {
        Some(integers) => Tensor::from_shape(&shape, &integers),
        None => {
            let floats = elements.iter().map(|number| number.as_f64().unwrap_or(f64::NAN));
            Tensor::from_shape(&shape, &floats.collect::<Vec<f64>>())
        }
    };
    tensor.ok().filter(|_| is_numeric).ok_or_else(|| {
        Failure::Input(format!(
            "the data of `{name}` has {} numbers, which do not fit the shape {shape:?}; send \
             arrays of equal length",
            elements.len()
        ))
    })
}

/// Appends all numbers in `data`, and returns whether it has only numbers.
fn flatten(data: &Value, elements: &mut Vec<serde_json::Number>) -> bool {
    match data {
        Value::Array(list) => list.iter().all(|one| flatten(one, elements)),
        Value::Number(number) => {
            elements.push(number.clone());
            true
        }
        Value::Bool(yes) => {
            elements.push(u8::from(*yes).into());
            true
        }
        _ => false,
    }
}

/// Formats a KServe response, with the detected objects or entities if there are any. NaN and
/// infinity become `null`.
pub fn write(
    id: Option<&Value>,
    tokens: Option<usize>,
    outputs: &[NamedTensor],
    objects: Option<&str>,
) -> String {
    let mut json = String::from("{\"model_name\":\"model\",");
    if let Some(id) = id {
        let _ = write!(json, "\"id\":{id},");
    }
    if let Some(tokens) = tokens {
        let _ = write!(json, "\"parameters\":{{\"tokens\":{tokens}}},");
    }
    json.push_str("\"outputs\":[");
    for (index, (name, tensor)) in outputs.iter().enumerate() {
        let comma = if index > 0 { "," } else { "" };
        let (name, datatype, shape) =
            (json!(name), dtype::name(tensor.datum_type()), json!(tensor.shape()));
        let _ = write!(
            json,
            "{comma}{{\"name\":{name},\"datatype\":\"{datatype}\",\"shape\":{shape},\"data\":["
        );
        write_elements(&mut json, tensor);
        json.push_str("]}");
    }
    json.push(']');
    if let Some(objects) = objects {
        let _ = write!(json, ",\"classes\":[{objects}]");
    }
    json.push_str("}\n");
    json
}

fn write_elements(json: &mut String, tensor: &Tensor) {
    if tensor.datum_type() == DatumType::String {
        let texts = dtype::elements::<String>(tensor).iter().map(|text| json!(text).to_string());
        json.push_str(&texts.collect::<Vec<_>>().join(","));
        return;
    }
    macro_rules! write_each {
        ($($char:ident $size:literal $number:ty),*) => {
            match tensor.datum_type() {
                $(dtype if dtype == <$number>::datum_type() => {
                    for (index, number) in dtype::elements::<$number>(tensor).iter().enumerate() {
                        let start = json.len() + usize::from(index > 0);
                        let _ = write!(json, "{}{number:?}", if index > 0 { "," } else { "" });
                        if json[start..].ends_with(['f', 'N']) {
                            json.replace_range(start.., "null");
                        }
                    }
                })*
                _ => {}
            }
        };
    }
    with_types!(write_each);
}

/// Formats the model metadata of KServe, with the opset and the model's own metadata.
pub fn describe(model: &ModelInfo) -> String {
    let spec = |spec: &TensorSpec| {
        let dim = |dim: &Option<usize>| dim.map_or(json!(-1), |dim| json!(dim));
        let shape = spec.shape.as_ref().map(|shape| shape.iter().map(dim).collect::<Vec<_>>());
        json!({ "name": spec.name, "datatype": dtype::name(spec.dtype), "shape": shape })
    };
    let specs = |specs: &[TensorSpec]| specs.iter().map(spec).collect::<Vec<_>>();
    let description = json!({
        "name": "model",
        "platform": "onnx",
        "inputs": specs(&model.inputs),
        "outputs": specs(&model.outputs),
        "operators": model.opset,
        "metadata": model.metadata,
    });
    format!("{description:#}\n")
}
