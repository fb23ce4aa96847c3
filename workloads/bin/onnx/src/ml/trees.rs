//! Tree ensembles: random forests and gradient-boosted trees.

use std::collections::HashMap;
use std::sync::Arc;

use tract_onnx::pb::NodeProto;
use tract_onnx::tract_hir::internal::*;

use super::scores::{ClassLabels, PostTransform, ScoreLayout};
use super::{Built, MlOutput, RowFunction};

/// The attribute `aggregate_function`.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Aggregate {
    Sum,
    Average,
    Min,
    Max,
}

#[derive(Debug)]
enum Node {
    Branch {
        column: usize,
        mode: Comparison,
        value: f32,
        /// Whether a missing value takes the true branch.
        missing_is_true: bool,
        /// Indices of the true child and the false child.
        next: [usize; 2],
    },
    /// Targets with their weights.
    Leaf(Vec<(usize, f32)>),
}

#[derive(Clone, Copy, Debug)]
enum Comparison {
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Equal,
    NotEqual,
}

#[derive(Debug)]
pub struct TreeEnsemble {
    nodes: Vec<Node>,
    /// Indices of the root nodes.
    roots: Vec<usize>,
    aggregate: Aggregate,
    /// Number of classes or regression targets.
    targets: usize,
    base: Vec<f32>,
    transform: PostTransform,
    columns: usize,
}

impl TreeEnsemble {
    /// Parses the attributes. `leaf` is the prefix of the leaf attributes.
    fn read(node: &NodeProto, leaf: &str, targets: usize) -> TractResult<Self> {
        let integers = |name: &str| -> TractResult<Vec<i64>> {
            Ok(node.get_attr_opt_vec(name)?.unwrap_or_default())
        };
        let (trees, ids) = (integers("nodes_treeids")?, integers("nodes_nodeids")?);
        let (columns, modes) =
            (integers("nodes_featureids")?, node.get_attr_vec::<&str>("nodes_modes")?);
        let next = [integers("nodes_truenodeids")?, integers("nodes_falsenodeids")?];
        let missing = integers("nodes_missing_value_tracks_true")?;
        let values: Vec<f32> = node.get_attr_vec("nodes_values")?;
        let lengths = [ids.len(), columns.len(), modes.len(), next[0].len(), next[1].len()];
        ensure!(
            !trees.is_empty() && lengths == [trees.len(); 5] && values.len() == trees.len(),
            "the node attributes of the trees differ in length"
        );
        let keys = trees.iter().copied().zip(ids.iter().copied());
        let indices: HashMap<(i64, i64), usize> =
            keys.enumerate().map(|(index, key)| (key, index)).collect();
        let mut nodes = vec![];
        for (at, name) in modes.iter().enumerate() {
            let mode = match *name {
                "BRANCH_LT" => Comparison::Less,
                "BRANCH_LEQ" => Comparison::LessOrEqual,
                "BRANCH_GT" => Comparison::Greater,
                "BRANCH_GTE" => Comparison::GreaterOrEqual,
                "BRANCH_EQ" => Comparison::Equal,
                "BRANCH_NEQ" => Comparison::NotEqual,
                "LEAF" => {
                    nodes.push(Node::Leaf(vec![]));
                    continue;
                }
                other => bail!("the node mode `{other}` is not supported"),
            };
            let index = |ids: &[i64]| indices.get(&(trees[at], ids[at])).copied();
            let next = index(&next[0]).zip(index(&next[1])).context("a branch has no child")?;
            nodes.push(Node::Branch {
                column: usize::try_from(columns[at])?,
                mode,
                value: values[at],
                missing_is_true: missing.get(at) == Some(&1),
                next: [next.0, next.1],
            });
        }
        add_leaf_weights(node, leaf, targets, &indices, &mut nodes)?;
        // The first node of a tree is its root.
        let mut roots: Vec<usize> = vec![];
        for (index, tree) in trees.iter().enumerate() {
            if index == 0 || trees[index - 1] != *tree {
                roots.push(index);
            }
        }
        let aggregate = match node.get_attr_opt("aggregate_function")?.unwrap_or("SUM") {
            "SUM" => Aggregate::Sum,
            "AVERAGE" => Aggregate::Average,
            "MIN" => Aggregate::Min,
            "MAX" => Aggregate::Max,
            other => bail!("the `aggregate_function` `{other}` is not supported"),
        };
        let base = node.get_attr_opt_vec("base_values")?.unwrap_or_default();
        let column =
            |node: &Node| if let Node::Branch { column, .. } = node { column + 1 } else { 0 };
        let columns = nodes.iter().map(column).max().unwrap_or(0);
        let transform = PostTransform::None;
        Ok(Self { nodes, roots, aggregate, targets, base, transform, columns })
    }

