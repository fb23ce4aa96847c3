//! `decoder_forward` in a worker, which has threads and a prefix cache, against the host's process,
//! which has neither.

use compute_jobs::job::Slice;
use compute_sandbox::isolation::Isolation;
use compute_sandbox::{Asset, Invocation, Outcome};

use super::{Lab, run_of};
use crate::support::{noise, plain_node};

/// Reads a graph from the first asset and tokens from the slice, and writes the last logits.
const FORWARD: &str = r#"(module
    (import "compute" "input_read" (func $input (param i32 i64 i32) (result i32)))
    (import "compute" "asset_read" (func $asset (param i32 i32 i64 i32) (result i32)))
    (import "compute" "decoder_forward" (func $forward (param i32 i32 i32 i32 i32 i32) (result i32)))
    (import "compute" "output_write" (func $write (param i32 i32)))
    (memory (export "memory") 1)
    (func (export "run") (result i32)
      (call $forward
        (i32.const 0) (call $asset (i32.const 0) (i32.const 0) (i64.const 0) (i32.const 1024))
        (i32.const 1024)
        (i32.shr_u (call $input (i32.const 1024) (i64.const 0) (i32.const 1024)) (i32.const 2))
        (i32.const 1) (i32.const 2048))
      (call $write (i32.const 2048) (i32.const 4096))))"#;

#[test]
fn threads_and_the_prefix_cache_change_neither_output_nor_gas() {
    // Blocks of Q8_0 with a small scale, and enough of them for a worker with threads.
    let mut weights = noise(1, 17 << 20);
    weights.as_chunks_mut::<34>().0.iter_mut().for_each(|block| block[1] = 0x14);
    let matrix = |index: u32, rows: u32| [8, 1, index * 34_000, 0, rows, 256];
    let graph = [
        &[1][..],
        &matrix(0, 256),
        &[2, 0],
        &matrix(1, 256),
        &[2, 0],
        &matrix(2, 128),
        &[9, 1, 2, 2, 64, 0],
        &[2, 3],
        &matrix(3, 1024),
    ];
    let bytes =
        |words: &[u32]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<_>>();
    let assets = [Asset::new(bytes(&graph.concat())), Asset::new(weights)];

    let lab = Lab::new(plain_node(), Isolation::Tenant);
    let programs = lab.programs(FORWARD);
    let first: Vec<u32> = (0..100).collect();
    let mut outputs = vec![];
    for tokens in [first.clone(), (0..150).collect(), [&first[..70], &[7, 7]].concat(), first] {
        let [host, worker] = programs.each_ref().map(|program| {
            let run = run_of(&Slice::from_bytes(bytes(&tokens)));
            let run = Invocation { assets: assets.clone().into(), ..run };
            let ran = lab.sandbox.run(program, run).unwrap();
            (ran.outcome, ran.proof, ran.usage)
        });
        assert_eq!((host.0, worker), (Outcome::Done, host));
        outputs.push(host.1);
    }
    assert!(outputs[0] == outputs[3] && outputs[0] != outputs[1]);
}
