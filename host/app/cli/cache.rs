//! `node cache`. It takes no lock, and changes nothing in `state/`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use compute_base::digest::Digest;
use compute_base::walk::entries_below;
use compute_commands::ReadsCache;
use compute_commands::guest::not_found;
use compute_interface::figures;
use compute_jobs::job::{USER_NAMES, Workload};
use compute_jobs::modules::{CacheContents, ModuleKey, RemovedCode, StoredModules};
use serde::Serialize;
use serde_json::json;

use super::{ExitStatus, print, print_error, print_one};
use crate::node::DataDir;

/// Directories of `state/` that the owner fills, with the command that manages each.
const STORES: [(&str, &str); 3] =
    [("modules", "module"), ("runtimes", "runtime"), ("models", "model")];

#[derive(Args)]
pub struct CacheArgs {
    #[command(subcommand)]
    command: Option<CacheCommand>,
    /// Print JSON instead
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Subcommand)]
enum CacheCommand {
    /// Show the size of the compiled code of each module, of the outputs and of the stores; the
    /// default
    Size,
    /// Remove the code that no stored or built-in module uses, and code above the budget
    Prune,
    /// Remove all compiled code, outputs, snapshots and fetched content, or the code of some
    /// modules
    Clean {
        /// A stored or built-in module
        #[arg(value_name = "NAME|DIGEST")]
        modules: Vec<ModuleKey>,
    },
    /// Print the path of the cache
    Dir,
}

pub const CACHE_EXAMPLES: &str = "\
Examples:
  node cache
  node cache prune
  node cache clean python-data

The budgets are `modules.code_bytes_max` and `store.outputs_bytes_max` in the config. These commands
are safe while a node runs. They remove only what the node can compute again, and nothing that a
proof needs.";

#[derive(Serialize)]
struct ModuleCodeSize<'a> {
    digest: Digest,
    name: &'a str,
    bytes: u64,
}

pub fn main(args: CacheArgs, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    let CacheArgs { command, json } = args;
    let cache = std::path::absolute(data_dir.cache())?;
    let config = data_dir.config()?;
    let stored = data_dir.modules(&config);
    let names = known_modules(&stored)?;
    let contents = CacheContents::open(&cache, &config.gate, names.keys().copied())
        .with_context(|| format!("cannot read `{}`", cache.display()))?;
    let outputs = data_dir.outputs(&config);
    let and_outputs = |code: RemovedCode, bytes: u64| RemovedCode {
        freed_bytes: code.freed_bytes + bytes,
        ..code
    };
    let removed = match command.unwrap_or(CacheCommand::Size) {
        CacheCommand::Size => return show(&contents, &names, json, data_dir),
        CacheCommand::Dir => {
            let path = cache.to_string_lossy();
            return print_one(json, &json!({ "path": path }), &path);
        }
        CacheCommand::Prune => {
            let code = contents.prune(config.modules.code_bytes_max);
            code.and_then(|code| Ok(and_outputs(code, outputs.prune()?)))
        }
        CacheCommand::Clean { modules } if modules.is_empty() => {
            let code = contents.prune(0);
            let reads = ReadsCache::in_cache(&cache);
            code.and_then(|code| Ok(and_outputs(code, outputs.clean()? + reads.clean()?)))
        }
        CacheCommand::Clean { modules } => {
            let digests = modules.iter().map(|key| find(key, &stored));
            contents.clean(&digests.collect::<Result<Vec<_>, _>>()?)
        }
    };
    let RemovedCode { freed_bytes, in_use_bytes } =
        removed.with_context(|| format!("cannot remove files from `{}`", cache.display()))?;
    if in_use_bytes > 0 {
        let size = figures::bytes(in_use_bytes);
        print_error("note", &format_args!("{size} stay, because a running command uses them"));
    }
    let object = json!({ "freed_bytes": freed_bytes, "in_use_bytes": in_use_bytes });
    print_one(json, &object, &format!("freed {}", figures::bytes(freed_bytes)))
}

/// Returns the built-in and the stored modules, each with its first name or else its digest.
fn known_modules(stored: &StoredModules) -> anyhow::Result<BTreeMap<Digest, String>> {
    let built_in = |name: &&str| Some((Workload::named(name)?.digest(), (*name).to_owned()));
    let mut names: BTreeMap<_, _> = USER_NAMES.iter().filter_map(built_in).collect();
    names.extend(stored.list()?.iter().map(|module| (module.digest, module.label())));
    Ok(names)
}

fn find(key: &ModuleKey, stored: &StoredModules) -> anyhow::Result<Digest> {
    stored.find(key).or_else(|error| {
        let reference = Workload::named(&key.to_string()).map(|workload| workload.digest());
        reference.ok_or_else(|| not_found(error, stored))
    })
}

fn show(
    contents: &CacheContents<'_>,
    names: &BTreeMap<Digest, String>,
    json: bool,
    data_dir: &DataDir,
) -> anyhow::Result<ExitStatus> {
    let sized = |(digest, bytes)| ModuleCodeSize { digest, name: &names[&digest], bytes };
    let mut modules: Vec<_> = contents.bytes_by_module().into_iter().map(sized).collect();
    modules.sort_by_key(|module| (Reverse(module.bytes), module.name));
    let bytes = contents.bytes();
    let config = data_dir.config()?;
    let bytes_max = config.modules.code_bytes_max;
    let output_bytes = data_dir.outputs(&config).bytes();
    let unused = modules.iter().map(|module| module.bytes).fold(bytes, u64::saturating_sub);
    let store_bytes = |store: &str| bytes_below(&data_dir.state().join(store));
    if json {
        let object = json!({
            "bytes": bytes,
            "bytes_max": bytes_max,
            "unused_bytes": unused,
            "snapshot_bytes": contents.snapshot_bytes(),
            "fetched_bytes": contents.fetched_bytes(),
            "output_bytes": output_bytes,
            "output_bytes_max": config.store.outputs_bytes_max,
            "modules": modules,
            "stored_bytes": BTreeMap::from(STORES.map(|(store, _)| (store, store_bytes(store)))),
        });
        return print_one(json, &object, "");
    }
    let line = |bytes, what: &str| format!("{:>11}  {what}\n", figures::bytes(bytes));
    let mut text = line(bytes, &format!("compiled code, of {}", figures::bytes(bytes_max)));
    text.extend(modules.iter().map(|module| line(module.bytes, &format!("  {}", module.name))));
    if unused > 0 {
        text += &line(unused, "  unused (`node cache prune`)");
    }
    if output_bytes > 0 {
        let max = figures::bytes(config.store.outputs_bytes_max);
        text += &line(output_bytes, &format!("outputs, of {max} (`node cache clean`)"));
    }
    if contents.snapshot_bytes() > 0 {
        text += &line(contents.snapshot_bytes(), "snapshots (`node cache clean`)");
    }
    if contents.fetched_bytes() > 0 {
        text += &line(contents.fetched_bytes(), "fetched modules and assets (`node cache clean`)");
    }
    for (store, command) in STORES {
        text += &line(store_bytes(store), &format!("stored {store} (`node {command} list`)"));
    }
    print(compute_base::program::named(&text).as_bytes())?;
    Ok(ExitStatus::Done)
}

/// Adds up the files below a directory, without following the links in it.
fn bytes_below(directory: &Path) -> u64 {
    // Another process may remove files meanwhile.
    let entries = entries_below(directory).flatten().filter_map(|entry| entry.metadata().ok());
    entries.filter(|found| !found.is_dir()).map(|file| file.len()).fold(0, u64::saturating_add)
}