    pub fn read_regressor(node: &NodeProto) -> Built {
        let targets = node.get_attr_opt("n_targets")?.unwrap_or(1);
        let transform = PostTransform::read(node)?;
        let trees = Self { transform, ..Self::read(node, "target", targets)? };
        Ok((Arc::new(trees), MlOutput::Regression(targets)))
    }

    pub fn read_classifier(node: &NodeProto) -> Built {
        let classes = ClassLabels::names(node)?.len();
        let mut trees = Self::read(node, "class", classes)?;
        let votes = trees.nodes.iter().filter_map(|node| match node {
            Node::Leaf(votes) => Some(votes),
            Node::Branch { .. } => None,
        });
        let votes: Vec<&(usize, f32)> = votes.flatten().collect();
        // For two classes, many exporters store the scores of only one.
        let is_single = classes <= 2 && votes.iter().all(|(class, _)| *class == votes[0].0);
        let scores = match is_single {
            false => ScoreLayout::PerClass,
            true if votes.iter().all(|(_, weight)| *weight >= 0.0) => {
                ScoreLayout::BinaryProbability
            }
            true => ScoreLayout::BinaryMargin,
        };
        if is_single {
            trees.nodes.iter_mut().for_each(|node| {
                if let Node::Leaf(votes) = node {
                    votes.iter_mut().for_each(|(class, _)| *class = 0);
                }
            });
            trees.targets = 1;
            trees.base = trees.base.last().copied().into_iter().collect();
        }
        let classes = ClassLabels::read(node, scores)?;
        Ok((Arc::new(trees), MlOutput::Classification(Arc::new(classes))))
    }

    fn leaf(&self, root: usize, row: &[f32]) -> &[(usize, f32)] {
        let mut index = root;
        // A corrupt tree may have a cycle.
        for _ in 0..self.nodes.len() {
            match &self.nodes[index] {
                Node::Leaf(votes) => return votes,
                Node::Branch { column, mode, value, missing_is_true, next } => {
                    let feature = row.get(*column).copied().unwrap_or(f32::NAN);
                    let is_true = match mode {
                        _ if feature.is_nan() && *missing_is_true => true,
                        Comparison::Less => feature < *value,
                        Comparison::LessOrEqual => feature <= *value,
                        Comparison::Greater => feature > *value,
                        Comparison::GreaterOrEqual => feature >= *value,
                        Comparison::Equal => feature == *value,
                        Comparison::NotEqual => feature != *value,
                    };
                    index = next[usize::from(!is_true)];
                }
            }
        }
        &[]
    }
}

/// Adds the targets and weights of the leaves. `indices` finds a node by tree ID and node ID.
fn add_leaf_weights(
    node: &NodeProto,
    prefix: &str,
    targets: usize,
    indices: &HashMap<(i64, i64), usize>,
    nodes: &mut [Node],
) -> TractResult<()> {
    let integers = |name: &str| -> TractResult<Vec<i64>> {
        Ok(node.get_attr_opt_vec(&format!("{prefix}_{name}"))?.unwrap_or_default())
    };
    let leaves = integers("treeids")?.into_iter().zip(integers("nodeids")?);
    let weights: Vec<f32> = node.get_attr_vec(&format!("{prefix}_weights"))?;
    for (leaf, (target, weight)) in leaves.zip(integers("ids")?.into_iter().zip(weights)) {
        let index = indices.get(&leaf).context("a leaf is in no tree")?;
        let target = usize::try_from(target)?;
        ensure!(target < targets, "a leaf has the target {target}, but there are {targets}");
        if let Node::Leaf(leaf) = &mut nodes[*index] {
            leaf.push((target, weight));
        }
    }
    Ok(())
}

impl RowFunction for TreeEnsemble {
    fn columns(&self) -> usize {
        self.columns
    }

    fn apply(&self, row: &[f32]) -> Vec<f32> {
        let mut sums: Vec<Option<f32>> = vec![None; self.targets];
        for root in &self.roots {
            for (target, weight) in self.leaf(*root, row) {
                let sum = &mut sums[*target];
                *sum = Some(match (*sum, self.aggregate) {
                    (None, _) => *weight,
                    (Some(sum), Aggregate::Min) => sum.min(*weight),
                    (Some(sum), Aggregate::Max) => sum.max(*weight),
                    (Some(sum), Aggregate::Sum | Aggregate::Average) => sum + weight,
                });
            }
        }
        let divisor = match self.aggregate {
            Aggregate::Average => self.roots.len() as f32,
            _ => 1.0,
        };
        let base = |target: usize| self.base.get(target).copied().unwrap_or_default();
        let sums = sums.iter().enumerate();
        let mut outputs: Vec<f32> =
            sums.map(|(target, sum)| sum.unwrap_or_default() / divisor + base(target)).collect();
        self.transform.apply(&mut outputs);
        outputs
    }
}
