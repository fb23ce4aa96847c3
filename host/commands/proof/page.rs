//! `node proof page`: writes one file with which a buyer checks a proof in a browser.

use std::ffi::OsString;
use std::fs;
use std::io::Cursor;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use indicatif::HumanBytes;

use super::pack::{files_of, warn_of_sensitive_files};
use super::read::{ReadResult, read_each};
use crate::proof_args::{JobArgs, ProofArgs};
use crate::{ExitStatus, print, print_error, printable};
use compute_agents::Journal;
use compute_base::digest::Digest;
use compute_batch::job_inputs::JobInputArgs;
use compute_batch::{NewFiles, Session, Spool, files};
use compute_slices::export::{PACKED_BYTES_MAX, Packed, PackedFile, page};
use compute_slices::verdict::Verdict;
use compute_verifier::pack::{EntryContent, PackContents, PackEntry, PackOptions};
use compute_verifier::{
    AnyProof, Evidence, EvidenceKind, HeldFiles, JobParts, OpenedResult, PartRole, PathKind,
    Signers, stem_of,
};

/// Longest file of a runtime in the page of a session. A browser does not run it.
const RUNTIME_BYTES_MAX: u64 = 4 << 20;

/// Longest pack whose page fits into a mail of 25 MB. The page and the mail each add a third.
const MAILED_BYTES_MAX: u64 = 12 << 20;

#[derive(Args)]
pub struct PageArgs {
    /// A proof, a pack or a session to embed with all its files; or the path of an empty page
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
    args: Vec<OsString>,
    /// An asset of the run, such as its model; repeat it for several
    #[arg(long = "asset", value_name = "FILE")]
    assets: Vec<PathBuf>,
    /// The program, if it is not stored here: a file (.wasm or .wat)
    #[arg(long, value_name = "FILE")]
    module: Option<OsString>,
}

pub const PAGE_EXAMPLES: &str = "\
Examples:
  node proof page lake.webp.proof --input lake.jpg
  node proof page answer.proof mail.html --input photo.jpg --asset model.onnx
  node proof page sales.csv.proof.zip
  node proof page work
  node proof page verify.html

With a proof, the page embeds all that a buyer needs: the proof, the files, the arguments and the
program. It runs the program again in the browser, offline. Without a proof, the buyer drops the
files on it. The page of a session is a notebook, which only `node verify PAGE` runs again.";

pub fn write(args: &PageArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let kind = PathKind::of(&args.file);
    let is_result = !matches!(kind, PathKind::Page | PathKind::Other)
        || args.file.extension().is_some_and(|it| it == "zip");
    if args.page.is_none() && args.input.is_none() && !is_result {
        let remedy = "name another file for the page, or embed a result with \
            `node proof page PROOF --input FILE`";
        let new_files = NewFiles::new(session.made_files(), [], remedy);
        let new_files = new_files.replace_only("an empty page", |it| embeds_only(it.path, &[]));
        return put(&args.file, page(), &new_files);
    }
    read_each(&args.file, None, session, check_result)?;
    let mut read = [&args.assets[..], std::slice::from_ref(&args.file)].concat();
    let packed = collect(args, session, &mut read)?;
    let html = packed.page();
    let files = embedded_files(&html);
    let read = read.iter().chain(&args.input).chain(&args.outputs).map(PathBuf::as_path);
    let remedy = "name another file for the page; the input goes after --input";
    let new_files = NewFiles::new(session.made_files(), read, remedy);
    let new_files = new_files.replace_only("a page that this node has made", move |there| {
        let is_own_page = there.is_made && PathKind::of(there.path) == PathKind::Page;
        is_own_page || embeds_only(there.path, &files)
    });
    let is_archive = kind == PathKind::Pack && args.file.is_file();
    let name = if is_archive { args.file.with_extension("") } else { args.file.iter().collect() };
    // `.` has no name.
    let name = if name.file_name().is_some() { name } else { packed.title.into() };
    let beside = || PathBuf::from(format!("{}.html", stem_of(&name).display()));
    put(&args.page.clone().unwrap_or_else(beside), &html, &new_files)
}

/// Refuses a result that a browser cannot verify, or that has a false file.
fn check_result(read: ReadResult) -> anyhow::Result<ExitStatus> {
    let ReadResult { name, is_one_of_many, signed } = read;
    let remedy = "send a pack of it (`node proof pack`), which `node verify` checks";
    ensure!(!is_one_of_many, "a page has one proof, not a directory; name one, or {remedy}");
    let signed = signed.map_err(Into::into).and_then(|it| it.map_err(|it| anyhow!(it.why)));
    let signed = signed.with_context(|| format!("cannot read proof `{name}`"))?;
    match (&signed.checked.evidence.kind, &signed.objection) {
        (EvidenceKind::Response, _) => bail!("a browser cannot verify a response; {remedy}"),
        (_, Some(Verdict::Disagree(why) | Verdict::NotComparable(why))) => bail!("{why}"),
        _ => Ok(ExitStatus::Done),
    }
}

