//! Time of the host for a unit of gas, for each function of WASI with its most expensive arguments.
//! `input_read` of the `compute` ABI is the measure.

mod cases;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use compute_jobs::job::Slice;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::limits::Limits;
use compute_sandbox::{
    Admitted, ArchiveWriter, Asset, Invocation, Outcome, Program, ROOT_TREE, Sandbox,
    WorldSettings, WorldStart, with_guest_stack,
};

use tempfile::TempDir;

use self::cases::{CASES, SETUPS};
use super::functions::{FUNCTIONS, imports};
use super::lab::cpu_ns;

/// Maximum ratio of a unit's time to that of `input_read`.
const RATIO_AIM: f64 = 2.0;

/// Least time in ns of the calls that are measured, and their least share in the time of a run.
const NS_MIN: f64 = 4e6;
const SHARE_MIN: f64 = 0.5;
const READINGS: usize = 4;

/// Most iterations of a loop, and of one that leaves an entry in a directory each time.
const ITERATIONS_MAX: usize = 4_000_000;
const ENTRIES_MAX: usize = 60_000;

/// Files in the archive that the guest finds, and the length of each. A call that changes one can
/// be measured once a file.
const PACKED_FILES: usize = 100;
const PACKED_BYTES: usize = 256 << 10;

/// Addresses in the guest's memory: texts, and the ends of names that have a number.
const TEXTS: usize = 262_144;
const ENDS: [(&str, usize, &str); 3] =
    [("NAME", 50_000, "n"), ("OTHER", 51_000, "o"), ("NEXT", 60_000, "/")];

/// Bytes of a slice that is read in groups.
const LONG_BYTES: usize = 4 << 20;

/// Bytes of all arguments, and of the environment.
const ARGS_BYTES: usize = 1 << 20;
const ENVIRONMENT_BYTES: usize = 32 << 10;

/// Texts of a guest, in its memory.
#[derive(Default)]
struct Texts {
    data: String,
    bytes: usize,
}

impl Texts {
    /// Returns the pointer and the length of a text, which may have a name.
    fn place(&mut self, text: &str) -> String {
        let text = match text {
            "DEEP" => format!("{}d", "d/".repeat(2_040)),
            "STEPS" => "tmp/../".repeat(585),
            "SLASHES" => format!("tmp{}", "/".repeat(4_093)),
            "LONG" => "n".repeat(4_096),
            "ACCENTS" => "é".repeat(2_048),
            text => text.to_owned(),
        };
        let at = TEXTS + self.bytes;
        self.data += &format!("(data (i32.const {at}) \"{text}\")\n");
        self.bytes += text.len();
        format!("(i32.const {at}) (i32.const {})", text.len())
    }

    /// Returns the code of calls with a semicolon between two. `?` allows a call to fail, and `N*`
    /// repeats calls with a plus between two.
    fn code(&mut self, calls: &str) -> String {
        let mut code = String::new();
        for call in calls.split(';').map(str::trim).filter(|call| !call.is_empty()) {
            let repeated = call.split_once('*').filter(|_| !call.starts_with('('));
            code += &match repeated {
                Some((times, calls)) => {
                    let calls: String = calls.split(" + ").map(|call| self.call(call)).collect();
                    format!(
                        "(local.set $n (i32.const 0))
                         (loop $again (call $number (local.get $n)) {calls}
                           (local.set $n (i32.add (local.get $n) (i32.const 1)))
                           (br_if $again (i32.lt_u (local.get $n) (i32.const {times}))))"
                    )
                }
                None => self.call(call),
            };
        }
        code
    }

    fn call(&mut self, call: &str) -> String {
        if call.starts_with('(') {
            return call.to_owned();
        }
        let (name, words) = call.trim_start_matches('?').split_once(' ').unwrap_or((call, ""));
        let found = FUNCTIONS.iter().find(|(function, _)| *function == name);
        let mut types = found.expect(call).1.chars();
        let mut arguments = String::new();
        for word in words.split_whitespace() {
            let is_long = types.next().expect(call) == 'l';
            let number = |at: usize| format!("(i32.const {at})");
            arguments += &if let Some(text) = word.strip_prefix('@') {
                types.next();
                self.place(text)
            } else if let Some((kind, len)) = word.split_once(':') {
                types.next();
                let end = ENDS.iter().find(|(known, ..)| *known == kind).expect(call).1;
                let len: usize = len.parse().expect(call);
                number(end - len) + &number(len)
            } else if word.starts_with('$') {
                format!("(local.get {word})")
            } else if is_long {
                format!("(i64.const {word})")
            } else {
                format!("(i32.const {word})")
            };
        }
        let check = if call.starts_with('?') { "drop" } else { "call $succeeds" };
        format!("({check} (call ${name} {arguments}))\n")
    }
}

