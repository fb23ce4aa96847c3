//! Activation functions, built from the one nonlinear function of a graph: the sigmoid.

use crate::graph::{Graph, Node};
use crate::math::{Activation, GELU_TANH};

/// ReLU is `x * sigmoid(x * RELU_SLOPE)`, with an error below 3e-7.
const RELU_SLOPE: f32 = 1e6;

/// GELU is `x * sigmoid(p(x / sqrt(x^2 + GELU_EPSILON)))` for the odd polynomial `GELU_LOGIT`, a
/// minimax fit with an error below 1e-7. The division keeps its powers in range for any `x`.
const GELU_EPSILON: f32 = 36.0;
const GELU_LOGIT: [f32; 6] =
    [75.835_57, 10.347_981, -1.053_609_6, 26.730_564, 20.480_08, 9.574_646];

pub fn activate(graph: &mut Graph, activation: Activation, x: Node) -> Node {
    let [linear, cubic] = GELU_TANH;
    let inner = match activation {
        Activation::Silu => x,
        Activation::Relu => graph.mul_constant(x, &[RELU_SLOPE]),
        Activation::Tanh => graph.add(x, x),
        Activation::GeluTanh => odd_polynomial(graph, x, &[linear * cubic, linear]),
        Activation::Gelu => {
            let bounded = graph.rms_norm(x, 1, GELU_EPSILON);
            odd_polynomial(graph, bounded, &GELU_LOGIT)
        }
    };
    let sigmoid = graph.sigmoid(inner);
    if activation != Activation::Tanh {
        return graph.mul(x, sigmoid);
    }
    let doubled = graph.add(sigmoid, sigmoid);
    graph.add_constant(doubled, &[-1.0])
}

/// Horner's method. The coefficients, at least two, are those of the odd powers, highest first.
fn odd_polynomial(graph: &mut Graph, x: Node, coefficients: &[f32]) -> Node {
    let square = graph.mul(x, x);
    let highest = graph.mul_constant(square, &coefficients[..1]);
    let mut sum = graph.add_constant(highest, &coefficients[1..2]);
    for coefficient in &coefficients[2..] {
        let product = graph.mul(sum, square);
        sum = graph.add_constant(product, &[*coefficient]);
    }
    graph.mul(x, sum)
}
