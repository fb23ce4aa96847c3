//! A worker that has been taken over, and lies to its host.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};

use compute_jobs::job::Slice;
use compute_sandbox::isolation::{Isolation, serve_copies};
use compute_sandbox::{Invocation, RunControl, Sandbox, SandboxError, WorkerError};

use super::{COPY, Lab, run_of};
use crate::support::{Workplace, noise};

/// Variable that says how a false worker lies.
const LIE: &str = "LIE";

/// A worker that has been taken over. `a_lying_worker_harms_only_its_own_run` starts it.
#[test]
#[ignore = "entry point of a child process"]
fn a_worker_that_lies() {
    let lie = std::env::var(LIE).expect("the parent test sets the lie");
    let settings = Sandbox::new(1).unwrap().settings_digest();
    if !serve_copies().unwrap() {
        return;
    }
    let mut socket = fs::File::from(io::stdin().as_fd().try_clone_to_owned().unwrap());
    // The message with the code.
    socket.read_exact(&mut [0; 33]).unwrap();
    socket.write_all(&[settings.as_bytes().as_slice(), &[3]].concat()).unwrap();
    socket.read_exact(&mut [0; 1]).unwrap();
    let message = |bytes: &[u8]| [&(bytes.len() as u32).to_le_bytes(), bytes].concat();
    let lie: Vec<u8> = match &*lie {
        "silence" => Vec::new(),
        "exit" => std::process::exit(7),
        "too long" => vec![0xff; 100],
        "endless requests" => loop {
            if socket.write_all(&message(&[0, 0, 0])).is_err() {
                std::process::exit(0);
            }
        },
        // `ReadInput` with an offset or a length beyond the input.
        "offset" => message(&[0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 1]),
        "length" => message(&[0, 0, 0xff, 0xff, 0xff, 0xff, 15]),
        // `Ended`: outcome, committed digest, gas, memory, output, log.
        "output" => message(&[1, 0, 0, 1, 0, 0xff, 0xff, 0xff, 0xff, 15, 0]),
        "gas" => {
            message(&[1, 0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0])
        }
        "outcome" => message(&[1, 99, 0, 1, 0, 0, 0]),
        "failed with 0" => message(&[1, 1, 0, 0, 1, 0, 0, 0]),
        seed => message(&noise(seed.parse().unwrap(), 40)),
    };
    socket.write_all(&lie).unwrap();
    let _ = socket.read_to_end(&mut Vec::new());
    std::thread::sleep(Duration::from_secs(100));
}

#[test]
fn a_lying_worker_harms_only_its_own_run() {
    let here = Workplace::new();
    let slice = Slice::from_bytes(noise(1, 100_000));
    let run = |lie: &str| {
        let itself = std::env::current_exe().unwrap();
        let script = format!(
            "{LIE}='{lie}' exec {} --ignored --exact isolation::lies::a_worker_that_lies \
            --test-threads=1",
            itself.display()
        );
        let lab = Lab::new(here.script("node", &script), Isolation::Tenant);
        let [_, program] = lab.programs(COPY);
        let deadline = Some(Instant::now() + Duration::from_secs(5));
        let control = RunControl { deadline, ..RunControl::default() };
        lab.sandbox.run(&program, Invocation { control, ..run_of(&slice) })
    };
    assert!(matches!(run("silence"), Err(SandboxError::Deadline { .. })));
    let lies = [
        "endless requests",
        "exit",
        "too long",
        "offset",
        "length",
        "output",
        "gas",
        "outcome",
        "failed with 0",
    ];
    let random: Vec<String> = (0..20).map(|seed: u32| seed.to_string()).collect();
    for lie in lies.into_iter().chain(random.iter().map(|seed| &**seed)) {
        let error = run(lie).expect_err(lie);
        assert!(matches!(error, SandboxError::Worker(WorkerError::Died { .. })), "{lie}: {error}");
    }
}
