//! Reads and writes the initializers of a graph.

use tract_onnx::pb::{GraphProto, NodeProto, TensorProto, tensor_proto::DataType};

/// Turns each `Constant` node into an initializer, so that all constants are in one list.
pub fn hoist_constants(graph: &mut GraphProto) {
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

/// Returns the value of a scalar whose broadcast cannot change a shape.
pub fn scalar(tensor: &TensorProto) -> Option<f32> {
    match tensor.dims[..] {
        [] | [1] => read(tensor)?.first().copied(),
        _ => None,
    }
}

/// Returns the elements of an f32 tensor that is not external data.
pub fn read(tensor: &TensorProto) -> Option<Vec<f32>> {
    if tensor.data_type != DataType::Float as i32 {
        return None;
    }
    let elements = match &tensor.raw_data[..] {
        [] => tensor.float_data.clone(),
        raw => raw.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect(),
    };
    let count = tensor.dims.iter().try_fold(1, |count: i64, dim| count.checked_mul(*dim));
    (count == Some(elements.len() as i64)).then_some(elements)
}

/// Replaces the elements of a tensor.
pub fn write(tensor: &mut TensorProto, elements: &[f32]) {
    tensor.float_data.clear();
    tensor.raw_data = elements.iter().flat_map(|number| number.to_le_bytes()).collect();
}
