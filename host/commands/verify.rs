//! `node verify`, `diff` and `doctor`.

mod inputs;
mod recheck;
mod video;
mod split;
mod response;
mod session;
mod folder;
mod sample;
mod diff;

use std::cell::Cell;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use compute_interface::terminal::progress_bar;
use serde_json::{Value, json};

pub use self::diff::diff;
pub use self::inputs::{GivenModel, inputs_of};
pub use self::recheck::read_proof;
pub use self::sample::SampleArgs;
pub use self::split::SplitCheck;
use super::engines::{Engines, ProofEngines, parse_engines, parse_proof_engines};
use super::job_inputs::{JobDefaults, JobInputArgs, PROGRAM};
use super::{ExitStatus, guest, matrix, print, print_error, print_one, proof};
use compute_agents::Journal;
use compute_base::quantity::counts;
use compute_batch::{Session, SliceConfig, Spool, files, warn_of_weak_confinement};
use compute_media::VideoProof;
use compute_remote::SampleSize;
use compute_sandbox::isolation::{Isolation, WorkerPool};
use compute_sandbox::{
    CodeTier, CompileEngine, Confinement, EngineKind, KernelFeature, MeterFor, MeteredModule,
};
use compute_slices::job::Workload;
use compute_slices::verify::{self, GuestReader, Matrix, NamedGuest, RunCount, Verdict, Verifier};
use compute_split::SplitProof;

/// Template of the progress bar.
const BAR: &str = "{bar:30} {pos}/{len} {elapsed}";

#[derive(Args)]
pub struct VerifyArgs {
    /// A slice (`-` is standard input); or a proof, followed by its slice, unless that is beside
    /// it; or the proof of a job of many parts, followed by its inputs; or a directory of proofs,
    /// followed by that of their slices; or a handler's response, followed by the request's body;
    /// or the directory of a session
    #[arg(required = true, value_name = "[PROOF] FILE")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    job: JobArgs,
    /// The script that `node run --python` ran for the proof, unless this node has kept it
    #[arg(long, value_name = "SCRIPT")]
    python: Option<PathBuf>,
    /// The model that `node infer` ran for the proof, instead of an --asset for each of its
    /// files
    #[arg(long, value_name = "MODEL")]
    model: Option<PathBuf>,
    /// The completion of a language model. It is verified in one forward pass over prompt and
    /// completion, which is faster than generating it again. For a directory of proofs, such as the
    /// turns of a conversation: the directory of their completions
    #[arg(long, value_name = "FILE", conflicts_with_all = ["engines", "python"])]
    answer: Option<PathBuf>,
    /// The engines: all, or some of cranelift, winch, pulley and wasmi, separated by commas; and
    /// for a proof also v8, that of Node.js [default: all for a slice; for a proof
    /// cranelift, or winch from 64 MiB of code on]
    #[arg(long, value_name = "ENGINES", value_parser = parse_proof_engines)]
    engines: Option<ProofEngines>,
    /// For the proof of a video: the number of randomly sampled segments to transcode again
    /// [default: all]
    #[arg(long = "segments", alias = "parts", value_name = "N")]
    #[arg(value_parser = counts::<u64>(1..=1_000_000))]
    parts: Option<u64>,
    /// For a directory of proofs, or the parts of a job: check a random sample, such as 5% or 10
    /// [default: all]
    #[arg(long, value_name = "SHARE")]
    sample: Option<SampleSize>,
    /// Number of runs of each guest on each engine, one after another
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = counts::<u32>(1..=1000))]
    runs: u32,
    /// Number of additional runs in parallel
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = counts::<u64>(1..=64))]
    jobs: u64,
    /// Print JSON instead
    #[arg(long)]
    json: bool,
}

impl VerifyArgs {
    fn own_engines(&self) -> Option<&[EngineKind]> {
        self.engines.as_ref().map(|given| given.own.as_slice())
    }
}

/// The guest to run on a slice, and its arguments.
#[derive(Args, Clone)]
struct JobArgs {
    /// A guest: the name or digest of a stored module, or a file (.wasm or .wat); several must all
    /// be the same workload [default: the workload that the file's name begins with, or the guest
    /// of the proof]
    #[arg(long = "module", value_name = "NAME|DIGEST|FILE")]
    modules: Vec<OsString>,
    #[command(flatten)]
    inputs: JobInputArgs,
}

