//! Compiler child: its confinement and its failures. A failure of the child is never a verdict on a
//! module.

mod cached_code;
mod exhaustion;
mod queue;

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;

use compute_jobs::job::{Workload, WorkloadGuest};
use compute_jobs::modules::{Modules, ModulesError};
use compute_sandbox::digest::Digest;
use compute_sandbox::{
    Admitted, COMPILE_COMMAND, Compiler, CompilerError, GateLimits, GateReport, LIMITS, Sandbox,
    SandboxError, to_binary,
};

use crate::support::{Workplace, plain_node, root};

const CPU_SECONDS: &str = "20";
const MEMORY_BYTES: &str = "1073741824";

/// Length of the hello: the digest of the settings, and one byte for the confinement.
const HELLO_BYTES: usize = 33;
const CONFINED_BY_ALL: u8 = 3;

fn module() -> Admitted {
    let WorkloadGuest::Admitted(module) = Workload::Transcode.module() else {
        panic!("the module is part of this program")
    };
    module.clone()
}

fn settings() -> Digest {
    Sandbox::new(1).unwrap().settings_digest()
}

fn piped(mut command: Command) -> Child {
    command
        .env_clear()
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Builds the node's request to a child: a frame that requests native code, with the gate's limits,
/// and a frame with a module.
fn request(limits: &GateLimits, bytes: &[u8]) -> Vec<u8> {
    const CODE_WANTED: u8 = 0;
    const SOURCE: u8 = 4;
    let values = LIMITS.iter().flat_map(|limit| limits.of(limit.name).to_le_bytes());
    [frame(CODE_WANTED, &values.collect::<Vec<u8>>()), frame(SOURCE, bytes)].concat()
}

/// Builds one frame.
fn frame(tag: u8, bytes: &[u8]) -> Vec<u8> {
    [&[tag][..], &(bytes.len() as u64).to_le_bytes(), bytes].concat()
}

const CODE: u8 = 4;
const NOT_COMPILABLE: u8 = 6;

/// Returns the tags of the frames that a child sent after its hello.
fn tags(answer: &[u8]) -> Vec<u8> {
    let (mut tags, mut rest) = (Vec::new(), answer.get(HELLO_BYTES..).unwrap_or_default());
    while let [tag, tail @ ..] = rest {
        let (len, bytes) = tail.split_first_chunk().unwrap();
        tags.push(*tag);
        rest = &bytes[u64::from_le_bytes(*len) as usize..];
    }
    tags
}

/// Sends `bytes` to a child with these bounds, as the node would. Returns its exit status and its
/// output.
fn compile(
    bytes: &[u8],
    limits: &GateLimits,
    cpu_seconds: &str,
    memory_bytes: &str,
) -> (ExitStatus, Vec<u8>) {
    let mut command = Command::new(plain_node());
    command.args([COMPILE_COMMAND, cpu_seconds, memory_bytes]);
    let mut child = piped(command);
    let mut stdin = child.stdin.take().unwrap();
    // The child may end before it has read everything.
    let _ = stdin.write_all(&request(limits, bytes));
    drop(stdin);
    let output = child.wait_with_output().unwrap();
    (output.status, output.stdout)
}

/// The text of a component, or of bytes that are no module, gets the same refusal as its binary
/// form.
#[test]
fn text_is_refused_like_its_binary_form() {
    let compiler = Compiler::child(plain_node(), settings());
    for text in [
        "(component)",
        "(component (core module (memory (export \"memory\") 1)))",
        "(module binary \"none\")",
        "(module binary \"\\00asm\\0d\\00\\01\\00\")",
    ] {
        let gate = GateLimits::DEFAULT;
        let binary = wat::parse_str(text).unwrap();
        let in_process = Compiler::in_process().unwrap().report(&gate, &binary);
        let expected = in_process.unwrap_or_else(|_| GateReport::of(&binary, &gate)).refusals;
        assert!(!expected.is_empty(), "{text}");
        assert_eq!(compiler.report(&gate, text.as_bytes()).unwrap().refusals, expected, "{text}");
        let refused = compiler.prepare(&gate, text.as_bytes()).err().unwrap();
        assert_eq!(refused.to_string(), expected[0].to_string(), "{text}");
    }
}

#[test]
fn a_command_in_a_component_in_text_form_is_compiled() {
    let text =
        "(component (core module (memory (export \"memory\") 1) (func (export \"_start\"))))";
    let prepared =
        Compiler::child(plain_node(), settings()).prepare(&GateLimits::DEFAULT, text.as_bytes());
    assert_eq!(prepared.unwrap().admitted.wasm(), &*to_binary(text.as_bytes()).unwrap());
}

/// A command lets a child compile on a thread for each core, and each takes address space.
#[test]
fn the_code_does_not_depend_on_the_number_of_threads() {
    let wasm = std::fs::read(root().join("workloads/dist/audio.wasm")).unwrap();
    let [one, many] = [1, 64].map(|threads| {
        let compiler = Compiler::baseline_child(plain_node()).unwrap().with_threads(threads);
        compiler.prepare(&GateLimits::DEFAULT, wasm.clone()).unwrap().code
    });
    assert!(one == many);
}

#[test]
fn the_compiler_is_confined_before_it_reads_a_module() {
    // The process that starts the node may leave a file open, and secrets in the environment.
    let mut command = Command::new("/bin/sh");
    let script = format!(
        "SECRET=x; export SECRET; exec 7</etc/passwd; exec {} {COMPILE_COMMAND} 20 \
        {MEMORY_BYTES}",
        plain_node()
    );
    command.args(["-c", &script]);
    let mut child = piped(command);
    let mut hello = [0; HELLO_BYTES];
    child.stdout.as_mut().unwrap().read_exact(&mut hello).unwrap();
    assert_eq!(hello[..32], *settings().as_bytes());

    let of = |name: &str| PathBuf::from(format!("/proc/{}/{name}", child.id()));
    let status = fs::read_to_string(of("status")).unwrap();
    let line = |name: &str| {
        status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().to_owned()
    };
    assert_eq!((&*line("NoNewPrivs:"), &*line("Seccomp:"), &*line("Threads:")), ("1", "2", "1"));
    assert_eq!(hello[32], CONFINED_BY_ALL, "the kernel needs seccomp and Landlock");
    let mut files: Vec<_> =
        fs::read_dir(of("fd")).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    files.sort();
    assert_eq!(files, ["0", "1", "2"]);
    let limits = fs::read_to_string(of("limits")).unwrap();
    for limit in [
        "Max open files            3 ",
        "Max file size             0 ",
        "Max core file size        0 ",
    ] {
        assert!(limits.contains(limit), "{limit}\n{limits}");
    }
    assert!(limits.contains("Max cpu time              20 "), "{limits}");
    let nice = |of: &str| {
        let stat = fs::read_to_string(format!("/proc/{of}/stat")).unwrap();
        stat.rsplit(')').next().unwrap().split_whitespace().nth(16).unwrap().parse::<i32>().unwrap()
    };
    assert_eq!(nice(&child.id().to_string()), nice("self"), "its parent lowers its priority");
    drop(child.stdin.take());
    assert!(!child.wait().unwrap().success(), "exit status without a module");
}

#[test]
fn the_compiler_gets_no_environment_variables() {
    let here = Workplace::new();
    let compiler =
        here.script("compiler", &format!("/usr/bin/env > {}", here.path("environment").display()));
    let compiler = Compiler::child(compiler, settings());
    compiler.compile(&module()).unwrap_err();
    let environment = fs::read_to_string(here.path("environment")).unwrap();
    // A shell sets these variables itself.
    let others: Vec<&str> = environment
        .lines()
        .filter(|line| !["PWD=", "_=", "SHLVL=", "OLDPWD="].iter().any(|own| line.starts_with(own)))
        .collect();
    assert_eq!(others, [""; 0]);
}

#[test]
fn a_compiler_beyond_its_time_or_memory_is_stopped() {
    let wasm = fs::read(root().join("benches/kernels/dist/json.wasm")).unwrap();
    let gate = GateLimits::DEFAULT;
    let (status, answer) = compile(&wasm, &gate, CPU_SECONDS, MEMORY_BYTES);
    assert!(
        status.success() && tags(&answer).contains(&CODE),
        "within its bounds, the compiler succeeds"
    );

    let (status, answer) = compile(&wasm, &gate, CPU_SECONDS, "100000");
    assert!(!status.success() && !tags(&answer).contains(&CODE), "out of memory: {status}");

    // Nested loops cost the compiler the square of their depth. A fast core compiles 5,000 in less
    // than a second.
    let any = LIMITS
        .iter()
        .fold(GateLimits::NONE, |limits, limit| limits.with(limit.name, u64::MAX / 1_000_000));
    let deep = format!(
        "(module (memory (export \"memory\") 1) (func (export \"run\") (result i32) i32.const 0)
           (func (param i32) {} {}))",
        "loop local.get 0 br_if 0 ".repeat(25_000),
        "end ".repeat(25_000)
    );
    let (status, answer) = compile(&wat::parse_str(deep).unwrap(), &any, "1", MEMORY_BYTES);
    assert_eq!(status.signal(), Some(libc::SIGXCPU), "out of time: {status}");
    assert!(!tags(&answer).contains(&CODE));
}

