//! `node module show` and `node module rollback`: a stored module, and the history of its name.

use std::path::Path;

use serde_json::json;

use super::{joined, object, this_user};
use crate::{ExitStatus, guest, print, print_error, print_one, report};
use compute_base::digest::Digest;
use compute_base::time::timestamp;
use compute_jobs::modules::commands::RollBackStoredName;
use compute_jobs::modules::{EarlierBuild, ModuleKey, ModuleName, NameMove};
use compute_remote::{ApiPart, Session, modules as remote};
use compute_sandbox::ComponentSummary;

pub fn show(module: &ModuleKey, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    let config = session.node.config()?;
    let reader = guest::reader(session)?;
    let (digest, record, names, earlier, wasm) = match session.remote.as_ref() {
        Some(order) => {
            let (found, wasm) = remote::fetch(&order.api()?, module.clone())?;
            (found.digest, found.record(), found.names, found.earlier, wasm)
        }
        None => {
            let stored = reader.stored();
            let digest = stored.find(module).map_err(|error| guest::not_found(error, stored))?;
            let record = stored.record(&digest)?;
            let names = stored.names_of(&digest)?;
            (digest, record, names, stored.earlier_builds(module, None)?, stored.read(&digest)?)
        }
    };
    if json {
        let mut object = object(&digest, &record, &names);
        report::add_summary(&mut object, &ComponentSummary::of(&wasm));
        if !earlier.is_empty() {
            object["earlier"] = json!(earlier);
        }
        return print_one(true, &object, "");
    }
    let added = timestamp(record.added_unix_ms);
    let report = reader.report(&wasm);
    let report = report.map_err(|error| anyhow::anyhow!("cannot check {digest}: {error}"))?;
    let adders = record.adders().map(String::as_str).collect::<Vec<_>>().join(", ");
    let mut text = format!("names      {}\nadded      {added}, by {adders}\n", joined(&names));
    text += &report::text(Path::new(&digest.to_string()), &report, &config.gate);
    for EarlierBuild { digest, added_unix_ms, replaced_unix_ms } in earlier {
        let [added, replaced] = [added_unix_ms, replaced_unix_ms].map(timestamp);
        text += &format!("earlier    {digest}  added {added}, replaced {replaced}\n");
    }
    print(text.as_bytes())?;
    Ok(ExitStatus::Done)
}

pub fn roll_back(
    name: ModuleName,
    digest: Option<Digest>,
    json: bool,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let api = session.api(ApiPart::Modules)?;
    let NameMove { digest, renamed } = match session.remote {
        Some(_) => api.call(&remote::RollBackName { name: name.clone(), digest })?,
        None => api.call(&RollBackStoredName { name: name.clone(), digest, by: this_user() })?,
    };
    note_move(&name, renamed);
    let object = json!({ "digest": digest, "name": name, "renamed": renamed });
    print_one(json, &object, &format!("{digest}  {name}"))
}

pub fn note_move(name: &ModuleName, renamed: Option<Digest>) {
    if let Some(before) = renamed {
        print_error(
            "note",
            &format_args!("`{name}` now names this module, and no longer {before}"),
        );
    }
}
