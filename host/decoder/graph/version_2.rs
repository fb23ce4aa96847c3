//! The nodes that version 2 adds.

use super::{AssetMatrix, AttentionNode, DeltaNode, GraphOperator, GraphParser, SIZE_MAX, require};
use crate::attention::AttentionLayer;
use crate::format::WeightFormat;
use crate::recurrence::{DeltaLayer, PANEL, StateLayout, TAPS_MAX};

/// Limits of a route, whose work is their product.
const EXPERTS_MAX: usize = 4_096;
const SELECTED_MAX: usize = 64;

/// An operand that is a `route` node.
struct RouteOperand {
    node: usize,
    selected: usize,
    experts: usize,
}

impl GraphParser<'_> {
    /// Reads the operands of a node, and returns its width.
    pub(super) fn node_of_version_2(&mut self, code: usize) -> Option<(GraphOperator, usize)> {
        use GraphOperator::*;
        Some(match code {
            10 => {
                let (x, width) = self.operand()?;
                let stride = self.size()?;
                let start = self.number()?;
                let size = self.size()?;
                require(width % stride == 0 && start <= stride.checked_sub(size)?)?;
                (Slice { x, stride, part: start..start + size }, width / stride * size)
            }
            11 => {
                let (x, width) = self.operand()?;
                let [low, high] = self.floats(2)?.try_into().ok()?;
                require(low <= high)?;
                (Clamp { x, low, high }, width)
            }
            12 => self.operand().map(|(x, width)| (Softplus { x }, width))?,
            13 => self.operand().map(|(x, width)| (Softmax { x }, width))?,
            14 => {
                let period = self.size()?;
                let count = self.size()?;
                (ByPosition { period, values: self.floats(count)? }, 1)
            }
            15 => {
                let (x, experts) = self.operand()?;
                let selected = self.size()?;
                require(experts <= EXPERTS_MAX && selected <= SELECTED_MAX.min(experts))?;
                (Route { x, experts }, selected)
            }
            16 => {
                let (x, width) = self.operand()?;
                let route = self.route()?;
                require(width == route.experts)?;
                (Gather { x, route: route.node }, route.selected)
            }
            17 => {
                let route = self.route()?;
                let matrix = self.matrices(1)?;
                require(matrix.rows == route.experts)?;
                let width = route.selected * matrix.columns;
                (ExpertEmbedding { route: route.node, matrix }, width)
            }
            18 => {
                let (x, width) = self.operand()?;
                let route = self.route()?;
                let matrix = self.matrices(route.experts)?;
                let inputs = route.selected * matrix.columns;
                require(inputs <= SIZE_MAX && (width == matrix.columns || width == inputs))?;
                let width = route.selected * matrix.rows;
                (Matmul { x, route: Some(route.node), matrix }, width)
            }
            19 => {
                let (x, width) = self.operand()?;
                let (y, parts) = self.operand()?;
                require(width % parts == 0)?;
                (WeightedSum { x, y, parts }, width / parts)
            }
            20 => {
                let qkv = [self.operand()?, self.operand()?, self.operand()?];
                let (sinks, count) = self.operand()?;
                let (node, width) = self.attention(qkv)?;
                require(count == node.layer.q_heads)?;
                (Attention(AttentionNode { sinks: Some(sinks), ..node }), width)
            }
            21 => self.shared_attention()?,
            22 => {
                let (x, width) = self.operand()?;
                let matrix @ AssetMatrix { format, rows, columns, .. } = self.matrices(1)?;
                require(format == WeightFormat::F32 && rows == width && columns <= TAPS_MAX)?;
                let state = self.state(width.div_ceil(PANEL), columns);
                (Convolution { x, matrix, state }, width)
            }
            23 => self.delta_rule()?,
            _ => return None,
        })
    }

    fn route(&mut self) -> Option<RouteOperand> {
        let (node, selected) = self.operand()?;
        match self.graph.nodes[node].operator {
            GraphOperator::Route { experts, .. } => Some(RouteOperand { node, selected, experts }),
            _ => None,
        }
    }

    fn shared_attention(&mut self) -> Option<(GraphOperator, usize)> {
        let (q, width) = self.operand()?;
        let owner = self.number()?;
        let GraphOperator::Attention(AttentionNode { layer, stored: Some(_), .. }) =
            self.graph.nodes.get(owner)?.operator
        else {
            return None;
        };
        require(width % (layer.kv_heads * layer.head_dim) == 0)?;
        let layer = AttentionLayer { q_heads: width / layer.head_dim, ..layer };
        let node = AttentionNode { q, stored: None, sinks: None, layer };
        Some((GraphOperator::Attention(node), width))
    }

    fn delta_rule(&mut self) -> Option<(GraphOperator, usize)> {
        let (q, q_width) = self.operand()?;
        let (k, k_width) = self.operand()?;
        let (v, width) = self.operand()?;
        let (g, heads) = self.operand()?;
        let (beta, beta_width) = self.operand()?;
        let key_dim = self.size()?;
        let consecutive = self.number()?;
        require(q_width == k_width && beta_width == heads && k_width % key_dim == 0)?;
        let key_heads = k_width / key_dim;
        require(heads % key_heads == 0 && width % heads == 0 && consecutive <= 1)?;
        let value_dim = width / heads;
        let is_consecutive = consecutive == 1;
        let layer = DeltaLayer { heads, key_heads, key_dim, value_dim, is_consecutive };
        let state = self.state(heads * value_dim.div_ceil(PANEL), key_dim);
        Some((GraphOperator::DeltaRule(DeltaNode { q, k, v, g, beta, layer, state }), width))
    }

    /// Gives the next node its part of the state.
    fn state(&mut self, panels: usize, panel_lines: usize) -> StateLayout {
        // If this does not fit, neither does the state.
        let first_line = self.graph.state_lines as usize;
        let state = StateLayout { first_line, panels, panel_lines };
        self.graph.state_lines += state.lines();
        self.graph.head = self.graph.nodes.len() + 1;
        state
    }
}
