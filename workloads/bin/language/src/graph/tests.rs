//! The host of native tests: the node's implementation of `decoder_forward_v3`.

use std::cell::RefCell;
use std::path::Path;

use compute_decoder::{Evaluator, Graph, GraphVersion, InstructionSet, Sequence, Threads};
use runtime::Failure;

/// The default memory limit of a job.
const MEMORY_BYTES: u64 = 4 << 30;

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
        let graph = &Graph::parse_as(GraphVersion::V3, graph, assets).unwrap();
        let threads = &Threads::default();
        assert!(graph.accepts(tokens, outputs));
        if graph.kv_bytes(tokens.len()) > MEMORY_BYTES {
            to[0] = f32::from_bits(graph.tokens_within(MEMORY_BYTES) as u32);
            return 2;
        }
        let evaluator =
            Evaluator { graph, assets, instructions: InstructionSet::fastest(), threads };
        let values = last.sequence.forward(evaluator, tokens, outputs, || Ok::<_, ()>(()));
        values.map_or(1, |values| {
            to.copy_from_slice(&values);
            0
        })
    }
}

#[test]
fn a_full_kv_cache_says_how_many_tokens_fit() {
    // The layers of Gemma 4 31B.
    let mut graph = super::Graph::default();
    let [sliding, full] = [16 * 256, 4 * 512].map(|width| graph.constant(&vec![0.0; width]));
    for _ in 0..10 {
        for _ in 0..5 {
            graph.attention([sliding; 3], 256, Some(1_024));
        }
        graph.attention([full; 3], 512, None);
    }
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/graph");
    let decoder = super::HostDecoder::new(graph, &folder, 4 * 512, 262_144).unwrap();
    let Err(Failure::Input(message)) = decoder.logits(&[0; 29_377], 1) else { panic!() };
    assert_eq!(
        message,
        "the KV cache of 29377 tokens exceeds the memory limit, in which 29376 tokens fit; \
         shorten the prompt or the completion, or use a smaller model"
    );
}
