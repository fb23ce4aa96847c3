//! `node module record` and `node module calls`.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;
use serde_json::json;

use crate::{ExitStatus, print_error, print_one};
use compute_base::digest::Digest;
use compute_base::quantity::counts;
use compute_base::time::timestamp;
use compute_files::NewFiles;
use compute_files::output_directory::make_output_directory;
use compute_interface::client::BlockingClient;
use compute_interface::figures;
use compute_interface::table::Heading::{Number, Text};
use compute_interface::table::ListWriter;
use compute_jobs::modules::ModuleName;
use compute_proof::Blob;
use compute_remote::{ApiPart, Session, modules as remote};
use compute_tasks::recordings::{
    CALLS_DEFAULT, CALLS_MAX, CallSummary, ShowRecording, StartRecording, StopRecording,
};

#[derive(Args)]
pub struct RecordArgs {
    /// One of your names; an admin may also give NAME@TOKEN
    name: ModuleName,
    /// Keep so many calls that have succeeded, and so many that have failed
    #[arg(long, value_name = "N", default_value_t = CALLS_DEFAULT)]
    #[arg(value_parser = counts::<usize>(1..=CALLS_MAX as u64))]
    last: usize,
    /// End the recording, and remove its calls
    #[arg(long, conflicts_with = "last")]
    stop: bool,
}

#[derive(Args)]
pub struct CallsArgs {
    /// A name that is recorded
    name: ModuleName,
    /// Save the input of each call in this directory, as seeds for `compare --search`
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

pub fn record(args: RecordArgs, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    let (RecordArgs { name, last, stop }, api) = (args, session.api(ApiPart::Runs)?);
    let recording = match stop {
        true => api.call(&StopRecording { name: name.clone() })?,
        false => api.call(&StartRecording { name: name.clone(), last })?,
    };
    let count = recording.calls.len() as u64;
    let calls = figures::counted(count, "call");
    let line = match stop {
        true => format!("ended the recording of {name}, and removed {calls}"),
        false => {
            let (bytes, left_out) = (figures::bytes(recording.bytes), note_on(recording.left_out));
            format!(
                "recording the last {last} calls of {name}; {calls} in {bytes} so far{left_out}"
            )
        }
    };
    print_one(json, &json!({ "name": name, "last": recording.last, "calls": count }), &line)
}

/// Returns the end of a line about a recording that has left out so many calls.
pub fn note_on(left_out: u64) -> String {
    match left_out {
        0 => String::new(),
        count => format!("; too large to be recorded: {}", figures::counted(count, "call")),
    }
}

pub fn calls(args: CallsArgs, json: bool, session: &Session) -> anyhow::Result<ExitStatus> {
    let (CallsArgs { name, out }, api) = (args, session.api(ApiPart::Runs)?);
    let mut calls = api.call(&ShowRecording { name: name.clone() })?.calls;
    if let Some(out) = out {
        ensure!(!calls.is_empty(), "`{name}` has no recorded calls yet; nothing is saved");
        calls = save(&api, &name, calls, &out, session)?;
    }
    let mut table =
        ListWriter::new(json, &[Text("call"), Text("time"), Text("outcome"), Number("size")]);
    for call in calls {
        let (name, time) = (call.name(), timestamp(call.unix_ms));
        let line = format!("{name}  {time}  {}  {}", call.outcome, call.input_bytes);
        let mut object = serde_json::to_value(&call)?;
        object["name"] = json!(name);
        table.add(
            &object,
            &line,
            vec![name, time, call.outcome, figures::bytes(call.input_bytes)],
        )?;
    }
    table.finish()
}

/// Saves each input as a private file, and returns the calls that have one. The oldest come first,
/// because new calls evict them meanwhile.
fn save(
    api: &BlockingClient,
    name: &ModuleName,
    calls: Vec<CallSummary>,
    out: &Path,
    session: &Session,
) -> anyhow::Result<Vec<CallSummary>> {
    make_output_directory(out)?;
    let files = NewFiles::new(session.made_files(), [], "name another directory").private_if(true);
    let (mut tried, mut saved) = (HashSet::new(), HashSet::new());
    for call in calls.iter().rev().filter(|call| tried.insert(call.input)) {
        let blob = Blob { blake3: call.input, bytes: call.input_bytes };
        let input = match blob.bytes {
            0 => Some(Vec::new()),
            _ => api.runtime.block_on(remote::recorded_input(&api.client, name, blob))?,
        };
        let Some(input) = input else { continue };
        ensure!(Digest::of(&input) == call.input, "the input of {} is damaged", call.name());
        files.write(&out.join(call.name()), &input)?;
        saved.insert(call.input);
    }
    ensure!(!saved.is_empty(), "the recording has lost these calls meanwhile; repeat the command");
    if saved.len() < tried.len() {
        let inputs = figures::counted((tried.len() - saved.len()) as u64, "input");
        print_error("note", &format_args!("newer calls have displaced {inputs} meanwhile"));
    }
    Ok(calls.into_iter().filter(|call| saved.contains(&call.input)).collect())
}
