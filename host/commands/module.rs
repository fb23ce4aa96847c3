//! `node module`.

mod image;
mod source;
mod history;
mod add;
mod get;
mod recording;
mod trial;

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Subcommand;
use serde_json::{Value, json};

use self::add::{add, check};
use self::get::GetArgs;
use self::recording::{CallsArgs, RecordArgs};
use self::trial::TrialArgs;
use super::driver::DriverArgs;
use super::handler::{self, FormerOwners, HandlerArgs};
use super::waiting::while_showing;
use super::{ExitStatus, guest, print, print_error, print_one, report};
use compute_base::digest::Digest;
use compute_base::quantity::counts;
use compute_files::job_inputs::JobInputArgs;
use compute_files::{ExistingFile, NewFiles, Spool};
use compute_interface::client::{ApiError, BlockingClient};
use compute_interface::figures;
use compute_interface::table::Heading::{Number, Text};
use compute_interface::table::ListWriter;
use compute_interface::terminal::note_missing_node;
use compute_jobs::modules::commands::{
    ListStoredModules, ListedModule, ModuleListing, ModuleRemoval, PruneBuilds,
};
use compute_jobs::modules::{ModuleKey, ModuleName, ModuleRecord};
use compute_remote::{ApiPart, Session, modules as remote};
use compute_sandbox::{MeterFor, ModuleFormat, format_of};

#[derive(Subcommand)]
pub enum ModuleCommand {
    /// Check, compile and store a module, and print its digest
    Add {
        /// .wasm or .wat; - for standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Name for the module; a name of another module moves to this one
        #[arg(long)]
        name: Option<ModuleName>,
        #[command(flatten)]
        call: DriverArgs,
    },
    /// Add a module under the name of its file, such as `words` for words.wasm
    Upload {
        /// .wasm or .wat
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Another name for the module
        #[arg(long)]
        name: Option<ModuleName>,
        #[command(flatten)]
        call: DriverArgs,
        #[command(flatten)]
        trial: TrialArgs,
    },
    /// Keep the latest calls of a name, for `upload --if-equal`
    Record(RecordArgs),
    /// Print a line for each recorded call of a name, or save their inputs
    Calls(CallsArgs),
    /// Fetch a well-known program from PyPI, a pack or a remote, and store it under its name
    Get(GetArgs),
    /// Print a line for each stored module, by digest: digest, bytes, names
    List,
    /// Print the record of a stored module, and the earlier builds of a name
    Show {
        /// A stored module
        #[arg(value_name = "NAME|DIGEST")]
        module: ModuleKey,
    },
    /// Move a name back to an earlier build
    Rollback {
        /// The name of a stored module
        name: ModuleName,
        /// A stored module [default: the build of the name's owner that had the name last; a second
        /// rollback undoes the first]
        digest: Option<Digest>,
    },
    /// Set the files, the variables and the clock of a handler; without options, remove them
    Configure(HandlerArgs),
    /// Run a module on a slice, and print how much gas each of its functions used
    #[command(after_help = PROFILE_EXAMPLES)]
    Profile {
        /// A stored module by its name or digest, or else a file (.wasm or .wat)
        #[arg(value_name = "NAME|DIGEST|FILE")]
        module: OsString,
        /// A slice
        #[arg(value_name = "FILE")]
        file: PathBuf,
        #[command(flatten)]
        inputs: JobInputArgs,
        /// Number of functions to show
        #[arg(long, value_name = "N", default_value_t = 20)]
        #[arg(value_parser = counts::<usize>(0..=u64::MAX))]
        top: usize,
    },
    /// Print whether the gate admits a file, the reasons against it, and its measurements
    Check {
        /// .wasm or .wat; - for standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
        #[command(flatten)]
        call: DriverArgs,
    },
    /// Remove a name, and with its last name the module; or with a digest, the module and all its
    /// names
    Remove {
        /// A stored module
        #[arg(value_name = "NAME|DIGEST")]
        module: ModuleKey,
    },
    /// Remove your builds that have no name, except the latest
    Prune {
        /// Number of such builds that stay, for a rollback
        #[arg(long, value_name = "N", default_value_t = 3)]
        #[arg(value_parser = counts::<usize>(0..=u64::MAX))]
        keep: usize,
        /// Remove the builds of this token instead
        #[arg(long, value_name = "NAME")]
        token: Option<String>,
    },
    /// Write a stored module to a file, and print the module's digest
    Export {
        /// A stored module by its name or digest; with --metered, also a file (.wasm or .wat)
        #[arg(value_name = "NAME|DIGEST|FILE")]
        module: OsString,
        /// Output file; - for standard output
        #[arg(value_name = "FILE")]
        file: PathBuf,
        /// Write the metered module, which counts its own gas and which the engines run
        #[arg(long)]
        metered: bool,
    },
}

