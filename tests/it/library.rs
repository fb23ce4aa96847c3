//! The library's calls for untrusted modules, with `node` as the program of the child processes.

use std::path::Path;

use compute_jobs::job::{RunRequest, Slice, Workload};
use compute_rerun::verify_result;
use compute_runner::{Capacity, WorkloadRunner};

use crate::support::{plain_node, root};

#[tokio::test(flavor = "multi_thread")]
async fn only_the_true_result_of_a_confined_run_is_confirmed() {
    let program = Path::new(plain_node());
    let runner = WorkloadRunner::confined(program, Capacity::of_this_machine()).unwrap();
    let wasm = std::fs::read(root().join("guest-workloads/dist/word-count-rust.wasm")).unwrap();
    let module = Workload::Module(runner.modules().prepare(wasm).unwrap());
    let request = RunRequest::new(module, Slice::from_bytes(*b"one two\n"));
    let result = runner.run(request.clone()).await.unwrap().result;
    assert_eq!(runner.modules().workers().unwrap().counts().idle, 1, "a worker has run the guest");

    let verdict = |job, input: &str, output: &str| {
        verify_result(program, &result.proof, job, input.as_bytes(), output.as_bytes()).word()
    };
    let output = "{\"lines\":1,\"words\":2}\n";
    let mut other_job = request.job.clone();
    other_job.settings.args = (*b"-l").into();
    assert_eq!(verdict(&request.job, "one two\n", output), "agree");
    assert_eq!(verdict(&request.job, "one two\n", &output.replace('2', "3")), "disagree");
    assert_eq!(verdict(&request.job, "two one\n", output), "not comparable");
    assert_eq!(verdict(&other_job, "one two\n", output), "not comparable");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_with_threads_is_told_to_call_earlier() {
    let error = compute_app::serve_if_child().unwrap_err().to_string();
    assert!(error.contains("before any thread starts"), "{error}");
}
