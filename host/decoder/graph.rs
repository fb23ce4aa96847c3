//! The description of a model, parsed from a guest's bytes. A graph that parses can be evaluated.

mod version_2;

use std::collections::BTreeSet;
use std::ops::Range;

use crate::attention::{AttentionLayer, PAGE_TOKENS};
use crate::format::WeightFormat;
use crate::kv_cache::KvLayout;
use crate::math::settle;
use crate::matmul::{BATCH_TOKENS, WeightMatrix};
use crate::recurrence::{DeltaLayer, StateLayout, StateLine};

const BYTES_MAX: usize = 16 << 20;
const NODES_MAX: usize = 1 << 14;

/// Limit of a width, and of the widths that are in use together.
const SIZE_MAX: usize = 1 << 20;

/// Most recurrent states of a sequence: the current one, and earlier ones for the prefix cache.
pub const STATES_MAX: usize = 4;

/// The operators and formats that a graph may use. Each version includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GraphVersion {
    /// Dense transformers.
    V1,
    /// Mixtures of experts, recurrent layers, and more formats.
    V2,
    /// Sliding windows that bound the KV cache.
    V3,
}

/// The bytes of each asset.
pub type AssetSlices<'a> = &'a [&'a [u8]];

/// The nodes of a model.
#[derive(Debug)]
pub struct Graph {
    pub(crate) nodes: Vec<GraphNode>,
    /// The first node after the last one that writes to the KV cache or the state.
    pub(crate) head: usize,
    #[doc(hidden)]
    pub kv_layout: KvLayout,
    /// Lines of the recurrent state.
    pub(crate) state_lines: u64,
    /// The least token that an embedding lacks.
    vocabulary: usize,
    assets: BTreeSet<usize>,
}

#[derive(Debug)]
pub struct GraphNode {
    pub operator: GraphOperator,
    pub width: usize,
    /// The nodes whose values are no longer needed after this one.
    pub releases: Vec<usize>,
}

#[derive(Debug)]
pub enum GraphOperator {
    Constant(Vec<f32>),
    Embedding(AssetMatrix),
    Matmul { x: usize, route: Option<usize>, matrix: AssetMatrix },
    Add { x: usize, y: usize },
    Mul { x: usize, y: usize },
    Sigmoid { x: usize },
    RmsNorm { x: usize, size: usize, epsilon: f32 },
    Rotations(Vec<[f64; 2]>),
    Rope { x: usize, y: usize, head_dim: usize, is_interleaved: bool },
    Attention(AttentionNode),
    Slice { x: usize, stride: usize, part: Range<usize> },
    Clamp { x: usize, low: f32, high: f32 },
    Softplus { x: usize },
    Softmax { x: usize },
    ByPosition { period: usize, values: Vec<f32> },
    Route { x: usize, experts: usize },
    Gather { x: usize, route: usize },
    ExpertEmbedding { route: usize, matrix: AssetMatrix },
    WeightedSum { x: usize, y: usize, parts: usize },
    Convolution { x: usize, matrix: AssetMatrix, state: StateLayout },
    DeltaRule(DeltaNode),
}

#[derive(Clone, Copy, Debug)]
pub struct AttentionNode {
    pub q: usize,
    /// The keys and values, unless they are those of an earlier layer.
    pub stored: Option<[usize; 2]>,
    pub sinks: Option<usize>,
    pub layer: AttentionLayer,
}

#[derive(Debug)]
pub struct DeltaNode {
    pub q: usize,
    pub k: usize,
    pub v: usize,
    pub g: usize,
    pub beta: usize,
    pub layer: DeltaLayer,
    pub state: StateLayout,
}

/// A matrix for each expert, or a single one.
#[derive(Debug)]
pub struct AssetMatrix {
    pub format: WeightFormat,
    asset: usize,
    start: usize,
    row_bytes: usize,
    pub experts: usize,
    pub rows: usize,
    pub columns: usize,
}

impl AssetMatrix {
    #[inline(always)]
    pub fn weights<'a>(&self, assets: AssetSlices<'a>, expert: usize) -> WeightMatrix<'a> {
        let size = self.rows * self.row_bytes;
        let bytes = &assets[self.asset][self.start + expert * size..][..size];
        WeightMatrix { format: self.format, bytes, row_bytes: self.row_bytes }
    }
}

impl Graph {
    /// Most tokens of a sequence.
    pub const TOKENS_MAX: usize = 1 << 20;

