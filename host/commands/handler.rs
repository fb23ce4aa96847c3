//! `node module configure`: the files, the variables, the seed and the clock of a handler.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use clap::Args;
use serde_json::json;

use super::pins::PinArgs;
use super::{ExitStatus, guest, print_error, print_one};
use compute_base::digest::Digest;
use compute_files::tree;
use compute_jobs::job::parse_variable;
use compute_jobs::modules::ModuleKey;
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
    let stored = HandlerStore::in_state(&session.state).set(&module, &settings, root.as_deref());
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

/// Deletes the settings of a module that was removed.
pub fn forget(module: &Digest, session: &Session) -> anyhow::Result<()> {
    if session.remote.is_none() {
        HandlerStore::in_state(&session.state).set(module, &HandlerSettings::default(), None)?;
    }
    Ok(())
}