const PROFILE_EXAMPLES: &str = "\
Examples:
  node module profile m.wasm data
  node module profile word-count data --top 5

The gas of a function excludes the functions that it calls. A run that fails forfeits the gas that
it was granted and did not use; that gas has a line of its own.";

pub const MODULE_EXAMPLES: &str = "\
Examples:
  node module check guest.wasm
  node module upload words.wasm
  node module add guest.wasm --name word-count
  node module upload plugin.wasm --invoke count_vowels --name vowels
  node module upload toml.wasm --driver dprint.wat
  wat2wasm guest.wat --output=- | node module add -
  node module get python-data
  node module get python-data@2 --from complete.proof.zip
  node module configure site --root public/ --env MODE=live --request-time
  node module export word-count copy.wasm
  node module export --metered guest.wasm metered.wasm
  node module record discount --last 1000
  node module upload new.wasm --name discount --if-equal
  node module calls discount --out seeds/
  node module rollback word-count
  node module prune --keep 3
  node module remove word-count

Exit codes: 0 done, 1 the module is refused or not shown to be equal, 2 an error.";

pub fn main(command: ModuleCommand, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    let is_local = matches!(
        command,
        ModuleCommand::Check { .. }
            | ModuleCommand::Profile { .. }
            | ModuleCommand::Export { metered: true, .. }
    );
    if is_local && session.remote.is_some() {
        bail!("this command stores nothing, and works on this machine; omit --on");
    }
    match command {
        ModuleCommand::Add { file, name, call } => add(&file, name.as_ref(), &call, json, session),
        ModuleCommand::Upload { file, name, call, trial } => {
            let name = name.map_or_else(|| guest::name_of_file(&file), Ok)?;
            match trial.if_equal {
                true => trial.upload(&file, &name, &call, json, session),
                false => add(&file, Some(&name), &call, json, session),
            }
        }
        ModuleCommand::Record(args) => recording::record(args, json, session),
        ModuleCommand::Calls(args) => recording::calls(args, json, session),
        ModuleCommand::Prune { keep, token } => prune(&PruneBuilds { keep, token }, json, session),
        ModuleCommand::Get(args) => get::get(&args, json, session),
        ModuleCommand::Profile { module, file, inputs, top } => {
            profile(&module, &file, &inputs, top, json, session)
        }
        ModuleCommand::Check { file, call } => check(&file, &call, json, session),
        ModuleCommand::Configure(args) => handler::configure(&args, json, session),
        ModuleCommand::List => list(json, session),
        ModuleCommand::Show { module } => history::show(&module, json, session),
        ModuleCommand::Rollback { name, digest } => history::roll_back(name, digest, json, session),
        ModuleCommand::Remove { module } => remove(&module, json, session),
        ModuleCommand::Export { module, file, metered } => {
            let (digest, wasm) = if metered {
                let guest = guest::meter(&guest::reader(session)?, MeterFor::Runs, &module)?;
                (guest.admitted.digest(), guest.metered.to_vec())
            } else {
                stored(&module, session)?
            };
            export(&digest, &wasm, &module, &file, json, session)
        }
    }
}

/// Returns the name under which the store records the user of a command.
fn this_user() -> String {
    format!("user {}", rustix::process::getuid().as_raw())
}

fn profile(
    module: &OsStr,
    file: &Path,
    inputs: &JobInputArgs,
    top: usize,
    json: bool,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let guest = guest::meter(&guest::reader(session)?, MeterFor::Profiles, module)?;
    let mut spool = Spool::default();
    let inputs = crate::step::job_inputs(inputs, file, session, &mut spool)?;
    let profiled = while_showing("running", || {
        compute_rerun::profile(&guest::verifier(session), &guest, &inputs)
    });
    let profile = profiled.map_err(|why| anyhow::anyhow!("`{}`: {why}", file.display()))?;
    let shown = if json {
        format!("{}\n", report::profile_json(&profile))
    } else {
        report::profile_text(&profile, top)
    };
    print(shown.as_bytes())?;
    Ok(if profile.outcome.is_done() { ExitStatus::Done } else { ExitStatus::No })
}

