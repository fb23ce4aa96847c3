//! The host of native tests: the node's implementation of `decoder_forward_v2`.

use std::cell::RefCell;
use std::path::Path;

use compute_decoder::{Evaluator, Graph, GraphVersion, InstructionSet, Sequence, Threads};
use runtime::Failure;

/// The files of a folder, in the order in which it lists them, and the remembered sequence.
#[derive(Debug)]
pub struct Assets(Vec<Vec<u8>>, RefCell<Sequence>);

impl Assets {
    pub fn open(folder: &Path) -> Result<Self, Failure> {
        let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        Ok(Self(paths.map(|path| std::fs::read(path).unwrap()).collect(), RefCell::default()))
    }

    /// Panics where the host would trap.
    pub fn forward(&self, graph: &[u8], tokens: &[u32], outputs: usize, to: &mut [f32]) -> i32 {
        let assets: &[&[u8]] = &self.0.iter().map(Vec::as_slice).collect::<Vec<_>>();
        let graph = &Graph::parse_as(GraphVersion::V2, graph, assets).unwrap();
        let threads = &Threads::default();
        assert!(graph.accepts(tokens, outputs));
        let evaluator =
            Evaluator { graph, assets, instructions: InstructionSet::fastest(), threads };
        let values = self.1.borrow_mut().forward(evaluator, tokens, outputs, || Ok::<_, ()>(()));
        values.map_or(1, |values| {
            to.copy_from_slice(&values);
            0
        })
    }
}
