//! `node proof pack`: writes one file with which a stranger verifies a proof.

use std::collections::BTreeSet;
use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use indicatif::HumanBytes;
use serde_json::{Value, json};

use crate::proof_args::ProofArgs;
use crate::waiting::while_showing;
use crate::{ExitStatus, print, print_error, print_one, printable};
use compute_agents::{Journal, LISTED_MAX, SensitiveFiles};
use compute_base::storage::digest_of;
use compute_batch::left_out::first_of;
use compute_batch::{NewFiles, Session, Spool};
use compute_slices::export::{OmittedKind, OmittedPart};
use compute_verifier::pack::{EntryContent, PackContents, PackOptions};
use compute_verifier::{Evidence, PathKind, Signers, stem_of};

#[derive(Args)]
pub struct PackArgs {
    /// A proof of any kind, followed by its inputs, as `node verify` takes them
    #[arg(required = true, value_name = "PROOF [INPUT]")]
    paths: Vec<PathBuf>,
    /// The pack to write [default: NAME.proof.zip in the current directory]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Also include a runtime or a model that the recipient could fetch
    #[arg(long)]
    complete: bool,
    /// Include the job's environment variables, as --env does
    #[arg(long, conflicts_with = "without_env")]
    with_env: bool,
    /// Omit the job's environment variables; the recipient must name them
    #[arg(long)]
    without_env: bool,
    #[command(flatten)]
    proof: ProofArgs,
    /// Print one JSON object instead
    #[arg(long)]
    json: bool,
}

pub const PACK_EXAMPLES: &str = "\
Examples:
  node proof pack report/sales.csv.proof sales.csv
  node proof pack web photos --out delivery.zip
  node proof pack work --complete

A pack is a ZIP file with the proof, its inputs and outputs, and its program. `node verify PACK`
checks it on any machine. This command compares the files with the proof, and runs no job.";

pub fn write(args: &PackArgs, session: &Session) -> anyhow::Result<ExitStatus> {
    let mut spool = Spool::default();
    let files = args.proof.held_files(&args.paths, session, &mut spool)?;
    let parts = args.proof.job_parts(session)?;
    let signers = Signers::new(session, args.proof.key.as_deref())?;
    let names_variables =
        !args.proof.job.inputs.world.or(Default::default()).environment.is_empty();
    let is_decided = args.with_env || args.without_env || names_variables;
    let with_environment = is_decided.then_some(!args.without_env);
    let options = PackOptions { is_complete: args.complete, with_environment };
    let context = || format!("cannot pack `{}`", args.paths[0].display());
    let contents = while_showing("comparing", || match PathKind::of(&files.proof) {
        PathKind::Directory => PackContents::of_directory(&files, &signers, &parts, options),
        PathKind::Pack | PathKind::Page => bail!("it has its files already; send it as it is"),
        _ => PackContents::of_proof(&Evidence::read(files, &parts)?, &signers, &parts, options),
    });
    let contents = contents.with_context(context)?;

    let name = Path::new(&contents.manifest.proof).file_name().unwrap_or_default();
    let name = stem_of(name.as_ref()).with_added_extension("proof.zip");
    let out = match &args.out {
        Some(out) if out.is_dir() => out.join(name),
        Some(out) if out == Path::new("-") || out.exists() && !out.is_file() => {
            bail!("a pack cannot be written to a pipe or a device; name a file by --out")
        }
        out => out.clone().unwrap_or(name),
    };
    let assets = args.proof.job.inputs.assets().map(|(_, path)| path);
    let read = files_of(&contents).chain(assets);
    let new_files = NewFiles::new(session.made_files(), read, "name another file by --out");
    let new_files = new_files.replace_only("a pack that this node has made", |there| {
        there.is_made && PathKind::of(there.path) == PathKind::Pack
    });
    let sensitive = warn_of_sensitive_files(&contents, "pack", "--json").with_context(context)?;
    if !args.proof.filter.hidden {
        warn_of_hidden_inputs(&contents);
    }
    let file = new_files.begin(&out)?;
    let written = while_showing("packing", || contents.write(BufWriter::new(file.as_file())));
    written.with_context(context)?.flush()?;
    file.as_file().sync_all()?;
    let digest = digest_of(&mut file.reopen()?)?;
    new_files.place(file, &out, &digest)?;
    list(&contents, &out, &sensitive, args.json)
}

