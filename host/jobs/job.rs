//! Job: a workload on a slice. `JobSpec` is the part that decides the result, and the proof names
//! all of it except the limit on the log. `RunOptions` decides only how this node runs it.

mod allowance;
mod asset_file;
mod pins;
mod policy;
mod slice;
mod token_limits;
mod workload;
mod world;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use compute_base::digest::Digest;
pub use compute_base::tenant::{NotATokenName, Tenant};
pub use compute_built_in::{
    AUDIO, BUILT_IN, BuiltInModule, Conventions, IMAGE, LANGUAGE, MUX, ONNX, VIDEO, built_in,
    built_in_named,
};
pub use compute_built_in::{present_name, successor_of};
pub use compute_proof::{
    ASSETS_MAX, NotASliceId, NotAnOwnerName, OWNERS_MAX, OwnerName, SliceId, WORKLOAD_NAMES,
};
use compute_proof::{Blob, Job, JobWorld};
use compute_sandbox::limits::Limits;
use compute_sandbox::mapped::is_mapped;
pub use compute_sandbox::{Asset, HELD_BYTES_MAX};
use compute_sandbox::{
    EncodedWorld, OutputSource, Priority, SeedAndTime, WorldSettings, first_misread, is_asset_name,
    root_tree_of,
};

pub use self::allowance::{AMPLE, Allowance, LimitsChoice, limits_of};
use self::asset_file::bytes_of;
pub use self::asset_file::{ASSETS_BYTES_MAX, COPIED_BYTES_MAX, MappedTrees, open_asset};
pub use self::pins::Pins;
pub use self::policy::{Placement, Policy, PolicyChoice, PolicyError};
pub use self::slice::parts::{SlicePart, digest_of_prefix};
pub use self::slice::{FILE_NAME_BYTES_MAX, RunNames};
pub use self::slice::{OpenSlice, Slice, SliceError};
pub use self::token_limits::{TokenLimitTable, TokenLimits};
pub use self::workload::{
    ModuleError, USER_NAMES, Workload, WorkloadGuest, is_reference, transcode_streaming,
};
pub use self::world::{WORLD_HEADING, WorldChoice, parse_variable};

/// Maximum bytes of arguments. Arguments are hashed for each slice, so larger data should be an
/// asset.
pub const ARGS_BYTES_MAX: u64 = 1 << 20;
/// Maximum bytes of the environment.
pub const ENVIRONMENT_BYTES_MAX: u64 = 32 << 10;
/// Maximum bytes of the names of all assets, which are in each proof.
pub const NAMES_BYTES_MAX: u64 = 16 << 10;

/// Everything that decides a result, except the bytes of the slice and the execution profile.
#[derive(Clone)]
pub struct JobSpec {
    pub workload: Workload,
    pub settings: RunSettings,
}

/// All that a guest gets beside its slice. By default it has no arguments and no assets.
#[derive(Clone, Default)]
pub struct RunSettings {
    pub args: Arc<[u8]>,
    pub assets: Vec<Asset>,
    pub limits: Limits,
    /// Settings for a WASI program.
    pub world: Arc<WorldSettings>,
}

/// Options of a run, which do not decide its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunOptions {
    /// The tenant of the id. Results and proofs are found only in the tenant that requested them.
    pub tenant: Tenant,
    /// If `None`, the id is the digest of everything that decides the result.
    pub id: Option<SliceId>,
    pub reuse: Reuse,
    /// Maximum time of the guest, not counting its wait for a CPU; `None` lets it run until its gas
    /// is spent. A run that ends by its timeout proves nothing.
    pub timeout: Option<Duration>,
    pub policy: Policy,
    /// Whether a command waits for the result.
    pub priority: Priority,
    /// The settings of the job that were drawn for this request. An earlier result with other
    /// values serves as well, if its guest has not read them.
    pub unpinned: SeedAndTime,
    /// Whether the environment is another owner's, and so is not kept for the tenant to read.
    pub hides_environment: bool,
}

/// A request to run a job.
#[derive(Clone)]
pub struct RunRequest {
    pub job: JobSpec,
    pub slice: Slice,
    pub options: RunOptions,
}

/// Whether an earlier result may be returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reuse {
    Allowed,
    /// Runs again, unless another caller is running the same slice at this moment. An id that
    /// belongs to other content is still refused. A result that differs from the earlier one is an
    /// error.
    Never,
}