/// Prints all pages, one after another, from the running node or else from the files.
fn list(json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    note_missing_node(&session.state);
    let (mut end, mut after) = (ExitStatus::Done, None);
    let node = match &session.remote {
        Some(order) => Some(order.api()?),
        None => BlockingClient::running(&session.state)?,
    };
    let mut table = ListWriter::new(json, &[Text("digest"), Number("size"), Text("names")]);
    loop {
        let page = ListStoredModules { after };
        let ModuleListing { modules, next } = match &node {
            None => page.read(&session.node.modules()?)?,
            Some(node) if session.remote.is_some() => remote::list(node)?,
            Some(node) => node.call(&page)?,
        };
        for ListedModule { digest, names, record } in modules {
            match record {
                Ok(record) => {
                    let line = format!("{digest}  {:>9}  {}", record.bytes, joined(&names));
                    let cells =
                        vec![digest.to_string(), figures::bytes(record.bytes), joined(&names)];
                    table.add(&object(&digest, &record, &names), line.trim_end(), cells)?;
                }
                Err(error) => {
                    print_error("error", &error);
                    end = ExitStatus::Error;
                }
            }
        }
        after = next;
        if after.is_none() {
            return table.finish().and(Ok(end));
        }
    }
}

fn joined(names: &[ModuleName]) -> String {
    names.iter().map(ModuleName::as_str).collect::<Vec<_>>().join(" ")
}

fn remove(module: &ModuleKey, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    let api = session.api(ApiPart::Runs)?;
    let owners = FormerOwners::of(module, session)?;
    let removal = remote::RemoveModule { module: module.clone() };
    let ModuleRemoval { digest, module_removed: gone } = match api.call(&removal) {
        Err(ApiError::Refused(problem))
            if problem.code == "no_such_module" && session.remote.is_none() =>
        {
            return Err(guest::no_module(module, &session.node.modules()?));
        }
        removed => removed?,
    };
    drop(api);
    owners.remove_settings(&digest, session)?;
    let line = if gone {
        format!("removed {digest}")
    } else {
        format!("removed the name {module} of {digest}")
    };
    print_one(json, &json!({ "digest": digest, "module_removed": gone }), &line)
}

fn prune(order: &PruneBuilds, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    let pruned = session.api(ApiPart::Runs)?.call(order)?;
    let removed = figures::counted(pruned.removed.len() as u64, "build");
    let line = format!("removed {removed}; {} of modules stay", figures::bytes(pruned.bytes_left));
    print_one(json, &serde_json::to_value(pruned)?, &line)
}

/// Reads a stored module.
fn stored(module: &OsStr, session: &Session) -> anyhow::Result<(Digest, Vec<u8>)> {
    let key: Result<ModuleKey, _> = module.to_string_lossy().parse();
    let key = key.with_context(|| format!("cannot export `{}`", Path::new(module).display()))?;
    if let Some(order) = session.remote.as_ref() {
        return remote::fetch(&order.api()?, key).map(|(found, wasm)| (found.digest, wasm));
    }
    // A module that came with an earlier program.
    if let ModuleKey::Digest(digest) = &key
        && let Some((wasm, _)) = session.proof_parts().module(digest)
    {
        return Ok((*digest, wasm));
    }
    let stored = session.node.modules()?;
    let digest = stored.find(&key).map_err(|error| guest::not_found(error, &stored))?;
    Ok((digest, stored.read(&digest)?))
}

/// Writes `wasm`, the module `digest` or its metered version, which comes from `module`, to `file`.
fn export(
    digest: &Digest,
    wasm: &[u8],
    module: &OsStr,
    file: &Path,
    json: bool,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    if file == Path::new("-") {
        print(wasm)?;
        return Ok(ExitStatus::Done);
    }
    let stored = session.node.modules()?;
    let key = module.to_str().and_then(|text| text.parse::<ModuleKey>().ok());
    let is_stored = key.is_some_and(|key| stored.find(&key).is_ok());
    let read = (!is_stored).then_some(Path::new(module));
    let new_files = NewFiles::new(session.made_files(), read, "name another file");
    new_files.replace_only("a binary module", is_export).write(file, wasm)?;
    let object = json!({ "digest": digest, "bytes": wasm.len(), "file": file.to_string_lossy() });
    print_one(json, &object, &format!("{digest}  {}", file.display()))
}

/// Recognises an earlier export, which may have been of another module.
fn is_export(there: &ExistingFile<'_>) -> bool {
    match format_of(&std::fs::read(there.path).unwrap_or_default()) {
        Ok(ModuleFormat::Binary) => true,
        Ok(ModuleFormat::Component) => there.is_made,
        _ => false,
    }
}

fn object(digest: &Digest, record: &ModuleRecord, names: &[ModuleName]) -> Value {
    let mut object = json!({ "digest": digest, "names": names });
    if let (Value::Object(object), Ok(Value::Object(record))) =
        (&mut object, serde_json::to_value(record))
    {
        object.extend(record.into_iter().filter(|(key, _)| key != "version"));
    }
    object
}