    /// Returns `None` for bytes that break a rule.
    pub fn parse_as(version: GraphVersion, bytes: &[u8], assets: AssetSlices<'_>) -> Option<Self> {
        require((1..=BYTES_MAX).contains(&bytes.len()))?;
        let graph = Self {
            nodes: vec![],
            head: 0,
            kv_layout: KvLayout::default(),
            state_lines: 0,
            vocabulary: usize::MAX,
            assets: BTreeSet::new(),
        };
        let mut parser = GraphParser { version, bytes, assets, graph, last_uses: vec![] };
        while !parser.bytes.is_empty() {
            let (operator, width) = parser.node()?;
            parser.last_uses.push(parser.graph.nodes.len());
            parser.graph.nodes.push(GraphNode { operator, width, releases: vec![] });
            require(parser.last_uses.len() <= NODES_MAX && width <= SIZE_MAX)?;
        }
        let GraphParser { mut graph, last_uses, .. } = parser;
        // The last node is the result, and is never released.
        for (index, user) in last_uses[..last_uses.len() - 1].iter().enumerate() {
            graph.nodes[*user].releases.push(index);
        }
        let own_width = |node: &GraphNode| match node.operator {
            GraphOperator::Constant(_) => 0,
            _ => node.width,
        };
        let mut live = 0;
        for node in &graph.nodes {
            live += own_width(node);
            require(live <= SIZE_MAX)?;
            live -=
                node.releases.iter().map(|index| own_width(&graph.nodes[*index])).sum::<usize>();
        }
        Some(graph)
    }

    /// Returns whether the graph can be evaluated for the last `outputs` of these tokens.
    pub fn accepts(&self, tokens: &[u32], outputs: usize) -> bool {
        (1..=BATCH_TOKENS.min(tokens.len())).contains(&outputs)
            && tokens.len() <= Self::TOKENS_MAX
            && tokens.iter().max().is_some_and(|token| (*token as usize) < self.vocabulary)
    }

    /// Returns the indices of the assets that have its weights, in ascending order.
    pub fn assets(&self) -> impl Iterator<Item = usize> {
        self.assets.iter().copied()
    }

    /// Returns the number of outputs for each token.
    pub fn output_width(&self) -> usize {
        self.nodes.last().map_or(0, |node| node.width)
    }

    /// Returns the bytes of the KV cache and the states for a sequence that the graph accepts.
    pub fn kv_bytes(&self, tokens: usize) -> u64 {
        let states = self.state_bytes().saturating_mul(STATES_MAX as u64);
        self.kv_layout.bytes(tokens).saturating_add(states)
    }

    /// Returns the most tokens whose [KV cache](Self::kv_bytes) fits in `bytes`, or 0.
    pub fn tokens_within(&self, bytes: u64) -> usize {
        let bits = (PAGE_TOKENS.ilog2()..=Self::TOKENS_MAX.ilog2()).rev();
        bits.fold(0, |tokens, bit| {
            let more = Self::TOKENS_MAX.min(tokens + (1 << bit));
            if self.kv_bytes(more) <= bytes { more } else { tokens }
        })
    }

    /// Returns how many of the last tokens are a batch of their own, so that a recurrent model can
    /// take them back. They may be guesses, as in speculative decoding.
    pub(crate) const fn revocable(&self, outputs: usize) -> usize {
        if self.state_lines > 0 && outputs > 1 { outputs } else { 0 }
    }

