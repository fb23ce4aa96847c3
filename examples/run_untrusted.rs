//! Runs an untrusted module on standard input in confined processes, and verifies its proof.

use std::io::{self, Read as _, Write as _};

use anyhow::{Context as _, ensure};
use compute_host::job::{RunRequest, Slice, Workload};
use compute_host::runner::{Capacity, WorkloadRunner};
use compute_host::verify::{Verdict, verify_result};

fn main() -> anyhow::Result<()> {
    let program = compute_host::serve_if_child()?;
    let wasm = std::fs::read(std::env::args_os().nth(1).context("name a module")?)?;
    let mut input = Vec::new();
    io::stdin().read_to_end(&mut input)?;

    let runner = WorkloadRunner::confined(program, Capacity::of_this_machine())?;
    let module = Workload::Module(runner.modules().prepare(wasm)?);
    let mut request = RunRequest::new(module, Slice::from_bytes(&input[..]));
    request.job.settings.limits.gas = 100_000_000;
    request.job.settings.limits.memory_bytes = 64 << 20;
    let result = tokio::runtime::Runtime::new()?.block_on(runner.run(request.clone()))?.result;
    ensure!(result.outcome.is_done(), result.reason());

    let output = result.output.as_deref().unwrap_or_default();
    let verdict = verify_result(program, &result.proof, &request.job, &input, output);
    ensure!(verdict == Verdict::Agree, "{verdict:?}");
    Ok(io::stdout().write_all(output)?)
}
