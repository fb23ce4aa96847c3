//! `node module configure`: the files, the variables, the seed and the clock of a handler.

use std::path::PathBuf;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde_json::json;

use super::pins::PinArgs;
use super::{ExitStatus, guest, print_error, print_one};
use compute_base::digest::Digest;
use compute_files::tree;
use compute_jobs::job::{Tenant, parse_variable};
use compute_jobs::modules::{ModuleKey, StoredError, StoredModules};
use compute_remote::Session;
use compute_tasks::handlers::{HandlerSettings, HandlerStore};

#[derive(Args)]
pub struct HandlerArgs {
    /// The stored handler
    #[arg(value_name = "NAME|DIGEST")]
    module: ModuleKey,
    /// The files below the handler's directory `/`: a directory or a tar archive, which is copied
    #[arg(long, value_name = "DIR|TAR")]
    root: Option<PathBuf>,
    /// A variable of the handler's environment; may be repeated
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = parse_variable)]
    environment: Vec<String>,
    #[command(flatten)]
    pins: PinArgs,
    /// Start the handler's clock at the time of each request, also with --reproducible
    #[arg(long, conflicts_with = "time")]
    request_time: bool,
}

pub fn configure(args: &HandlerArgs, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    ensure!(session.remote.is_none(), "only its owner configures a node's handlers; omit --on");
    let stored = session.node.modules()?;
    let module = stored.find(&args.module).map_err(|error| guest::not_found(error, &stored))?;
    let owner = only_owner(&args.module, &stored)?;
    let root = args.root.as_ref().map(|root| tree::read(root, None)).transpose()?;
    let root = root.map(tree::PackedTree::into_bytes);
    let mut pins = args.pins.pins();
    if args.request_time {
        pins.time_unix_ms = None;
    }
    let settings = HandlerSettings {
        environment: args.environment.clone(),
        pins,
        root: root.as_deref().map(Digest::of),
    };
    session.node.create()?.check(root.as_ref().map_or(0, Vec::len) as u64)?;
    let handlers = HandlerStore::in_state(&session.state);
    let stored = handlers.set(&owner, &module, &settings, root.as_deref());
    stored.with_context(|| format!("cannot store the settings of `{}`", args.module))?;
    // Any module can answer there, so only its user knows whether it is a handler.
    if settings != HandlerSettings::default() {
        let note = format_args!(
            "these settings apply only to a handler, at /handlers/{}; `run` and /v1/slices ignore \
            them, and take their own --env and --root",
            args.module
        );
        print_error("note", &note);
    }
    let HandlerSettings { environment, pins, root } = settings;
    let names: Vec<&str> = environment.iter().filter_map(|it| it.split('=').next()).collect();
    let object = json!({
        "digest": module,
        "root": root,
        "env": names,
        "seed": pins.seed,
        "time_unix_ms": pins.time_unix_ms,
        "request_time": pins.time_unix_ms.is_none(),
    });
    print_one(json, &object, &format!("{module}  {}", args.module))
}

/// Returns the one owner whose handler `key` names.
fn only_owner(key: &ModuleKey, stored: &StoredModules) -> anyhow::Result<Tenant> {
    let owners = stored.owners(key)?;
    if let [owner] = &owners[..] {
        return Ok(owner.clone());
    }
    let owners = Vec::from_iter(owners.iter().map(|it| it.token().unwrap_or("the node's owner")));
    bail!(
        "the module `{key}` has several owners ({}), whose handlers have separate settings; \
        configure one by its name, which `node module list` shows; an owner without a name can add \
        the module again with one",
        owners.join(", ")
    )
}

/// The owners of a module in this node's store, before a removal.
pub struct FormerOwners(Vec<Tenant>);

impl FormerOwners {
    pub fn of(key: &ModuleKey, session: &Session) -> anyhow::Result<Self> {
        if session.remote.is_some() {
            return Ok(Self(Vec::new()));
        }
        let stored = session.node.modules()?;
        match stored.find(key).and_then(|module| stored.owners(&ModuleKey::Digest(module))) {
            Err(StoredError::NotFound(_)) => Ok(Self(Vec::new())),
            owners => Ok(Self(owners?)),
        }
    }

    /// Deletes the settings of those that have lost the module.
    pub fn remove_settings(self, module: &Digest, session: &Session) -> anyhow::Result<()> {
        let Self(remaining) = Self::of(&ModuleKey::Digest(*module), session)?;
        let handlers = HandlerStore::in_state(&session.state);
        for owner in self.0.iter().filter(|owner| !remaining.contains(owner)) {
            handlers.set(owner, module, &HandlerSettings::default(), None)?;
        }
        Ok(())
    }
}
