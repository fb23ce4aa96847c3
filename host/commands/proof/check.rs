//! `node proof check`: explains a proof to a buyer, and compares files with it.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use clap::Args;
use indicatif::{HumanBytes, HumanCount};
use serde_json::json;

use super::read::{ReadResult, SignedResult, read_each, report};
use crate::verdict::worst;
use crate::{ExitStatus, print, print_error, print_one, printable};
use compute_base::key::KeyOwner;
use compute_base::program;
use compute_base::time::timestamp;
use compute_files::Spool;
use compute_files::inputs::InputFilter;
use compute_media::VideoProof;
use compute_proof::{SliceProof, likely_args};
use compute_remote::Session;
use compute_split::SplitProof;
use compute_tasks::routes::slices::media::media_type;
use compute_verifier::{
    AnyProof, CheckDepth, Evidence, EvidenceKind, HeldFiles, NotValid, PartRole, PartStatus,
    Signers, StepSummary, describe_owner, describe_run,
};

/// Bytes by which an image or an audio file is recognised.
const HEAD_BYTES: u64 = 16;

#[derive(Args)]
pub struct CheckArgs {
    /// A proof of any kind, a certificate, a pack, a page, a session, or a directory of them
    #[arg(value_name = "PROOF")]
    proof: PathBuf,
    /// The input file to compare with the proof; for many proofs, the directory of their inputs
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    #[command(flatten)]
    filter: InputFilter,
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
    /// Whether it is that file, or the reason why this check cannot tell.
    fit: Result<bool, String>,
}

pub fn check(args: &CheckArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let mut spool = Spool::default();
    let (inputs, outputs) = (spool.files(args.input.as_slice())?, spool.files(&args.outputs)?);
    let held =
        HeldFiles { proof: args.proof.clone(), inputs, filter: args.filter.clone(), outputs };
    ensure!(
        args.input.is_some() || !args.filter.needs_inputs(),
        "--hidden and --exclude need --input"
    );
    let signers = Signers::new(session, None)?;
    let input = held.inputs.first().map(|input| (input.as_path(), &args.filter));
    read_each(&args.proof, input, session, |ReadResult { name, is_one_of_many, signed }| {
        ensure!(!is_one_of_many || args.outputs.is_empty(), "--output needs one proof; name it");
        match signed {
            Ok(Ok(signed)) if is_one_of_many => {
                if !args.json {
                    print(format!("{}:\n", printable(name)).as_bytes())?;
                }
                explain(args, name, &signed, &[], &signers, session)
            }
            Ok(Ok(signed)) => {
                let files = own_files(args, held.clone(), &signed, &signers)?;
                explain(args, name, &signed, &files, &signers, session)
            }
            Ok(Err(NotValid { code, why })) => {
                let object = json!({ "file": name, "valid": false, "code": code, "message": why });
                print_one(args.json, &object, &format!("`{name}` proves nothing: {why}."))?;
                Ok(ExitStatus::No)
            }
            Err(error) => {
                print_error("error", &format_args!("cannot read proof `{name}`: {error}"));
                Ok(ExitStatus::Error)
            }
        }
    })
}

