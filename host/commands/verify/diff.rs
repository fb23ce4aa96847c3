//! `node diff`: finds the first difference between two runs.

use std::path::Path;

use anyhow::{Context as _, bail};
use serde_json::json;

use super::DiffArgs;
use super::guests::guests;
use super::show::print_verdict_text;
use crate::{ExitStatus, guest, print};
use compute_base::node_files::read_up_to;
use compute_files::{NewFiles, Spool};
use compute_remote::Session;
use compute_rerun::{DiffSide, TraceFile};

/// Largest trace file.
const TRACE_BYTES_MAX: u64 = 1 << 30;

pub fn diff(args: &DiffArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let mut guests = guests(&args.job, &args.file, &guest::reader(session)?)?;
    let (Some(guest), true) = (guests.pop(), guests.is_empty()) else { bail!("give one --module") };
    let mut spool = Spool::default();
    let inputs = crate::step::job_inputs(
        &args.job.invoking(args.job.inputs.clone()),
        &args.file,
        session,
        &mut spool,
    )?;
    let verifier = guest::verifier(session);
    let sides: Vec<DiffSide> = args
        .engines
        .0
        .iter()
        .map(|engine| DiffSide { engine: *engine, module: guest.module.clone() })
        .collect();
    let kept = |file: &Path| -> anyhow::Result<TraceFile> {
        let json = read_up_to(file, TRACE_BYTES_MAX);
        json.map_err(anyhow::Error::from)
            .and_then(|json| Ok(TraceFile::from_json(&json)?))
            .with_context(|| format!("cannot use trace `{}`", file.display()))
    };
    let difference = match (sides.as_slice(), &args.keep, &args.with) {
        ([side], Some(file), _) => {
            let trace = compute_rerun::trace(&verifier, &guest, &inputs, side.engine)?;
            let assets = args.job.inputs.assets().map(|(_, path)| path);
            let read = assets.chain([&*args.file]);
            let new_files = NewFiles::new(session.made_files(), read, "name another file");
            let new_files = new_files.replace_only("a trace", |there| {
                let json = read_up_to(there.path, TRACE_BYTES_MAX);
                json.is_ok_and(|json| TraceFile::from_json(&json).is_ok())
            });
            new_files.write(file, trace.to_json().as_bytes())?;
            print(
                format!("{} checkpoints in {}\n", trace.checkpoints(), file.display()).as_bytes(),
            )?;
            return Ok(ExitStatus::Done);
        }
        ([side], None, Some(file)) => {
            let kept = kept(file)?;
            let new = compute_rerun::trace(&verifier, &guest, &inputs, side.engine)?;
            kept.diff(&new).with_context(|| format!("cannot compare with `{}`", file.display()))?
        }
        ([one, other], None, None) => compute_rerun::diff(&verifier, &inputs, [one, other])?,
        _ => bail!("give two --engines to compare, or one with --keep or --with"),
    };
    let shown = if args.json {
        difference_json(difference.as_ref())
    } else {
        difference_text(difference.as_ref())
    };
    print_verdict_text(&shown)?;
    Ok(if difference.is_some() { ExitStatus::No } else { ExitStatus::Done })
}

fn difference_text(difference: Option<&compute_rerun::Difference>) -> String {
    let Some(compute_rerun::Difference { gas, what, call, memory }) = difference else {
        return "the same\n".to_owned();
    };
    let mut text = format!(
        "the runs first differ between {} and {} gas, in {}\n",
        gas.start,
        gas.end,
        what.join(", ")
    );
    if let Some((range, count)) = memory {
        text +=
            &format!("memory     {count} bytes from {:#x} to {:#x}\n", range.start, range.end - 1);
    }
    if let Some(calls) = call {
        let shown = calls.each_ref().map(|call| match call {
            Some(call) => format!("{}{:?} -> {:?}", call.name, call.arguments, call.answer),
            None => "none".to_owned(),
        });
        text += &format!("host call  {}\n       or  {}\n", shown[0], shown[1]);
    }
    text
}

fn difference_json(difference: Option<&compute_rerun::Difference>) -> String {
    let object = difference.map(|compute_rerun::Difference { gas, what, call, memory }| {
        json!({
            "gas": [gas.start, gas.end],
            "what": what,
            "calls": call,
            "memory": memory.as_ref().map(|(range, count)| {
                json!({ "from": range.start, "to": range.end, "bytes": count })
            }),
        })
    });
    format!("{:#}\n", json!({ "same": object.is_none(), "difference": object }))
}
