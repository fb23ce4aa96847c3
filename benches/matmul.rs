//! Matrix multiplication: the host's kernels, a guest that calls `matmul_tile_f32`, and a guest
//! that multiplies by itself with WebAssembly SIMD; then the same for quantized matrix
//! multiplication. Each figure is the best of several rounds, interleaved.

#[allow(dead_code, reason = "the bench `metering` uses the rest")]
#[path = "metering/guest.rs"]
mod guest;
#[path = "matmul/integers.rs"]
mod integers;

use std::fmt::Write as _;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use compute_benches::Options;
use compute_jobs::job::Slice;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::limits::Limits;
use compute_sandbox::matmul::{Kernel, Tile};
use compute_sandbox::{Admitted, Invocation, Outcome, Program, Sandbox, with_guest_stack};

use self::guest::cpu_time;

/// Rows and columns of the tiles, and steps of each sum, as models need them.
const TILES: [(usize, usize, usize); 4] = [(8, 32, 48), (8, 32, 576), (16, 32, 576), (32, 32, 576)];

/// Addresses of A, B and C in the guest's memory.
const A: usize = 1 << 17;
const B: usize = 1 << 18;
const C: usize = 1 << 16;

/// Multiplications in one measurement: some milliseconds.
const WORK: usize = 100_000_000;
const ROUNDS: usize = 9;

/// Rows and columns of the guest's block, whose sums stay in locals.
const BLOCK: usize = 8;
/// Steps in one iteration of the guest's loop.
const UNROLLED: usize = 4;

fn main() {
    let is_test = Options::parse().is_test;
    let (work, rounds) = if is_test { (100_000, 1) } else { (WORK, ROUNDS) };
    with_guest_stack(|| {
        floats(work, rounds);
        integers::print(work, rounds);
    })
    .unwrap();
}

fn floats(work: usize, rounds: usize) {
    let kernels = Kernel::all();
    let names: String = kernels.iter().map(|kernel| format!(" {} |", kernel.name())).collect();
    println!("| GFLOPS |{names} guest with the host | guest alone | ratio |");
    println!("|---|{}---|---|---|", "---|".repeat(kernels.len()));
    for tile @ (rows, columns, steps) in TILES {
        let calls = (work / (rows * columns * steps)).max(1);
        let guests = tile_guests(tile, calls);
        let mut best = vec![Duration::MAX; kernels.len() + 2];
        for _ in 0..rounds {
            let hosts = kernels.iter().map(|kernel| multiply(*kernel, tile, calls));
            let times = hosts.chain([guests.time(&guests.calling), guests.time(&guests.own)]);
            best = best.iter().zip(times).map(|(best, time)| time.min(*best)).collect();
        }
        print_row(
            &format!("{rows} x {columns}, {steps} steps"),
            2 * rows * columns * steps * calls,
            &best,
        );
    }
}

/// Prints the speeds of the kernels, of a guest that calls them, and of one that does the same
/// alone.
fn print_row(name: &str, operations: usize, best: &[Duration]) {
    let rates: Vec<f64> =
        best.iter().map(|time| operations as f64 / time.as_secs_f64() / 1e9).collect();
    let cells: String = rates.iter().map(|rate| format!(" {rate:.1} |")).collect();
    println!("| {name} |{cells} {:.1} |", rates[rates.len() - 2] / rates[rates.len() - 1]);
}

/// Returns the time of a kernel without a guest.
fn multiply(
    kernel: Kernel,
    (rows, columns, steps): (usize, usize, usize),
    calls: usize,
) -> Duration {
    let numbers = |count: usize| 0.001_f32.to_le_bytes().repeat(count);
    let (a, b, mut c) = (numbers(rows * steps), numbers(columns * steps), numbers(rows * columns));
    let start = cpu_time();
    for _ in 0..calls {
        let mut tile = Tile::read(kernel, (rows, columns), &c).unwrap();
        tile.add_product(&a, &b);
        tile.write(&mut c);
    }
    cpu_time() - start
}

/// Two guests with the same work.
struct Guests {
    sandbox: Sandbox,
    slice: Slice,
    threads: HashThreads,
    calling: Program,
    own: Program,
}

