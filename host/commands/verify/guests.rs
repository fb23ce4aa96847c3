//! `node verify GUEST... SLICE`: each guest on each engine.

use std::ffi::OsString;
use std::path::Path;

use anyhow::{Context as _, ensure};
use indicatif::ProgressBar;

use super::beside::{contradiction, hint_at_proof, is_output};
use super::show::print_verdict_text;
use super::{BAR, VerifyArgs};
use crate::proof_args::{JobArgs, ProofArgs};
use crate::{ExitStatus, guest, matrix, print_error};
use compute_base::text::printable;
use compute_compare::{
    ComparedGuest, ComparedInput, Comparison, ComparisonReport, ComparisonRules, Matrix,
    ReportOptions, RunClass, RunCount,
};
use compute_files::Spool;
use compute_files::inputs::InputFile;
use compute_interface::color;
use compute_interface::terminal::progress_bar;
use compute_jobs::job::Workload;
use compute_layout::Verdict;
use compute_remote::Session;
use compute_rerun::{GuestReader, JobInputs, NamedGuest, Verifier};
use compute_sandbox::EngineKind;
use compute_sandbox::examine::{Choice, Choices};
use compute_verifier::HeldFiles;

pub fn compare(
    args: &VerifyArgs,
    HeldFiles { proof: slice, outputs, .. }: &HeldFiles,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let (name, ProofArgs { job, model, python, key, directories, .. }) =
        (&args.paths[0], &args.proof);
    let hint = hint_at_proof(name);
    for (option, is_given) in [
        ("--model", model.is_some()),
        ("--answer", args.answer.is_some()),
        ("--python", python.is_some()),
        ("--dir", !directories.is_empty()),
        ("--key", key.is_some()),
        ("--output", !outputs.is_empty()),
        ("--sample", args.sample.is_some()),
        ("--step", args.step.is_some()),
        ("the engine `v8`", args.engines.as_ref().is_some_and(|given| given.v8)),
    ] {
        let name = name.display();
        let remedy = hint.as_deref().unwrap_or("name the proof first");
        ensure!(!is_given, "{option} needs a proof, and `{name}` is none; {remedy}");
    }
    slice.metadata().with_context(|| format!("cannot open slice `{}`", name.display()))?;
    if let Some(hint) = hint {
        match contradiction(name, args, session) {
            Ok(Some(why)) => return refuse(&why, args),
            Ok(None) => {}
            Err(error) if is_output(name) => return Err(error),
            Err(error) => print_error("warning", &format_args!("{error:#}")),
        }
        let has_guest = !job.modules.is_empty() || Workload::of_file(name).is_some();
        ensure!(has_guest, "`{}` is no proof; {hint}", name.display());
        print_error("note", &hint);
    }
    let guests = guests(job, name, &guest::caching_reader(session)?)?;
    let verifier = &guest::verifier(session).on_all_cores();
    let inputs = crate::step::job_inputs(
        &job.invoking(args.proof.job_inputs()),
        slice,
        session,
        &mut Spool::default(),
    )?;
    let engines = args.engines.as_ref().map_or(&EngineKind::ALL[..], |given| &given.own);
    let jobs = args.jobs as usize;
    let waves = if jobs > 1 { 2 } else { 1 };
    let runs = guests.len() * engines.len() * waves;
    let bar = progress_bar(runs as u64, BAR);
    let progress = || bar.inc(1);
    let mut found = Matrix::of(
        verifier,
        &guests,
        engines,
        &inputs,
        RunCount { runs: args.runs, jobs },
        &progress,
    );
    let mut warnings = Vec::new();
    if found.agrees() {
        let time = args.proof.job_inputs().world.time_unix_ms;
        let mut report = vary_world(verifier, &guests, engines[0], &inputs, name, time);
        let input = report.inputs.remove(0);
        match input.verdict {
            Verdict::Disagree(why) => found.disagreements.push(why),
            // The matrix has judged the results themselves.
            _ if input.class != RunClass::Stopped => {}
            Verdict::Unverifiable(why) if guests.len() > 1 => found.failures.push(why),
            // The engines agree on that stop.
            Verdict::Unverifiable(why) => warnings.push(why),
            _ => {}
        }
        warnings.extend(report.dependences.into_iter().map(|dependence| dependence.warning));
    }
    bar.finish_and_clear();
    for warning in &warnings {
        print_error("warning", warning);
    }
    if args.json {
        let mut object = matrix::json(&found, engines);
        object["warnings"] = warnings.into();
        print_verdict_text(&format!("{object:#}\n"))?;
    } else {
        print_verdict_text(&matrix::text(&found, engines))?;
        print_refusals(&found);
        if found.agrees() {
            let why =
                format!("`{}` is no proof, so only the engines were compared", name.display());
            print_error("not checked", &why);
        }
        if guests.len() > 1 {
            print_error(
                "not checked",
                &"other inputs; `node compare` takes many, and explains each difference",
            );
        }
        let engines = engines.iter().map(|engine| engine.name()).collect::<Vec<_>>().join(", ");
        let verdict = color::verdict(match end_of(&found) {
            ExitStatus::Done => "agree",
            ExitStatus::No => "disagree",
            _ => "unverifiable",
        });
        print_verdict_text(&format!(
            "{verdict}: {} runs and {jobs} at once on {engines}\n",
            args.runs
        ))?;
    }
    Ok(end_of(&found))
}

