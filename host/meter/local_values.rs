//! The float value that each local holds at each point of a body, as in static single assignment.
//! Compilers keep unrelated values in one local, one after the other. Where edges meet, a local
//! that was written on the way holds a join of what it held on each.

use wasm_encoder::ValType;
use wasmparser::{FrameKind, Operator};

use super::nan::{FloatValue, FloatValues};

/// Maximum values that flow into joins, for each operator of a body. So the work grows only with
/// the body. In a body with more, each local has one join of all that is ever written to it.
const FLOWS_EACH: usize = 16;

pub struct LocalValues {
    /// The value that each local holds.
    held: Vec<FloatValue>,
    /// For each frame of the body, in order, the operator that opens it, and the locals that are
    /// written in it. `None` if each local has one join.
    written: Option<Vec<(usize, Vec<u32>)>>,
    frames: Vec<LocalsFrame>,
}

struct LocalsFrame {
    /// The locals that are written in the frame.
    written: Vec<u32>,
    /// The value that each of them holds at the frame's target, once an edge leads there.
    joins: Vec<FloatValue>,
    is_loop: bool,
    /// The value that each of them held at an `if` whose second arm has not begun.
    at_if: Option<Vec<FloatValue>>,
}

impl LocalValues {
    /// Returns the values at the beginning of a body, in the frame of the function. `types` are
    /// those of all locals, of which the first ones are `params` parameters.
    pub fn new(
        types: &[ValType],
        params: usize,
        body: &[Operator<'_>],
        values: &mut FloatValues,
    ) -> Self {
        let written = written_in_frames(types, body);
        let first = |(local, ty): (usize, &ValType)| {
            let value = if local < params { FloatValue::EXACT } else { FloatValue::ZERO };
            match (is_float(*ty), &written) {
                (false, _) => FloatValue::EXACT,
                (true, Some(_)) => value,
                (true, None) => {
                    let join = values.join();
                    values.flow(value, join);
                    join
                }
            }
        };
        let held = types.iter().enumerate().map(first).collect();
        let function = LocalsFrame { written: vec![], joins: vec![], is_loop: false, at_if: None };
        Self { held, written, frames: vec![function] }
    }

    pub fn read(&self, local: u32) -> FloatValue {
        self.held[local as usize]
    }

    pub fn write(&mut self, local: u32, value: FloatValue, values: &mut FloatValues) {
        let held = &mut self.held[local as usize];
        match self.written {
            Some(_) => *held = value,
            None => values.flow(value, *held),
        }
    }

    /// Enters the frame that the operator `at` opens.
    pub fn enter(&mut self, at: usize, kind: FrameKind, values: &mut FloatValues) {
        let frames = self.written.as_deref_mut().unwrap_or_default();
        let frame = frames.binary_search_by_key(&at, |(at, _)| *at);
        let written = frame.map_or(vec![], |frame| std::mem::take(&mut frames[frame].1));
        let at_if = (kind == FrameKind::If)
            .then(|| written.iter().map(|local| self.held[*local as usize]).collect());
        let is_loop = kind == FrameKind::Loop;
        self.frames.push(LocalsFrame { written, joins: vec![], is_loop, at_if });
        if is_loop {
            self.branch(self.frames.len() - 1, values);
            self.take_joins();
        }
    }

    /// Records an edge from here to the target of the frame with this index.
    pub fn branch(&mut self, frame: usize, values: &mut FloatValues) {
        let LocalsFrame { written, joins, .. } = &mut self.frames[frame];
        if joins.is_empty() {
            *joins = written.iter().map(|_| values.join()).collect();
        }
        for (local, join) in written.iter().zip(joins) {
            values.flow(self.held[*local as usize], *join);
        }
    }

    /// Begins the second arm of an `if`. `is_reachable` says whether the first one reaches its end.
    pub fn second_arm(&mut self, is_reachable: bool, values: &mut FloatValues) {
        let innermost = self.frames.len() - 1;
        if is_reachable {
            self.branch(innermost, values);
        }
        let frame = &mut self.frames[innermost];
        for (local, value) in frame.written.iter().zip(frame.at_if.take().unwrap_or_default()) {
            self.held[*local as usize] = value;
        }
    }

    /// Leaves the innermost frame. `is_reachable` says whether its code reaches its end.
    pub fn leave(&mut self, mut is_reachable: bool, values: &mut FloatValues) {
        let innermost = self.frames.len() - 1;
        if self.frames[innermost].at_if.is_some() {
            // The second arm is empty.
            self.second_arm(is_reachable, values);
            is_reachable = true;
        }
        let frame = &self.frames[innermost];
        if !frame.is_loop && !frame.joins.is_empty() {
            if is_reachable {
                self.branch(innermost, values);
            }
            self.take_joins();
        }
        self.frames.pop();
    }

    /// Lets the locals hold the joins of the innermost frame.
    fn take_joins(&mut self) {
        if let Some(frame) = self.frames.last() {
            for (local, join) in frame.written.iter().zip(&frame.joins) {
                self.held[*local as usize] = *join;
            }
        }
    }
}

fn is_float(ty: ValType) -> bool {
    matches!(ty, ValType::F32 | ValType::F64 | ValType::V128)
}

/// Returns for each frame of a body, in order, the operator that opens it, and the float locals
/// that are written in it. `None` if too many values would flow into joins.
fn written_in_frames(types: &[ValType], body: &[Operator<'_>]) -> Option<Vec<(usize, Vec<u32>)>> {
    if !types.iter().any(|ty| is_float(*ty)) {
        return Some(Vec::new());
    }
    let mut budget = FLOWS_EACH * body.len();
    let mut frames: Vec<(usize, Vec<u32>)> = Vec::new();
    // The open frames, with the number of edges to the target of each.
    let mut open: Vec<(usize, usize)> = Vec::new();
    for (at, operator) in body.iter().enumerate() {
        let mut branch = |depth: u32| {
            // A branch out of the function writes no local.
            if let Some(frame) = open.len().checked_sub(1 + depth as usize) {
                open[frame].1 += 1;
            }
        };
        match operator {
            Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => {
                open.push((frames.len(), 2));
                frames.push((at, Vec::new()));
            }
            Operator::Br { relative_depth } | Operator::BrIf { relative_depth } => {
                branch(*relative_depth);
            }
            Operator::BrTable { targets } => {
                targets.targets().flatten().for_each(&mut branch);
                branch(targets.default());
            }
            Operator::LocalSet { local_index } | Operator::LocalTee { local_index } => {
                if let Some((frame, _)) = open.last()
                    && is_float(types[*local_index as usize])
                {
                    frames[*frame].1.push(*local_index);
                }
            }
            Operator::End => {
                let Some((ended, edges)) = open.pop() else { break };
                let mut written = std::mem::take(&mut frames[ended].1);
                written.sort_unstable();
                written.dedup();
                budget = budget.checked_sub(edges * written.len())?;
                if let Some((outer, _)) = open.last() {
                    frames[*outer].1.extend(&written);
                }
                frames[ended].1 = written;
            }
            _ => {}
        }
    }
    Some(frames)
}