#[derive(Args)]
pub struct DiffArgs {
    /// A slice
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    job: JobArgs,
    /// The two engines to compare; only one with --with or --keep
    #[arg(long, value_name = "ENGINES", default_value = "cranelift,wasmi")]
    #[arg(value_parser = parse_engines)]
    engines: Engines,
    /// Compare with the trace in this file instead of another engine
    #[arg(long, value_name = "TRACE", conflicts_with = "keep")]
    with: Option<PathBuf>,
    /// Write the trace of the run to this file, and compare nothing
    #[arg(long, value_name = "TRACE")]
    keep: Option<PathBuf>,
    /// Print JSON instead
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub struct DoctorArgs {
    /// The engines: all, or some of cranelift, winch, pulley and wasmi, separated by commas
    #[arg(long, value_name = "ENGINES", default_value = "all", value_parser = parse_engines)]
    engines: Engines,
    /// Print JSON instead
    #[arg(long)]
    json: bool,
}

pub const VERIFY_EXAMPLES: &str = "\
Examples:
  node verify lake.webp.proof lake.jpg
  node verify web/ photos/ --sample 5%
  node verify result/trips.csv.proof trips.csv --sample 5%
  node verify report/sales.csv.proof sales.csv --python report.py
  node verify response.txt --module handler.wasm
  node verify clip.webm.proof clip.mp4 --segments 5
  node verify PROOF.json data --module word-count --engines all
  node verify data --module old.wasm --module new.wasm
  node verify out/prompt.txt.proof prompt.txt --answer out/prompt.txt \
    --model HuggingFaceTB/SmolLM2-135M-Instruct

With a proof, --gas, --memory and the options of WASI programs default to those of its job. The
verdict is one of four: agree, disagree, not comparable (the proof is of another job than what is
given here) or unverifiable (it could not be run).

Exit codes: 0 all agree, 1 something disagrees, 2 not comparable, unverifiable, or an error.";

pub const DIFF_EXAMPLES: &str = "\
Examples:
  node diff data --module m.wasm
  node diff data --module m.wasm --engines cranelift,winch
  node diff data --module m.wasm --engines cranelift --keep trace.json
  node diff data --module m.wasm --engines pulley --with trace.json

Exit codes: 0 the runs are the same, 1 they differ, 2 an error.";

pub const DOCTOR_EXAMPLES: &str = "\
Examples:
  node doctor
  node doctor --json | jq -r .fingerprint

Two machines with the same fingerprint computed bit-identical results in all tests.
Exit codes: 0 all engines agree, 1 some do not.";

pub fn verify(args: &VerifyArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let checker = ProofChecker::open(args, session)?;
    let found = match args.paths.as_slice() {
        [proof, inputs @ ..] if SplitProof::CONTAINER.is_at(proof) => {
            split::check(&checker, proof, inputs, args.sample)?
        }
        [_, _, _, ..] => bail!("only the proof of a job of many parts can have several inputs"),
        [directory] if let Some(journal) = Journal::of(directory) => {
            session::check(&checker, &journal, directory)?
        }
        [proofs, inputs @ ..] if proofs.is_dir() => {
            let (files, _) = files::expand_with_others(std::slice::from_ref(proofs), &["proof"])?;
            return folder::verify(&checker, &files, inputs.first().unwrap_or(proofs));
        }
        _ if args.sample.is_some() => {
            bail!(
                "--sample needs a directory of proofs, or a job of many parts; for a video, use \
                --segments"
            )
        }
        [file] if VideoProof::is_at(file) => {
            bail!("`{}` is the proof of a video; name the source video after it", file.display())
        }
        [response, body @ ..] if let Some(saved) = response::read(response) => {
            response::check(&checker, &saved, body.first())?
        }
        [proof, file] => checker.check(proof, file)?,
        [file, ..] => match proof::input_beside(file) {
            Some(slice) => checker.check(file, &slice)?,
            None if matches!(proof::read(file), Ok(Ok(it)) if it.job().input.bytes == 0) => {
                checker.check(file, &Spool::default().empty()?)?
            }
            None => return all_agree(&checker, file),
        },
        [] => bail!("a slice is expected"),
    };
    print_one(args.json, &found.object, &found.line)?;
    Ok(found.status)
}

/// Runs the jobs of proofs of any kind again.
struct ProofChecker<'a> {
    args: &'a VerifyArgs,
    session: &'a Session,
    config: SliceConfig,
    reader: GuestReader,
    verifier: Verifier,
    model: Option<GivenModel<'a>>,
    /// The next proof often names the same guest.
    last_guest: Cell<Option<MeteredModule>>,
}

impl<'a> ProofChecker<'a> {
    fn open(args: &'a VerifyArgs, session: &'a Session) -> anyhow::Result<Self> {
        Ok(Self {
            args,
            session,
            config: session.node.config()?,
            reader: guest::caching_reader(session)?,
            verifier: guest::verifier(session).on_all_cores(),
            model: args.model.as_deref().map(GivenModel::new),
            last_guest: Cell::default(),
        })
    }

    fn check(&self, proof: &Path, file: &Path) -> anyhow::Result<ShownVerdict> {
        match VideoProof::is_at(proof) {
            true => video::check(self, proof, file),
            false => recheck::recheck(self, proof, file),
        }
    }
}

/// A verdict on a proof, for programs and for people.
struct ShownVerdict {
    status: ExitStatus,
    object: Value,
    line: String,
}

