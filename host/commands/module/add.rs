//! `node module add`, `upload` and `check`: the way of a file through the linker and the gate.

use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use serde_json::json;

use super::{history, this_user};
use crate::driver::{DriverArgs, LibraryRefusal};
use crate::waiting::{while_compiling, while_showing};
use crate::{ExitStatus, guest, print, print_error, print_one, report};
use compute_base::binary::Binary;
use compute_interface::client::{ApiError, ReceivedProblem};
use compute_jobs::modules::ModuleName;
use compute_jobs::modules::commands::StoreModule;
use compute_remote::{ApiPart, Session, modules as remote, warn_of_weak_confinement};
use compute_sandbox::library::{NotLinked, linked_function};
use compute_sandbox::{GateReport, format_of};

pub fn add(
    file: &Path,
    name: Option<&ModuleName>,
    call: &DriverArgs,
    json: bool,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    match read_linked(file, call, session)? {
        Some(wasm) => add_read(file, wasm, name, json, session),
        None => Ok(ExitStatus::No),
    }
}

/// Reads a module, and links it if it is a library. Returns `None` after it has printed a refusal.
pub fn read_linked(
    file: &Path,
    call: &DriverArgs,
    session: &Session,
) -> anyhow::Result<Option<Vec<u8>>> {
    let bytes = guest::read(file)?;
    if !call.may_apply_to(&bytes) && call.invoke.is_none() {
        return Ok(Some(bytes));
    }
    let linked = call.link(file.as_os_str(), &bytes, &guest::reader(session)?);
    let module = match linked.map_err(anyhow::Error::downcast) {
        Ok(linked) => linked.unwrap_or(bytes),
        // The gate's report names the functions too, and also exists as JSON.
        Err(Ok(LibraryRefusal { reason: NotLinked::NeedsFunction(_), .. }))
            if call.driver.is_none() =>
        {
            bytes
        }
        Err(Ok(refusal)) => {
            print_error("error", &refusal);
            return Ok(None);
        }
        Err(Err(error)) => return Err(error),
    };
    ensure!(
        call.invoke.is_none() || call.invoke.as_deref() == linked_function(&module),
        "cannot store a function of `{}`: --invoke needs a plugin for Extism, or a --driver. A \
        component gets --invoke when it runs",
        file.display()
    );
    Ok(Some(module))
}

/// Stores the module that was read from `file`.
pub fn add_read(
    file: &Path,
    wasm: Vec<u8>,
    name: Option<&ModuleName>,
    json: bool,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    format_of(&wasm).with_context(|| format!("cannot use `{}`", file.display()))?;
    let added_by = this_user();
    let api = session.api(ApiPart::NewModules)?;
    let is_remote = session.remote.is_some();
    let added = while_compiling(wasm.len(), || match is_remote {
        true => api.runtime.block_on(remote::add(&api.client, wasm, name.cloned())).map(Ok),
        false => {
            Ok(api.call(&StoreModule { wasm: Binary(wasm), name: name.cloned(), added_by })?)
        }
    });
    let added = match added {
        Ok(Ok(added)) => added,
        Ok(Err(report)) => return refused(file, &report, json),
        Err(error) => return not_stored(file, error),
    };
    let digest = added.digest;
    warn_of_weak_confinement(&added.lacks);
    name.into_iter().for_each(|name| history::note_move(name, added.renamed));
    let shown = name.map_or_else(|| file.to_string_lossy().into_owned(), ToString::to_string);
    let object = json!({ "digest": digest, "name": name, "bytes": added.bytes, "new": added.new });
    print_one(json, &object, &format!("{digest}  {shown}"))
}

/// Reports the error of an upload. A refusal of the module has the exit code 1.
pub fn not_stored(file: &Path, error: anyhow::Error) -> anyhow::Result<ExitStatus> {
    match refusal(&error) {
        Some(problem) if problem.code == "not_a_module" => {
            bail!("cannot use `{}`: {}", file.display(), problem.detail)
        }
        Some(ReceivedProblem { code, detail, report })
            if code == "not_compilable" || report.is_some() =>
        {
            let why = format_args!("`{}` is refused [{code}]: {detail}", file.display());
            print_error("error", &why);
            Ok(ExitStatus::No)
        }
        _ => Err(error),
    }
}

/// Returns the refusal of the node, if that is the error.
pub fn refusal(error: &anyhow::Error) -> Option<&ReceivedProblem> {
    match error.downcast_ref() {
        Some(ApiError::Refused(problem)) => Some(problem),
        _ => None,
    }
}

/// Prints all reasons against the module, not only the first.
fn refused(file: &Path, report: &GateReport, json: bool) -> anyhow::Result<ExitStatus> {
    if json {
        print(format!("{}\n", report::json(file, report)).as_bytes())?;
    }
    report::print_refusals(file, report);
    Ok(ExitStatus::No)
}

pub fn check(
    file: &Path,
    call: &DriverArgs,
    json: bool,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let config = session.node.config()?;
    let reader = guest::reader(session)?;
    let Some(bytes) = read_linked(file, call, session)? else { return Ok(ExitStatus::No) };
    let report = while_showing("checking", || reader.report(&bytes));
    let report =
        report.map_err(|error| anyhow::anyhow!("cannot use `{}`: {error}", file.display()))?;
    let shown = if json {
        format!("{:#}\n", report::json(file, &report))
    } else {
        report::text(file, &report, &config.gate)
    };
    print(shown.as_bytes())?;
    Ok(if report.refusals.is_empty() { ExitStatus::Done } else { ExitStatus::No })
}
