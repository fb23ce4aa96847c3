//! Ensembles of decision trees: random forests, and those of XGBoost and LightGBM.

use std::collections::HashMap;
use std::sync::Arc;

use tract_onnx::pb::NodeProto;
use tract_onnx::tract_hir::internal::*;

use crate::estimator::{Results, Rows};
use crate::scores::{Classes, Scores, Transform};

/// What the leaves of all trees make together.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Aggregate {
    Sum,
    Average,
    Least,
    Most,
}

#[derive(Debug)]
enum Node {
    Branch {
        column: usize,
        mode: Mode,
        value: f32,
        /// Whether a missing number goes the way of a true condition.
        missing_is_true: bool,
        /// Places of the next nodes, for a true and for a false condition.
        next: [usize; 2],
    },
    /// Targets, and what they get.
    Leaf(Vec<(usize, f32)>),
}

#[derive(Clone, Copy, Debug)]
enum Mode {
    Less,
    AtMost,
    Greater,
    AtLeast,
    Equal,
    NotEqual,
}

#[derive(Debug)]
pub struct Trees {
    nodes: Vec<Node>,
    /// Places of the first nodes.
    roots: Vec<usize>,
    aggregate: Aggregate,
    /// Number of classes, or of numbers that are predicted.
    targets: usize,
    base: Vec<f32>,
    transform: Transform,
    columns: usize,
}

impl Trees {
    /// Reads the attributes. Those of the leaves begin with `leaf`.
    fn read(node: &NodeProto, leaf: &str, targets: usize) -> TractResult<Self> {
        let numbers = |name: &str| -> TractResult<Vec<i64>> {
            Ok(node.get_attr_opt_vec(name)?.unwrap_or_default())
        };
        let (trees, ids) = (numbers("nodes_treeids")?, numbers("nodes_nodeids")?);
        let (columns, modes) =
            (numbers("nodes_featureids")?, node.get_attr_vec::<&str>("nodes_modes")?);
        let next = [numbers("nodes_truenodeids")?, numbers("nodes_falsenodeids")?];
        let missing = numbers("nodes_missing_value_tracks_true")?;
        let values: Vec<f32> = node.get_attr_vec("nodes_values")?;
        let lengths = [ids.len(), columns.len(), modes.len(), next[0].len(), next[1].len()];
        ensure!(
            !trees.is_empty() && lengths == [trees.len(); 5] && values.len() == trees.len(),
            "the nodes of the trees have lists of several lengths"
        );
        let keys = trees.iter().copied().zip(ids.iter().copied());
        let places: HashMap<(i64, i64), usize> =
            keys.enumerate().map(|(place, key)| (key, place)).collect();
        let mut nodes = vec![];
        for (at, name) in modes.iter().enumerate() {
            let mode = match *name {
                "BRANCH_LT" => Mode::Less,
                "BRANCH_LEQ" => Mode::AtMost,
                "BRANCH_GT" => Mode::Greater,
                "BRANCH_GTE" => Mode::AtLeast,
                "BRANCH_EQ" => Mode::Equal,
                "BRANCH_NEQ" => Mode::NotEqual,
                "LEAF" => {
                    nodes.push(Node::Leaf(vec![]));
                    continue;
                }
                other => bail!("a tree compares by `{other}`, which is unknown"),
            };
            let place = |ids: &[i64]| places.get(&(trees[at], ids[at])).copied();
            let next = place(&next[0]).zip(place(&next[1])).context("a branch leads nowhere")?;
            nodes.push(Node::Branch {
                column: usize::try_from(columns[at])?,
                mode,
                value: values[at],
                missing_is_true: missing.get(at) == Some(&1),
                next: [next.0, next.1],
            });
        }
        let owners = numbers(&format!("{leaf}_treeids"))?;
        let owners = owners.into_iter().zip(numbers(&format!("{leaf}_nodeids"))?);
        let given = numbers(&format!("{leaf}_ids"))?;
        let weights: Vec<f32> = node.get_attr_vec(&format!("{leaf}_weights"))?;
        for (owner, given) in owners.zip(given.into_iter().zip(weights)) {
            let place = places.get(&owner).context("a leaf is in no tree")?;
            let target = usize::try_from(given.0)?;
            ensure!(target < targets, "a leaf is for the target {target} of {targets}");
            if let Node::Leaf(leaf) = &mut nodes[*place] {
                leaf.push((target, given.1));
            }
        }
        // The first node of a tree is its root.
        let mut roots: Vec<usize> = vec![];
        for (place, tree) in trees.iter().enumerate() {
            if place == 0 || trees[place - 1] != *tree {
                roots.push(place);
            }
        }
        let aggregate = match node.get_attr_opt("aggregate_function")?.unwrap_or("SUM") {
            "SUM" => Aggregate::Sum,
            "AVERAGE" => Aggregate::Average,
            "MIN" => Aggregate::Least,
            "MAX" => Aggregate::Most,
            other => bail!("the trees are joined by `{other}`, which is unknown"),
        };
        let base = node.get_attr_opt_vec("base_values")?.unwrap_or_default();
        let column =
            |node: &Node| if let Node::Branch { column, .. } = node { column + 1 } else { 0 };
        let columns = nodes.iter().map(column).max().unwrap_or(0);
        let transform = Transform::None;
        Ok(Self { nodes, roots, aggregate, targets, base, transform, columns })
    }

