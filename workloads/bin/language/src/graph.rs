//! Decoders that the host evaluates, with weights that stay in the assets. docs/design/decoder.md
//! specifies the graph and the function `decoder_forward_v3`.

#[cfg(test)]
#[path = "graph/tests.rs"]
mod host;

use std::path::Path;

use runtime::Failure;

/// The host's limits for a graph, and for the tokens of a sequence.
const NODES_MAX: u32 = 16_384;
const GRAPH_BYTES_MAX: usize = 16 << 20;
pub const TOKENS_MAX: usize = 1 << 20;

/// The host's limit for the magnitude of a value: 2^50.
pub const VALUE_MAX: f32 = (1u64 << 50) as f32;

#[derive(Clone, Copy)]
enum Operator {
    Constant,
    Embedding,
    Matmul,
    Add,
    Mul,
    Sigmoid,
    RmsNorm,
    Rotations,
    Rope,
    Attention,
    Slice,
    Clamp,
    Softplus,
    Softmax,
    ByPosition,
    Route,
    Gather,
    ExpertEmbedding,
    ExpertMatmul,
    WeightedSum,
    SinkAttention,
    SharedAttention,
    Convolution,
    DeltaRule,
}

/// A node of a graph, which has a vector for each token.
#[derive(Clone, Copy, Debug)]
pub struct Node(u32);

/// Weights in an asset.
#[derive(Clone, Copy, Debug)]
pub struct Matrix {
    /// The number of the format in GGUF.
    pub format: u32,
    pub asset: u32,
    pub offset: u64,
    pub rows: usize,
    pub columns: usize,
}

/// The elements of a head that RoPE rotates together.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum RopePairs {
    /// One element of each half, as in Transformers.
    Halves,
    Interleaved,
}

#[derive(Default)]
pub struct Graph {
    bytes: Vec<u8>,
    nodes: u32,
}

/// A complete graph, whose last node has the logits.
#[derive(Debug)]
pub struct HostDecoder {
    graph: Vec<u8>,
    long: Option<LongGraph>,
    assets: host::Assets,
    pub vocab_size: usize,
    /// The width of the last node: the size of the vocabulary, unless the model has no head.
    pub output_width: usize,
    /// Maximum number of tokens in a sequence.
    pub context_length: usize,
}

/// The graph for the sequences that are longer than `threshold`.
#[derive(Debug)]
struct LongGraph {
    graph: Vec<u8>,
    threshold: usize,
}

impl Graph {
    pub fn constant(&mut self, values: &[f32]) -> Node {
        let bits = values.iter().map(|value| value.to_bits());
        self.push(Operator::Constant, [values.len() as u32].into_iter().chain(bits))
    }

    pub fn embedding(&mut self, matrix: Matrix) -> Node {
        self.push(Operator::Embedding, matrix.words())
    }

    pub fn matmul(&mut self, x: Node, matrix: Matrix) -> Node {
        self.push(Operator::Matmul, [x.0].into_iter().chain(matrix.words()))
    }

    /// Adds `y`, which repeats if it is narrower than `x`.
    pub fn add(&mut self, x: Node, y: Node) -> Node {
        self.push(Operator::Add, [x.0, y.0])
    }

    /// Multiplies by `y`, which repeats if it is narrower than `x`.
    pub fn mul(&mut self, x: Node, y: Node) -> Node {
        self.push(Operator::Mul, [x.0, y.0])
    }

    pub fn add_constant(&mut self, x: Node, terms: &[f32]) -> Node {
        let terms = self.constant(terms);
        self.add(x, terms)
    }

    pub fn mul_constant(&mut self, x: Node, factors: &[f32]) -> Node {
        let factors = self.constant(factors);
        self.mul(x, factors)
    }

    pub fn sigmoid(&mut self, x: Node) -> Node {
        self.push(Operator::Sigmoid, [x.0])
    }

    /// Normalizes each part of `size` elements.
    pub fn rms_norm(&mut self, x: Node, size: usize, epsilon: f32) -> Node {
        self.push(Operator::RmsNorm, [x.0, size as u32, epsilon.to_bits()])
    }

    /// Adds the rotations of each position. `frequencies` are in radians per token.
    pub fn rotations(&mut self, frequencies: &[f64]) -> Node {
        let parts = frequencies.iter().flat_map(|angle| [libm::cos(*angle), libm::sin(*angle)]);
        let words = parts.flat_map(|part| halves(part.to_bits()));
        self.push(Operator::Rotations, [frequencies.len() as u32].into_iter().chain(words))
    }

