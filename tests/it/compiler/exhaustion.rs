//! Modules that exhaust the compiler: the module is at fault, not the host.

use std::sync::Arc;

use compute_jobs::job::WorkloadGuest;
use compute_jobs::modules::{Modules, Recompile};
use compute_sandbox::digest::Digest;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::{Compiler, GateLimits, GateReport, LimitName, PrepareError, Sandbox};

use super::{CONFINED_BY_ALL, Workplace, frame, settings};
use crate::support::plain_node;

/// Returns a compiler that sends these frames and then dies as if it had exceeded its bounds.
fn dying(here: &Workplace, sent: &[Vec<u8>], how: &str) -> Compiler {
    let frames = sent.concat();
    let (hello, frames) = (
        here.file("hello", [settings().as_bytes().as_slice(), &[CONFINED_BY_ALL]].concat()),
        here.file("frames", frames),
    );
    let script = format!(
        "/bin/cat {}; /bin/cat > /dev/null; /bin/cat {}; {how}",
        hello.display(),
        frames.display()
    );
    Compiler::child(here.script("compiler", &script), settings())
}

#[test]
fn a_module_that_exhausts_the_compiler_is_refused() {
    let here = Workplace::new();
    let out_of_time = "kill -XCPU $$";
    let out_of_memory = "echo memory allocation of 77 bytes failed >&2; kill -ABRT $$";
    for how in [out_of_time, out_of_memory] {
        for (stage, expected) in
            [(0, "reading the text"), (1, "checking it took"), (2, "compiling it took")]
        {
            let compiler = dying(&here, &[frame(0, &[stage])], how);
            let error =
                compiler.prepare(&GateLimits::DEFAULT, b"(module)".as_slice()).err().unwrap();
            assert!(error.to_string().contains(expected), "{how}, at {stage}: {error}");
            assert!(!error.to_string().contains("another try"), "{error}");
        }
        // A refusal that was reported before the child died is returned.
        let refused = GateReport::of(&wat::parse_str("(module)").unwrap(), &GateLimits::DEFAULT);
        let sent = [frame(0, &[1]), frame(2, &serde_json::to_vec(&refused).unwrap())];
        let error = dying(&here, &sent, how)
            .prepare(&GateLimits::DEFAULT, b"(module)".as_slice())
            .err()
            .unwrap();
        assert!(matches!(error, PrepareError::Refused(report) if *report == refused));
    }
    // A child that dies from another cause, or before it has a module, is the host's failure.
    for (sent, how) in
        [(vec![frame(0, &[2])], "kill -KILL $$"), (vec![], out_of_time), (vec![], out_of_memory)]
    {
        let error = dying(&here, &sent, how)
            .prepare(&GateLimits::DEFAULT, b"(module)".as_slice())
            .err()
            .unwrap();
        assert!(error.to_string().ends_with("; try again"), "{error}");
    }
}

/// Code of the baseline compiler takes the place of the other.
#[test]
fn a_module_that_exhausts_the_optimising_compiler_still_runs() {
    let here = Workplace::new();
    let longest = br#"{"index":12,"name":"main.main\u001b[2J","bytes":90000}"#;
    let optimising = dying(&here, &[frame(8, longest), frame(0, &[2])], "kill -XCPU $$");
    let sandbox = Arc::new(Sandbox::new(1).unwrap());
    let workers = WorkerPool::new(plain_node(), sandbox.settings_digest(), Isolation::Tenant);
    let modules = Modules::new(sandbox, optimising, GateLimits::DEFAULT);
    let text =
        "(module (memory (export \"memory\") 1) (func (export \"run\") (result i32) i32.const 0))";
    let error = modules.prepare(text.as_bytes()).err().unwrap();
    let error = error.to_string();
    assert!(error.contains("compiling it took more than 6 s of CPU"), "{error}");
    let longest = r"; the longest is function 12 (`main.main\u{1b}[2J`) with 90000 bytes";
    assert!(error.ends_with(longest), "{error}");
    let modules = modules
        .with_workers(Arc::new(workers))
        .with_baseline(Compiler::baseline_child(plain_node()).unwrap(), Recompile::WhenIdle);
    let admitted = modules.prepare(wat::parse_str(text).unwrap()).unwrap();
    modules.program(WorkloadGuest::Admitted(&admitted)).map(drop).unwrap();
}

#[test]
fn module_text_is_parsed_in_the_child_only() {
    let text =
        "(module (memory (export \"memory\") 1) (func (export \"run\") (result i32) i32.const 0))";
    let binary = wat::parse_str(text).unwrap();
    let compiler = Compiler::child(plain_node(), settings());
    let of = |bytes: &[u8]| compiler.prepare(&GateLimits::DEFAULT, bytes);
    let prepared = of(text.as_bytes()).unwrap();
    assert_eq!(
        (prepared.admitted.wasm(), prepared.admitted.digest()),
        (&*binary, Digest::of(&binary))
    );
    assert_eq!(prepared.code, of(&binary).unwrap().code);
    assert!(matches!(of(b"(module (func $f) (func $f))").err(), Some(PrepareError::NotAModule(_))));
    match of(b"(module)").err() {
        Some(PrepareError::Refused(report)) => {
            assert_eq!(
                *report,
                GateReport::of(&wat::parse_str("(module)").unwrap(), &GateLimits::DEFAULT)
            );
        }
        other => panic!("{:?}", other.map(|error| error.to_string())),
    }
    // Parsing text happens in the child, because it can take a hundred times its size in memory.
    let expensive = format!("(module {})", "(rec)".repeat(3_000_000));
    let limits = GateLimits::DEFAULT.with(LimitName::ModuleBytes, 4 << 20);
    let error = compiler.prepare(&limits, expensive.as_bytes()).err().unwrap();
    assert!(matches!(error, PrepareError::NotAModule(_)), "{error}");
}

/// Commands that verify get untrusted modules, too. No command parses one in its own process.
#[test]
fn verification_commands_parse_modules_in_the_child() {
    let here = Workplace::new();
    here.file("data", "a slice");
    here.file("node-data/config.toml", "[gate]\nmodule_bytes = 4194304\n");
    // In a process without bounds it would be a module, of more bytes than are admitted.
    here.file("expensive.wat", format!("(module {})", "(rec)".repeat(3_000_000)));
    for line in [
        "verify data --module ./expensive.wat",
        "diff data --module ./expensive.wat",
        "module profile ./expensive.wat data",
    ] {
        let ran = here.run(&format!("compute {line}"));
        let message =
            "error: cannot use `./expensive.wat`: reading the text of the module took more than ";
        assert!(ran.code == 2 && ran.stderr.starts_with(message), "{line}: {ran:?}");
    }
}