    pub fn read_regressor(node: &NodeProto) -> TractResult<(Arc<dyn Rows>, Results)> {
        let targets = node.get_attr_opt("n_targets")?.unwrap_or(1);
        let transform = Transform::read(node)?;
        let trees = Self { transform, ..Self::read(node, "target", targets)? };
        Ok((Arc::new(trees), Results::Numbers(targets)))
    }

    pub fn read_classifier(node: &NodeProto) -> TractResult<(Arc<dyn Rows>, Results)> {
        let classes = Classes::names(node)?.len();
        let mut trees = Self::read(node, "class", classes)?;
        let votes = trees.nodes.iter().filter_map(|node| match node {
            Node::Leaf(votes) => Some(votes),
            Node::Branch { .. } => None,
        });
        let votes: Vec<&(usize, f32)> = votes.flatten().collect();
        // Of two classes, many exporters have the scores of one alone.
        let is_single = classes <= 2 && votes.iter().all(|(class, _)| *class == votes[0].0);
        let scores = match is_single {
            false => Scores::OfEach,
            true if votes.iter().all(|(_, weight)| *weight >= 0.0) => Scores::Share,
            true => Scores::Signed,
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
        let classes = Classes::read(node, scores)?;
        Ok((Arc::new(trees), Results::Classes(Arc::new(classes))))
    }

    fn leaf(&self, root: usize, row: &[f32]) -> &[(usize, f32)] {
        let mut place = root;
        // A damaged tree may lead back to itself.
        for _ in 0..self.nodes.len() {
            match &self.nodes[place] {
                Node::Leaf(votes) => return votes,
                Node::Branch { column, mode, value, missing_is_true, next } => {
                    let number = row.get(*column).copied().unwrap_or(f32::NAN);
                    let is_true = match mode {
                        _ if number.is_nan() && *missing_is_true => true,
                        Mode::Less => number < *value,
                        Mode::AtMost => number <= *value,
                        Mode::Greater => number > *value,
                        Mode::AtLeast => number >= *value,
                        Mode::Equal => number == *value,
                        Mode::NotEqual => number != *value,
                    };
                    place = next[usize::from(!is_true)];
                }
            }
        }
        &[]
    }
}

impl Rows for Trees {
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
                    (Some(sum), Aggregate::Least) => sum.min(*weight),
                    (Some(sum), Aggregate::Most) => sum.max(*weight),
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
        let mut numbers: Vec<f32> =
            sums.map(|(target, sum)| sum.unwrap_or_default() / divisor + base(target)).collect();
        self.transform.apply(&mut numbers);
        numbers
    }
}