/// Returns a guest that makes the calls of `setup` once, and then those of `iteration` as often as
/// its first asset has bytes.
fn guest(setup: &str, iteration: &str) -> String {
    let mut texts = Texts::default();
    let (setup, iteration) = (texts.code(setup), texts.code(iteration));
    let names: String = ENDS
        .iter()
        .map(|(_, end, letter)| {
            let bytes = if *letter == "/" { 4_096 } else { 255 };
            let text = format!(".{}", letter.repeat(bytes - 1));
            let text = if *letter == "/" { text } else { letter.repeat(bytes) };
            format!("(data (i32.const {}) \"{text}\")", end - bytes)
        })
        .collect();
    let ends = ENDS.map(|(_, end, _)| end - 4);
    format!(
        r#"(module {} (import "compute" "asset_len" (func $asset_len (param i32) (result i64)))
        (import "compute" "input_read" (func $input_read (param i32 i64 i32) (result i32)))
        (memory (export "memory") 100) {names} {}
        (func $succeeds (param i32) (if (local.get 0) (then unreachable)))
        (func $letters (param $n i32) (result i32)
          (i32.add (i32.const 0x61616161) (i32.or
            (i32.or (i32.and (local.get $n) (i32.const 0xf))
              (i32.shl (i32.and (local.get $n) (i32.const 0xf0)) (i32.const 4)))
            (i32.or (i32.shl (i32.and (local.get $n) (i32.const 0xf00)) (i32.const 8))
              (i32.shl (i32.and (local.get $n) (i32.const 0xf000)) (i32.const 12))))))
        (func $number (param $n i32)
          (i32.store (i32.const {}) (call $letters (local.get $n)))
          (i32.store (i32.const {}) (call $letters (local.get $n)))
          (i32.store (i32.const {}) (call $letters (i32.add (local.get $n) (i32.const 1)))))
        (func $buffers (param $len i32) (local $n i32)
          (if (i32.ne (i32.load (i32.const 65540)) (local.get $len)) (then (loop $again
            (i32.store offset=65536 (i32.shl (local.get $n) (i32.const 3)) (i32.const 3200000))
            (i32.store offset=65540 (i32.shl (local.get $n) (i32.const 3)) (local.get $len))
            (local.set $n (i32.add (local.get $n) (i32.const 1)))
            (br_if $again (i32.lt_u (local.get $n) (i32.const 1024)))))))
        (func $subscriptions (param $kind i32) (local $n i32)
          (if (i32.eqz (i32.load (i32.const 65560))) (then (loop $again
            (i32.store offset=65544 (i32.mul (local.get $n) (i32.const 48)) (local.get $kind))
            (i32.store offset=65560 (i32.mul (local.get $n) (i32.const 48)) (i32.const 1))
            (local.set $n (i32.add (local.get $n) (i32.const 1)))
            (br_if $again (i32.lt_u (local.get $n) (i32.const 4096)))))))
        (func (export "_start") (local $i i32) (local $n i32) (local $iterations i32)
          (local $cookie i64) (local $group i64)
          {setup}
          (local.set $iterations (i32.wrap_i64 (call $asset_len (i32.const 0))))
          (loop $next
            (local.set $n (i32.rem_u (i32.mul (local.get $i) (i32.const 7919)) (i32.const 59000)))
            (local.set $cookie (i64.extend_i32_u (i32.add (local.get $n) (i32.const 200))))
            (local.set $group (i64.extend_i32_u
              (i32.shl (i32.and (local.get $i) (i32.const 15)) (i32.const 18))))
            (call $number (local.get $n))
            {iteration}
            (local.set $i (i32.add (local.get $i) (i32.const 1)))
            (br_if $next (i32.lt_u (local.get $i) (local.get $iterations))))))"#,
        imports(),
        texts.data,
        ends[0],
        ends[1],
        ends[2],
    )
}

/// Runs guests, and reads the time and the gas of each run.
struct Readings {
    is_timed: bool,
    sandbox: Sandbox,
    threads: HashThreads,
    slice: Slice,
    long_slice: Slice,
    /// Removed at the end.
    _folder: TempDir,
    tree: Asset,
}

impl Readings {
    fn new(is_timed: bool) -> Self {
        let mut tree = ArchiveWriter::new(Vec::new(), 0);
        for file in 0..PACKED_FILES {
            let letter = |digit: usize| b'a' + (file >> (4 * digit) & 15) as u8;
            let name = [b'n', letter(0), letter(1), letter(2), letter(3)];
            tree.file(&name, &vec![7; PACKED_BYTES]).unwrap();
        }
        tree.end().unwrap();
        let folder = TempDir::new().unwrap();
        let file = folder.path().join("slice");
        std::fs::write(&file, vec![7; LONG_BYTES]).unwrap();
        Self {
            is_timed,
            sandbox: Sandbox::new(1).unwrap(),
            threads: HashThreads::new(1),
            slice: Slice::from_bytes(vec![7; 1 << 20]),
            long_slice: Slice::from_file(file, LONG_BYTES as u64).unwrap(),
            _folder: folder,
            tree: Asset::new(std::mem::take(tree.destination())).named(ROOT_TREE),
        }
    }

