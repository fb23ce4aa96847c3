//! Uploads of tasks, and their quota.

use super::*;

#[tokio::test]
async fn a_task_that_is_too_large_is_refused() {
    let here = Workplace::new();
    let queue = open(&here);
    let job = || JobSpec::new(Workload::Transcode);
    let refused = |slice: &[u8], job| submit(&queue, &Tenant::OWNER, slice, job).unwrap_err();
    let too_long = refused(&noise(1, (8 << 20) + 1), job());
    let args = refused(b"x", with(job(), |job| job.settings.args = noise(1, (1 << 20) + 1).into()));
    let assets =
        refused(b"x", with(job(), |job| job.settings.assets = vec![Asset::new(*b"a"); 1_001]));
    let codes = [too_long, args, assets].map(|error| error.code());
    assert_eq!(codes, ["slice_too_large", "arguments_too_long", "too_many_assets"]);
    assert_eq!(queue.depth(), QueueStats::default());
    assert!(entries(&here.path("accepted/files/staged")).is_empty());
}

#[test]
fn uploads_and_tasks_share_the_quota() {
    let here = Workplace::new();
    let owner = Tenant::OWNER;
    let quota = QueueLimits { entries_max: 3, bytes_max: 50_000, ..SETTINGS.quota };
    let open = || {
        SliceQueue::open(&here.path("accepted"), runner(&here), Settings { quota, ..SETTINGS })
            .unwrap()
    };
    let refused =
        |result: Result<(), QueueError>| assert_eq!(result.unwrap_err().code(), "queue_full");
    let queue = open();
    let mut upload = queue.begin(&owner).unwrap();
    upload.write(&[0; 50_000]).unwrap();
    refused(upload.write(b"x"));
    refused(queue.begin(&owner).unwrap().check_space(1));
    let others = [queue.begin(&owner).unwrap(), queue.begin(&owner).unwrap()];
    refused(queue.begin(&owner).map(drop));
    drop((upload, others));
    let long_args =
        with(JobSpec::new(Workload::Transcode), |job| job.settings.args = [0; 60_000].into());
    refused(submit(&queue, &owner, b"", long_args).map(drop));
    assert_eq!(queue.depth(), QueueStats::default(), "a discarded upload reserves nothing");

    let id = submit_transcode(&queue, &owner, &[0; 50_000]);
    drop(queue);
    let queue = open();
    refused(queue.begin(&owner).unwrap().write(b"x"));
    tokio::runtime::Runtime::new().unwrap().block_on(queue.cancel(&owner, &id)).unwrap();
    queue.begin(&owner).unwrap().write(&[0; 50_000]).unwrap();
}

fn entries(directory: &Path) -> Vec<std::path::PathBuf> {
    std::fs::read_dir(directory)
        .map_or_else(|_| Vec::new(), |entries| entries.map(|entry| entry.unwrap().path()).collect())
}
