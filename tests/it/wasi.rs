//! WASI preview 1: each function on each engine, with equal results and equal gas.

mod archives;
mod calls;
mod components;
mod files;
mod functions;
mod observed;
mod paths;
mod programs;
mod tasks;
mod trees;
mod changes;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use compute_jobs::job::Slice;
use compute_sandbox::digest::HashThreads;
use compute_sandbox::examine::UNKEPT_FILES;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::limits::Limits;
use compute_sandbox::{
    Admitted, Asset, CodeTier, Compiler, EngineKind, Execution, Invocation, Outcome, Program,
    Reference, Sandbox, TraceWindow, WorldSettings, WorldStart, meter,
};

use crate::support::plain_node;
use crate::support::wasi::{FUNCTIONS, imports};

/// Error numbers of WASI.
const BAD_FILE: u32 = 8;
const BUSY: u32 = 10;
const EXISTS: u32 = 20;
const FILE_TOO_BIG: u32 = 22;
const INVALID: u32 = 28;
const IS_DIRECTORY: u32 = 31;
const TOO_MANY_LINKS: u32 = 32;
const TOO_MANY_FILES: u32 = 33;
const NAME_TOO_LONG: u32 = 37;
const NO_ENTRY: u32 = 44;
const NO_SPACE: u32 = 51;
const NO_SYSTEM_CALL: u32 = 52;
const NOT_DIRECTORY: u32 = 54;
const NOT_EMPTY: u32 = 55;
const NOT_SOCKET: u32 = 57;
const NOT_SUPPORTED: u32 = 58;
const NOT_PERMITTED: u32 = 63;
const READ_ONLY: u32 = 69;

/// Rights to open a file with.
const READ: u64 = 1 << 1;
const WRITE: u64 = 1 << 6;
const READ_WRITE: u64 = READ | WRITE;
/// Flags of `path_open`.
const CREATE: u64 = 1;
const DIRECTORY: u64 = 2;
const EXCLUSIVE: u64 = 4;
const TRUNCATE: u64 = 8;

/// The preopened directory.
const ROOT: u64 = 3;

/// Where a call's results go.
const RESULT: u64 = 60_000;
/// Where the text of a path, and the second text of a call, lie in the guest's memory.
const TEXT: u64 = 1_000;
const SECOND: u64 = 3_000;
/// A table of one buffer.
const BUFFER: u64 = 500;

/// A guest that calls functions of WASI, one after another. It writes each error number and some
/// bytes of its memory to a buffer, and all of that to standard output at the end.
#[derive(Clone, Default)]
struct CallList {
    body: String,
    /// Bytes that the guest will write.
    told: usize,
    pages: usize,
    /// Code after all that is told.
    end: String,
}

impl CallList {
    fn new() -> Self {
        Self { pages: 20, ..Self::default() }
    }

    /// Places bytes in the memory before the next call.
    fn put(mut self, at: u64, bytes: &[u8]) -> Self {
        for (offset, byte) in bytes.iter().enumerate() {
            let at = at as usize + offset;
            self.body += &format!("(i32.store8 (i32.const {at}) (i32.const {byte}))");
        }
        self
    }

    /// Calls a function, and tells its error number.
    fn call(mut self, name: &str, arguments: &[u64]) -> Self {
        let types = types(name);
        assert_eq!(types.len(), arguments.len(), "{name}");
        let arguments = arguments.iter().zip(types).map(|(argument, is_long)| {
            format!("({}.const {})", if is_long { "i64" } else { "i32" }, argument.cast_signed())
        });
        let arguments: String = arguments.collect();
        let at = 200_000 + self.told;
        self.body += &format!("(i32.store (i32.const {at}) (call ${name} {arguments}))");
        self.told += 4;
        self
    }

    /// Tells some bytes of the memory.
    fn tell(mut self, at: u64, bytes: usize) -> Self {
        let to = 200_000 + self.told;
        self.body +=
            &format!("(memory.copy (i32.const {to}) (i32.const {at}) (i32.const {bytes}))");
        self.told += bytes;
        self
    }

    /// Tells the number that the last call gave back.
    fn tell_result(self) -> Self {
        self.tell(RESULT, 4)
    }

    /// Calls a function on a path. `arguments` has the path's pointer and length as [`PATH`].
    fn on(self, name: &str, path: &str, arguments: impl Fn(u64, u64) -> Vec<u64>) -> Self {
        let arguments = arguments(TEXT, path.len() as u64);
        self.put(TEXT, path.as_bytes()).call(name, &arguments)
    }

    /// Opens a path below the top directory.
    fn open(self, path: &str, how: u64, rights: u64) -> Self {
        self.on("path_open", path, |ptr, len| vec![ROOT, 1, ptr, len, how, rights, 0, 0, RESULT])
    }

    /// Describes one buffer for a call that reads or writes.
    fn buffer(self, at: u64, len: u64) -> Self {
        let pair = [(at as u32).to_le_bytes(), (len as u32).to_le_bytes()].concat();
        self.put(BUFFER, &pair)
    }

