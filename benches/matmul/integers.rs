//! Quantized matrix multiplication: the host's kernels, a guest that calls `matmul_i8`, and a guest
//! that does the same with WebAssembly SIMD.

use std::fmt::Write as _;
use std::time::Duration;

use compute_sandbox::matmul::integers::{GROUP, IntegerKernel, IntegerProducts};

use super::guest::cpu_time;
use super::{Guests, print_row};

/// Groups in a row, rows, and vectors, as in a model of 135 million weights: one token, its logits,
/// and a prompt. The weights of the scores fit in no cache.
const DIMENSIONS: [[usize; 3]; 4] = [[9, 1_536, 1], [9, 49_152, 1], [9, 1_536, 8], [9, 1_536, 64]];

/// Times as many products as the tiles have, because the guests first fill their memory.
const WORK_FACTOR: usize = 8;

/// Value of each byte of weights and numbers. Scales of such bytes are 0.0115.
const BYTE: u8 = 0x3c;

/// Addresses of the vectors, of the products, and of the scales of the vectors. Weights and their
/// scales follow.
const VECTORS: usize = 1 << 16;
const PRODUCTS: usize = 1 << 18;
const VECTOR_SCALES: usize = 1 << 12;
const SCALES: usize = 1 << 20;
const WEIGHTS: usize = 1 << 22;

pub fn print(work: usize, rounds: usize) {
    let kernels = IntegerKernel::all();
    let names: String = kernels.iter().map(|kernel| format!(" {} |", kernel.name())).collect();
    println!("\n| 10^9 products a second |{names} guest with the host | guest alone | ratio |");
    println!("|---|{}---|---|---|", "---|".repeat(kernels.len()));
    for dimensions @ [groups, rows, vectors] in DIMENSIONS {
        let products = GROUP * groups * rows * vectors;
        let calls = (WORK_FACTOR * work / products).max(1);
        let call = [groups, WEIGHTS, SCALES, rows, VECTORS, VECTOR_SCALES, vectors, PRODUCTS]
            .map(|value| format!("i32.const {value} "));
        let calling = module(&format!("{} call $matmul", call.concat()), dimensions, calls);
        let guests = Guests::new(&calling, &module(&own_product(dimensions), dimensions, calls));
        let mut best = vec![Duration::MAX; kernels.len() + 2];
        for _ in 0..rounds {
            let hosts = kernels.iter().map(|kernel| multiply(*kernel, dimensions, calls));
            let times = hosts.chain([guests.time(&guests.calling), guests.time(&guests.own)]);
            best = best.iter().zip(times).map(|(best, time)| time.min(*best)).collect();
        }
        let name = format!("{rows} rows of {}, {vectors} vectors", groups * GROUP);
        print_row(&name, products * calls, &best);
    }
}

/// Returns the time of a kernel without a guest.
fn multiply(kernel: IntegerKernel, dimensions: [usize; 3], calls: usize) -> Duration {
    let [groups, rows, vectors] = dimensions;
    let bytes = |count: usize| vec![BYTE; count];
    let (weights, scales) = (bytes(rows * groups * GROUP), bytes(rows * groups * 4));
    let (numbers, vector_scales) = (bytes(vectors * groups * 2 * GROUP), bytes(vectors * 4));
    let mut result = vec![0; rows * vectors * 4];
    let start = cpu_time();
    for _ in 0..calls {
        let mut products = IntegerProducts::new(kernel, dimensions).unwrap();
        products.multiply((&weights, &scales), (&numbers, &vector_scales));
        products.write(&mut result);
    }
    cpu_time() - start
}

/// Returns a guest that runs `code` so many times.
fn module(code: &str, [groups, rows, _]: [usize; 3], calls: usize) -> String {
    let end = WEIGHTS + rows * groups * GROUP;
    format!(
        r#"(module
            (import "compute" "matmul_i8"
                (func $matmul (param i32 i32 i32 i32 i32 i32 i32 i32)))
            (memory (export "memory") {})
            (func (export "run") (result i32)
                (local $call i32) (local $vector i32) (local $row i32) (local $end i32)
                (local $weights i32) (local $numbers i32) (local $scales i32) (local $products i32)
                (local $x v128) (local $sum f32)
                (memory.fill (i32.const 0) (i32.const {BYTE}) (i32.const {end}))
                loop $again
                    {code}
                    local.get $call i32.const 1 i32.add local.tee $call i32.const {calls} i32.lt_u
                    br_if $again
                end
                i32.const 0))"#,
        end.div_ceil(1 << 16)
    )
}

/// Returns the code of the products of each vector with each row.
fn own_product([groups, rows, vectors]: [usize; 3]) -> String {
    let mut group = "i32.const 0 i32x4.splat local.set $x ".to_owned();
    for at in (0..GROUP).step_by(8) {
        _ = write!(
            group,
            "local.get $weights v128.load8x8_s offset={at}
             local.get $numbers v128.load offset={} i32x4.dot_i16x8_s
             local.get $x i32x4.add local.set $x ",
            2 * at
        );
    }
    let width = groups * GROUP;
    format!(
        "i32.const 0 local.set $vector i32.const {PRODUCTS} local.set $products
         loop $vectors
            i32.const {WEIGHTS} local.set $weights i32.const {SCALES} local.set $scales
            i32.const 0 local.set $row
            loop $rows
                local.get $vector i32.const {} i32.mul i32.const {VECTORS} i32.add
                local.tee $numbers i32.const {} i32.add local.set $end
                f32.const 0 local.set $sum
                loop $groups
                    {group}
                    local.get $x i32x4.extract_lane 0 local.get $x i32x4.extract_lane 1 i32.add
                    local.get $x i32x4.extract_lane 2 i32.add
                    local.get $x i32x4.extract_lane 3 i32.add f32.convert_i32_s
                    local.get $scales f32.load f32.mul local.get $sum f32.add local.set $sum
                    local.get $scales i32.const 4 i32.add local.set $scales
                    local.get $weights i32.const {GROUP} i32.add local.set $weights
                    local.get $numbers i32.const {} i32.add local.tee $numbers
                    local.get $end i32.lt_u br_if $groups
                end
                local.get $products local.get $sum i32.const {VECTOR_SCALES} f32.load f32.mul
                f32.store
                local.get $products i32.const 4 i32.add local.set $products
                local.get $row i32.const 1 i32.add local.tee $row i32.const {rows} i32.lt_u
                br_if $rows
            end
            local.get $vector i32.const 1 i32.add local.tee $vector i32.const {vectors} i32.lt_u
            br_if $vectors
         end",
        2 * width,
        2 * width,
        2 * GROUP
    )
}
