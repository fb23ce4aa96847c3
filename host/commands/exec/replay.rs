//! Finds the job of an earlier run, which depends on what its guest has observed.
//!
//! A record in `cache/reads` has the questions of the last runs of one command. If the directories
//! give the same answers, these make the root tree of a job whose result the node may know. The
//! record is only a hint: a guest that asks for more than such a tree has ends at once.

use std::fs::File;
use std::io;
use std::path::Path;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use super::changes::ChangesArchive;
use super::host::{ProcessHost, RunHistory};
use super::job::ProcessJob;
use super::reads_cache::ReadsCache;
use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::storage::digest_of;
use compute_files::project::ReadSet;
use compute_runner::RunAnswer;
use compute_runner::batch::{AssetSource, BatchAsset, BatchRequest, GuestSource};
use compute_sandbox::{JobInput, Outcome, ROOT_TREE, StdinAccess};

/// Runs of one command that are kept, such as those on several branches.
const RUNS_MAX: usize = 4;

#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct EarlierRun {
    /// The node finds a result by this, without the code of the module.
    module: Digest,
    read_set: ReadSet,
    /// The length and the digest of standard input, if the guest has read that.
    input: Option<(u64, Digest)>,
    /// The transcript before that, for which the writer of the input may wait.
    prompt: Vec<u8>,
}

pub struct EarlierRuns {
    cache: ReadsCache,
    key: Digest,
    /// The newest first.
    runs: Vec<EarlierRun>,
    is_time_unpinned: bool,
}

impl EarlierRuns {
    pub fn of(job: &ProcessJob, host: &ProcessHost, cache: &ReadsCache) -> anyhow::Result<Self> {
        let mut job = job.request.job.clone();
        let unpinned = job.unpinned;
        unpinned.replace(&mut job.world, 0, 0);
        job.limits.timeout_ms = None;
        // Files count by their digests.
        for asset in &mut job.assets {
            if let AssetSource::File(path) = &asset.source {
                // The run reports a file that it cannot read.
                let digest = digest_at(&path.clone().into_path()).unwrap_or(Digest::of(b""));
                asset.source = AssetSource::OnRemote(digest);
            }
        }
        let mounts = host.reader.project().mounts.iter();
        let places = Vec::from_iter(mounts.map(|it| Binary::of_path(it.directory.guest.clone())));
        let key = Digest::of(&serde_json::to_vec(&(job, places))?);
        let runs = cache.get(&key).unwrap_or_default();
        Ok(Self { cache: cache.clone(), key, runs, is_time_unpinned: unpinned.time })
    }

    /// Returns the request of a run whose guest would observe the same now.
    pub fn find(
        &self,
        job: &ProcessJob,
        host: &mut ProcessHost,
    ) -> anyhow::Result<Option<BatchRequest>> {
        let mut input = None;
        for run in &self.runs {
            host.reader.reset();
            // The run reports an error, if its guest still asks that question.
            if run.read_set.repeat(&mut host.reader).is_err() {
                continue;
            }
            let mut request = job.request.clone();
            request.job.guest = GuestSource::Stored(run.module);
            request.job.world.input = JobInput::Stdin(StdinAccess::Withheld);
            if let Some((bytes, digest)) = run.input {
                host.printer.rewind();
                host.printer.print_transcript(&run.prompt)?;
                let path = host.read_input()?;
                if !path.metadata().is_ok_and(|found| found.len() == bytes)
                    || *input.get_or_insert_with(|| digest_at(&path).ok()) != Some(digest)
                {
                    continue;
                }
                request.job.world.input = JobInput::Stdin(StdinAccess::Given);
                request.files[0].copy = Some(Binary::of_path(path));
            }
            if let Some(root) = host.reader.root_tree()? {
                let copy = host.spool.write(&root);
                let copy = copy.context("cannot copy the guest's files; set TMPDIR")?;
                request.job.assets.push(BatchAsset::of_file(ROOT_TREE, copy));
            }
            return Ok(Some(request));
        }
        Ok(None)
    }

    /// Keeps a run, unless no other can be the same. A failure costs only another run.
    pub fn add(mut self, host: &ProcessHost, answer: &RunAnswer, history: RunHistory) {
        let is_fresh =
            host.reader.read_seed().is_some() || history.has_read_time && self.is_time_unpinned;
        let Some(prompt) = history.prompt.filter(|_| !is_fresh && is_whole(answer)) else { return };
        let read_set = ReadSet::of(host.reader.observations());
        let job = answer.result.proof.job();
        let input =
            (!job.world.input().is_withheld()).then_some((job.input.bytes, job.input.blake3));
        let run = EarlierRun { module: job.module, read_set, input, prompt };
        self.runs.retain(|other| *other != run);
        self.runs.truncate(RUNS_MAX - 1);
        self.runs.insert(0, run);
        drop(self.cache.put(&self.key, &self.runs));
    }
}

/// Returns whether a result is that of a guest which has got all it asked for, with its streams.
pub fn is_whole(answer: &RunAnswer) -> bool {
    let result = &answer.result;
    result.outcome != Outcome::BadRootTree
        && !result.proof.asks_for_input()
        && ChangesArchive::of(result).is_ok_and(|archive| !archive.has_long_streams())
}

fn digest_at(path: &Path) -> io::Result<Digest> {
    digest_of(&mut File::open(path)?)
}