fn explain(
    args: &CheckArgs,
    name: &str,
    SignedResult { content, checked, objection }: &SignedResult,
    files: &[OwnFile],
    signers: &Signers,
    session: &Session,
) -> anyhow::Result<ExitStatus> {
    let (proof, evidence) = (content.proof(), &checked.evidence);
    let (owners, others) = (&signers.owners, &evidence.signers[1..]);
    let owner = owners.of(&proof.signer());
    let said = if args.json {
        let mut said = json!({
            "file": name,
            "valid": true,
            "signer": proof.signer(),
            "owner": describe_owner(&owner),
            "outcome": proof.outcome().code().0,
            "input": all_fit(files.iter().filter(|own| own.did == "read")),
            "output": all_fit(files.iter().filter(|own| own.did == "wrote")),
        });
        if checked.report.has(PartRole::Output, PartStatus::Refuted) {
            said["output"] = json!(false);
        }
        if let Some(verdict) = objection {
            said["message"] = json!(verdict.why());
        }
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
        let has_files = checked.unpacked.is_some() || evidence.files.proof.is_dir();
        let needs = if has_files {
            let steps = StepSummary::all(evidence, checked.parts).into_iter();
            let named =
                |line: String| checked.unpacked.map_or(line.clone(), |it| it.with_names(&line));
            lines.extend(steps.map(|step| named(step.line)));
            ""
        } else if let AnyProof::Video(video) = &content {
            lines.push(conversion(video));
            ", with the new video beside its proof"
        } else if let AnyProof::Split(split) = &content {
            lines.push(steps(split));
            ", with the files beside its proof"
        } else {
            let kept = session.proof_parts().text_of_anyone(&proof.job().args);
            let known_args = kept.or_else(|| likely_args(proof.job()));
            lines.push(describe_run(proof, None, known_args.as_deref()));
            match (known_args, proof.job().assets.is_empty()) {
                (Some(_), true) => "",
                (Some(_), false) => ", with the assets of the run",
                (None, true) => ", with the arguments of the run",
                (None, false) => ", with the arguments and assets of the run",
            }
        };
        let paths = match has_files {
            true => args.proof.display().to_string(),
            false => format!("{name} {input}{needs}"),
        };
        lines.push(format!("To verify the claim, run it again: {program} verify {paths}"));
        lines.iter().map(|line| printable(line) + "\n").collect()
    };
    print(said.as_bytes())?;
    let end = match all_fit(files.iter()) {
        Some(false) => ExitStatus::No,
        None if !files.is_empty() => ExitStatus::Error,
        _ => ExitStatus::Done,
    };
    Ok(worst(end, report(name, objection.as_ref())))
}

/// Compares the files that the user names with the proof: the outputs, then the input.
fn own_files<'a>(
    args: &'a CheckArgs,
    mut held: HeldFiles,
    SignedResult { content, checked, .. }: &SignedResult,
    signers: &Signers,
) -> anyhow::Result<Vec<OwnFile<'a>>> {
    if held.inputs.is_empty() && held.outputs.is_empty() {
        return Ok(Vec::new());
    }
    held.proof.clone_from(&checked.evidence.files.proof);
    let evidence = match checked.evidence.kind {
        EvidenceKind::Session { .. } | EvidenceKind::Response => {
            Evidence::read(held, checked.parts)?
        }
        _ => Evidence::of(content, held)?,
    };
    let report = compute_verifier::check(&evidence, signers, CheckDepth::Files);
    let fit = |role, file: Option<&PathBuf>| {
        let parts = report.parts.iter().filter(|part| part.role == role);
        let parts = parts.filter(|part| file.is_none() || part.file.as_ref() == file);
        match parts.min_by_key(|part| part.status == PartStatus::Confirmed) {
            Some(part) if part.status == PartStatus::Unverifiable => Err(part.detail.clone()),
            part => Ok(part.is_some_and(|part| part.status == PartStatus::Confirmed)),
        }
    };
    let output = |(path, file): (&'a PathBuf, _)| OwnFile {
        path,
        did: "wrote",
        fit: fit(PartRole::Output, Some(file)),
    };
    let input = |path| OwnFile { path, did: "read", fit: fit(PartRole::Input, None) };
    let outputs = args.outputs.iter().zip(&evidence.files.outputs).map(output);
    Ok(outputs.chain(args.input.as_deref().map(input)).collect())
}

/// Returns whether all files fit; `None` if there are none, or nobody knows.
fn all_fit<'a>(files: impl Iterator<Item = &'a OwnFile<'a>>) -> Option<bool> {
    let fits: Vec<Option<bool>> = files.map(|own| own.fit.clone().ok()).collect();
    if fits.contains(&Some(false)) { Some(false) } else { fits.into_iter().min()? }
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
        Ok(true) => format!("`{path}` is the {kind} that the program {did}."),
        Ok(false) => format!("`{path}` is NOT the {kind} that the program {did}."),
        Err(why) => format!("`{path}` is NOT shown to be what the program {did}: {why}."),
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
