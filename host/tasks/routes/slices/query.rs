//! Head of a request to run a slice: its query, resolved to a job.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::http::Uri;
use compute_built_in::{AssetNames, Conventions, UploadedFile};
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::query;
use compute_interface::schema::{NameSchema, SliceIdSchema};
use compute_jobs::job::{
    Allowance, COPIED_BYTES_MAX, FILE_NAME_BYTES_MAX, JobSpec, LimitsChoice, PolicyChoice, Reuse,
    RunNames, RunOptions, RunSettings, SliceId, USER_NAMES, Workload, WorldChoice,
};
use compute_jobs::modules::Modules;
use compute_proof::world_of;
use compute_runner::policy_warning::PolicyWarning;
use compute_sandbox::{EncodedWorld, Priority, WorldSettings};
use serde::Deserialize;
use tokio::task::block_in_place;
use utoipa::IntoParams;
use utoipa::openapi::path::{Parameter, ParameterIn};

use super::upload::FormAsset;
use crate::limits::CallerLimits;
use crate::problems::{check_function, of_job};
use crate::routes::modules::parse_key;
use crate::routes::remedy::Remedies;
use crate::routes::schema::ReferenceWorkloadSchema;
use crate::service::SliceService;

/// Query of a request to run a slice.
#[derive(Default, Deserialize)]
pub struct SliceQuery {
    #[serde(flatten)]
    guest: GuestQuery,
    #[serde(flatten)]
    world: WorldChoice,
    #[serde(flatten)]
    limits: LimitsChoice,
    #[serde(flatten)]
    policy: PolicyChoice,
}

#[derive(Default, Deserialize, IntoParams)]
#[serde(default)]
#[into_params(parameter_in = Query)]
struct GuestQuery {
    /// The guest as a stored module, by digest or name. Give either this or `workload`.
    #[param(value_type = Option<NameSchema>)]
    module: Option<String>,
    /// The guest as a workload that comes with the program. Give either this or `module`.
    #[param(value_type = Option<ReferenceWorkloadSchema>)]
    workload: Option<String>,
    /// Slice id; by default the digest of everything that decides the result.
    #[param(value_type = Option<SliceIdSchema>)]
    id: Option<String>,
    /// Name by which people find the run; at most 255 bytes. It is no part of the job or the proof.
    file_name: Option<String>,
    /// Argument for the guest; may be repeated.
    #[serde(rename = "arg")]
    #[param(style = Form, explode, required = false)]
    args: Vec<String>,
    /// Name of an asset in a WASI program's directory `/assets`; repeated in the order of the
    /// assets. By default the names are numbers. An asset with the name `/` is a tar archive, whose
    /// files the program finds below `/`.
    #[serde(rename = "asset_name")]
    #[param(style = Form, explode, required = false)]
    asset_names: Vec<String>,
    /// `true` runs the guest again even if the result is known.
    no_cache: Option<bool>,
    /// `true` responds with an error (422, `guest_failed`) if the guest fails, so that no client
    /// mistakes its empty output for a result.
    fail: Option<bool>,
}

impl IntoParams for SliceQuery {
    fn into_params(place: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let parts = [
            GuestQuery::into_params(&place),
            WorldChoice::into_params(&place),
            LimitsChoice::into_params(&place),
            PolicyChoice::into_params(&place),
        ];
        parts.concat()
    }
}

/// The parameters of [`SliceQuery`]: each request is read by them.
static PARAMETERS: LazyLock<Vec<Parameter>> = LazyLock::new(|| SliceQuery::into_params(|| None));

/// The part of a request to run a slice that is known before its body.
pub struct RequestHead {
    /// The job without its arguments and assets.
    job: JobSpec,
    pub options: RunOptions,
    pub names: RunNames,
    pub warning: Option<PolicyWarning>,
    /// Arguments of the query. Arguments of the body follow them.
    args: Vec<Vec<u8>>,
    /// The encoded names for the assets of the body.
    asset_names: Vec<String>,
    /// Whether the failure of the guest is an error.
    pub must_succeed: bool,
    pub remedies: Remedies,
    modules: Arc<Modules>,
}

