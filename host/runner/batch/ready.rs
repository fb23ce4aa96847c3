//! The files of a batch as requests, for this node's runner or for a remote.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_jobs::job::{
    Allowance, Asset, JobSpec, Reuse, RunNames, RunOptions, RunRequest, RunSettings, Slice,
    SliceError, SliceId, USER_NAMES, Workload, open_asset,
};
use compute_jobs::modules::ModuleKey;
use compute_sandbox::JobInput;

use super::{AssetSource, BatchAsset, BatchError, BatchFile, BatchRequest, Failure, StoredAssets};
use crate::RunError;

/// The log of a process has room for the remark for which `exec --write` refuses its changes.
const PROCESS_LOG_BYTES_MIN: u64 = 4 << 10;

pub struct ReadySlice {
    /// Name of the slice in messages.
    pub file: PathBuf,
    pub request: Result<RunRequest, Failure>,
    pub known_output: Option<Digest>,
}

impl BatchRequest {
    /// Reads the assets, and returns a request for each file of at most `bytes_max` bytes. Without
    /// `workload`, the name of each file selects one.
    pub fn slices(
        self,
        workload: Option<Workload>,
        allowance: Allowance,
        options: RunOptions,
        stored: &dyn StoredAssets,
        bytes_max: u64,
    ) -> Result<Vec<ReadySlice>, BatchError> {
        let Self { job, files, options: own, wanted: _ } = self;
        let nodes = Arc::new(NodeFiles::default());
        let assets = job.assets.into_iter().map(|asset| asset.read(stored, &nodes));
        let assets = assets.collect::<Result<_, _>>()?;
        let Allowance { mut limits, timeout_ms } = job.limits.or(allowance);
        limits.output_bytes = job.output_bytes.unwrap_or(limits.output_bytes);
        if job.world.is_process() {
            limits.log_bytes = limits.log_bytes.max(PROCESS_LOG_BYTES_MIN);
        }
        let settings =
            RunSettings { args: job.args.0.into(), assets, limits, world: job.world.into() };
        let options = RunOptions {
            id: own.id.map(|id| id.parse::<SliceId>()).transpose()?,
            reuse: if own.no_cache { Reuse::Never } else { Reuse::Allowed },
            timeout: Some(Duration::from_millis(timeout_ms)),
            unpinned: job.unpinned,
            ..options
        };
        let key = job.guest_name.parse::<ModuleKey>().ok();
        let module_name = match (&key, &workload) {
            (Some(key), Some(Workload::Stored(digest))) => key.name_in_runs(digest),
            _ => None,
        };
        let slices = files.into_iter().map(|file| {
            let BatchFile { path, copy, known_output, parts, input_name } = file;
            let name = path.into_path();
            // The command has made a copy itself.
            let is_users = copy.is_none();
            let content = copy.map_or_else(|| name.clone(), Binary::into_path);
            let open = || {
                let slice = match parts.is_empty() {
                    true if is_users => {
                        Slice::from_file(content, bytes_max).map(|it| it.guarded_by(nodes.clone()))
                    }
                    true => Slice::from_file(content, bytes_max),
                    false if is_users && let Err(cause) = nodes.check_path(&name) => {
                        Err(SliceError::Open { path: content, cause })
                    }
                    false => Slice::from_parts(parts, bytes_max),
                };
                let slice = slice.map_err(|error| slice_failure(&name, &error.into()))?;
                let file_name = name.file_name().map(|name| name.to_string_lossy());
                let slice = slice.with_names(RunNames::new(file_name.as_deref(), module_name));
                let workload = workload.clone().or_else(|| Workload::of_file(&name));
                let workload = workload.ok_or_else(|| unknown_workload(&name))?;
                let mut job = JobSpec { workload, settings: settings.clone() }.completed();
                if let Some(name) = &input_name {
                    Arc::make_mut(&mut job.settings.world).input = JobInput::with_alias(name);
                }
                Ok(RunRequest { job, slice, options: options.clone() })
            };
            let request = open();
            ReadySlice { file: name, request, known_output }
        });
        Ok(slices.collect())
    }
}

impl BatchAsset {
    /// Reads the asset: from the node's state, from a file, or from the command itself.
    pub fn read(self, stored: &dyn StoredAssets, nodes: &NodeFiles) -> Result<Asset, BatchError> {
        let Self { name, source } = self;
        let unreadable = |path, cause| BatchError::Asset { name: name.clone(), path, cause };
        let asset = match source {
            AssetSource::Inline(bytes) => Asset::new(bytes.0),
            AssetSource::OnRemote(digest) => stored.asset_of(&digest).ok_or_else(|| {
                let cause = io::Error::other("only the remote has this model; add it here too");
                unreadable(digest.to_string().into(), cause)
            })?,
            AssetSource::File(path) => {
                let path = path.into_path();
                match stored.asset_at(&path) {
                    Some(asset) => asset,
                    None => open_asset(&path, nodes).map_err(|cause| unreadable(path, cause))?,
                }
            }
        };
        Ok(asset.named(&name))
    }
}

pub fn slice_failure(file: &Path, error: &RunError) -> Failure {
    match error {
        RunError::Sandbox(_) => Failure {
            timeout_log: error.timeout_log(),
            ..Failure::new(error.code(), &format_args!("`{}`: {error}", file.display()))
        },
        _ => Failure::new(error.code(), error),
    }
}

fn unknown_workload(file: &Path) -> Failure {
    let workloads = USER_NAMES.join(" or --workload ");
    let message = format!(
        "the name of `{}` does not begin with a workload; pass --workload {workloads}, or give a \
        --module",
        file.display()
    );
    Failure::new("unknown_workload", &message)
}
