//! Constants of a model, as numbers.

use tract_onnx::pb::{GraphProto, NodeProto, TensorProto, tensor_proto::DataType};

/// Makes an initializer of each tensor that is the constant of an operator, so that all constants
/// are in one place.
pub fn gather(graph: &mut GraphProto) {
    let GraphProto { node, initializer, .. } = graph;
    node.retain_mut(|node| match constant(node) {
        Some(tensor) => {
            initializer.push(tensor);
            false
        }
        None => true,
    });
}

fn constant(node: &mut NodeProto) -> Option<TensorProto> {
    let ("Constant", [name]) = (&*node.op_type, &node.output[..]) else { return None };
    let tensor = node.attribute.first_mut()?.t.take()?;
    Some(TensorProto { name: name.clone(), ..tensor })
}

/// Returns the number in a tensor that has only one, and does not change the sides of a result.
pub fn scalar(tensor: &TensorProto) -> Option<f32> {
    match tensor.dims[..] {
        [] | [1] => read(tensor)?.first().copied(),
        _ => None,
    }
}

/// Returns the numbers of a tensor, if they are of 32 bits and in the model's own file.
pub fn read(tensor: &TensorProto) -> Option<Vec<f32>> {
    if tensor.data_type != DataType::Float as i32 {
        return None;
    }
    let numbers = match &tensor.raw_data[..] {
        [] => tensor.float_data.clone(),
        raw => raw.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect(),
    };
    let count = tensor.dims.iter().try_fold(1, |count: i64, side| count.checked_mul(*side));
    (count == Some(numbers.len() as i64)).then_some(numbers)
}

/// Replaces the numbers of a tensor.
pub fn write(tensor: &mut TensorProto, numbers: &[f32]) {
    tensor.float_data.clear();
    tensor.raw_data = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
}