    /// Returns the ns and the gas of a run with so many iterations.
    fn run(&self, program: &Program, iterations: usize, setup: &str) -> (f64, f64) {
        let text: &[u8] = if setup == "short-texts" { b"x\0" } else { b"x" };
        let slice = if setup == "long-slice" { &self.long_slice } else { &self.slice };
        let texts = |bytes: usize| text.repeat(bytes / text.len());
        let settings =
            WorldSettings { environment: texts(ENVIRONMENT_BYTES), ..WorldSettings::default() };
        let reading = || {
            let input = slice.open(&self.threads, &AtomicU64::new(0)).unwrap();
            let work = Invocation {
                args: texts(ARGS_BYTES).into(),
                assets: [Asset::new(vec![0; iterations]).named("turns"), self.tree.clone()].into(),
                world: WorldStart { settings: Arc::new(settings.clone()), ..WorldStart::default() },
                ..Invocation::new(Box::new(input), Limits { gas: 1 << 40, ..Limits::DEFAULT })
            };
            let before = cpu_ns();
            let execution = self.sandbox.run(program, work).unwrap();
            let ns = cpu_ns() - before;
            assert_eq!(execution.outcome, Outcome::Done);
            (ns, execution.usage.gas as f64)
        };
        (0..if self.is_timed { READINGS } else { 1 })
            .map(|_| reading())
            .min_by(|a, b| a.0.total_cmp(&b.0))
            .unwrap()
    }

    /// Returns the time of a unit of gas in ns. Runs with few and with many iterations differ by
    /// the measured calls alone.
    fn ns_per_gas(&self, setup: &str, iteration: &str) -> f64 {
        let (_, before) = SETUPS.iter().find(|(name, _)| *name == setup).expect(setup);
        let wasm = wat::parse_str(guest(before, iteration)).unwrap();
        let program = self.sandbox.compile(&Admitted::new(wasm).unwrap()).unwrap();
        let iterations_max = match iteration {
            iteration if iteration.contains("NAME:5") => PACKED_FILES,
            iteration if iteration.contains("$number (local.get $i)") => ENTRIES_MAX,
            _ => ITERATIONS_MAX,
        };
        let (few_ns, few_gas) = self.run(&program, 1, setup);
        let mut iterations = if self.is_timed { 20 } else { 2 };
        loop {
            let (ns, gas) = self.run(&program, iterations, setup);
            let is_measured = ns - few_ns > NS_MIN.max(SHARE_MIN * ns);
            if is_measured || iterations == iterations_max || !self.is_timed {
                return (ns - few_ns) / (gas - few_gas);
            }
            iterations = (iterations * 20).min(iterations_max);
        }
    }
}

/// Measures all functions, or those whose names begin with `WASI_FUNCTIONS`.
pub fn measure(is_timed: bool) {
    let selected = std::env::var("WASI_FUNCTIONS").unwrap_or_default();
    let readings = Readings::new(is_timed);
    let mut rows = Vec::new();
    for case in CASES.trim().lines() {
        let parts: Vec<&str> = case.split('|').map(str::trim).collect();
        let [function, arguments, setup, iteration] = parts[..] else { panic!("{case}") };
        if function != "input_read" && !function.starts_with(&selected) {
            continue;
        }
        let ns = with_guest_stack(|| readings.ns_per_gas(setup, iteration)).unwrap();
        rows.push((function, arguments, ns));
    }
    let is_expected = |name: &str| name != "proc_exit" && name.starts_with(&selected);
    for (function, _) in FUNCTIONS.iter().filter(|(name, _)| is_expected(name)) {
        assert!(rows.iter().any(|(measured, ..)| measured == function), "{function} has no case");
    }
    if !is_timed {
        return;
    }
    let is_measure = |row: &&(&str, &str, f64)| row.0 == "input_read";
    let measure = rows.iter().filter(is_measure).map(|row| row.2).fold(0.0, f64::max);
    println!("\n{:<24} {:<36} {:>8} {:>8}", "functions of WASI", "", "ns/gas", "ratio");
    for (function, arguments, ns) in &rows {
        println!("  {function:<22} {arguments:<36} {ns:>8.2} {:>8.1}", ns / measure);
    }
    let worst = rows.iter().map(|row| row.2 / measure).fold(0.0, f64::max);
    println!("\nat most {worst:.1} times the time of `input_read`; aim {RATIO_AIM}");
}