fn refuse(why: &str, args: &VerifyArgs) -> anyhow::Result<ExitStatus> {
    print_verdict_text(&if args.json {
        let disagreements = vec![why.to_owned()];
        let unrun = Matrix { guests: vec![], cells: vec![], disagreements, failures: vec![] };
        format!("{:#}\n", matrix::json(&unrun, &[]))
    } else {
        format!("{}: {}\n", color::verdict("disagree"), printable(why))
    })?;
    Ok(ExitStatus::No)
}

/// Compares the guests with other seeds and times, also those of files.
fn vary_world(
    verifier: &Verifier,
    guests: &[NamedGuest],
    engine: EngineKind,
    inputs: &JobInputs,
    name: &Path,
    chosen_time_ms: Option<u64>,
) -> ComparisonReport {
    let compared = |guest: &NamedGuest| ComparedGuest {
        guest: guest.clone(),
        settings: inputs.settings.clone(),
        is_script: false,
        sees_file_names: false,
        timeout_ms: inputs.timeout_ms,
        engine,
        options: Vec::new(),
    };
    let file = InputFile::named(name);
    let allowed = Choices::ALL - Choices::of(&[Choice::Seed, Choice::Time, Choice::Metadata]);
    let comparison = Comparison {
        verifier,
        expected: None,
        guests: guests.iter().map(compared).collect(),
        inputs: vec![ComparedInput {
            result_name: file.below.clone(),
            file,
            slice: inputs.slice.clone(),
        }],
        rules: ComparisonRules { chosen_time_ms, allowed, ..ComparisonRules::default() },
        threads: 1,
        bar: ProgressBar::hidden(),
    };
    comparison.report(&ReportOptions { engines: Some(vec![engine]), ..ReportOptions::default() })
}

pub fn end_of(matrix: &Matrix) -> ExitStatus {
    match () {
        () if !matrix.disagreements.is_empty() => ExitStatus::No,
        () if !matrix.failures.is_empty() => ExitStatus::Error,
        () => ExitStatus::Done,
    }
}

pub fn print_refusals(matrix: &Matrix) {
    matrix.failures.iter().for_each(|failure| print_error("error", failure));
    matrix.disagreements.iter().for_each(|disagreement| print_error("differs", disagreement));
}

pub fn guests(job: &JobArgs, file: &Path, reader: &GuestReader) -> anyhow::Result<Vec<NamedGuest>> {
    let modules = &job.modules;
    let given = |module: &OsString| {
        // A pattern such as `*/guest.wasm` has one file name for all guests.
        let name = Path::new(module).file_name();
        let namesakes = modules.iter().filter(|it| Path::new(it).file_name() == name).count();
        let name = name.filter(|_| namesakes == 1 || !job.has_guests_as_paths).unwrap_or(module);
        let admitted = job.call.admit(module, reader)?;
        if let Some(function) = &job.call.invoke {
            guest::check_has_functions(admitted.wasm(), &name.to_string_lossy(), function)?;
        }
        Ok(NamedGuest::of_module(name.to_string_lossy(), admitted.module))
    };
    if !modules.is_empty() {
        return modules.iter().map(given).collect();
    }
    ensure!(job.call.driver.is_none(), "--driver needs a library; name it by --module");
    let workload = Workload::of_file(file).with_context(|| {
        format!("cannot tell the workload of `{}` from its name; give a --module", file.display())
    })?;
    Ok(vec![reader.guest_of_workload(&workload)?])
}
