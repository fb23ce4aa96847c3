//! `node proof page`: writes one file with which a buyer checks a proof in a browser.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs;
use std::io::Cursor;
use std::iter;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use indicatif::HumanBytes;

use super::disclosure::{DisclosedFiles, Disclosure, DisclosureArgs};
use super::privacy::Privacy;
use super::read::{ReadResult, read_each};
use crate::proof_args::{JobArgs, ProofArgs};
use crate::{ExitStatus, print, print_error, printable};
use compute_agents::{Journal, sensitive_files_of_session, shown_files, shown_page};
use compute_base::digest::Digest;
use compute_files::assets::open_asset;
use compute_files::job_inputs::JobInputArgs;
use compute_files::sensitive::SensitiveFiles;
use compute_files::{NewFiles, Spool};
use compute_jobs::export::{PACKED_BYTES_MAX, Packed, PackedFile, page};
use compute_layout::Verdict;
use compute_layout::pack::STATIC_TITLE;
use compute_remote::Session;
use compute_verifier::pack::{PackContents, PackOptions};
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
    #[command(flatten)]
    disclosure: DisclosureArgs,
    /// Of a session, include only what the page shows, without inputs and variables; nobody can
    /// rerun that page
    #[arg(long)]
    shown_only: bool,
}

impl PageArgs {
    fn named_files(&self) -> Vec<PathBuf> {
        let others = self.assets.iter().chain(&self.input).chain(&self.outputs);
        others.chain([&self.file]).cloned().chain(self.module.iter().map(PathBuf::from)).collect()
    }
}

struct CollectedPage {
    title: String,
    html: String,
    listing: String,
    privacy: Privacy,
}

pub const PAGE_EXAMPLES: &str = "\
Examples:
  node proof page lake.webp.proof --input lake.jpg
  node proof page answer.proof mail.html --input photo.jpg --asset model.onnx
  node proof page sales.csv.proof.zip
  node proof page work
  node proof page work --shown-only
  node proof page verify.html

With a proof, the page embeds all that a buyer needs: the proof, the files, the arguments and the
program. The command lists them. The page runs the program again in the browser, offline. Without a
proof, the buyer drops the files on it. The page of a session is a notebook, which only `node verify
PAGE` runs again.";

pub fn write(args: &PageArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let kind = PathKind::of(&args.file);
    let is_result = !matches!(kind, PathKind::Page | PathKind::Other)
        || args.file.extension().is_some_and(|it| it == "zip");
    let needs_result =
        args.input.is_some() || args.shown_only || args.disclosure.with_environment().is_some();
    if args.page.is_none() && !needs_result && !is_result {
        let remedy = "name another file for the page, or embed a result with \
            `node proof page PROOF --input FILE`";
        let new_files = NewFiles::new(session.made_files(), [], remedy);
        let new_files = new_files.replace_only("an empty page", |it| embeds_only(it.path, &[]));
        return put(&args.file, page(), "", &new_files);
    }
    read_each(&args.file, None, session, check_result)?;
    let mut read = args.named_files();
    let CollectedPage { title, html, listing, privacy } = collect(args, session, &mut read)?;
    let files = embedded_files(&html);
    let read = read.iter().map(PathBuf::as_path);
    let remedy = "name another file for the page; the input goes after --input";
    let new_files = NewFiles::new(session.made_files(), read, remedy);
    let new_files = new_files.replace_only("a page that this node has made", move |there| {
        let is_own_page = there.is_made && PathKind::of(there.path) == PathKind::Page;
        is_own_page || embeds_only(there.path, &files)
    });
    let is_archive = kind == PathKind::Pack && args.file.is_file();
    let name = if is_archive { args.file.with_extension("") } else { args.file.iter().collect() };
    // `.` has no name.
    let name = if name.file_name().is_some() { name } else { title.into() };
    let beside = || PathBuf::from(format!("{}.html", stem_of(&name).display()));
    let out = args.page.clone().unwrap_or_else(beside);
    put(&out, &html, &listing, &privacy.protect(&out, new_files))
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
    !html.contains(&format!("{STATIC_TITLE}</title>"))
        && embedded_files(&html).iter().all(|file| files.contains(file))
}

/// Returns a digest of each element that embeds a file.
fn embedded_files(html: &str) -> Vec<Digest> {
    let starts = html.split(" data-name=\"").skip(1);
    let elements = starts.filter_map(|rest| rest.split("</script>").next());
    elements.map(|element| Digest::of(element.as_bytes())).collect()
}

fn put(path: &Path, page: &str, listing: &str, new_files: &NewFiles) -> anyhow::Result<ExitStatus> {
    listing.lines().for_each(|line| print_error("page", &line));
    if path == Path::new("-") {
        print(page.as_bytes())?;
        return Ok(ExitStatus::Done);
    }
    new_files.write(path, page.as_bytes())?;
    print(printable(&format!("{}: open it in a browser", path.display())).as_bytes())?;
    print(b"\n")?;
    Ok(ExitStatus::Done)
}

fn collect_shown(
    journal: &Journal,
    directory: &Path,
    title: String,
    disclosure: &Disclosure,
) -> anyhow::Result<CollectedPage> {
    let note = "the page has the code, its output and images, and may have the names of \
        the files, and the start of each written or moved one; it cannot be rerun";
    print_error("note", &note);
    let html = shown_page(journal, &title)?;
    let line = |path: &String| format!("  start of  {}\n", printable(path));
    let listing: String = shown_files(journal)?.iter().map(line).collect();
    // Any written file may be the copy of a secret one.
    if !listing.is_empty() {
        disclosure.review_session(directory)?;
    }
    let mut privacy = disclosure.privacy(iter::empty());
    if !disclosure.is_from_pack {
        privacy.add_session(&sensitive_files_of_session(directory)?);
    }
    Ok(CollectedPage { title, html, listing, privacy })
}

