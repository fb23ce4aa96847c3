//! Cost of compiling what the gate admits: for each shape that is expensive to compile, the CPU
//! time and the outcome of both compilers, each in its confined process. Then the real modules in
//! the folder `REAL_MODULES`, if it is set: how much of each limit they use, and what they cost.
//!
//! `cargo bench -p compute-benches --bench compile_cost -- NAME` measures the shapes whose name
//! contains NAME.

#[path = "common/bombs.rs"]
mod bombs;

use std::path::Path;

use compute_benches::Options;
use compute_sandbox::{
    CodeTier, CompileEngine, Compiler, GateLimits, GateReport, LIMITS, LimitName, PrepareError,
    SandboxError,
};
use compute_test_support as support;

use self::bombs::BOMBS;
use self::support::plain_node;

/// Sizes of the modules, in bytes: the longest that the optimising compiler gets first, and one of
/// an ordinary program.
const SIZES: [usize; 2] = [32 << 10, 1 << 20];

/// The baseline compiler, then the optimising one.
struct Compilers([Compiler; 2]);

fn main() {
    let options = Options::parse();
    let is_test = options.is_test;
    let settings = CompileEngine::new(CodeTier::Optimised).unwrap().settings_digest();
    let compilers = Compilers([
        Compiler::baseline_child(plain_node()).unwrap(),
        Compiler::child(plain_node(), settings),
    ]);
    println!("| module | bytes | baseline: s | optimising: s |\n|---|---|---|---|");
    let (shapes, sizes) = if is_test { (1, &SIZES[..1]) } else { (BOMBS.len(), &SIZES[..]) };
    for bomb in BOMBS.iter().take(shapes).filter(|bomb| options.selects(bomb.name)) {
        for size in sizes {
            compilers.print(bomb.name, &bomb.of_size(*size));
        }
    }
    if let Some(folder) = std::env::var_os("REAL_MODULES") {
        real_modules(&compilers, Path::new(&folder), is_test);
    }
}

impl Compilers {
    fn print(&self, name: &str, wasm: &[u8]) {
        let [baseline, optimising] = self.0.each_ref().map(|compiler| cost(compiler, wasm));
        println!("| {name} | {} | {baseline} | {optimising} |", wasm.len());
    }
}

/// Returns the CPU time of one compilation in seconds, or the reason why it failed.
fn cost(compiler: &Compiler, wasm: &[u8]) -> String {
    let before = children_seconds();
    let prepared = compiler.prepare(&GateLimits::DEFAULT, wasm);
    let seconds = children_seconds() - before;
    match prepared {
        Ok(_) => format!("{seconds:.2}"),
        Err(PrepareError::Refused(report)) => format!("refused: {}", report.refusals[0].code()),
        Err(PrepareError::Sandbox(SandboxError::CompileLimit { limit, .. })) => {
            format!("{seconds:.2}, over {limit}")
        }
        Err(error) => format!("{seconds:.2}, {error}"),
    }
}

/// Returns the CPU time of all children that have ended.
fn children_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
    let ticks = |at: usize| fields[at].parse::<f64>().unwrap();
    (ticks(13) + ticks(14)) / 100.0
}

fn real_modules(compilers: &Compilers, folder: &Path, is_test: bool) {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<_> =
        entries.filter(|file| file.extension().is_some_and(|it| it == "wasm")).collect();
    files.sort();
    let mut reports = Vec::new();
    for file in files {
        let (name, wasm) = (file.file_stem().unwrap().to_string_lossy(), std::fs::read(&file));
        let wasm = wasm.unwrap();
        if !is_test {
            compilers.print(&name, &wasm);
        }
        reports.push((name.into_owned(), GateReport::of(&wasm, &GateLimits::DEFAULT)));
    }
    println!("\n| limit | value | largest |\n|---|---|---|");
    for limit in LIMITS {
        let used = |(_, report): &&(String, GateReport)| report.used.of(limit.name);
        let Some(largest) = reports.iter().max_by_key(used) else { continue };
        println!("| `{}` | {} | {} {} |", limit.key, limit.default, used(&largest), largest.0);
        // Few of these modules were written for this host.
        let is_interface = matches!(limit.name, LimitName::Imports | LimitName::Exports);
        assert!(is_interface || used(&largest) <= limit.default, "{} is refused", largest.0);
    }
}
