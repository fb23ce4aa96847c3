//! `node proof check`: explains a proof to a buyer, and compares files with it.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use indicatif::{HumanBytes, HumanCount};
use serde_json::{Value, json};

use super::any::{AnyProof, NotValid};
use super::outputs::{Fit, compare, digest_at};
use super::{describe_owner, known_args};
use crate::{ExitStatus, print, printable};
use compute_base::key::KeyOwner;
use compute_base::program;
use compute_base::time::timestamp;
use compute_batch::{Session, files};
use compute_media::VideoProof;
use compute_proof::SliceProof;
use compute_slices::job::built_in;
use compute_slices::routes::slices::media::media_type;
use compute_slices::verify::Verdict;
use compute_split::SplitProof;

/// Digits of a digest that distinguish it for people.
const SHORT: usize = 16;

/// Bytes by which an image or an audio file is recognised.
const HEAD_BYTES: u64 = 16;

#[derive(Args)]
pub struct CheckArgs {
    /// A proof in binary or JSON format, a certificate, or the proof of a video or a split job
    #[arg(value_name = "PROOF")]
    proof: PathBuf,
    /// The input file to compare with the proof
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// An output file to compare with the proof; repeat it for several
    #[arg(long = "output", value_name = "FILE")]
    outputs: Vec<PathBuf>,
    /// Print one JSON object instead
    #[arg(long)]
    json: bool,
}

pub const CHECK_EXAMPLES: &str = "\
Examples:
  node proof check lake.webp.proof --output lake.webp
  node proof check lake.webp.proof --input lake.jpg --output lake.webp

Exit codes: 0 signed, and the files match; 1 not signed, or a file does not match; 2 an error, or
only a run can tell.";

/// A file of the buyer, compared with the proof.
struct OwnFile<'a> {
    path: &'a Path,
    /// The role of the file in the run: `read` or `wrote`.
    did: &'static str,
    fit: Fit,
}

pub fn check(args: &CheckArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let name = args.proof.display();
    let content =
        AnyProof::read(&args.proof).with_context(|| format!("cannot read proof `{name}`"))?;
    let content = match content {
        Ok(content) => content,
        Err(NotValid { code, why }) => {
            let said = if args.json {
                json!({ "valid": false, "code": code, "message": why }).to_string()
            } else {
                printable(&format!("`{name}` proves nothing: {why}."))
            };
            print(format!("{said}\n").as_bytes())?;
            return Ok(ExitStatus::No);
        }
    };
    let (proof, files) = (content.proof(), own_files(args, &content)?);
    let (owners, others) = (session.keyring().owners()?, content.other_signers());
    let owner = owners.of(&proof.signer());
    let said = if args.json {
        let mut said = json!({
            "valid": true,
            "signer": proof.signer(),
            "owner": describe_owner(&owner),
            "outcome": proof.outcome().code().0,
            "input": fit_of(&files, "read"),
            "output": fit_of(&files, "wrote"),
        });
        if !others.is_empty() {
            said["other_signers"] = json!(others);
        }
        said.to_string() + "\n"
    } else {
        // The user asks about the named files, so their lines come first.
        let mut lines: Vec<String> = files.iter().map(told).collect();
        lines.push(signature(proof, &owner));
        lines.extend(others.iter().map(|key| {
            format!("Some of its jobs are signed by {}: {key}.", describe_owner(&owners.of(key)))
        }));
        let input = args.input.as_deref().map_or("INPUT".into(), Path::to_string_lossy);
        let program = program::name();
        let needs = if let AnyProof::Video(video) = &content {
            lines.push(conversion(video));
            ", with the new video beside its proof"
        } else if let AnyProof::Split(split) = &content {
            lines.push(steps(split));
            ", with the files beside its proof"
        } else {
            let known_args = known_args(proof, session);
            lines.push(run(proof, known_args.as_deref()));
            match (known_args, proof.job().assets.is_empty()) {
                (Some(_), true) => "",
                (Some(_), false) => ", with the assets of the run",
                (None, true) => ", with the arguments of the run",
                (None, false) => ", with the arguments and assets of the run",
            }
        };
        lines.push(format!(
            "To verify the claim, run it again: {program} verify {name} \
            {input}{needs}"
        ));
        lines.iter().map(|line| printable(line) + "\n").collect()
    };
    print(said.as_bytes())?;
    let end = |own: &OwnFile<'_>| match own.fit {
        Fit::Yes => ExitStatus::Done,
        Fit::No => ExitStatus::No,
        Fit::Unknown => ExitStatus::Error,
    };
    let another = files.iter().find(|own| end(own) == ExitStatus::No);
    Ok(another.map_or_else(|| files.iter().map(end).max().unwrap_or(ExitStatus::Done), end))
}

