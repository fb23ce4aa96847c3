//! Numbers by which a model multiplies all results of an operator, or which it adds to them. The
//! weights of a convolution can do that, and so can an activation. As an operator of its own, each
//! number would go over the whole tensor once more.

use std::collections::HashMap;

use tract_onnx::pb::{GraphProto, NodeProto, TensorProto, tensor_proto::DataType};

use crate::{hard_swish, weights};

/// Moves such numbers into the operators before them.
pub fn join(graph: &mut GraphProto) {
    let mut model = Model::of(graph);
    for node in 0..model.graph.node.len() {
        model.join(node);
    }
    let mut used = model.is_used.into_iter();
    graph.node.retain(|_| used.next().unwrap_or(true));
}

/// A graph, and where its values come from and go to.
struct Model<'a> {
    graph: &'a mut GraphProto,
    /// The operator that makes each value.
    makers: HashMap<String, usize>,
    constants: HashMap<String, usize>,
    /// Number of readers of each value.
    readers: HashMap<String, usize>,
    /// Whether each operator is still needed.
    is_used: Vec<bool>,
}

/// `factor * x + term` for each `x` of a tensor.
struct Scale {
    tensor: String,
    factor: f32,
    term: f32,
}

impl<'a> Model<'a> {
    fn of(graph: &'a mut GraphProto) -> Self {
        let makers = graph.node.iter().enumerate();
        let makers = makers.flat_map(|(at, node)| node.output.iter().map(move |name| (name, at)));
        let makers = makers.map(|(name, at)| (name.clone(), at)).collect();
        let constants = graph.initializer.iter().enumerate();
        let constants = constants.map(|(at, tensor)| (tensor.name.clone(), at)).collect();
        let mut readers = HashMap::new();
        let inputs = graph.node.iter().flat_map(|node| &node.input);
        for name in inputs.chain(graph.output.iter().map(|port| &port.name)) {
            *readers.entry(name.clone()).or_default() += 1;
        }
        // A graph within an operator may read any value.
        let has_graphs = |node: &NodeProto| node.attribute.iter().any(|one| one.g.is_some());
        if graph.node.iter().any(has_graphs) {
            readers.clear();
        }
        let is_used = vec![true; graph.node.len()];
        Self { graph, makers, constants, readers, is_used }
    }

    /// Returns the operator that makes a value, if only one operator reads it.
    fn only_maker(&self, name: &str) -> Option<usize> {
        self.makers.get(name).copied().filter(|_| self.readers.get(name) == Some(&1))
    }

    /// Returns the place of a constant, if only one operator reads it.
    fn own_constant(&self, name: &str) -> Option<usize> {
        self.constants.get(name).copied().filter(|_| self.readers.get(name) == Some(&1))
    }

    fn scale(&self, node: usize) -> Option<Scale> {
        let node = &self.graph.node[node];
        let [one, two] = &node.input[..] else { return None };
        let number =
            |name: &str| weights::scalar(&self.graph.initializer[*self.constants.get(name)?]);
        let (tensor, number) = match (number(one), number(two)) {
            (None, Some(number)) => (one.clone(), number),
            (Some(number), None) => (two.clone(), number),
            _ => return None,
        };
        match &*node.op_type {
            "Mul" => Some(Scale { tensor, factor: number, term: 0.0 }),
            "Add" => Some(Scale { tensor, factor: 1.0, term: number }),
            _ => None,
        }
    }

    /// Moves the number of an operator into the one before it.
    fn join(&mut self, node: usize) -> Option<()> {
        let scale = self.scale(node)?;
        let before = self.only_maker(&scale.tensor)?;
        let result = self.graph.node[node].output.first()?.clone();
        match &*self.graph.node[before].op_type {
            "Conv" => self.scale_weights(before, &scale)?,
            "HardSwish" => {
                hard_swish::scale(&mut self.graph.node[before], scale.factor, scale.term)
            }
            _ => return None,
        }
        self.makers.insert(result.clone(), before);
        self.graph.node[before].output = vec![result];
        self.is_used[node] = false;
        Some(())
    }

    /// Changes the weights of a convolution, and the term of each of its channels.
    fn scale_weights(&mut self, convolution: usize, scale: &Scale) -> Option<()> {
        let inputs = &self.graph.node[convolution].input;
        let weights = self.own_constant(inputs.get(1)?)?;
        let channels = *self.graph.initializer[weights].dims.first()?;
        let terms = match inputs.get(2) {
            Some(name) => Some(self.own_constant(name)?),
            None => None,
        };
        let mut numbers = weights::read(&self.graph.initializer[weights])?;
        if numbers.is_empty() {
            return None;
        }
        let mut term_of_each = match terms {
            Some(terms) => weights::read(&self.graph.initializer[terms])?,
            None => vec![0.0; usize::try_from(channels).ok()?],
        };
        numbers.iter_mut().for_each(|number| *number *= scale.factor);
        term_of_each.iter_mut().for_each(|term| *term = *term * scale.factor + scale.term);
        weights::write(&mut self.graph.initializer[weights], &numbers);
        let terms = terms.unwrap_or_else(|| self.add_terms(convolution, channels));
        weights::write(&mut self.graph.initializer[terms], &term_of_each);
        Some(())
    }

    /// Adds a constant for the terms of a convolution that has none.
    fn add_terms(&mut self, convolution: usize, channels: i64) -> usize {
        let inputs = &mut self.graph.node[convolution].input;
        let (name, place) = (format!("{} terms", inputs[1]), self.graph.initializer.len());
        inputs.push(name.clone());
        self.constants.insert(name.clone(), place);
        self.readers.insert(name.clone(), 1);
        self.graph.initializer.push(TensorProto {
            name,
            dims: vec![channels],
            data_type: DataType::Float as i32,
            ..TensorProto::default()
        });
        place
    }
}
