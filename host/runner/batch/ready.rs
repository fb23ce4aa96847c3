//! The files of a batch as requests, for this node's runner or for a remote.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_jobs::job::{
    Allowance, Asset, JobSpec, PolicyChoice, Reuse, RunNames, RunOptions, RunRequest, RunSettings,
    Slice, SliceError, SliceId, USER_NAMES, Workload, open_asset,
};
use compute_jobs::modules::ModuleKey;
use compute_sandbox::WorldSettings;

use super::{AssetSource, BatchError, BatchFile, BatchRequest, Failure, StoredAssets};
use crate::RunError;

pub struct ReadySlice {
    /// Name of the slice in messages.
    pub file: PathBuf,
    pub request: Result<RunRequest, Failure>,
    pub known_output: Option<Digest>,
}

impl BatchRequest {
    /// Makes the request a part of a job with this policy.
    #[must_use]
    pub fn with_policy(self, policy: &PolicyChoice) -> Self {
        Self { policy: policy.clone(), with_warning: true, ..self }
    }

    /// Keeps a run on the node that is a part of no job, such as an estimate for a remote.
    #[must_use]
    pub fn kept_here(self) -> Self {
        Self { policy: PolicyChoice::HERE, with_warning: false, ..self }
    }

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
        let asset_names = self.assets.iter().map(|(name, _)| name.clone()).collect();
        let world = Arc::new(WorldSettings { asset_names, ..self.world });
        let nodes = NodeFiles::default();
        let assets = read_assets(self.assets, stored, &nodes)?;
        let Allowance { mut limits, timeout_ms } = self.limits.or(allowance);
        limits.output_bytes = self.output_bytes.unwrap_or(limits.output_bytes);
        let settings = RunSettings { args: self.args.0.into(), assets, limits, world };
        let options = RunOptions {
            id: self.id.map(|id| id.parse::<SliceId>()).transpose()?,
            reuse: if self.no_cache { Reuse::Never } else { Reuse::Allowed },
            timeout: Some(Duration::from_millis(timeout_ms)),
            unpinned: self.unpinned,
            ..options
        };
        let key = self.guest_name.parse::<ModuleKey>().ok();
        let module_name = match (&key, &workload) {
            (Some(key), Some(Workload::Stored(digest))) => key.name_in_runs(digest),
            _ => None,
        };
        let slices = self.files.into_iter().map(|file| {
            let BatchFile { path, copy, known_output, parts, input_name } = file;
            let name = path.into_path();
            // The command has made a copy itself.
            let allowed = if copy.is_some() { Ok(()) } else { nodes.check_path(&name) };
            let content = copy.map_or_else(|| name.clone(), Binary::into_path);
            let open = || {
                let slice = allowed
                    .map_err(|cause| SliceError::Open { path: content.clone(), cause })
                    .and_then(|()| match parts.is_empty() {
                        true => Slice::from_file(content, bytes_max),
                        false => Slice::from_parts(parts, bytes_max),
                    })
                    .map_err(|error| slice_failure(&name, &error.into()))?;
                let file_name = name.file_name().map(|name| name.to_string_lossy());
                let slice = slice.with_names(RunNames::new(file_name.as_deref(), module_name));
                let workload = workload.clone().or_else(|| Workload::of_file(&name));
                let workload = workload.ok_or_else(|| unknown_workload(&name))?;
                let mut job = JobSpec { workload, settings: settings.clone() }.completed();
                if let Some(name) = &input_name {
                    Arc::make_mut(&mut job.settings.world).name_input(name);
                }
                Ok(RunRequest { job, slice, options: options.clone() })
            };
            let request = open();
            ReadySlice { file: name, request, known_output }
        });
        Ok(slices.collect())
    }
}

/// Reads the assets: from the node's state, from a file, or from the command itself.
fn read_assets(
    assets: Vec<(String, AssetSource)>,
    stored: &dyn StoredAssets,
    nodes: &NodeFiles,
) -> Result<Vec<Asset>, BatchError> {
    let read = |(name, source)| {
        let path = match source {
            AssetSource::Inline(bytes) => return Ok(Asset::new(bytes.0)),
            AssetSource::OnRemote(digest) => {
                let cause =
                    std::io::Error::other("only the remote has this model; add it here too");
                let path = digest.to_string().into();
                return stored.asset_of(&digest).ok_or(BatchError::Asset { name, path, cause });
            }
            AssetSource::File(path) => path.into_path(),
        };
        if let Some(asset) = stored.asset_at(&path) {
            return Ok(asset);
        }
        open_asset(&path, nodes).map_err(|cause| BatchError::Asset { name, path, cause })
    };
    assets.into_iter().map(read).collect()
}

pub fn slice_failure(file: &Path, error: &RunError) -> Failure {
    match error {
        RunError::Sandbox(_) => {
            Failure::new(error.code(), &format_args!("`{}`: {error}", file.display()))
        }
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
    Failure { code: "unknown_workload".to_owned(), message }
}