    pub fn rope(&mut self, x: Node, rotations: Node, head_dim: usize, pairs: RopePairs) -> Node {
        let interleaved = u32::from(pairs == RopePairs::Interleaved);
        self.push(Operator::Rope, [x.0, rotations.0, head_dim as u32, interleaved])
    }

    /// Adds causal attention without a scale, over the last `window` tokens or over all.
    pub fn attention(&mut self, qkv: [Node; 3], head_dim: usize, window: Option<usize>) -> Node {
        let [q, k, v] = qkv.map(|node| node.0);
        self.push(Operator::Attention, [q, k, v, head_dim as u32, window.unwrap_or(0) as u32])
    }

    /// Adds attention in which each query head has a score without a value.
    pub fn sink_attention(
        &mut self,
        qkv: [Node; 3],
        sinks: &[f32],
        head_dim: usize,
        window: Option<usize>,
    ) -> Node {
        let [q, k, v] = qkv.map(|node| node.0);
        let sinks = self.constant(sinks).0;
        let window = window.unwrap_or(0) as u32;
        self.push(Operator::SinkAttention, [q, k, v, sinks, head_dim as u32, window])
    }

    /// Adds attention with the keys, the values and the window of an earlier one.
    pub fn shared_attention(&mut self, q: Node, attention: Node) -> Node {
        self.push(Operator::SharedAttention, [q.0, attention.0])
    }

    /// Takes `size` elements from `start` on, of each part of `stride` elements.
    pub fn slice(&mut self, x: Node, stride: usize, start: usize, size: usize) -> Node {
        self.push(Operator::Slice, [x.0, stride as u32, start as u32, size as u32])
    }

    pub fn clamp(&mut self, x: Node, low: f32, high: f32) -> Node {
        self.push(Operator::Clamp, [x.0, low.to_bits(), high.to_bits()])
    }

    pub fn softplus(&mut self, x: Node) -> Node {
        self.push(Operator::Softplus, [x.0])
    }

    pub fn softmax(&mut self, x: Node) -> Node {
        self.push(Operator::Softmax, [x.0])
    }

    /// Adds a number that changes after each `period` tokens.
    pub fn by_position(&mut self, period: usize, values: &[f32]) -> Node {
        let bits = values.iter().map(|value| value.to_bits());
        self.push(
            Operator::ByPosition,
            [period as u32, values.len() as u32].into_iter().chain(bits),
        )
    }

    /// Selects the experts with the highest logits. In a tie, the lower index wins.
    pub fn route(&mut self, logits: Node, active: usize) -> Node {
        self.push(Operator::Route, [logits.0, active as u32])
    }

    /// Takes the elements of the selected experts.
    pub fn gather(&mut self, x: Node, route: Node) -> Node {
        self.push(Operator::Gather, [x.0, route.0])
    }

    /// Takes the rows of the selected experts.
    pub fn expert_embedding(&mut self, route: Node, matrix: Matrix) -> Node {
        self.push(Operator::ExpertEmbedding, [route.0].into_iter().chain(matrix.words()))
    }

    /// Multiplies by the matrix of each selected expert. `first` is that of expert 0.
    pub fn expert_matmul(&mut self, x: Node, route: Node, first: Matrix) -> Node {
        self.push(Operator::ExpertMatmul, [x.0, route.0].into_iter().chain(first.words()))
    }

    /// Adds the parts of `x`, each multiplied by its weight.
    pub fn weighted_sum(&mut self, x: Node, weights: Node) -> Node {
        self.push(Operator::WeightedSum, [x.0, weights.0])
    }

    /// Adds the causal convolution of each element with its row of `filters`, which is F32.
    pub fn convolution(&mut self, x: Node, filters: Matrix) -> Node {
        self.push(Operator::Convolution, [x.0].into_iter().chain(filters.words()))
    }

    /// Adds the gated delta rule. The heads take turns in using the key heads, as in GGUF.
    pub fn delta_rule(&mut self, qkv: [Node; 3], decay: Node, beta: Node, key_dim: usize) -> Node {
        let [q, k, v] = qkv.map(|node| node.0);
        self.push(Operator::DeltaRule, [q, k, v, decay.0, beta.0, key_dim as u32, 0])
    }

    fn into_bytes(self) -> Result<Vec<u8>, Failure> {
        if self.nodes > NODES_MAX || self.bytes.len() > GRAPH_BYTES_MAX {
            return Err(Failure::input("the model has too many layers; use a smaller model"));
        }
        Ok(self.bytes)
    }

