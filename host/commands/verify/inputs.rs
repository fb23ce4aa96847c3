//! The inputs of a proof's job: from the options, a model, a runtime, and what this node has kept.

use std::cell::RefCell;
use std::collections::hash_map::{Entry, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::ensure;

use crate::job_inputs::{JobDefaults, JobInputArgs};
use crate::proof;
use compute_agents::Runtimes;
use compute_base::digest::Digest;
use compute_batch::files::open_asset;
use compute_batch::{Session, Spool};
use compute_models::{Model, Models};
use compute_proof::SliceProof;
use compute_sandbox::{ROOT_TREE, SCRIPT_ASSET, WorldSettings};
use compute_slices::batch::StoredAssets as _;
use compute_slices::job::{Asset, RunSettings, limits_of};
use compute_slices::verify::JobInputs;

/// The model that `--model` names. Each of its files is hashed once, for any number of proofs.
pub struct GivenModel<'a> {
    name: &'a Path,
    opened: RefCell<HashMap<PathBuf, Asset>>,
}

impl<'a> GivenModel<'a> {
    pub fn new(name: &'a Path) -> Self {
        Self { name, opened: RefCell::default() }
    }

    fn open(&self, name: &str, path: PathBuf, stored: &Models) -> anyhow::Result<Asset> {
        Ok(match self.opened.borrow_mut().entry(path) {
            Entry::Occupied(known) => known.get().clone(),
            Entry::Vacant(new) => {
                let path = new.key();
                let asset = stored.asset_at(path).map_or_else(|| open_asset(name, path), Ok)?;
                new.insert(asset).clone()
            }
        })
    }
}

pub fn inputs_of(
    proof: &SliceProof,
    file: &Path,
    given: &JobInputArgs,
    model: Option<&GivenModel>,
    session: &Session,
    spool: &mut Spool,
) -> anyhow::Result<JobInputs> {
    let config = &session.node.config()?;
    let job = proof.job();
    // Nobody types again what this node has run itself.
    let environment =
        session.proof_parts().text_of_anyone(&job.world.environment).unwrap_or_default();
    let defaults = JobDefaults {
        limits: limits_of(job.limits, config.limits),
        world: WorldSettings { environment, ..job.world.settings() },
        assets: job.assets.clone(),
        args: proof::known_args(proof, session).unwrap_or_default(),
    };
    let mut inputs = given.resolve(file, config, defaults, spool)?;
    if let Some(model) = model {
        add_model(&mut inputs.settings, model, &Models::of(session)?, proof)?;
    }
    if !given.has_root() {
        add_runtime(&mut inputs.settings, given, proof, session)?;
    }
    Ok(inputs)
}

/// Adds what a stored runtime gives each job, and the script if this node has kept it.
fn add_runtime(
    settings: &mut RunSettings,
    given: &JobInputArgs,
    proof: &SliceProof,
    session: &Session,
) -> anyhow::Result<()> {
    let job = proof.job();
    let runtimes = Runtimes::in_state(&session.state);
    let Some(runtime) = runtimes.of_job(job)? else { return Ok(()) };
    if Digest::of(&runtime.step_args()) == job.args {
        settings.args = runtime.step_args().into();
    } else if Digest::of(&settings.args) != job.args {
        let mut given = given.clone();
        runtime.script_args(&job.world.output).rev().for_each(|arg| given.prepend_arg(arg));
        settings.args = given.joined().into();
    }
    let names = &mut Arc::make_mut(&mut settings.world).asset_names;
    for (name, digest) in job.world.asset_names.iter().zip(&job.assets) {
        let asset = match name.as_str() {
            _ if names.contains(name) => None,
            ROOT_TREE => Some(runtimes.root_of(&runtime)?),
            SCRIPT_ASSET => session.proof_parts().text_of_anyone(digest).map(Asset::new),
            _ => None,
        };
        names.extend(asset.is_some().then(|| name.clone()));
        settings.assets.extend(asset);
    }
    Ok(())
}

/// Adds the files of a model as `node infer` names them. Earlier releases passed fewer files, so
/// a proof with an earlier module needs only those that it names.
fn add_model(
    settings: &mut RunSettings,
    given: &GivenModel,
    stored: &Models,
    proof: &SliceProof,
) -> anyhow::Result<()> {
    let world = Arc::make_mut(&mut settings.world);
    let job = proof.job();
    let find = || Model::of_job(given.name, &job.world.asset_names);
    let model = Model::stored(given.name, stored).map_or_else(find, Ok)?;
    ensure!(
        !model.assets.is_empty(),
        "`{}` has no model; name its file or folder, or a stored model",
        given.name.display()
    );
    let is_earlier = job.module != model.module.digest();
    for (name, path) in model.assets {
        if is_earlier && !job.world.asset_names.contains(&name) {
            continue;
        }
        settings.assets.push(given.open(&name, path, stored)?);
        world.asset_names.push(name);
    }
    Ok(())
}