    fn write(self, fd: u64, text: &str) -> Self {
        self.put(TEXT, text.as_bytes())
            .buffer(TEXT, text.len() as u64)
            .call("fd_write", &[fd, BUFFER, 1, RESULT])
    }

    /// Reads up to `len` bytes, and tells their number and them.
    fn read(self, fd: u64, len: u64) -> Self {
        self.put(SECOND, &vec![0; len as usize])
            .buffer(SECOND, len)
            .call("fd_read", &[fd, BUFFER, 1, RESULT])
            .tell_result()
            .tell(SECOND, len as usize)
    }

    fn wat(&self) -> String {
        let imports = imports();
        format!(
            "(module {imports} (memory (export \"memory\") {})
              (func (export \"_start\") {}
                (i32.store (i32.const 0) (i32.const 200000))
                (i32.store (i32.const 4) (i32.const {}))
                (drop (call $fd_write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))
                {}))",
            self.pages, self.body, self.told, self.end
        )
    }

    /// Runs the guest, and returns what it told.
    #[track_caller]
    fn told(&self) -> Told {
        let execution = run(&self.wat(), &WorldSettings::default(), b"the slice");
        assert_eq!(execution.outcome, Outcome::Done);
        Told(execution.output)
    }
}

/// Bytes that a list of calls told.
struct Told(Vec<u8>);

impl Told {
    /// Returns the numbers, if nothing else was told.
    fn numbers(&self) -> Vec<u32> {
        let (numbers, rest) = self.0.as_chunks::<4>();
        assert!(rest.is_empty());
        numbers.iter().map(|number| u32::from_le_bytes(*number)).collect()
    }

    fn long(&self, at: usize) -> u64 {
        u64::from_le_bytes(self.0[at..at + 8].try_into().unwrap())
    }
}

/// Returns whether each parameter has 64 bits.
fn types(name: &str) -> Vec<bool> {
    let found = FUNCTIONS.iter().find(|(function, _)| *function == name);
    found.expect(name).1.chars().map(|letter| letter == 'l').collect()
}

/// Enough for files of the largest size.
const LIMITS: Limits = Limits { gas: 10_000_000_000, ..Limits::DEFAULT };

/// Runs a guest with two assets.
#[track_caller]
fn run(wat: &str, settings: &WorldSettings, slice: &[u8]) -> Execution {
    let assets = [Asset::new(&b"first asset"[..]), Asset::new(&b"second"[..])];
    run_with(wat, settings, slice, &assets)
}

/// Runs a guest on each engine and in a worker. All must agree. The result has a trace with the gas
/// of each function.
#[track_caller]
fn run_with(wat: &str, settings: &WorldSettings, slice: &[u8], assets: &[Asset]) -> Execution {
    static LAB: OnceLock<(Sandbox, Arc<WorkerPool>)> = OnceLock::new();
    let (sandbox, pool) = LAB.get_or_init(|| {
        let sandbox = Sandbox::new(8).unwrap();
        let pool = WorkerPool::new(plain_node(), sandbox.settings_digest(), Isolation::Tenant);
        (sandbox, Arc::new(pool))
    });
    let module = Admitted::new(wat::parse_str(wat).unwrap()).unwrap();
    let work = |trace| {
        let input = Slice::from_bytes(slice).open(&HashThreads::new(1), &AtomicU64::new(0));
        Invocation {
            args: (*b"one\0two words").into(),
            assets: assets.into(),
            world: WorldStart { settings: Arc::new(settings.clone()), ..WorldStart::default() },
            trace,
            ..Invocation::new(Box::new(input.unwrap()), LIMITS)
        }
    };
    let results =
        |it: &Execution| (it.outcome, it.proof, it.usage, it.output.clone(), it.log.clone());
    let gas_of_calls = |it: &Execution| it.trace.as_ref().map(|trace| trace.host.clone());
    let traced = Some(TraceWindow::NONE);
    let execution = sandbox.run(&sandbox.compile(&module).unwrap(), work(traced)).unwrap();
    let metered = meter::rewrite(module.wasm()).unwrap();
    for engine in EngineKind::ALL {
        let other = Reference::new(engine, &metered).unwrap().run(work(traced)).unwrap();
        assert_eq!(results(&other), results(&execution), "{engine}");
        assert_eq!(gas_of_calls(&other), gas_of_calls(&execution), "{engine}");
    }
    let code = Compiler::in_process().unwrap().compile(&module).unwrap();
    let program =
        Program::isolated(pool.clone(), module.digest(), &code, CodeTier::Optimised).unwrap();
    let mut other = sandbox.run(&program, work(None)).unwrap();
    // Only a worker names the files that are not kept, and ends the guest's last line for that.
    let is_remark = |line: &&[u8]| line.starts_with(UNKEPT_FILES.as_bytes());
    let (remarks, own): (Vec<_>, Vec<_>) =
        other.log.split_inclusive(|byte| *byte == b'\n').partition(is_remark);
    if !remarks.is_empty() {
        other.log = own.concat();
        other.log.truncate(execution.log.len());
    }
    assert_eq!(results(&other), results(&execution), "in a worker");
    execution
}
