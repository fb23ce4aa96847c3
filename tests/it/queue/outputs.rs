//! Outputs of tasks: each is stored when the task ends, and stays.

use std::io::Read as _;

use compute_jobs::modules::ModuleKey;
use compute_tasks::slice_tasks::TaskOutput;

use super::*;
use crate::support::fixtures::COPY;

fn copy(runner: &WorkloadRunner) -> JobSpec {
    stored(runner, COPY)
}

fn open_with(here: &Workplace, runner: &WorkloadRunner) -> Arc<SliceQueue> {
    SliceQueue::open(&here.path("accepted"), runner.clone(), SETTINGS).unwrap()
}

fn output(queue: &SliceQueue, tenant: &Tenant, id: &TaskId) -> Option<Vec<u8>> {
    match queue.output(tenant, id).unwrap() {
        TaskOutput::Held(bytes) => Some(bytes),
        TaskOutput::File { mut file, .. } => {
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes).unwrap();
            Some(bytes)
        }
        TaskOutput::Gone => None,
    }
}

#[tokio::test]
async fn a_finished_task_has_its_output_after_a_restart() {
    let here = Workplace::new();
    let (a, b) = (tenant("a"), tenant("b"));
    let slices: Vec<Vec<u8>> =
        [0, 100, 16 << 10, 20_000, 1 << 20].into_iter().map(|bytes| noise(1, bytes)).collect();
    let ids: Vec<TaskId> = {
        let runner = runner(&here);
        let (queue, copy) = (open_with(&here, &runner), copy(&runner));
        let ids: Vec<TaskId> =
            slices.iter().map(|slice| submit(&queue, &a, slice, copy.clone()).unwrap()).collect();
        assert_eq!(output(&queue, &a, &ids[0]), None, "output of a waiting task");
        let worker = Worker::start(&queue);
        for (id, slice) in ids.iter().zip(&slices) {
            done(&end(&queue, &a, id).await);
            assert!(output(&queue, &a, id).as_ref() == Some(slice), "{} bytes", slice.len());
        }
        worker.stop().await;
        ids
    };
    let queue = open(&here);
    for (id, slice) in ids.iter().zip(&slices) {
        assert!(output(&queue, &a, id).as_ref() == Some(slice), "{} bytes", slice.len());
        assert!(output(&queue, &b, id).is_none() && output(&queue, &Tenant::OWNER, id).is_none());
        let TaskPhase::Ended(TaskOutcome::Done { output, .. }) =
            queue.status(&a, id).unwrap().unwrap().phase
        else {
            panic!()
        };
        assert_eq!((output.blake3, output.bytes), (Digest::of(slice), slice.len() as u64));
    }
    assert_eq!(
        queue.depth().output_bytes,
        slices.iter().map(|slice| slice.len() as u64).sum::<u64>()
    );
}

/// State after a kill between the proof and the outcome: only the proof is stored.
#[tokio::test]
async fn a_task_with_only_a_proof_runs_again_for_its_output() {
    let here = Workplace::new();
    let owner = Tenant::OWNER;
    let (ended, waits, silent) = {
        let runner = runner(&here);
        let (queue, copy) = (open_with(&here, &runner), copy(&runner));
        let ended = submit(&queue, &owner, &noise(1, 20_000), copy.clone()).unwrap();
        let transcoded = submit_transcode(&queue, &owner, b"no output");
        let worker = Worker::start(&queue);
        let ended = end(&queue, &owner, &ended).await;
        done(&end(&queue, &owner, &transcoded).await);
        worker.stop().await;
        let waits = submit(&queue, &owner, &noise(1, 20_000), copy).unwrap();
        (ended, waits, submit_transcode(&queue, &owner, b"no output"))
    };
    let runner = runner(&here);
    let queue = open_with(&here, &runner);
    let worker = Worker::start(&queue);
    done(&end(&queue, &owner, &silent).await);
    assert_eq!(end(&queue, &owner, &waits).await, ended);
    assert!(output(&queue, &owner, &waits) == Some(noise(1, 20_000)));
    assert_eq!(output(&queue, &owner, &silent), Some(Vec::new()));
    assert_eq!(runner.counts().runs, 1, "a job without output does not run again");
    worker.stop().await;
}

/// The same, but the slice cannot be run again, or its output could not be stored.
#[tokio::test]
async fn a_stored_proof_is_enough_if_the_output_is_lost() {
    let here = Workplace::new();
    let owner = Tenant::OWNER;
    let job = {
        let runner = runner(&here);
        let (queue, copy) = (open_with(&here, &runner), copy(&runner));
        let worker = Worker::start(&queue);
        for slice in [noise(1, 100), noise(2, 300)] {
            let id = submit(&queue, &owner, &slice, copy.clone()).unwrap();
            done(&end(&queue, &owner, &id).await);
        }
        worker.stop().await;
        copy
    };
    let runner = runner(&here);
    let settings =
        Settings { quota: QueueLimits { outputs_bytes_max: 200, ..SETTINGS.quota }, ..SETTINGS };
    let queue = SliceQueue::open(&here.path("accepted"), runner.clone(), settings).unwrap();
    let long = submit(&queue, &owner, &noise(2, 300), job.clone()).unwrap();
    let worker = Worker::start(&queue);
    done(&end(&queue, &owner, &long).await);
    assert_eq!((runner.counts().runs, output(&queue, &owner, &long)), (0, None));
    let module = ModuleKey::Digest(job.workload.digest());
    runner.modules().store().unwrap().remove(&module, None).unwrap();
    let no_module = submit(&queue, &owner, &noise(1, 100), job).unwrap();
    done(&end(&queue, &owner, &no_module).await);
    assert_eq!((runner.counts().runs, output(&queue, &owner, &no_module)), (0, None));
    worker.stop().await;
}
