//! `node doctor`: checks the data directory, the engines and their confinement.

use anyhow::{Context as _, ensure};
use clap::Args;
use serde_json::{Value, json};

use super::BAR;
use super::guests::{end_of, print_refusals};
use crate::engines::{Engines, parse_engines};
use crate::{ExitStatus, guest, matrix, print, print_error};
use compute_agents::{Runtimes, StoredRuntime};
use compute_base::digest::Digest;
use compute_base::private_file::judged_as_owner_of;
use compute_interface::figures::counted;
use compute_interface::table::Heading::{Number, Status, Text};
use compute_interface::table::ListWriter;
use compute_interface::terminal::progress_bar;
use compute_jobs::modules::{ModuleKey, ModulesError, StoredModules};
use compute_remote::{Session, warn_of_weak_confinement};
use compute_rerun::{GuestReader, Verifier};
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::{CodeTier, CompileEngine, Confinement, KernelFeature, THIS_PROGRAM};

#[derive(Args)]
pub struct DoctorArgs {
    /// The engines: all, or some of cranelift, winch, pulley and wasmi, separated by commas
    #[arg(long, value_name = "ENGINES", default_value = "all", value_parser = parse_engines)]
    engines: Engines,
    /// Print JSON instead
    #[arg(long)]
    json: bool,
}

pub const DOCTOR_EXAMPLES: &str = "\
Examples:
  node doctor
  node doctor --json | jq -r .fingerprint

Two machines with the same fingerprint computed bit-identical results in all tests.
Exit codes: 0 all checks pass, 1 engines disagree or a check fails, 2 an error.";

/// Result of the checks of a data directory.
struct DataDirReport {
    /// The objects that were checked, in words.
    checked: String,
    problems: Vec<String>,
}

pub fn doctor(args: &DoctorArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let reader = guest::reader(session)?;
    let DataDirReport { checked, problems } =
        judged_as_owner_of(&session.state, || check_data_dir(&reader, session))?;
    let engines = &args.engines.0;
    let bar = progress_bar(14 * engines.len() as u64, BAR);
    let diagnosis =
        compute_compare::doctor(&Verifier::new(THIS_PROGRAM, None), engines, &|| bar.inc(1));
    bar.finish_and_clear();
    let compiler = reader.compiler();
    compiler.probe()?;
    let missing = compiler.confinement().map(Confinement::missing).unwrap_or_default();
    let settings = CompileEngine::new(CodeTier::Optimised)?.settings_digest();
    let has_namespaces = WorkerPool::new(THIS_PROGRAM, settings, Isolation::Run).probe()?;
    // Guests run behind the same mechanisms, and in namespaces.
    let mut guests_lack = missing.clone();
    guests_lack.extend((!has_namespaces).then_some("namespaces"));
    if args.json {
        let matrices: Vec<Value> =
            diagnosis.matrices.iter().map(|found| matrix::json(found, engines)).collect();
        let object = json!({
            "fingerprint": diagnosis.fingerprint,
            "agree": diagnosis.agrees(),
            "battery": matrices,
            "compiler_lacks": missing,
            "guests_lack": guests_lack,
            "kernel_lacks": KernelFeature::missing(),
            "problems": problems,
        });
        print(format!("{object:#}\n").as_bytes())?;
    } else {
        let mut table = ListWriter::new(
            false,
            &[Text("guest"), Status("verdict"), Text("result"), Number("gas"), Number("time")],
        );
        for found in &diagnosis.matrices {
            let came_to = found.cells.first().map_or_else(String::new, matrix::cell);
            let verdict = if found.agrees() { "agree" } else { "disagree" };
            let line = format!("{:24} {verdict:8} {came_to}", found.guests.concat());
            let mut cells = vec![found.guests.concat(), verdict.to_owned()];
            cells.extend(found.cells.first().and_then(matrix::figures).into_iter().flatten());
            table.add(&Value::Null, &line, cells)?;
            print_refusals(found);
        }
        table.finish()?;
        for (what, lacks) in [("compiler", &missing), ("guests", &guests_lack)] {
            let confined = match lacks.as_slice() {
                [] => "confined".to_owned(),
                lacks => format!("without {}", lacks.join(" and ")),
            };
            print(format!("{what:24} {confined}\n").as_bytes())?;
        }
        for KernelFeature { name, since, effect, .. } in KernelFeature::missing() {
            let line = format!("{:24} without {name} (Linux {since}): {effect}\n", "kernel");
            print(line.as_bytes())?;
        }
        print(format!("fingerprint {}\n", diagnosis.fingerprint).as_bytes())?;
        print_error("checked", &checked);
    }
    warn_of_weak_confinement(&guests_lack);
    problems.iter().for_each(|problem| print_error("problem", problem));
    let end = if problems.is_empty() { ExitStatus::Done } else { ExitStatus::No };
    Ok(diagnosis.matrices.iter().map(end_of).fold(end, Ord::max))
}

fn check_data_dir(reader: &GuestReader, session: &Session) -> anyhow::Result<DataDirReport> {
    let mut problems = session.node.check_config()?;
    let modules = reader.stored().list()?;
    for module in &modules {
        let checked = check_module(&module.digest, reader);
        problems.extend(checked.with_context(|| format!("module `{}`", module.label())).err());
    }
    let store = Runtimes::in_state(&session.state);
    let runtimes = store.list().context("cannot read the records in `state/runtimes`")?;
    for (name, runtime) in &runtimes {
        let checked = check_runtime(runtime, &store, reader.stored());
        problems.extend(checked.with_context(|| format!("runtime `{name}`")).err());
    }
    let modules = counted(modules.len() as u64, "stored module");
    let runtimes = counted(runtimes.len() as u64, "runtime");
    Ok(DataDirReport {
        checked: format!("the config, {modules} and {runtimes}"),
        problems: problems.iter().map(|problem| format!("{problem:#}")).collect(),
    })
}

/// Checks that a module has the bytes of its digest, and passes the gate of the current config.
fn check_module(digest: &Digest, reader: &GuestReader) -> anyhow::Result<()> {
    let report = reader.report(&reader.stored().read(digest)?)?;
    ensure!(report.refusals.is_empty(), ModulesError::NoLongerAdmitted(Box::new(report)));
    Ok(())
}

fn check_runtime(
    runtime: &StoredRuntime,
    store: &Runtimes,
    modules: &StoredModules,
) -> anyhow::Result<()> {
    ensure!(
        modules.find(&ModuleKey::Digest(runtime.module)).is_ok(),
        "its module `{}` is not stored; add the module again, or remove the runtime",
        runtime.module
    );
    store.root_of(runtime).map(drop)
}