/// Collects what a buyer needs. Says what is missing, because the page then checks less.
/// Adds the files that it finds to `read`.
fn collect(
    args: &PageArgs,
    session: &Session,
    read: &mut Vec<PathBuf>,
) -> anyhow::Result<CollectedPage> {
    let inputs = JobInputArgs::default().with_args(args.args.clone());
    let job =
        JobArgs { modules: Vec::from_iter(args.module.clone()), inputs, ..JobArgs::default() };
    let parts = ProofArgs { job, ..ProofArgs::default() }.job_parts(session)?;
    let held = HeldFiles { proof: args.file.clone(), ..HeldFiles::default() };
    let OpenedResult { files: mut held, mut parts, unpacked, .. } =
        OpenedResult::open(held, parts)?;
    let disclosure = Disclosure {
        noun: "page",
        named: args.named_files(),
        with_sensitive: args.disclosure.with_sensitive,
        with_hidden: false,
        is_from_pack: unpacked.is_some(),
    };
    let mut finish = |mut contents: PackContents, packed: Packed| {
        read.extend(contents.sources().map(Path::to_owned));
        contents.missing.iter().for_each(|why| note_missing(why));
        let DisclosedFiles { listing, privacy, .. } = disclosure.review(&mut contents)?;
        Ok(CollectedPage { html: packed.page(), title: packed.title, listing, privacy })
    };
    if let Some(journal) = Journal::of(&held.proof) {
        ensure!(
            args.input.is_none() && args.outputs.is_empty() && args.assets.is_empty(),
            "a session has all its files; remove --input, --output and --asset"
        );
        let directory = held.proof.canonicalize()?;
        let title = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if args.shown_only {
            return collect_shown(&journal, &directory, title, &disclosure);
        }
        let contents = session_contents(held, &parts, session)?;
        let packed = embed_session(&contents, title)?;
        return finish(contents, packed);
    }
    ensure!(!args.shown_only, "--shown-only needs a session; of another result, send the output");
    let proof = AnyProof::read_signed(&held.proof)?;
    for path in &args.assets {
        let digest = open_asset("", path)?.digest();
        let is_asset = proof.proofs().iter().any(|proof| proof.job().assets.contains(&digest));
        ensure!(is_asset, "`{}` is no asset of this run", path.display());
        parts.packed.insert(digest, path.clone());
    }
    review_trees(&proof, &parts, &disclosure)?;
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
    let is_left_out = unpacked.is_some() && !parts.packed.contains_key(&environment);
    let with_environment = args.disclosure.with_environment().or(is_left_out.then_some(false));
    let options = PackOptions { is_complete: true, with_environment };
    let mut contents =
        PackContents::of_proof(&evidence, &Signers::new(session, None)?, &parts, options)?;
    if !contents.manifest.omitted.is_empty() {
        note_missing("it omits the environment variables");
    }
    let title = stem.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let packed = embed_result(&mut contents, &proof, title)?;
    finish(contents, packed)
}

/// Examines the user's trees, which a page gets as archives: from a pack, or by `--asset`.
fn review_trees(proof: &AnyProof, parts: &JobParts, disclosure: &Disclosure) -> anyhow::Result<()> {
    let proofs = proof.proofs();
    for tree in
        HashSet::<Digest>::from_iter(proofs.iter().filter_map(|it| parts.users_tree(it.job())))
    {
        let archive = parts.packed.get(&tree).context(
            "the page needs the files of --root or --dir; write a pack with `node proof pack`, \
            which takes these options, and then the page of that pack",
        )?;
        disclosure.review_tree(&SensitiveFiles::in_archive(open_asset("", archive)?.bytes()))?;
    }
    Ok(())
}

fn embed_result(
    contents: &mut PackContents,
    proof: &AnyProof,
    title: String,
) -> anyhow::Result<Packed<'static>> {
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
        return embed_pack(contents, title);
    }
    let mut packed = contents.for_page(title, PACKED_BYTES_MAX)?;
    if let AnyProof::Job(file) = proof {
        // The user's file may be JSON in any encoding.
        packed.files[0] = PackedFile::plain(format!("{}.proof", packed.title), file.to_bytes());
    }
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
    Ok(contents)
}

/// Embeds the whole pack, because a proof signs a cell's code only with its files and variables.
fn embed_session(contents: &PackContents, title: String) -> anyhow::Result<Packed<'static>> {
    let smaller = "--shown-only writes only the cells, without proofs";
    let bytes: u64 = contents.entries.values().map(|entry| entry.bytes).sum();
    ensure!(
        bytes <= PACKED_BYTES_MAX,
        "the session has {}, and a page can have {}; `node proof pack` has no limit, and {smaller}",
        HumanBytes(bytes),
        HumanBytes(PACKED_BYTES_MAX)
    );
    let packed = embed_pack(contents, title)?;
    if packed.files[0].bytes.len() as u64 > MAILED_BYTES_MAX {
        print_error("note", &format_args!("the page may be too large for a mail; {smaller}"));
    }
    Ok(packed)
}

fn embed_pack(contents: &PackContents, title: String) -> anyhow::Result<Packed<'static>> {
    let pack = contents.write(Cursor::new(Vec::new()))?.into_inner();
    let files = vec![PackedFile::plain(format!("{title}.proof.zip"), pack)];
    Ok(Packed { title, files, ..Packed::default() })
}

fn note_missing(why: &str) {
    print_error("note", &format_args!("the page is incomplete: {why}"));
}