#[test]
fn the_compiler_refuses_a_malformed_request() {
    let whole = request(&GateLimits::DEFAULT, b"0123456789");
    let long = [&whole[..whole.len() - 18], &[0xff; 8]].concat();
    for request in [&long[..], &[1; 3], &[9; 400], &whole[..whole.len() - 1]] {
        let mut command = Command::new(plain_node());
        command.args([COMPILE_COMMAND, CPU_SECONDS, MEMORY_BYTES]);
        let mut child = piped(command);
        child.stdin.take().unwrap().write_all(request).unwrap();
        let output = child.wait_with_output().unwrap();
        assert_eq!((output.status.code(), output.stdout.len()), (Some(2), HELLO_BYTES));
    }
}

/// Writes a compiler that says hello, reads the module, and answers with `reply`.
fn compiler_that_replies(here: &Workplace, reply: &[u8]) -> PathBuf {
    let hello = here.file("hello", [settings().as_bytes().as_slice(), &[CONFINED_BY_ALL]].concat());
    let reply = here.file("reply", reply);
    let tried = here.path("tried");
    let cat = |file: &Path| format!("/bin/cat {}", file.display());
    let script = format!(
        "echo >> {}\n{}\n/bin/cat > /dev/null\n{}",
        tried.display(),
        cat(&hello),
        cat(&reply)
    );
    here.script("compiler", &script)
}