/// Compares the files that the user names with the proof: the outputs, then the input.
fn own_files<'a>(args: &'a CheckArgs, content: &AnyProof) -> anyhow::Result<Vec<OwnFile<'a>>> {
    let fit = |path: &Path, matches: anyhow::Result<bool>| {
        let fit = matches.map(|matches| if matches { Fit::Yes } else { Fit::No });
        fit.with_context(|| format!("cannot compare `{}` with the proof", path.display()))
    };
    let fits = match content {
        AnyProof::Job(file) => compare(file.proof(), &args.proof, &args.outputs)?,
        AnyProof::Video(video) => {
            let fits = args.outputs.iter().map(|path| fit(path, video.has_output(path)));
            fits.collect::<anyhow::Result<_>>()?
        }
        AnyProof::Split(split) => {
            let agrees = |path| Ok(split.check_result(path)? == Verdict::Agree);
            args.outputs.iter().map(|path| fit(path, agrees(path))).collect::<Result<_, _>>()?
        }
    };
    let outputs = args.outputs.iter().zip(fits);
    let mut files: Vec<OwnFile<'_>> =
        outputs.map(|(path, fit)| OwnFile { path, did: "wrote", fit }).collect();
    if let Some(path) = &args.input {
        let matches = match content {
            AnyProof::Job(file) => Ok(digest_at(path)? == file.proof().job().input.blake3),
            AnyProof::Video(video) => video.has_source(path),
            AnyProof::Split(split) => has_read(split, &args.proof, path),
        };
        files.push(OwnFile { path, did: "read", fit: fit(path, matches)? });
    }
    Ok(files)
}

/// Returns whether the parts cover `input`, and their outputs are what was reduced.
fn has_read(split: &SplitProof, proof_file: &Path, input: &Path) -> anyhow::Result<bool> {
    let files = files::expand_or_all(&[input.to_owned()], files::SLICES)?;
    let is_linked = || split.check_joined(&split.joined_beside(proof_file));
    Ok(split.check_inputs(files)?.is_ok()
        && (split.reduce.is_none() || is_linked()? == Verdict::Agree))
}

/// Returns whether all files that the program `did` fit; null if there are none, or nobody knows.
fn fit_of(files: &[OwnFile<'_>], did: &str) -> Value {
    let fits: Vec<Fit> = files.iter().filter(|own| own.did == did).map(|own| own.fit).collect();
    match () {
        () if fits.contains(&Fit::No) => false.into(),
        () if fits.is_empty() || fits.contains(&Fit::Unknown) => Value::Null,
        () => true.into(),
    }
}

fn signature(proof: &SliceProof, owner: &KeyOwner) -> String {
    let signer = proof.signer();
    match owner {
        KeyOwner::Unknown => format!(
            "The proof is signed by {signer}, a key that you have not trusted yet. If you know \
            whose it is: node key trust add NAME {signer}"
        ),
        owner => format!("The proof is signed by {}: {signer}.", describe_owner(owner)),
    }
}

/// Describes what the module read and wrote.
fn run(proof: &SliceProof, args: Option<&[u8]>) -> String {
    let job = proof.job();
    let module = match built_in(&job.module) {
        Some(module) => format!("The program `{}`", module.name),
        None if job.workload == "module" => {
            format!("The module {:.SHORT$}…", job.module.to_string())
        }
        None => format!("The workload `{}`", job.workload),
    };
    let with = match args.map(String::from_utf8_lossy) {
        Some(args) if !args.is_empty() => format!(", given `{}`,", args.replace('\0', "` and `")),
        _ => String::new(),
    };
    let (read, wrote) = (HumanBytes(job.input.bytes), HumanBytes(proof.output().bytes));
    let started = timestamp(proof.observed().started_unix_ms);
    let gas = HumanCount(proof.claim().gas());
    let end = match proof.outcome().is_done() {
        true => format!("wrote {wrote}"),
        false => format!("failed: {}", proof.outcome()),
    };
    format!("{module}{with} read {read} and {end}, with {gas} gas, on {started}.")
}

/// Describes the conversion of a video.
fn conversion(video: &VideoProof) -> String {
    let (to, jobs) = (&video.to, video.proofs().count());
    let read = HumanBytes(video.split.job().input.bytes);
    let gas = HumanCount(video.proofs().map(|job| job.claim().gas()).fold(0, u64::saturating_add));
    let started = timestamp(video.split.observed().started_unix_ms);
    format!("{jobs} jobs converted a video of {read} to `{to}`, with {gas} gas, on {started}.")
}

/// Describes a job of many parts.
pub fn steps(split: &SplitProof) -> String {
    let read = split.parts.iter().map(|part| part.job().input.bytes).fold(0, u64::saturating_add);
    let (parts, read, gas) = (split.parts.len(), HumanBytes(read), HumanCount(split.gas()));
    let how = if split.reduce.is_some() { "reduced" } else { "joined" };
    format!("{parts} parts with {read} were mapped and {how}, with {gas} gas.")
}

fn told(own: &OwnFile<'_>) -> String {
    let OwnFile { path, did, fit } = own;
    let (path, kind) = (path.display(), kind_of(path));
    match fit {
        Fit::Yes => format!("`{path}` is the {kind} that the program {did}."),
        Fit::No => format!("`{path}` is NOT the {kind} that the program {did}."),
        Fit::Unknown => format!(
            "`{path}` is NOT shown to be what the program wrote: it wrote several files together, \
            and the others are missing, or one of them is another one. A run tells them apart: \
            open the page that `{} proof page` writes.",
            program::name()
        ),
    }
}

/// Returns the noun for a file: `image`, `video`, `audio` or `file`.
fn kind_of(path: &Path) -> &'static str {
    let mut head = Vec::new();
    let read = File::open(path).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head));
    match read.ok().and_then(|_| media_type(&head)) {
        Some(media) if media.starts_with("image/") => "image",
        Some(media) if media.starts_with("video/") => "video",
        Some(_) => "audio",
        None => "file",
    }
}