    fn push(&mut self, operator: Operator, operands: impl IntoIterator<Item = u32>) -> Node {
        let words = [operator as u32].into_iter().chain(operands);
        words.for_each(|word| self.bytes.extend(word.to_le_bytes()));
        self.nodes += 1;
        Node(self.nodes - 1)
    }
}

impl Matrix {
    fn words(self) -> [u32; 6] {
        let [low, high] = halves(self.offset);
        [self.format, self.asset, low, high, self.rows as u32, self.columns as u32]
    }
}

fn halves(bits: u64) -> [u32; 2] {
    [bits as u32, (bits >> 32) as u32]
}

impl HostDecoder {
    pub fn new(
        graph: Graph,
        assets: &Path,
        vocab_size: usize,
        context_length: usize,
    ) -> Result<Self, Failure> {
        Ok(Self {
            graph: graph.into_bytes()?,
            long: None,
            assets: host::Assets::open(assets)?,
            vocab_size,
            output_width: vocab_size,
            context_length: context_length.min(TOKENS_MAX),
        })
    }

    /// Extends the context with a second graph, which evaluates all tokens of a longer sequence.
    pub fn extended(self, graph: Graph, context_length: usize) -> Result<Self, Failure> {
        let long = Some(LongGraph { graph: graph.into_bytes()?, threshold: self.context_length });
        Ok(Self { long, context_length: context_length.min(TOKENS_MAX), ..self })
    }

    /// Returns the next-token logits for each of the last `outputs` tokens, at most 64. The host
    /// has the KV cache, and evaluates only the tokens that are new to it.
    pub fn logits(&self, tokens: &[u32], outputs: usize) -> Result<Vec<f32>, Failure> {
        let Some(long) = self.long.as_ref().filter(|long| tokens.len() > long.threshold) else {
            return self.forward(&self.graph, tokens, outputs);
        };
        // The logits after a token may not depend on the tokens that follow it in the call.
        match outputs.saturating_sub(tokens.len() - long.threshold) {
            0 => self.forward(&long.graph, tokens, outputs),
            early => {
                let first = self.forward(&self.graph, &tokens[..long.threshold], early)?;
                Ok([first, self.forward(&long.graph, tokens, outputs - early)?].concat())
            }
        }
    }

    fn forward(&self, graph: &[u8], tokens: &[u32], outputs: usize) -> Result<Vec<f32>, Failure> {
        let mut logits = vec![0.0; outputs * self.output_width];
        match self.assets.forward(graph, tokens, outputs, &mut logits) {
            0 => Ok(logits),
            1 => Err(Failure::input(
                "the model computes a number that is infinite or too large, so its weights are \
                 probably damaged; download it again, or use another quantization",
            )),
            // The node's HTTP routes recognize the start of this message.
            _ => Err(Failure::Input(format!(
                "the KV cache of {} tokens exceeds the memory limit, in which {} tokens fit; \
                 shorten the prompt or the completion, or use a smaller model",
                tokens.len(),
                logits[0].to_bits()
            ))),
        }
    }
}

#[cfg(not(test))]
mod host {
    use super::{Failure, Path};

    #[link(wasm_import_module = "compute")]
    unsafe extern "C" {
        safe fn asset_len(index: u32) -> i64;
        fn decoder_forward_v3(
            graph: *const u8,
            graph_len: u32,
            tokens: *const u32,
            count: u32,
            outputs: u32,
            dst: *mut f32,
        ) -> i32;
    }

    /// The assets of the job, whose indices are their positions in the folder.
    #[derive(Debug)]
    pub struct Assets;

    impl Assets {
        pub fn open(folder: &Path) -> Result<Self, Failure> {
            let listed = std::fs::read_dir(folder).map_or(0, Iterator::count);
            if asset_len(listed as u32) >= 0 {
                return Err(Failure::usage("this model runs without a file tree; remove --root"));
            }
            Ok(Self)
        }

        pub fn forward(&self, graph: &[u8], tokens: &[u32], outputs: usize, to: &mut [f32]) -> i32 {
            let [bytes, count, outputs] = [graph.len(), tokens.len(), outputs].map(|it| it as u32);
            // SAFETY: the only caller allocates the width of the last node for each output.
            unsafe {
                decoder_forward_v3(
                    graph.as_ptr(),
                    bytes,
                    tokens.as_ptr(),
                    count,
                    outputs,
                    to.as_mut_ptr(),
                )
            }
        }
    }
}