impl Guests {
    fn new(calling: &str, own: &str) -> Self {
        let sandbox = Sandbox::new(1).unwrap();
        let compile = |wat: &str| {
            sandbox.compile(&Admitted::new(wat::parse_str(wat).unwrap()).unwrap()).unwrap()
        };
        let (calling, own) = (compile(calling), compile(own));
        let (slice, threads) = (Slice::from_bytes(*b""), HashThreads::new(1));
        Self { sandbox, slice, threads, calling, own }
    }

    fn time(&self, program: &Program) -> Duration {
        let input = self.slice.open(&self.threads, &AtomicU64::new(0)).unwrap();
        let limits = Limits { gas: u64::MAX, ..Limits::DEFAULT };
        let start = cpu_time();
        let execution =
            self.sandbox.run(program, Invocation::new(Box::new(input), limits)).unwrap();
        let time = cpu_time() - start;
        assert_eq!(execution.outcome, Outcome::Done);
        time
    }
}

fn tile_guests(tile @ (rows, columns, steps): (usize, usize, usize), calls: usize) -> Guests {
    let call = [steps, A, rows, B, columns, C].map(|value| format!("i32.const {value} "));
    let calling = module(&format!("{} call $matmul", call.concat()), calls);
    Guests::new(&calling, &module(&own_product(tile), calls))
}

/// Returns a guest that runs `code` so many times.
fn module(code: &str, calls: usize) -> String {
    let sums: String = (0..2 * BLOCK).map(|sum| format!("(local $s{sum} v128)")).collect();
    format!(
        r#"(module
            (import "compute" "matmul_tile_f32" (func $matmul (param i32 i32 i32 i32 i32 i32)))
            (memory (export "memory") 8)
            (func (export "run") (result i32)
                (local $call i32) (local $a i32) (local $b i32) (local $end i32)
                (local $b0 v128) (local $b1 v128) (local $x v128) {sums}
                i32.const {C} local.set $a
                loop $fill
                    local.get $a f32.const 0.001 f32.store
                    local.get $a i32.const 4 i32.add local.tee $a i32.const 0x80000 i32.lt_u br_if $fill
                end
                loop $again
                    {code}
                    local.get $call i32.const 1 i32.add local.tee $call i32.const {calls} i32.lt_u br_if $again
                end
                i32.const 0))"#
    )
}

/// Returns the code of a product, in blocks of eight rows and two vectors.
fn own_product((rows, columns, steps): (usize, usize, usize)) -> String {
    let mut code = String::new();
    for (row, column) in (0..rows)
        .step_by(BLOCK)
        .flat_map(|row| (0..columns).step_by(BLOCK).map(move |column| (row, column)))
    {
        let sums = (0..2 * BLOCK)
            .map(|sum| (sum, C + 4 * ((row + sum / 2) * columns + column + sum % 2 * 4)));
        for (sum, at) in sums.clone() {
            _ = write!(code, "i32.const {at} v128.load local.set $s{sum} ");
        }
        let (a, b) = (A + 4 * row, B + 4 * column);
        _ = write!(
            code,
            "i32.const {a} local.set $a i32.const {b} local.set $b
             i32.const {} local.set $end loop ",
            a + 4 * rows * steps
        );
        for step in 0..UNROLLED {
            let (a, b) = (4 * step * rows, 4 * step * columns);
            _ = write!(
                code,
                "local.get $b v128.load offset={b} local.set $b0
                 local.get $b v128.load offset={} local.set $b1 ",
                b + 16
            );
            for row in 0..BLOCK {
                _ = write!(
                    code,
                    "local.get $a v128.load32_splat offset={} local.set $x ",
                    a + 4 * row
                );
                for half in 0..2 {
                    let sum = 2 * row + half;
                    _ = write!(
                        code,
                        "local.get $s{sum} local.get $x local.get $b{half} f32x4.mul f32x4.add
                         local.set $s{sum} "
                    );
                }
            }
        }
        _ = write!(
            code,
            "local.get $b i32.const {} i32.add local.set $b
             local.get $a i32.const {} i32.add local.tee $a local.get $end i32.lt_u br_if 0 end ",
            4 * UNROLLED * columns,
            4 * UNROLLED * rows
        );
        for (sum, at) in sums {
            _ = write!(code, "i32.const {at} local.get $s{sum} v128.store ");
        }
    }
    code
}