fn tries(here: &Workplace) -> usize {
    fs::read_to_string(here.path("tried")).unwrap_or_default().lines().count()
}

/// Returns the error that the node reports for a compiler.
fn failure(program: PathBuf, settings: Digest) -> CompilerError {
    let compiler = Compiler::child(program, settings);
    match compiler.compile(&module()) {
        Err(SandboxError::Compiler(error)) => error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_compiler_failure_has_its_own_error() {
    let here = Workplace::new();
    assert!(matches!(failure(here.path("missing"), settings()), CompilerError::Start(_)));
    assert!(matches!(
        failure(plain_node().into(), Digest::of(b"of another build")),
        CompilerError::OtherBuild
    ));
    let silent = here.script("silent", "echo out of order >&2; exit 3");
    let message = failure(silent, settings()).to_string();
    assert!(
        message.starts_with("the compiler exited early: ")
            && message.ends_with("(exit status: 3): out of order"),
        "{message}"
    );
    assert!(matches!(
        failure(here.script("slow", "kill -XCPU $$"), settings()),
        CompilerError::CpuTime(_)
    ));
    let killed = failure(here.script("killed", "kill -KILL $$"), settings()).to_string();
    assert!(killed.contains("signal: 9"), "{killed}");
    for reply in [
        vec![],
        vec![7],
        frame(CODE, b"abc")[..10].to_vec(),
        [&[CODE][..], &u64::MAX.to_le_bytes()].concat(),
        [&[NOT_COMPILABLE][..], &(1_u64 << 20).to_le_bytes()].concat(),
        frame(0, &[9]),
        frame(0, &[0]).repeat(17),
        frame(3, b"{}"),
        // A binary form although the input is not text, and a binary form that is not a module.
        [frame(1, module().wasm()), frame(CODE, b"abc")].concat(),
        frame(1, b"abc"),
    ] {
        let error = failure(compiler_that_replies(&here, &reply), settings());
        assert!(matches!(error, CompilerError::Died { .. }), "{reply:?}: {error}");
    }
}

fn modules(program: PathBuf) -> Modules {
    let sandbox = Arc::new(Sandbox::new(1).unwrap());
    let compiler = Compiler::child(program, sandbox.settings_digest());
    Modules::new(sandbox, compiler, GateLimits::DEFAULT)
}

#[test]
fn a_module_that_cannot_be_compiled_is_tried_once() {
    let here = Workplace::new();
    let modules = modules(compiler_that_replies(&here, &frame(NOT_COMPILABLE, b"never")));
    for _ in 0..3 {
        let error = modules.program(WorkloadGuest::Admitted(&module())).err().unwrap();
        assert_eq!(error.to_string(), "the module cannot be compiled: never");
        assert_eq!(error.code(), "not_compilable");
    }
    assert_eq!(tries(&here), 1);
}

#[test]
fn a_compiler_failure_pauses_that_module_only() {
    let here = Workplace::new();
    let modules = modules(compiler_that_replies(&here, b""));
    for _ in 0..3 {
        let error = modules.program(WorkloadGuest::Admitted(&module())).err().unwrap();
        assert!(matches!(&*error, ModulesError::Sandbox(SandboxError::Compiler(_))), "{error}");
        assert_eq!(error.code(), "compiler_failed");
    }
    assert_eq!(tries(&here), 1, "the module is not compiled again at once");
    let other = Workload::Inference;
    modules.program(other.module()).err().unwrap();
    assert_eq!(tries(&here), 2, "another module is compiled");
}

#[test]
fn missing_kernel_confinement_is_reported() {
    let here = Workplace::new();
    for (confinement, missing) in
        [(3, vec![]), (1, vec!["Landlock"]), (0, vec!["seccomp", "Landlock"])]
    {
        let compiler = compiler_that_replies(&here, b"");
        here.file("hello", [settings().as_bytes().as_slice(), &[confinement]].concat());
        let modules = modules(compiler);
        assert_eq!(modules.confinement(), None, "unknown before the first compilation");
        modules.program(WorkloadGuest::Admitted(&module())).err().unwrap();
        assert_eq!(modules.confinement().unwrap().missing(), missing);
    }
}

#[test]
fn concurrent_callers_share_one_compilation() {
    let here = Workplace::new();
    let script = format!("echo >> {}\nexec {} \"$@\"", here.path("tried").display(), plain_node());
    let modules = modules(here.script("compiler", &script));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| modules.program(WorkloadGuest::Admitted(&module())).map(drop).unwrap());
        }
    });
    assert_eq!(tries(&here), 1);
}
