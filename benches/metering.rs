//! Cost of the meter: the sixteen kernels of `kernels/`, each under every setting in turn, in one
//! run; and the speed of the rewriting. The engines are wasmtime's own, because the meter must be
//! better than their own mechanisms.
//!
//! `fft` and `matmul-f64` store each sum, and each store must check for a NaN. A comparison of
//! floats does that. A selection by a vector mask, or a comparison of the bits as an integer, would
//! make `matmul-f64` a tenth slower.

#[path = "common/large.rs"]
mod large;
#[path = "metering/guest.rs"]
mod guest;

use std::path::Path;
use std::time::Duration;

use compute_benches::Options;
use compute_sandbox::meter;

use self::guest::{Guest, SETTINGS, Setting, cpu_time};

/// Number of runs of each setting. All times are CPU times, so other processes have little effect
/// on them.
const ROUNDS: usize = 9;

/// Aim for the speed of rewriting, on one thread.
const REWRITING_AIM_MB_S: f64 = 20.0;

fn main() {
    let options = Options::parse();
    let is_timed = !options.is_test;
    let kernels = kernels();
    let selected: Vec<_> =
        kernels.iter().filter(|(name, _)| options.selects(name)).cloned().collect();
    tax(&selected, if is_timed { ROUNDS } else { 1 }, is_timed);
    if options.selects("rewriting") {
        rewriting(&kernels, is_timed);
    }
}

/// Returns names and code, sorted by name.
fn kernels() -> Vec<(String, Vec<u8>)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("kernels/dist");
    let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut kernels: Vec<(String, Vec<u8>)> = files
        .filter(|path| path.extension().is_some_and(|extension| extension == "wasm"))
        .map(|path| {
            (path.file_stem().unwrap().to_str().unwrap().to_owned(), std::fs::read(path).unwrap())
        })
        .collect();
    kernels.sort();
    kernels
}

/// Measures each kernel under each setting, as the ratio to plain.
fn tax(kernels: &[(String, Vec<u8>)], rounds: usize, is_timed: bool) {
    if is_timed {
        print!("{:<16} {:>8}", "time over plain", "plain");
        SETTINGS[1..].iter().for_each(|setting| print!(" {:>10}", setting.name));
        println!(" {:>8} {:>9}", "Mgas", "ps/gas");
    }
    let mut ratios = Vec::new();
    for (name, wasm) in kernels {
        let (times, gas) = medians(name, wasm, rounds);
        if !is_timed {
            continue;
        }
        let over_plain = times.map(|time| time.as_secs_f64() / times[0].as_secs_f64());
        print!("{name:<16} {:>5.1} ms", times[0].as_secs_f64() * 1e3);
        over_plain[1..].iter().for_each(|ratio| print!(" {ratio:>10.3}"));
        let metered_ps = times[SETTINGS.len() - 1].as_secs_f64() * 1e12;
        println!(" {:>8.1} {:>9.0}", gas as f64 / 1e6, metered_ps / gas as f64);
        ratios.push(over_plain);
    }
    if !is_timed || ratios.is_empty() {
        return;
    }
    let of = |setting: usize| ratios.iter().map(move |ratios| ratios[setting]);
    let mean = |setting| (of(setting).map(f64::ln).sum::<f64>() / ratios.len() as f64).exp();
    let worst = |setting| of(setting).fold(0.0, f64::max);
    for (what, figure) in [("geometric mean", &mean as &dyn Fn(usize) -> f64), ("worst", &worst)] {
        print!("{what:<25}");
        (1..SETTINGS.len()).for_each(|setting| print!(" {:>10.3}", figure(setting)));
        println!();
    }
}

/// Returns the median time of each setting, and the gas of the metered one.
fn medians(name: &str, wasm: &[u8], rounds: usize) -> ([Duration; SETTINGS.len()], u64) {
    let guests = SETTINGS.each_ref().map(|setting: &Setting| Guest::new(setting, wasm));
    let mut times = [const { Vec::new() }; SETTINGS.len()];
    let mut gas = None;
    for _ in 0..rounds {
        let runs = guests.each_ref().map(Guest::run);
        for (times, run) in times.iter_mut().zip(&runs) {
            times.push(run.time);
        }
        let [.., with_canonical_nans, metered] = &runs;
        assert_eq!(metered.output, with_canonical_nans.output, "{name} puts out something else");
        assert_eq!(
            *gas.get_or_insert(metered.gas),
            metered.gas,
            "{name} uses another amount of gas each time"
        );
    }
    (times.map(|mut times| *times.select_nth_unstable(rounds / 2).1), gas.unwrap_or_default())
}

/// Measures the speed of rewriting: all kernels, and a module with code like a Rust compiler's.
fn rewriting(kernels: &[(String, Vec<u8>)], is_timed: bool) {
    let kernels = kernels.iter().map(|(_, wasm)| wasm.clone()).collect();
    for (name, modules) in [("the kernels", kernels), ("1 MiB", vec![large::module(1 << 20)])] {
        let bytes: usize = modules.iter().map(Vec::len).sum();
        let mut best = Duration::MAX;
        let mut written = 0;
        for _ in 0..if is_timed { ROUNDS } else { 1 } {
            let start = cpu_time();
            written = modules.iter().map(|wasm| meter::rewrite(wasm).unwrap().len()).sum();
            best = best.min(cpu_time() - start);
        }
        if is_timed {
            let rate = bytes as f64 / best.as_secs_f64() / 1e6;
            let growth = written as f64 / bytes as f64;
            println!(
                "rewriting {name}: {rate:.0} MB/s, aim {REWRITING_AIM_MB_S}; the result is \
                {growth:.2} of the size"
            );
        }
    }
}
