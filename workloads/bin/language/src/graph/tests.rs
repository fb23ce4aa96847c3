//! The host of native tests: the node's implementation of `decoder_forward_v2`.

use std::cell::RefCell;
use std::path::Path;

use compute_decoder::{Evaluator, Graph, GraphVersion, InstructionSet, Sequence, Threads};
use runtime::Failure;

/// The files of a folder, in the order in which it lists them.
#[derive(Debug)]
pub struct Assets(Vec<Vec<u8>>, RefCell<Remembered>);

/// The graph of the last call, and its sequence.
#[derive(Debug, Default)]
struct Remembered {
    graph: Vec<u8>,
    sequence: Sequence,
}

impl Assets {
    pub fn open(folder: &Path) -> Result<Self, Failure> {
        let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        Ok(Self(paths.map(|path| std::fs::read(path).unwrap()).collect(), RefCell::default()))
    }

    /// Panics where the host would trap.
    pub fn forward(&self, graph: &[u8], tokens: &[u32], outputs: usize, to: &mut [f32]) -> i32 {
        let mut last = self.1.borrow_mut();
        if last.graph != graph {
            *last = Remembered { graph: graph.into(), sequence: Sequence::default() };
        }
        let assets: &[&[u8]] = &self.0.iter().map(Vec::as_slice).collect::<Vec<_>>();
        let graph = &Graph::parse_as(GraphVersion::V2, graph, assets).unwrap();
        let threads = &Threads::default();
        assert!(graph.accepts(tokens, outputs));
        let evaluator =
            Evaluator { graph, assets, instructions: InstructionSet::fastest(), threads };
        let values = last.sequence.forward(evaluator, tokens, outputs, || Ok::<_, ()>(()));
        values.map_or(1, |values| {
            to.copy_from_slice(&values);
            0
        })
    }
}