const fn status_of(verdict: &Verdict) -> ExitStatus {
    match verdict {
        Verdict::Agree => ExitStatus::Done,
        Verdict::Disagree(_) => ExitStatus::No,
        Verdict::NotComparable(_) | Verdict::Unverifiable(_) => ExitStatus::Error,
    }
}

fn all_agree(checker: &ProofChecker, file: &Path) -> anyhow::Result<ExitStatus> {
    let ProofChecker { args, config, reader, verifier, .. } = checker;
    if args.model.is_some() || args.answer.is_some() {
        bail!("--model and --answer need two files: name the proof, and then its slice");
    }
    if args.python.is_some() {
        bail!("--python needs a proof; name it before the slice");
    }
    if args.engines.as_ref().is_some_and(|given| given.v8) {
        bail!("the engine `v8` only checks proofs; name a proof before the slice");
    }
    let guests = guests(&args.job, file, reader)?;
    let mut spool = Spool::default();
    let inputs = args.job.inputs.resolve(file, config, JobDefaults::of(config), &mut spool)?;
    let engines = args.own_engines().unwrap_or(&EngineKind::ALL);
    let jobs = args.jobs as usize;
    let waves = if jobs > 1 { 2 } else { 1 };
    let runs = guests.len() * engines.len() * waves;
    let bar = progress_bar(runs as u64, BAR);
    let progress = || bar.inc(1);
    let found = Matrix::of(
        verifier,
        &guests,
        engines,
        &inputs,
        RunCount { runs: args.runs, jobs },
        &progress,
    );
    bar.finish_and_clear();
    if args.json {
        print(format!("{:#}\n", matrix::json(&found, engines)).as_bytes())?;
    } else {
        print(matrix::text(&found, engines).as_bytes())?;
        print_refusals(&found);
        let engines = engines.iter().map(|engine| engine.name()).collect::<Vec<_>>().join(", ");
        let verdict = if found.agrees() { "agree" } else { "disagree" };
        print(
            format!("{verdict}: {} runs and {jobs} at once on {engines}\n", args.runs).as_bytes(),
        )?;
    }
    Ok(end_of(&found))
}

fn end_of(matrix: &Matrix) -> ExitStatus {
    match () {
        () if !matrix.disagreements.is_empty() => ExitStatus::No,
        () if !matrix.failures.is_empty() => ExitStatus::Error,
        () => ExitStatus::Done,
    }
}

fn print_refusals(matrix: &Matrix) {
    matrix.failures.iter().for_each(|failure| print_error("error", failure));
    matrix.disagreements.iter().for_each(|disagreement| print_error("differs", disagreement));
}

fn guests(job: &JobArgs, file: &Path, reader: &GuestReader) -> anyhow::Result<Vec<NamedGuest>> {
    if !job.modules.is_empty() {
        return job.modules.iter().map(|module| given(module, reader)).collect();
    }
    let workload = Workload::of_file(file).with_context(|| {
        let name = file.display();
        match proof::read(file) {
            Ok(Ok(_)) => format!("`{name}` is a proof; name its slice after it"),
            _ => format!("cannot tell the workload of `{name}` from its name; give a --module"),
        }
    })?;
    let module = reader.workload(MeterFor::Runs, &workload)?;
    Ok(vec![NamedGuest::new(workload.name(), module)])
}

fn given(module: &OsString, reader: &GuestReader) -> anyhow::Result<NamedGuest> {
    let name = Path::new(module).file_name().unwrap_or(module).to_string_lossy();
    Ok(NamedGuest::new(name, guest::meter(reader, MeterFor::Runs, module)?))
}

pub fn doctor(args: &DoctorArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let engines = &args.engines.0;
    let bar = progress_bar(14 * engines.len() as u64, BAR);
    let diagnosis = verify::doctor(&Verifier::new(PROGRAM, None), engines, &|| bar.inc(1));
    bar.finish_and_clear();
    let reader = guest::reader(session)?;
    let compiler = reader.compiler();
    compiler.probe()?;
    let missing = compiler.confinement().map(Confinement::missing).unwrap_or_default();
    let settings = CompileEngine::new(CodeTier::Optimised)?.settings_digest();
    let has_namespaces = WorkerPool::new(PROGRAM, settings, Isolation::Run).probe()?;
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
        });
        print(format!("{object:#}\n").as_bytes())?;
    } else {
        for found in &diagnosis.matrices {
            let came_to = found.cells.first().map_or_else(String::new, matrix::cell);
            let verdict = if found.agrees() { "agree" } else { "disagree" };
            print(format!("{:24} {verdict:8} {came_to}\n", found.guests.concat()).as_bytes())?;
            print_refusals(found);
        }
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
    }
    warn_of_weak_confinement(&guests_lack);
    Ok(diagnosis.matrices.iter().map(end_of).max().unwrap_or(ExitStatus::Done))
}