    pub(crate) const fn state_bytes(&self) -> u64 {
        self.state_lines.saturating_mul(size_of::<StateLine>() as u64)
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

struct GraphParser<'a> {
    version: GraphVersion,
    bytes: &'a [u8],
    assets: AssetSlices<'a>,
    graph: Graph,
    /// For each node, the last one that uses it.
    last_uses: Vec<usize>,
}

impl GraphParser<'_> {
    /// Reads a node, and returns its width.
    fn node(&mut self) -> Option<(GraphOperator, usize)> {
        use GraphOperator::*;
        Some(match self.number()? {
            0 => {
                let width = self.size()?;
                (Constant(self.floats(width)?), width)
            }
            1 => {
                let matrix = self.matrices(1)?;
                self.graph.vocabulary = self.graph.vocabulary.min(matrix.rows);
                let width = matrix.columns;
                (Embedding(matrix), width)
            }
            2 => {
                let ((x, width), matrix) = (self.operand()?, self.matrices(1)?);
                require(width == matrix.columns)?;
                let width = matrix.rows;
                (Matmul { x, route: None, matrix }, width)
            }
            code @ (3 | 4) => {
                let ((x, width), (y, part)) = (self.operand()?, self.operand()?);
                require(width % part == 0)?;
                (if code == 3 { Add { x, y } } else { Mul { x, y } }, width)
            }
            5 => self.operand().map(|(x, width)| (Sigmoid { x }, width))?,
            6 => {
                let ((x, width), size, epsilon) =
                    (self.operand()?, self.size()?, self.floats(1)?[0]);
                require(width % size == 0 && epsilon > 0.0)?;
                (RmsNorm { x, size, epsilon }, width)
            }
            7 => {
                let pairs = self.size()?;
                let bases =
                    (0..pairs).map(|_| Some([self.take()?, self.take()?].map(f64::from_le_bytes)));
                (Rotations(bases.collect::<Option<_>>()?), 2 * pairs)
            }
            8 => {
                let ((x, width), (y, rotated)) = (self.operand()?, self.operand()?);
                let (head_dim, interleaved) = (self.size()?, self.number()?);
                require(width % head_dim == 0 && rotated % 2 == 0 && rotated <= head_dim)?;
                require(interleaved <= 1)?;
                (Rope { x, y, head_dim, is_interleaved: interleaved == 1 }, width)
            }
            9 => {
                let qkv = [self.operand()?, self.operand()?, self.operand()?];
                self.attention(qkv).map(|(node, width)| (Attention(node), width))?
            }
            code if self.version >= GraphVersion::V2 => self.node_of_version_2(code)?,
            _ => return None,
        })
    }

    /// Reads the rest of an attention, and gives it its part of the KV cache.
    fn attention(&mut self, qkv: [(usize, usize); 3]) -> Option<(AttentionNode, usize)> {
        let [(q, width), (k, kv_width), (v, v_width)] = qkv;
        let head_dim = self.size()?;
        let window = self.number()?;
        require(v_width == kv_width && width % kv_width == 0 && kv_width % head_dim == 0)?;
        let is_sliding = self.version >= GraphVersion::V3 && window > 0;
        let layout = &mut self.graph.kv_layout;
        let lines = if is_sliding {
            layout.window = layout.window.max(Some(window.min(Graph::TOKENS_MAX)));
            &mut layout.sliding_lines
        } else {
            &mut layout.full_lines
        };
        let layer = AttentionLayer {
            q_heads: width / head_dim,
            kv_heads: kv_width / head_dim,
            head_dim,
            window: if window == 0 { Graph::TOKENS_MAX } else { window },
            is_sliding,
            // If this does not fit, neither does the KV cache.
            first_line: *lines as usize,
        };
        *lines += layer.lines() as u64;
        self.graph.head = self.graph.nodes.len() + 1;
        Some((AttentionNode { q, stored: Some([k, v]), sinks: None, layer }, width))
    }

    fn matrices(&mut self, experts: usize) -> Option<AssetMatrix> {
        let (format, asset) = (WeightFormat::of(self.number()? as u32)?, self.number()?);
        let (start, rows, columns) = (u64::from_le_bytes(self.take()?), self.size()?, self.size()?);
        let (block, block_bytes) = format.block();
        let row_bytes = columns / block * block_bytes;
        let end = start.checked_add(experts as u64 * rows as u64 * row_bytes as u64)?;
        require(self.version >= GraphVersion::V2 || !format.is_of_version_2())?;
        require(columns % block == 0 && end <= self.assets.get(asset)?.len() as u64)?;
        self.graph.assets.insert(asset);
        Some(AssetMatrix {
            format,
            asset,
            start: start as usize,
            row_bytes,
            experts,
            rows,
            columns,
        })
    }

    /// Reads the index of an earlier node, and returns its width too.
    fn operand(&mut self) -> Option<(usize, usize)> {
        let index = self.number()?;
        *self.last_uses.get_mut(index)? = self.graph.nodes.len();
        Some((index, self.graph.nodes[index].width))
    }

    fn floats(&mut self, count: usize) -> Option<Vec<f32>> {
        let words = self.bytes.split_off(..4 * count)?.as_chunks().0;
        let mut values: Vec<f32> = words.iter().copied().map(f32::from_le_bytes).collect();
        settle(&mut values).then_some(values)
    }

    fn size(&mut self) -> Option<usize> {
        self.number().filter(|size| (1..=SIZE_MAX).contains(size))
    }

    fn number(&mut self) -> Option<usize> {
        Some(u32::from_le_bytes(self.take()?) as usize)
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes.split_off(..N)?.try_into().ok()
    }
}
