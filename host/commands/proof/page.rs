//! `node proof page`: writes one file with which a buyer checks a proof in a browser.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use indicatif::HumanBytes;

use super::any::{AnyProof, ProofFile};
use super::known_args;
use super::outputs::{Fit, OutputTree, compare, digest_at};
use crate::{ExitStatus, guest, print, print_error, printable};
use compute_base::digest::Digest;
use compute_batch::{NewFiles, Session, files};
use compute_media::VideoProof;
use compute_proof::{Blob, Job, SliceProof};
use compute_sandbox::MeterFor;
use compute_slices::verify::{PACKED_BYTES_MAX, Packed, PackedFile, page};

/// Prefix of the hash of the page's script, which differs between versions.
const SCRIPT: &str = "'sha256-";

#[derive(Args)]
pub struct PageArgs {
    /// A proof to embed in the page with all its files; or the path of an empty page for any proof
    #[arg(default_value = "verify.html", value_name = "PROOF|PAGE")]
    file: PathBuf,
    /// The page to write; `-` for standard output [default: beside the proof]
    #[arg(value_name = "PAGE")]
    page: Option<PathBuf>,
    /// The input file of the run [default: the one beside the proof, if it is there]
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// An output file of the run; repeat it for several [default: those beside the proof]
    #[arg(long = "output", value_name = "FILE")]
    outputs: Vec<PathBuf>,
    /// An argument of the program [default: as this node has run it]
    #[arg(long = "arg", value_name = "TEXT", allow_hyphen_values = true)]
    args: Vec<String>,
    /// An asset of the run, such as its model; repeat it for several
    #[arg(long = "asset", value_name = "FILE")]
    assets: Vec<PathBuf>,
    /// The program, if it is not stored here: a file (.wasm or .wat)
    #[arg(long, value_name = "FILE")]
    module: Option<PathBuf>,
}

pub const PAGE_EXAMPLES: &str = "\
Examples:
  node proof page lake.webp.proof --input lake.jpg
  node proof page answer.proof mail.html --input photo.jpg --asset model.onnx
  node proof page verify.html

With a proof, the page embeds all that a buyer needs: the proof, the files, the arguments and the
program. It runs the program again in the browser, offline. Without a proof, the buyer drops the
files on it.";

pub fn write(args: &PageArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let found = AnyProof::read(&args.file);
    let is_named = args.page.is_some()
        || args.input.is_some()
        || args.file.extension() == Some("proof".as_ref())
        || VideoProof::is_at(&args.file)
        || matches!(found, Ok(Ok(_)));
    if !is_named {
        return put(&args.file, page(), &[], session);
    }
    let proof = found.map_err(anyhow::Error::from);
    let proof = proof.and_then(|proof| proof.map_err(|fault| anyhow!(fault.why)));
    let packed =
        match proof.with_context(|| format!("cannot read proof `{}`", args.file.display()))? {
            AnyProof::Job(proof) => pack(args, &proof, session)?,
            AnyProof::Video(video) => pack_video(args, &video, session)?,
            AnyProof::Split(_) => bail!("no page checks a job of many parts; use `node verify`"),
        };
    let bytes: u64 = packed.files.iter().map(|file| file.bytes.len() as u64).sum();
    if bytes > PACKED_BYTES_MAX {
        bail!(
            "the files have {}, and a page can have {}; send them beside an empty page, which \
            `node proof page verify.html` writes",
            HumanBytes(bytes),
            HumanBytes(PACKED_BYTES_MAX)
        );
    }
    let beside = || PathBuf::from(format!("{}.html", stem_of(&args.file).display()));
    let read = [&args.file].into_iter().chain(&args.input).chain(&args.outputs).chain(&args.assets);
    let read: Vec<&Path> = read.map(PathBuf::as_path).collect();
    put(&args.page.clone().unwrap_or_else(beside), &packed.page(), &read, session)
}

/// Returns the path of a proof without its ending.
fn stem_of(proof: &Path) -> PathBuf {
    match proof.extension() {
        Some(end) if end == "proof" || end == "json" => proof.with_extension(""),
        _ => proof.to_owned(),
    }
}

