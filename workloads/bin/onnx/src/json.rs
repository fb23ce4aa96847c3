//! Tensors in JSON: in the protocol of KServe, version 2, which Triton and others share; or as
//! plain lists of numbers.

use std::fmt::Write as _;

use serde_json::{Value, json};
use tract_onnx::prelude::*;

use crate::failure::Failure;
use crate::labels::text;
use crate::model::{Declaration, Port};
use crate::number::{self, with_types};

/// A question, as its client wrote it.
pub struct JsonQuestion {
    pub id: Option<Value>,
    pub tensors: Vec<(String, Tensor)>,
    /// Names of the outputs that the client wants; empty for all.
    pub outputs: Vec<String>,
}

pub fn is_json(input: &[u8]) -> bool {
    text(&input[..input.len().min(64)]).trim_start().starts_with(['{', '['])
}

/// Returns whether the slice has tensors, and is no text that happens to be JSON.
pub fn is_for(input: &[u8], model: &Declaration) -> bool {
    let value: Value = match is_json(input) {
        true => serde_json::from_str(&text(input)).unwrap_or_default(),
        false => Value::Null,
    };
    let is_input = |port: &Port| value.get(&port.name).is_some();
    value["inputs"].is_array() || model.inputs.iter().any(is_input)
}

pub fn read(input: &[u8]) -> Result<JsonQuestion, Failure> {
    let value: Value = serde_json::from_str(&text(input))
        .map_err(|error| Failure::Slice(format!("the slice is no valid JSON: {error}")))?;
    let names = |key: &str| -> Vec<String> {
        let list = value[key].as_array().into_iter().flatten();
        list.filter_map(|one| one["name"].as_str().map(str::to_string)).collect()
    };
    let tensors = match &value {
        Value::Object(object) => match object.get("inputs") {
            Some(Value::Array(inputs)) => {
                inputs.iter().map(protocol_tensor).collect::<Result<_, _>>()?
            }
            _ => object
                .iter()
                .map(|(name, data)| Ok((name.clone(), tensor(name, data, None)?)))
                .collect::<Result<_, Failure>>()?,
        },
        list => vec![(String::new(), tensor("", list, None)?)],
    };
    Ok(JsonQuestion { id: value.get("id").cloned(), tensors, outputs: names("outputs") })
}

fn protocol_tensor(input: &Value) -> Result<(String, Tensor), Failure> {
    let name = input["name"].as_str().unwrap_or_default().to_string();
    let shape = input["shape"].as_array().map(|shape| {
        shape.iter().map(|side| side.as_u64().map(|side| side as usize)).collect::<Option<Vec<_>>>()
    });
    let data = input.get("data").ok_or_else(|| {
        Failure::Slice(format!("the input `{name}` has no `data`; send its numbers in the JSON"))
    })?;
    let values = tensor(&name, data, shape.flatten())?;
    let kind = input["datatype"].as_str().unwrap_or("FP32");
    let datum = number::named(kind).ok_or_else(|| {
        Failure::Slice(format!(
            "the input `{name}` has the datatype `{kind}`; send numbers, such as FP32"
        ))
    })?;
    Ok((name.clone(), number::converted(values, datum, &name)?))
}

/// Reads nested lists. Their depth is the shape, unless one is given.
fn tensor(name: &str, data: &Value, shape: Option<Vec<usize>>) -> Result<Tensor, Failure> {
    let mut sides = vec![];
    let mut first = data;
    while let Value::Array(list) = first {
        sides.push(list.len());
        first = list.first().unwrap_or(&Value::Null);
    }
    let mut numbers = vec![];
    let well = flatten(data, &mut numbers);
    let shape = shape.unwrap_or(sides);
    let whole: Option<Vec<i64>> = numbers.iter().map(|number| number.as_i64()).collect();
    let tensor = match whole {
        Some(whole) => Tensor::from_shape(&shape, &whole),
        None => {
            let fractions = numbers.iter().map(|number| number.as_f64().unwrap_or(f64::NAN));
            Tensor::from_shape(&shape, &fractions.collect::<Vec<f64>>())
        }
    };
    tensor.ok().filter(|_| well).ok_or_else(|| {
        Failure::Slice(format!(
            "the data of `{name}` are no {shape:?} numbers, but {}; send lists of equal length",
            numbers.len()
        ))
    })
}

/// Appends all numbers in `data`, and returns whether there was nothing else.
fn flatten(data: &Value, numbers: &mut Vec<serde_json::Number>) -> bool {
    match data {
        Value::Array(list) => list.iter().all(|one| flatten(one, numbers)),
        Value::Number(number) => {
            numbers.push(number.clone());
            true
        }
        Value::Bool(yes) => {
            numbers.push(u8::from(*yes).into());
            true
        }
        _ => false,
    }
}

/// Writes an answer of the protocol, and beside it a list of the objects in a picture, if there is
/// one. A number that JSON does not have becomes `null`.
pub fn write(id: Option<&Value>, outputs: &[(String, Tensor)], objects: Option<&str>) -> String {
    let mut json = String::from("{\"model_name\":\"model\",");
    if let Some(id) = id {
        let _ = write!(json, "\"id\":{id},");
    }
    json.push_str("\"outputs\":[");
    for (index, (name, tensor)) in outputs.iter().enumerate() {
        let comma = if index > 0 { "," } else { "" };
        let (name, kind, shape) =
            (json!(name), number::name(tensor.datum_type()), json!(tensor.shape()));
        let _ = write!(
            json,
            "{comma}{{\"name\":{name},\"datatype\":\"{kind}\",\"shape\":{shape},\"data\":["
        );
        write_numbers(&mut json, tensor);
        json.push_str("]}");
    }
    json.push(']');
    if let Some(objects) = objects {
        let _ = write!(json, ",\"classes\":[{objects}]");
    }
    json.push_str("}\n");
    json
}

fn write_numbers(json: &mut String, tensor: &Tensor) {
    if tensor.datum_type() == DatumType::String {
        let texts = number::numbers::<String>(tensor).iter().map(|text| json!(text).to_string());
        json.push_str(&texts.collect::<Vec<_>>().join(","));
        return;
    }
    macro_rules! write_each {
        ($($char:ident $size:literal $number:ty),*) => {
            match tensor.datum_type() {
                $(datum if datum == <$number>::datum_type() => {
                    for (index, number) in number::numbers::<$number>(tensor).iter().enumerate() {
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

/// Describes the model as the protocol does, with what else a user needs to know.
pub fn describe(model: &Declaration) -> String {
    let port = |port: &Port| {
        let side = |side: &Option<usize>| side.map_or(json!(-1), |side| json!(side));
        let shape = port.shape.as_ref().map(|shape| shape.iter().map(side).collect::<Vec<_>>());
        json!({ "name": port.name, "datatype": number::name(port.datum), "shape": shape })
    };
    let ports = |ports: &[Port]| ports.iter().map(port).collect::<Vec<_>>();
    let description = json!({
        "name": "model",
        "platform": "onnx",
        "inputs": ports(&model.inputs),
        "outputs": ports(&model.outputs),
        "operators": model.operators,
        "metadata": model.metadata,
    });
    format!("{description:#}\n")
}