/// Up to 0.5.0, `run` made proofs of files such as `.git/config` unasked.
fn warn_of_hidden_inputs(contents: &PackContents) {
    let is_hidden = |name: &&String| name.starts_with("input/") && name.contains("/.");
    let hidden: Vec<String> = contents.entries.keys().filter(is_hidden).cloned().collect();
    if !hidden.is_empty() {
        let warning = format!(
            "the pack has hidden inputs: {}. If one is secret, do not send the pack: repeat the \
            run with a new --out",
            first_of(&hidden)
        );
        print_error("warning", &warning);
    }
}

/// Names the ignored and private files of each session, and returns all of them for `--json`.
pub fn warn_of_sensitive_files(
    contents: &PackContents,
    noun: &str,
    lister: &str,
) -> anyhow::Result<Vec<Value>> {
    let directories = files_of(contents).filter_map(Path::parent);
    let journals: BTreeSet<_> = directories.filter(|it| it.ends_with(Journal::DIRECTORY)).collect();
    let mut all = Vec::new();
    for directory in journals.into_iter().filter_map(Path::parent) {
        let files = SensitiveFiles::of_session(&Path::new(".").join(directory))?;
        if files.is_empty() {
            continue;
        }
        let session = directory.to_string_lossy();
        let warning = format!(
            "the {noun} of `{session}` has {}; {lister} lists all. If one is secret, do not send \
            the {noun}: remove `.session`, and repeat the steps with `node mcp --exclude PATTERN`",
            files.describe(LISTED_MAX)
        );
        print_error("warning", &warning);
        let ignored = Vec::from_iter(files.ignored.keys());
        let private = Vec::from_iter(files.private.keys());
        all.push(json!({ "session": session, "ignored": ignored, "private": private }));
    }
    Ok(all)
}

/// Returns the files that a pack or a page copies.
pub fn files_of<'a>(contents: &'a PackContents) -> impl Iterator<Item = &'a Path> {
    contents.entries.values().filter_map(|entry| match &entry.content {
        EntryContent::File(path) => Some(path.as_path()),
        _ => None,
    })
}

fn list(
    contents: &PackContents,
    out: &Path,
    sensitive: &[Value],
    json: bool,
) -> anyhow::Result<ExitStatus> {
    for part in &contents.uncovered {
        print_error("note", &format_args!("left out: {}", part.detail));
    }
    let files = contents.entries.iter();
    let files = files.filter(|(_, entry)| !matches!(entry.content, EntryContent::Directory));
    let (omitted, bytes) = (&contents.manifest.omitted, out.metadata()?.len());
    if json {
        let files: Vec<_> =
            files.map(|(name, it)| json!({ "name": name, "bytes": it.bytes })).collect();
        let file = out.to_string_lossy();
        let mut object =
            json!({ "file": file, "bytes": bytes, "entries": files, "omitted": omitted });
        if !sensitive.is_empty() {
            object["sensitive"] = sensitive.into();
        }
        return print_one(true, &object, "");
    }
    let mut lines: Vec<String> = files
        .map(|(name, entry)| format!("{:>10}  {name}", HumanBytes(entry.bytes).to_string()))
        .chain(omitted.iter().map(|part| format!("{:>10}  {}", "omitted", describe(part))))
        .collect();
    lines.dedup();
    lines.push(format!("{} ({})", out.display(), HumanBytes(bytes)));
    print(lines.iter().map(|line| printable(line) + "\n").collect::<String>().as_bytes())?;
    Ok(ExitStatus::Done)
}

fn describe(OmittedPart { kind, source, .. }: &OmittedPart) -> String {
    match kind {
        OmittedKind::Runtime => format!("the runtime {source}; --complete includes it"),
        OmittedKind::Model => format!("the model {source}; --complete includes it"),
        OmittedKind::Environment => "the environment; the recipient needs --env".to_owned(),
    }
}