/// Writes the page in the place of an earlier one, but of no other file.
fn put(path: &Path, page: &str, read: &[&Path], session: &Session) -> anyhow::Result<ExitStatus> {
    if path == Path::new("-") {
        print(page.as_bytes())?;
        return Ok(ExitStatus::Done);
    }
    let beginning = page.split(SCRIPT).next().unwrap_or_default().to_owned();
    let is_page = move |there: &Path, _: &Digest| {
        let there = fs::read(there);
        there.is_ok_and(|there| there.is_empty() || there.starts_with(beginning.as_bytes()))
    };
    NewFiles::new(session.made_files(), read.iter().copied(), "name another file for the page")
        .or_replace(is_page)
        .write(path, page.as_bytes())?;
    print(printable(&format!("{}: open it in a browser", path.display())).as_bytes())?;
    print(b"\n")?;
    Ok(ExitStatus::Done)
}

/// Collects what a buyer needs. Says what is missing, because the page then checks less.
fn pack(args: &PageArgs, proof: &ProofFile, session: &Session) -> anyhow::Result<Packed<'static>> {
    let claimed = proof.proof();
    let job = claimed.job();
    let stem = stem_of(&args.file);
    let name = stem.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let given = args.args.join("\0").into_bytes();
    let run_args = if given.is_empty() { known_args(claimed, session) } else { Some(given) };
    let run_args = run_args.filter(|args| Digest::of(args) == job.args);
    let environment = session.proof_parts().text_of_anyone(&job.world.environment);

    let bytes = proof.to_bytes().into();
    let mut packed = Packed {
        title: name.clone(),
        files: vec![PackedFile { name: format!("{name}.proof"), bytes, is_gzip: false }],
        ..Packed::default()
    };
    let mut missing = Vec::new();
    for path in outputs(args, claimed)? {
        packed.files.push(file(&path)?);
    }
    match &args.input {
        Some(input) if digest_at(input)? != job.input.blake3 => bail!(
            "`{}` is not the file that the program has read, which has {} bytes",
            input.display(),
            job.input.bytes
        ),
        input => match input.clone().or_else(|| beside(&args.file, job.input)) {
            Some(input) => packed.files.push(file(&input)?),
            None if job.input.bytes == 0 => {}
            None => missing.push("the file that the program has read (`--input FILE`)"),
        },
    }
    for asset in &args.assets {
        if !job.assets.contains(&digest_at(asset)?) {
            bail!("`{}` is no asset of this run", asset.display());
        }
        packed.files.push(file(asset)?);
    }
    if packed.lacks_assets(job) {
        missing.push("the assets of the run (`--asset FILE` for each)");
    }
    match module(args, job, session)? {
        Some(module) => packed.files.extend(module),
        None => missing.push("the program (`--module FILE`)"),
    }
    match run_args {
        Some(run_args) => packed.args = run_args,
        None => missing.push("the arguments of the program (`--arg TEXT`)"),
    }
    packed.environment = environment.unwrap_or_default();
    if Digest::of(&packed.environment) != job.world.environment {
        missing.push("the environment of the program, which the buyer must type");
    }
    missing.into_iter().for_each(note_missing);
    Ok(packed)
}