/// Returns whether `path` is a page of any version with no other files than these.
fn embeds_only(path: &Path, files: &[Digest]) -> bool {
    if PathKind::of(path) != PathKind::Page {
        // `mktemp` creates an empty file.
        return path.metadata().is_ok_and(|metadata| metadata.len() == 0);
    }
    let Ok(html) = fs::read_to_string(path) else { return false };
    embedded_files(&html).iter().all(|file| files.contains(file))
}

/// Returns a digest of each element that embeds a file.
fn embedded_files(html: &str) -> Vec<Digest> {
    let starts = html.split(" data-name=\"").skip(1);
    let elements = starts.filter_map(|rest| rest.split("</script>").next());
    elements.map(|element| Digest::of(element.as_bytes())).collect()
}

fn put(path: &Path, page: &str, new_files: &NewFiles) -> anyhow::Result<ExitStatus> {
    if path == Path::new("-") {
        print(page.as_bytes())?;
        return Ok(ExitStatus::Done);
    }
    new_files.write(path, page.as_bytes())?;
    print(printable(&format!("{}: open it in a browser", path.display())).as_bytes())?;
    print(b"\n")?;
    Ok(ExitStatus::Done)
}

/// Collects what a buyer needs. Says what is missing, because the page then checks less.
/// Adds the files that it finds to `read`.
fn collect(
    args: &PageArgs,
    session: &Session,
    read: &mut Vec<PathBuf>,
) -> anyhow::Result<Packed<'static>> {
    let inputs = JobInputArgs::default().with_args(args.args.clone());
    let job =
        JobArgs { modules: Vec::from_iter(args.module.clone()), inputs, ..JobArgs::default() };
    let parts = ProofArgs { job, ..ProofArgs::default() }.job_parts(session)?;
    let held = HeldFiles { proof: args.file.clone(), ..HeldFiles::default() };
    let OpenedResult { files: mut held, mut parts, unpacked, .. } =
        OpenedResult::open(held, parts)?;
    if Journal::of(&held.proof).is_some() {
        ensure!(
            args.input.is_none() && args.outputs.is_empty() && args.assets.is_empty(),
            "a session has all its files; remove --input, --output and --asset"
        );
        let contents = session_contents(held, &parts, session)?;
        read.extend(files_of(&contents).map(Path::to_owned));
        // A pack has neither the modes of its files, nor the rules of git.
        if unpacked.is_none() {
            warn_of_sensitive_files(&contents, "page", "`node proof pack --json`")?;
        }
        return embed_session(&contents);
    }
    let proof = AnyProof::read_signed(&held.proof)?;
    for path in &args.assets {
        let digest = files::open_asset("of the run", path)?.digest();
        let is_asset = proof.proofs().iter().any(|proof| proof.job().assets.contains(&digest));
        ensure!(is_asset, "`{}` is no asset of this run", path.display());
        parts.packed.insert(digest, path.clone());
    }
    let mut spool = Spool::default();
    for (named, files) in
        [(args.input.as_slice(), &mut held.inputs), (&args.outputs, &mut held.outputs)]
    {
        if !named.is_empty() {
            *files = spool.files(named)?;
        }
    }
    let stem = stem_of(&held.proof);
    let evidence = Evidence::read(held, &parts)?;
    // This node may have the variables that a pack has left out as secrets.
    let environment = proof.proofs()[0].job().world.environment;
    let with_environment = Some(unpacked.is_none() || parts.packed.contains_key(&environment));
    let options = PackOptions { is_complete: true, with_environment };
    let contents =
        PackContents::of_proof(&evidence, &Signers::new(session, None)?, &parts, options)?;
    read.extend(files_of(&contents).map(Path::to_owned));
    if !contents.manifest.omitted.is_empty() {
        note_missing("the pack omits the environment variables");
    }

    let title = stem.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut packed = Packed { title, ..Packed::default() };
    let is_split = matches!(proof, AnyProof::Split(_));
    let needed = contents.entries.values().filter(|it| is_split || it.role != PartRole::Program);
    let bytes: u64 = needed.map(|entry| entry.bytes).sum();
    ensure!(
        bytes <= PACKED_BYTES_MAX,
        "the files have {}, and a page can have {}; `node proof pack` has no limit",
        HumanBytes(bytes),
        HumanBytes(PACKED_BYTES_MAX)
    );
    if is_split {
        // Only a manifest has the order of several inputs.
        let bytes = contents.write(Cursor::new(Vec::new()))?.into_inner();
        packed.files.push(plain(&format!("{}.proof.zip", packed.title), bytes));
        return Ok(packed);
    }
    let mut entries: Vec<_> = contents.entries.iter().collect();
    let order = [PartRole::Signature, PartRole::Output, PartRole::Input, PartRole::Program];
    entries.sort_by_key(|(_, it)| (order.iter().position(|role| *role == it.role), it.bytes));
    for (name, entry) in entries {
        embed(&mut packed, name.split_once('/').map_or(name, |(_, name)| name), entry)?;
    }
    if let AnyProof::Job(file) = &proof {
        // The user's file may be JSON in any encoding.
        packed.files[0] = plain(&format!("{}.proof", packed.title), file.to_bytes());
    }
    contents.missing.iter().for_each(|why| note_missing(why));
    Ok(packed)
}

