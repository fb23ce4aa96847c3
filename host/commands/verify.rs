//! `node verify`, `diff` and `doctor`.

mod beside;
mod programs;
mod show;
mod many;
mod proofs;
mod guests;
mod sample;
mod diff;
mod doctor;

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;

pub use self::diff::diff;
pub use self::doctor::{DOCTOR_EXAMPLES, DoctorArgs, doctor};
pub use self::sample::SampleArgs;
pub use self::show::print_verdict_text;
use super::ExitStatus;
use super::engines::{Engines, parse_engines, parse_proof_engines};
use super::proof_args::{JobArgs, ProofArgs};
use compute_base::digest::Digest;
use compute_base::program;
use compute_base::quantity::counts;
use compute_files::Spool;
use compute_remote::{SampleSize, Session};
use compute_verifier::{PathKind, ProofEngines, contains_proof, may_be_pack};

/// Template of the progress bar.
const BAR: &str = "{bar:30} {pos}/{len} {elapsed}";

const EXTRACT_NEEDS_PACK: &str = "--extract needs exactly one pack or page";

#[derive(Args, Default)]
#[command(override_usage = usage())]
pub struct VerifyArgs {
    /// The claims that a statement charges for.
    #[arg(skip)]
    billed: Option<HashSet<Digest>>,
    /// The files and directories to check; `-` is standard input. Inputs that are beside their
    /// proof may be omitted. The module or script of a proof may come first
    #[arg(required = true, value_name = "[PROOF] FILE")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    proof: ProofArgs,
    /// The completion of a language model. It is verified in one forward pass over prompt and
    /// completion, which is faster than generating it again. For a directory of proofs, such as the
    /// turns of a conversation: the directory of their completions
    #[arg(long, value_name = "FILE", conflicts_with_all = ["engines", "python"])]
    answer: Option<PathBuf>,
    /// The engines: all, or some of cranelift, winch, pulley and wasmi, separated by commas; and
    /// for a proof also v8, that of Node.js [default: all for a slice; for a proof the
    /// compiler whose code this node has]
    #[arg(long, value_name = "ENGINES", value_parser = parse_proof_engines)]
    engines: Option<ProofEngines>,
    /// The number of randomly sampled segments of each video that run again [default: all]
    #[arg(long, value_name = "N", value_parser = counts::<u64>(1..=1_000_000))]
    segments: Option<u64>,
    /// Run only a random sample of the proofs, parts, segments or steps again, such as 5% or 10
    /// [default: all]
    #[arg(long, value_name = "SHARE")]
    sample: Option<SampleSize>,
    /// Check only the results that are there [default: each file of INPUT_DIR needs a successful
    /// result with its output, and all must be of the same job]
    #[arg(long, conflicts_with = "require_all")]
    partial: bool,
    /// Apply that default also to a single proof or input, and fail if no input is named
    #[arg(long)]
    require_all: bool,
    /// Run only this step of a session again; the others are compared with their proofs
    #[arg(long, value_name = "N", value_parser = counts::<usize>(1..=u32::MAX as u64))]
    #[arg(conflicts_with_all = ["sample", "segments", "answer"])]
    step: Option<usize>,
    /// If the pack agrees, write its confirmed files to this directory. Replaces no other file
    #[arg(long, value_name = "DIR", conflicts_with_all = ["sample", "segments", "step"])]
    extract: Option<PathBuf>,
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

impl VerifyArgs {
    /// Returns whether the results must be a complete delivery for `inputs`.
    fn needs_all(&self, inputs: &Path) -> bool {
        self.require_all || inputs.is_dir() && !self.partial
    }
}

fn usage() -> String {
    let forms = [
        "<PACK|PAGE> [INPUT]...",
        "<PROOF> [INPUT]...",
        "<PROOF_DIR|PACK...> [INPUT_DIR]",
        "<HTTP_RESPONSE> [REQUEST_BODY]",
        "<SESSION_DIR>",
        "[GUEST]... <SLICE>",
    ];
    forms.map(|form| format!("{} verify [OPTIONS] {form}", program::name())).join("\n       ")
}

pub const VERIFY_EXAMPLES: &str = "\
Examples:
  node verify sales.csv.proof.zip --key studio --extract sales
  node verify lake.webp.proof lake.jpg
  node verify web/ photos/ --sample 5%
  node verify inbox/ orders/ --partial
  node verify result/trips.csv.proof trips.csv --sample 5%
  node verify report/sales.csv.proof sales.csv --python report.py
  node verify work --step 3
  node verify response.txt --module handler.wasm
  node verify clip.webm.proof clip.mp4 --sample 5
  node verify PROOF.json data --module word-count --engines all
  node verify guest.wasm out/data.txt.proof data.txt
  node verify dist/transcode-*.wasm data
  node verify out/prompt.txt.proof prompt.txt --answer out/prompt.txt \
    --model HuggingFaceTB/SmolLM2-135M-Instruct

With a proof, --gas, --memory and the options of WASI programs default to those of its job. The
verdict is one of four: agree, disagree, not comparable (the proof is of another job than what is
given here) or unverifiable (it could not be run). Standard error lists each part as confirmed,
refuted or not checked.

With a slice and no proof, each guest runs on each engine. To compare guests on many inputs, or a
new guest with earlier results, use `node compare`.

Exit codes: 0 all agree, 1 something disagrees, 2 not comparable, unverifiable, or an error.";

pub const DIFF_EXAMPLES: &str = "\
Examples:
  node diff data --module m.wasm
  node diff data --module m.wasm --engines cranelift,winch
  node diff data --module m.wasm --engines cranelift --keep trace.json
  node diff data --module m.wasm --engines pulley --with trace.json

Exit codes: 0 the runs are the same, 1 they differ, 2 an error.";

pub fn verify(mut args: VerifyArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    args.take_programs(session)?;
    let args = &args;
    let mut spool = Spool::default();
    let files = args.proof.held_files(&args.paths, session, &mut spool)?;
    let kind = PathKind::of(&files.proof);
    ensure!(
        kind != PathKind::Other
            || files.inputs.iter().any(|it| may_be_pack(it))
            || !contains_proof(&files.proof)?,
        "`{}` is no slice: it has a pack or a proof that was archived again or damaged; extract \
        it and verify its contents, or get the original file",
        args.paths[0].display()
    );
    let is_packed = matches!(kind, PathKind::Pack | PathKind::Page);
    ensure!(is_packed || args.extract.is_none(), EXTRACT_NEEDS_PACK);
    match kind {
        PathKind::Other if files.inputs.is_empty() && !args.require_all => {
            guests::compare(args, &files, session)
        }
        _ => proofs::verify(args, files, None, session),
    }
}