/// Error of a job with more arguments or assets than a job may have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JobError {
    #[error("the job has {0} assets; at most {ASSETS_MAX} are allowed")]
    TooManyAssets(usize),
    #[error("`{0}` is no name of a file: one name without a slash is expected")]
    NotAName(String),
    #[error("the job has {assets} assets, but names {names}")]
    TooManyNames { names: usize, assets: usize },
    #[error("two assets have the name `{0}`")]
    RepeatedName(String),
    #[error(
        "the archive of the tree has `{0}` in a format that a program would misread, such as a \
        sparse file; make it without them (`bsdtar --no-read-sparse`, or `tar` without `-S`), or \
        run the slice on the command line, where `--root` takes each format"
    )]
    MisreadTree(String),
    #[error("the {what} have {bytes} bytes; at most {max} are allowed")]
    TooLong { what: &'static str, bytes: u64, max: u64 },
}

impl JobError {
    /// Returns a stable name for programs.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::TooManyAssets(_) => "too_many_assets",
            Self::NotAName(_) | Self::RepeatedName(_) | Self::TooManyNames { .. } => "no_file_name",
            Self::MisreadTree(_) => "misread_tree",
            Self::TooLong { .. } => "arguments_too_long",
        }
    }
}

impl JobSpec {
    /// Creates a job without arguments and assets, within the default limits.
    pub fn new(workload: Workload) -> Self {
        Self { workload, settings: RunSettings::default() }
    }

    /// Returns the job of a proof: this one on the slice `input`.
    pub fn on(&self, input: Blob) -> Job {
        self.settings.job(self.workload.name(), self.workload.digest(), input)
    }

    /// Returns whether [`JobSpec::completed`] may change the settings of the world.
    pub fn may_be_incomplete(&self) -> bool {
        let (conventions, world) = (Conventions::of(&self.workload.digest()), &self.settings.world);
        (conventions.file_per_argument && world.output == OutputSource::Stdout)
            || (conventions.fixed_seed && world.seed.is_none())
    }

    /// Sets what the [`Conventions`] of a built-in workload need and the caller left open.
    #[must_use]
    pub fn completed(mut self) -> Self {
        if self.may_be_incomplete() {
            let conventions = Conventions::of(&self.workload.digest());
            let world = Arc::make_mut(&mut self.settings.world);
            if conventions.file_per_argument && self.settings.args.contains(&0) {
                world.output = OutputSource::Tree;
            }
            if conventions.fixed_seed {
                world.seed = Some(0);
            }
        }
        self
    }
}

impl RunSettings {
    /// Returns the settings for a rerun of `job` with these parts. Their digests are not compared.
    pub fn of_job(job: &Job, args: Vec<u8>, environment: Vec<u8>, mut assets: Vec<Asset>) -> Self {
        let world = job.world.settings(environment, &mut assets).into();
        Self { args: args.into(), assets, limits: limits_of(job.limits, Limits::DEFAULT), world }
    }

    /// Takes the settings of the world, and the names of the assets, from their encoding.
    pub fn decode_world(&mut self, encoded: EncodedWorld) -> Result<(), JobError> {
        self.world = encoded.clone().decode(&mut self.assets).into();
        if self.encoded_world() != encoded {
            let (names, assets) = (encoded.asset_names.len(), self.assets.len());
            return Err(JobError::TooManyNames { names, assets });
        }
        Ok(())
    }

    /// Returns the settings of the world with the names of the assets, as formats spell them.
    pub fn encoded_world(&self) -> EncodedWorld {
        EncodedWorld::new(&self.world, &self.assets)
    }

    /// Returns the job of a proof: a module with these settings on the slice `input`.
    pub fn job(&self, workload: &str, module: Digest, input: Blob) -> Job {
        Job {
            workload: workload.to_owned(),
            args: Digest::of(&self.args),
            assets: self.assets.iter().map(Asset::digest).collect(),
            world: JobWorld::new(&self.world, &self.assets),
            ..Job::new(module, input, &self.world, self.limits)
        }
    }