fn session_contents<'a>(
    held: HeldFiles,
    parts: &'a JobParts,
    session: &Session,
) -> anyhow::Result<PackContents<'a>> {
    let evidence = Evidence::read(held, parts)?;
    let options = PackOptions { is_complete: false, with_environment: None };
    let signers = Signers::new(session, None)?;
    let mut contents = PackContents::of_proof(&evidence, &signers, parts, options)?;
    if contents.omit_programs_above(RUNTIME_BYTES_MAX) {
        note_missing("`node verify` also needs your runtime, which `node proof pack` includes");
    }
    for part in &contents.uncovered {
        print_error("note", &format_args!("left out: {}", part.detail));
    }
    Ok(contents)
}

/// Embeds the whole pack, because a proof signs a cell's code only with its files and variables.
fn embed_session(contents: &PackContents) -> anyhow::Result<Packed<'static>> {
    let smaller = "`node proof show --ipynb` writes only the cells, without proofs";
    let bytes: u64 = contents.entries.values().map(|entry| entry.bytes).sum();
    ensure!(
        bytes <= PACKED_BYTES_MAX,
        "the session has {}, and a page can have {}; `node proof pack` has no limit, and {smaller}",
        HumanBytes(bytes),
        HumanBytes(PACKED_BYTES_MAX)
    );
    let pack = contents.write(Cursor::new(Vec::new()))?.into_inner();
    print_error("note", &"the page has every file and variable of the steps, also those not shown");
    if pack.len() as u64 > MAILED_BYTES_MAX {
        print_error("note", &format_args!("the page may be too large for a mail; {smaller}"));
    }
    let title = contents.manifest.proof.rsplit('/').next().unwrap_or_default().to_owned();
    let files = vec![plain(&format!("{title}.proof.zip"), pack)];
    Ok(Packed { title, files, ..Packed::default() })
}

fn embed(packed: &mut Packed, name: &str, entry: &PackEntry) -> anyhow::Result<()> {
    let used: u64 = packed.files.iter().map(|file| file.bytes.len() as u64).sum();
    // A source and its conversion often have the same name.
    let is_taken = packed.files.iter().any(|file| file.name == name);
    let name = if is_taken { format!("source-{name}") } else { name.to_owned() };
    match &entry.content {
        _ if used + entry.bytes > PACKED_BYTES_MAX => {
            note_missing(&format!("`{name}` is too long"))
        }
        EntryContent::Directory => {}
        EntryContent::Arguments(text) => packed.args = text.bytes().to_vec(),
        EntryContent::Environment(text) => packed.environment = text.bytes().to_vec(),
        EntryContent::Asset(asset) => packed.files.push(plain(&name, asset.bytes().to_vec())),
        EntryContent::Module(wasm) => {
            packed.files.push(PackedFile { name, ..PackedFile::of_module(wasm.bytes()) });
        }
        EntryContent::File(path) => {
            let bytes = files::read_up_to(path, PACKED_BYTES_MAX)
                .with_context(|| format!("cannot take `{}` into the page", path.display()))?;
            packed.files.push(plain(&name, bytes));
        }
    }
    Ok(())
}

fn plain(name: &str, bytes: Vec<u8>) -> PackedFile<'static> {
    PackedFile { name: name.to_owned(), bytes: bytes.into(), is_gzip: false }
}

fn note_missing(why: &str) {
    print_error("note", &format_args!("the page is incomplete: {why}"));
}
