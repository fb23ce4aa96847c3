//! Folds a multiplication or addition of a scalar into the preceding `Conv` or `HardSwish`, which
//! saves one pass over the tensor.

use std::collections::HashMap;

use tract_onnx::pb::{GraphProto, NodeProto, TensorProto, tensor_proto::DataType};

use crate::{hard_swish, initializers};

/// Folds all such nodes of a graph.
pub fn fold(graph: &mut GraphProto) {
    let mut rewriter = GraphRewriter::of(graph);
    for node in 0..rewriter.graph.node.len() {
        rewriter.fold(node);
    }
    let mut used = rewriter.is_used.into_iter();
    graph.node.retain(|_| used.next().unwrap_or(true));
}

/// A graph with the producer and the number of consumers of each value.
struct GraphRewriter<'a> {
    graph: &'a mut GraphProto,
    producers: HashMap<String, usize>,
    constants: HashMap<String, usize>,
    consumers: HashMap<String, usize>,
    /// Whether each node is still needed.
    is_used: Vec<bool>,
}

/// The transform `factor * x + bias` of a tensor.
struct Affine {
    tensor: String,
    factor: f32,
    bias: f32,
}

impl<'a> GraphRewriter<'a> {
    fn of(graph: &'a mut GraphProto) -> Self {
        let producers = graph.node.iter().enumerate();
        let producers =
            producers.flat_map(|(at, node)| node.output.iter().map(move |name| (name, at)));
        let producers = producers.map(|(name, at)| (name.clone(), at)).collect();
        let constants = graph.initializer.iter().enumerate();
        let constants = constants.map(|(at, tensor)| (tensor.name.clone(), at)).collect();
        let mut consumers = HashMap::new();
        let inputs = graph.node.iter().flat_map(|node| &node.input);
        for name in inputs.chain(graph.output.iter().map(|spec| &spec.name)) {
            *consumers.entry(name.clone()).or_default() += 1;
        }
        // A subgraph may consume any value.
        let has_subgraphs = |node: &NodeProto| node.attribute.iter().any(|one| one.g.is_some());
        if graph.node.iter().any(has_subgraphs) {
            consumers.clear();
        }
        let is_used = vec![true; graph.node.len()];
        Self { graph, producers, constants, consumers, is_used }
    }

    /// Returns the producer of a value that has exactly one consumer.
    fn sole_producer(&self, name: &str) -> Option<usize> {
        self.producers.get(name).copied().filter(|_| self.consumers.get(name) == Some(&1))
    }

    /// Returns the index of an initializer that has exactly one consumer.
    fn exclusive_constant(&self, name: &str) -> Option<usize> {
        self.constants.get(name).copied().filter(|_| self.consumers.get(name) == Some(&1))
    }

    fn scale(&self, node: usize) -> Option<Affine> {
        let node = &self.graph.node[node];
        let [one, two] = &node.input[..] else { return None };
        let value =
            |name: &str| initializers::scalar(&self.graph.initializer[*self.constants.get(name)?]);
        let (tensor, value) = match (value(one), value(two)) {
            (None, Some(value)) => (one.clone(), value),
            (Some(value), None) => (two.clone(), value),
            _ => return None,
        };
        match &*node.op_type {
            "Mul" => Some(Affine { tensor, factor: value, bias: 0.0 }),
            "Add" => Some(Affine { tensor, factor: 1.0, bias: value }),
            _ => None,
        }
    }

    /// Folds a node into its producer, if possible.
    fn fold(&mut self, node: usize) -> Option<()> {
        let affine = self.scale(node)?;
        let producer = self.sole_producer(&affine.tensor)?;
        let result = self.graph.node[node].output.first()?.clone();
        match &*self.graph.node[producer].op_type {
            "Conv" => self.scale_weights(producer, &affine)?,
            "HardSwish" => {
                hard_swish::scale(&mut self.graph.node[producer], affine.factor, affine.bias)
            }
            _ => return None,
        }
        self.producers.insert(result.clone(), producer);
        self.graph.node[producer].output = vec![result];
        self.is_used[node] = false;
        Some(())
    }

    /// Applies the transform to the weights and biases of a convolution.
    fn scale_weights(&mut self, convolution: usize, affine: &Affine) -> Option<()> {
        let inputs = &self.graph.node[convolution].input;
        let weights = self.exclusive_constant(inputs.get(1)?)?;
        let channels = *self.graph.initializer[weights].dims.first()?;
        let biases = match inputs.get(2) {
            Some(name) => Some(self.exclusive_constant(name)?),
            None => None,
        };
        let mut elements = initializers::read(&self.graph.initializer[weights])?;
        if elements.is_empty() {
            return None;
        }
        let mut channel_biases = match biases {
            Some(biases) => initializers::read(&self.graph.initializer[biases])?,
            None => vec![0.0; usize::try_from(channels).ok()?],
        };
        elements.iter_mut().for_each(|value| *value *= affine.factor);
        channel_biases.iter_mut().for_each(|bias| *bias = *bias * affine.factor + affine.bias);
        initializers::write(&mut self.graph.initializer[weights], &elements);
        let biases = biases.unwrap_or_else(|| self.add_biases(convolution, channels));
        initializers::write(&mut self.graph.initializer[biases], &channel_biases);
        Some(())
    }

    /// Adds a bias initializer to a convolution that has none.
    fn add_biases(&mut self, convolution: usize, channels: i64) -> usize {
        let inputs = &mut self.graph.node[convolution].input;
        let (name, index) = (format!("{} bias", inputs[1]), self.graph.initializer.len());
        inputs.push(name.clone());
        self.constants.insert(name.clone(), index);
        self.consumers.insert(name.clone(), 1);
        self.graph.initializer.push(TensorProto {
            name,
            dims: vec![channels],
            data_type: DataType::Float as i32,
            ..TensorProto::default()
        });
        index
    }
}