    /// Checks the number and size of the arguments and assets.
    pub fn check(&self) -> Result<(), JobError> {
        if self.assets.len() > ASSETS_MAX {
            return Err(JobError::TooManyAssets(self.assets.len()));
        }
        let within = |what, bytes: u64, max: u64| match bytes {
            bytes if bytes <= max => Ok(()),
            bytes => Err(JobError::TooLong { what, bytes, max }),
        };
        if !self.world.input.is_valid() {
            return Err(JobError::NotAName(self.world.input.name().to_owned()));
        }
        let names = Vec::from_iter(self.assets.iter().filter_map(Asset::name));
        if let Some(name) = names.iter().find(|name| !is_asset_name(name)) {
            return Err(JobError::NotAName((*name).to_owned()));
        }
        if let Some(name) = repeated(&names) {
            return Err(JobError::RepeatedName(name.to_owned()));
        }
        let names_bytes = names.iter().map(|name| name.len() as u64).sum();
        within("arguments", self.args.len() as u64, ARGS_BYTES_MAX)?;
        within("environment", self.world.environment.len() as u64, ENVIRONMENT_BYTES_MAX)?;
        within("names of assets", names_bytes, NAMES_BYTES_MAX)?;
        within("assets", self.assets_bytes(), ASSETS_BYTES_MAX)?;
        within("files of the tree", bytes_of(root_tree_of(&self.assets)), COPIED_BYTES_MAX)?;
        let copied = bytes_of(self.assets.iter().filter(|asset| !is_mapped(asset)));
        within("assets that are not files of 16 MiB or more", copied, COPIED_BYTES_MAX)
    }

    /// Returns the total length of the assets.
    pub fn assets_bytes(&self) -> u64 {
        bytes_of(&self.assets)
    }

    pub fn has_tree(&self) -> bool {
        root_tree_of(&self.assets).is_some()
    }

    /// Refuses a tree that a program would find to differ from what tar programs extract. Reads
    /// the headers of the archive, once for each upload: [`RunSettings::check`] is for each run.
    pub fn check_tree(&self) -> Result<(), JobError> {
        let Some(root) = root_tree_of(&self.assets) else { return Ok(()) };
        // A tree over its limit is not read.
        self.check()?;
        match first_misread(root.bytes()) {
            Ok(Some(path)) => Err(JobError::MisreadTree(path)),
            // The program's run refuses the archive, and says why.
            Ok(None) | Err(_) => Ok(()),
        }
    }
}

/// Returns a text that occurs twice.
fn repeated<'a>(texts: &[&'a str]) -> Option<&'a str> {
    let mut seen = HashSet::new();
    texts.iter().copied().find(|text| !seen.insert(*text))
}

impl Default for RunOptions {
    /// Options of the node's owner: any earlier result is good, and no time limit.
    fn default() -> Self {
        Self {
            tenant: Tenant::OWNER,
            id: None,
            reuse: Reuse::Allowed,
            timeout: None,
            policy: Policy::default(),
            priority: Priority::default(),
            unpinned: SeedAndTime::default(),
            hides_environment: false,
        }
    }
}

impl RunRequest {
    /// Creates a request of the node's owner with the defaults of [`JobSpec::new`] and
    /// [`RunOptions`].
    pub fn new(workload: Workload, slice: Slice) -> Self {
        Self { job: JobSpec::new(workload), slice, options: RunOptions::default() }
    }

    /// Returns the request with [`Reuse::Never`].
    #[must_use]
    pub fn without_reuse(mut self) -> Self {
        self.options.reuse = Reuse::Never;
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workloads_of_this_program_get_what_they_need() {
        let completed = |name: &str, args: &[u8], seed| {
            let world = Arc::new(WorldSettings { seed, ..WorldSettings::default() });
            let workload = Workload::named(name).unwrap();
            let settings = RunSettings { args: args.into(), world, ..RunSettings::default() };
            let world = JobSpec { workload, settings }.completed().settings.world;
            (world.seed, world.output.clone())
        };
        assert_eq!(completed("onnx", b"top=1\0softmax", None), (Some(0), OutputSource::Stdout));
        assert_eq!(completed("onnx", b"", Some(7)), (Some(7), OutputSource::Stdout));
        assert_eq!(completed("image", b"webp\0png", None), (None, OutputSource::Tree));
        assert_eq!(completed("audio", b"opus", None), (None, OutputSource::Stdout));
        assert_eq!(completed("transcode", b"a\0b", None), (None, OutputSource::Stdout));
    }
}