impl SliceQuery {
    /// Resolves the query to the job that `caller` requests.
    pub fn resolve(
        self,
        service: &SliceService,
        caller: &Caller,
    ) -> Result<RequestHead, HttpProblem> {
        let Self { guest, world, limits, policy } = self;
        let workload = guest.workload(service, caller)?;
        let allowed = CallerLimits::of(service, caller, &workload);
        let remedies = Remedies { limits: allowed, used: allowed.grant(&limits)? };
        let Allowance { limits, timeout_ms } = remedies.used;
        let id = guest.id.map(|id| id.parse::<SliceId>()).transpose();
        let SliceService { defaults, runner, .. } = service;
        let warning = PolicyWarning::of_job(defaults, &caller.tenant, &policy, runner);
        let options = RunOptions {
            tenant: caller.tenant.clone(),
            id: id.map_err(|error| HttpProblem::malformed(format!("`id`: {error}")))?,
            reuse: if guest.no_cache == Some(true) { Reuse::Never } else { Reuse::Allowed },
            timeout: Some(Duration::from_millis(timeout_ms)),
            policy: defaults.policy(&caller.tenant, &policy, runner)?,
            priority: Priority::Background,
            ..RunOptions::default()
        };
        let file_name = guest.file_name.filter(|name| !name.is_empty());
        if file_name.as_ref().is_some_and(|name| name.len() > FILE_NAME_BYTES_MAX) {
            let detail = format!("`file_name` is longer than {FILE_NAME_BYTES_MAX} bytes");
            return Err(HttpProblem::malformed(detail));
        }
        let key = guest.module.as_deref().map(parse_key).transpose()?;
        let module_name = key.as_ref().and_then(|key| key.name_in_runs(&workload.digest()));
        let names = RunNames::new(file_name.as_deref(), module_name);
        let (world, asset_names) = (world.or(WorldSettings::default()), guest.asset_names);
        let args = guest.args.into_iter().map(String::into_bytes).collect();
        let settings = RunSettings { limits, world: world.into(), ..RunSettings::default() };
        let job = JobSpec { workload, settings };
        let must_succeed = guest.fail == Some(true);
        let modules = runner.modules().clone();
        Ok(RequestHead {
            job,
            options,
            names,
            warning,
            args,
            asset_names,
            must_succeed,
            remedies,
            modules,
        })
    }
}

impl GuestQuery {
    fn workload(&self, service: &SliceService, caller: &Caller) -> Result<Workload, HttpProblem> {
        let names = || USER_NAMES.join(", ");
        match (&self.module, &self.workload) {
            (Some(key), None) => {
                Ok(Workload::Stored(service.modules_of(caller)?.find(&parse_key(key)?)?))
            }
            (None, Some(name)) => Workload::named(name).ok_or_else(|| {
                let detail = format!("the workload is unknown; the workloads are {}", names());
                HttpProblem::new(422, "unknown_workload", detail)
            }),
            _ => Err(HttpProblem::malformed(format!(
                "the query must have either `module` or `workload`; workloads are {}",
                names()
            ))),
        }
    }
}

impl RequestHead {
    /// Parses the query of a request, and finds its module. Refuses everything that the query alone
    /// shows to be wrong.
    pub fn read(service: &SliceService, caller: &Caller, uri: &Uri) -> Result<Self, HttpProblem> {
        let parsed: SliceQuery = query::parse(uri.query().unwrap_or_default(), &PARAMETERS)?;
        parsed.resolve(service, caller)
    }

    /// Returns the head of a request that names a stored module, and nothing else.
    pub fn of_module(
        service: &SliceService,
        caller: &Caller,
        module: String,
    ) -> Result<Self, HttpProblem> {
        let guest = GuestQuery { module: Some(module), ..GuestQuery::default() };
        SliceQuery { guest, ..SliceQuery::default() }.resolve(service, caller)
    }

    /// Returns true if `known` may be this job. `input_bytes` is the length of its input, if the
    /// headers say it.
    pub fn may_be(&self, known: &compute_proof::Job, input_bytes: Option<u64>) -> bool {
        known.module == self.job.workload.digest()
            && known.limits == self.job.settings.limits.into()
            && (self.job.may_be_incomplete()
                || self.asset_names().is_some()
                || known.world == self.encoded_world().into())
            && world_of(&known.profile).is_some()
            && input_bytes.is_none_or(|bytes| known.input.bytes == bytes)
    }

    /// Returns the rule by which the body names the assets, unless the query has named them.
    fn asset_names(&self) -> Option<AssetNames> {
        let rule = Conventions::of(&self.job.workload.digest()).asset_names;
        rule.filter(|_| self.asset_names.is_empty())
    }

    fn encoded_world(&self) -> EncodedWorld {
        EncodedWorld { asset_names: self.asset_names.clone(), ..self.job.settings.encoded_world() }
    }

    /// Adds the arguments and assets of the body. A guest reads its arguments one after another,
    /// separated by a zero byte.
    pub fn with_body(
        self,
        args: Vec<Vec<u8>>,
        assets: Vec<FormAsset>,
    ) -> Result<(JobSpec, RunOptions), HttpProblem> {
        let asset_names = self.asset_names().filter(|_| assets.len() > 1);
        let mut world = self.encoded_world();
        let Self { mut job, options, args: mut all_args, modules, .. } = self;
        all_args.extend(args);
        if let Some(asset_names) = asset_names {
            // The search is free of charge, so it reads only the beginning of very long assets.
            let bytes: usize = assets.iter().map(|asset| asset.content.bytes().len()).sum();
            let max = COPIED_BYTES_MAX as usize;
            let searched = if bytes <= max { max } else { max / assets.len() };
            let files = assets.iter().map(|asset| UploadedFile {
                file_name: asset.file_name.as_deref(),
                bytes: asset.content.bytes().get(..searched).unwrap_or(asset.content.bytes()),
            });
            world.asset_names = block_in_place(|| asset_names(&files.collect::<Vec<_>>()));
        }
        let assets = assets.into_iter().map(|asset| asset.content).collect();
        (job.settings.args, job.settings.assets) = (all_args.join(&0).into(), assets);
        job.settings.decode_world(world).map_err(|error| of_job(&error))?;
        check_function(&job, &modules)?;
        Ok((job.completed(), options))
    }
}