/// Collects the proof of a video, both videos, and the modules of all jobs.
fn pack_video(
    args: &PageArgs,
    video: &VideoProof,
    session: &Session,
) -> anyhow::Result<Packed<'static>> {
    ensure!(
        args.assets.is_empty() && args.module.is_none(),
        "the jobs of a video have no assets, and run built-in modules; omit --asset and --module"
    );
    ensure!(
        args.args.is_empty() || args.args == [&*video.to],
        "the proof is of another conversion: `{}`",
        printable(&video.to)
    );
    let stem = stem_of(&args.file);
    let title = stem.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut files = vec![file(&args.file)?];
    let output = Some(stem).filter(|stem| args.outputs.is_empty() && *stem != args.file);
    for path in args.outputs.iter().chain(&output.filter(|path| path.is_file())) {
        ensure!(video.has_output(path)?, "`{}` is not the video of this proof", path.display());
        files.push(file(path)?);
    }
    match args.input.clone().or_else(|| beside(&args.file, video.split.job().input)) {
        Some(path) => {
            let name = path.display();
            ensure!(video.has_source(&path)?, "`{name}` is not the source video of this proof");
            // The source and the new video often have the same name.
            let source = file(&path)?;
            files.push(PackedFile { name: format!("source-{}", source.name), ..source });
        }
        None => note_missing("the source video (`--input FILE`)"),
    }
    let (stored, parts) = (session.node.modules()?, session.proof_parts());
    let digests: BTreeSet<Digest> = video.proofs().map(|proof| proof.job().module).collect();
    for digest in digests {
        match PackedFile::find_module(&digest, &stored, &parts) {
            Some(module) => files.push(PackedFile { name: format!("{digest}.wasm"), ..module }),
            None => note_missing(&format!("the module {digest} (`node module add`)")),
        }
    }
    Ok(Packed { title, files, ..Packed::default() })
}

fn note_missing(part: &str) {
    print_error("note", &format_args!("the page cannot run the program again: it lacks {part}"));
}

/// Returns the files that the program has written: the given ones, or those beside the proof.
fn outputs(args: &PageArgs, claimed: &SliceProof) -> anyhow::Result<Vec<PathBuf>> {
    if args.outputs.is_empty() {
        let several = || {
            let tree = OutputTree::beside(&args.file, &args.file, claimed)?;
            Some(tree.files().map(Path::to_owned).collect())
        };
        let one = beside(&args.file, claimed.output());
        return Ok(one.map(|one| vec![one]).or_else(several).unwrap_or_default());
    }
    let fits = compare(claimed, &args.file, &args.outputs)?;
    let mut compared = args.outputs.iter().zip(fits);
    if let Some((other, _)) = compared.find(|(_, fit)| *fit != Fit::Yes) {
        bail!("`{}` is not what the program has written", other.display());
    }
    Ok(args.outputs.clone())
}

/// Returns the file in the directory of the proof that has this digest.
pub fn beside(proof: &Path, blob: Blob) -> Option<PathBuf> {
    let directory = proof.parent().filter(|parent| *parent != Path::new(""));
    let entries = fs::read_dir(directory.unwrap_or(Path::new("."))).ok()?.flatten();
    let is_as_long = |entry: &fs::DirEntry| {
        let found = entry.metadata();
        blob.bytes > 0 && found.is_ok_and(|found| found.is_file() && found.len() == blob.bytes)
    };
    let mut paths = entries.filter(is_as_long).map(|entry| entry.path());
    paths.find(|path| digest_at(path).is_ok_and(|digest| digest == blob.blake3))
}

fn file(path: &Path) -> anyhow::Result<PackedFile<'static>> {
    let bytes = files::read_up_to(path, PACKED_BYTES_MAX)
        .with_context(|| format!("cannot take `{}` into the page", path.display()))?;
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(PackedFile { name, bytes: bytes.into(), is_gzip: false })
}

/// Returns the program of a run, or `None` if it is nowhere. Pages have the reference workloads.
fn module(
    args: &PageArgs,
    job: &Job,
    session: &Session,
) -> anyhow::Result<Option<Option<PackedFile<'static>>>> {
    if job.workload != "module" {
        return Ok(Some(None));
    }
    let Some(module) = &args.module else {
        let (stored, parts) = (session.node.modules()?, session.proof_parts());
        return Ok(PackedFile::find_module(&job.module, &stored, &parts).map(Some));
    };
    let reader = guest::reader(session)?;
    let read = guest::meter(&reader, MeterFor::Runs, module.as_os_str())?.admitted;
    if read.digest() != job.module {
        bail!("`{}` is not the program of this proof, {}", module.display(), job.module);
    }
    Ok(Some(Some(PackedFile::of_module(read.wasm()))))
}
