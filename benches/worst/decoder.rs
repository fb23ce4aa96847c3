//! Time of a unit of gas in `decoder_forward`, for graphs whose shapes waste the most work.

use std::sync::atomic::AtomicU64;

use compute_jobs::job::Slice;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::limits::Limits;
use compute_sandbox::{Admitted, Asset, Invocation, Outcome, Sandbox, with_guest_stack};

use super::lab::cpu_ns;

/// Least gas of a timed run.
const GAS_MIN: u64 = 200_000_000;

const ONE: u32 = 1_f32.to_bits();

/// Addresses of the tokens and of the result. The graph is at 0.
const TOKENS_AT: usize = 1 << 20;
const RESULT_AT: usize = 2 << 20;

/// Nodes that follow an embedding, which is node 0, a constant of two elements, which is 1, and a
/// route to both, which is 2.
struct Case {
    name: &'static str,
    width: u32,
    /// An operator and its operands, as in `docs/design/decoder.md`. The graph repeats it.
    node: &'static [u32],
    tokens: u32,
}

const CASES: [Case; 21] = [
    Case { name: "narrow add", width: 2, node: &[3, 0, 1], tokens: 1 },
    Case { name: "wide add of a short operand", width: 1 << 16, node: &[3, 0, 1], tokens: 16 },
    Case { name: "narrow sigmoid", width: 2, node: &[5, 0], tokens: 1 },
    Case { name: "norms of one element", width: 1 << 16, node: &[6, 0, 1, ONE], tokens: 1 },
    Case { name: "late rotations", width: 1, node: &[7, 1, 0, 0x3ff0_0000, 0, 0], tokens: 8_000 },
    Case { name: "rope of tiny heads", width: 1 << 16, node: &[8, 0, 1, 2, 1], tokens: 16 },
    Case { name: "attention of tiny heads", width: 256, node: &[9, 0, 0, 0, 1, 0], tokens: 1 },
    Case { name: "long attention", width: 1, node: &[9, 0, 0, 0, 1, 0], tokens: 1_000 },
    Case { name: "long sliding attention", width: 1, node: &[9, 0, 0, 0, 1, 1], tokens: 250_000 },
    Case { name: "Q6_K embedding", width: 1, node: &[1, 14, 0, 0, 0, 2, 4_096], tokens: 4 },
    Case { name: "Q5_1, short rows", width: 32, node: &[2, 0, 7, 0, 0, 0, 4_096, 32], tokens: 1 },
    Case { name: "Q4_0, one block", width: 32, node: &[2, 0, 2, 0, 0, 0, 1, 32], tokens: 1 },
    Case { name: "F16, one row", width: 1 << 16, node: &[2, 0, 1, 0, 0, 0, 1, 1 << 16], tokens: 1 },
    Case { name: "Q2_K", width: 256, node: &[2, 0, 10, 0, 0, 0, 4_096, 256], tokens: 64 },
    Case { name: "IQ4_NL", width: 32, node: &[2, 0, 20, 0, 0, 0, 4_096, 32], tokens: 1 },
    Case { name: "tiny experts", width: 32, node: &[18, 0, 2, 39, 0, 0, 0, 1, 32], tokens: 1 },
    Case { name: "wide route", width: 4_096, node: &[15, 0, 1], tokens: 1 },
    Case { name: "slices of one element", width: 1 << 16, node: &[10, 0, 1, 0, 1], tokens: 1 },
    Case { name: "sum of tiny parts", width: 1 << 16, node: &[19, 0, 0], tokens: 1 },
    Case { name: "convolution", width: 4_096, node: &[22, 0, 0, 0, 0, 0, 4_096, 1], tokens: 1 },
    Case { name: "tiny delta heads", width: 256, node: &[23, 0, 0, 0, 0, 0, 1, 0], tokens: 1 },
];

impl Case {
    const REPEATS: u32 = 40;

    /// Returns a guest that evaluates the graph `calls` times, each time for other tokens.
    fn guest(&self, calls: u64) -> String {
        let mut words = vec![1, 0, 0, 0, 0, 2, self.width, 0, 2, ONE, ONE, 15, 1, 2];
        words.extend(self.node.repeat(Self::REPEATS as usize));
        // Only the nodes before the last attention are evaluated for all tokens.
        let zero = 3 + Self::REPEATS;
        words.extend([0, 1, 0, 9, zero, zero, zero, 1, 1]);
        let bytes = words.iter().flat_map(|word| word.to_le_bytes());
        let graph: String = bytes.map(|byte| format!("\\{byte:02x}")).collect();
        let (graph_len, count) = (4 * words.len(), self.tokens);
        format!(
            r#"(module (import "compute" "decoder_forward_v3"
                (func $forward (param i32 i32 i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 33) (data (i32.const 0) "{graph}")
            (func (export "run") (result i32) (local $call i64)
              (loop
                (i32.store (i32.const {TOKENS_AT}) (i32.eqz (i32.load (i32.const {TOKENS_AT}))))
                (if (call $forward (i32.const 0) (i32.const {graph_len}) (i32.const {TOKENS_AT})
                    (i32.const {count}) (i32.const 1) (i32.const {RESULT_AT}))
                  (then unreachable))
                (local.set $call (i64.add (local.get $call) (i64.const 1)))
                (br_if 0 (i64.lt_u (local.get $call) (i64.const {calls}))))
              (i32.const 0)))"#
        )
    }

    /// Returns the ns and the gas of a run.
    fn run(&self, sandbox: &Sandbox, calls: u64) -> (f64, u64) {
        let module = Admitted::new(wat::parse_str(self.guest(calls)).unwrap()).unwrap();
        let program = sandbox.compile(&module).unwrap();
        let input = Slice::from_bytes(Vec::new()).open(&HashThreads::new(1), &AtomicU64::new(0));
        let work = Invocation {
            assets: [Asset::new(vec![0; 1 << 20])].into(),
            ..Invocation::new(Box::new(input.unwrap()), Limits::DEFAULT)
        };
        let before = cpu_ns();
        let execution = sandbox.run(&program, work).unwrap();
        assert_eq!(execution.outcome, Outcome::Done, "{}", self.name);
        (cpu_ns() - before, execution.usage.gas)
    }

    /// Doubles the calls until a run has used `gas_min`.
    fn ns_per_gas(&self, sandbox: &Sandbox, gas_min: u64) -> f64 {
        let mut runs = (0..).map(|power| self.run(sandbox, 1 << power));
        let (ns, gas) = runs.find(|(_, gas)| *gas >= gas_min).unwrap();
        ns / gas as f64
    }
}

pub fn measure(is_timed: bool) {
    let (sandbox, gas_min) = (Sandbox::new(1).unwrap(), if is_timed { GAS_MIN } else { 0 });
    let all = || CASES.each_ref().map(|case| (case.name, case.ns_per_gas(&sandbox, gas_min)));
    let rows = with_guest_stack(all).unwrap();
    if is_timed {
        println!("\n{:<70} {:>8}", "decoder_forward", "ns/gas");
        rows.iter().for_each(|(name, ns)| println!("  {name:<68} {ns:>8.2}"));
    }
}
