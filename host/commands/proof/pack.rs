//! `node proof pack`: writes one file with which a stranger verifies a proof.

use std::io::{BufWriter, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use indicatif::HumanBytes;
use serde_json::{Value, json};

use super::disclosure::{DisclosedFiles, Disclosure, DisclosureArgs};
use crate::proof_args::ProofArgs;
use crate::waiting::while_showing;
use crate::{ExitStatus, print, print_one};
use compute_base::storage::digest_of;
use compute_files::{NewFiles, Spool};
use compute_jobs::export::EntrySource as _;
use compute_remote::Session;
use compute_verifier::pack::{PackContents, PackOptions};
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
    #[command(flatten)]
    disclosure: DisclosureArgs,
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
    let with_environment = args.disclosure.with_environment().or(names_variables.then_some(true));
    let options = PackOptions { is_complete: args.complete, with_environment };
    let context = || format!("cannot pack `{}`", args.paths[0].display());
    let contents = while_showing("comparing", || match PathKind::of(&files.proof) {
        PathKind::Directory => PackContents::of_directory(&files, &signers, &parts, options),
        PathKind::Pack | PathKind::Page => bail!("it has its files already; send it as it is"),
        _ => PackContents::of_proof(&Evidence::read(files, &parts)?, &signers, &parts, options),
    });
    let mut contents = contents.with_context(context)?;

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
    let read = contents.sources().chain(assets);
    let new_files = NewFiles::new(session.made_files(), read, "name another file by --out");
    let disclosure = Disclosure {
        noun: "pack",
        named: args
            .paths
            .iter()
            .cloned()
            .chain(args.proof.job.call.file().map(Into::into))
            .collect(),
        with_sensitive: args.disclosure.with_sensitive,
        with_hidden: args.proof.filter.hidden,
        is_from_pack: false,
    };
    let DisclosedFiles { listing, sensitive, .. } =
        write_pack(&mut contents, &disclosure, &out, new_files).with_context(context)?;
    list(&contents, &out, &listing, sensitive, args.json)
}

/// Writes a pack durably, as private as its parts, unless it has what its sender has not chosen.
pub fn write_pack(
    contents: &mut PackContents,
    disclosure: &Disclosure,
    out: &Path,
    new_files: NewFiles,
) -> anyhow::Result<DisclosedFiles> {
    let new_files = new_files.replace_only("a pack that this node has made", |there| {
        there.is_made && PathKind::of(there.path) == PathKind::Pack
    });
    let disclosed = disclosure.review(contents)?;
    let new_files = disclosed.privacy.protect(out, new_files);
    let file = new_files.begin(out)?;
    while_showing("packing", || contents.write(BufWriter::new(file.as_file())))?.flush()?;
    file.as_file().sync_all()?;
    let digest = digest_of(&mut file.reopen()?)?;
    new_files.place(file, out, &digest)?;
    Ok(disclosed)
}

fn list(
    contents: &PackContents,
    out: &Path,
    listing: &str,
    sensitive: Vec<Value>,
    json: bool,
) -> anyhow::Result<ExitStatus> {
    let (file, bytes) = (out.to_string_lossy(), out.metadata()?.len());
    let mut entries = Vec::new();
    for (name, entry) in contents.entries.iter().filter(|(_, it)| !it.is_directory()) {
        let mut object = json!({ "name": name, "bytes": entry.bytes });
        if let Some(label) = contents.labels.get(name) {
            object["copy_of"] = json!(label);
        }
        entries.push(object);
    }
    let omitted = &contents.manifest.omitted;
    let mut object =
        json!({ "file": file, "bytes": bytes, "entries": entries, "omitted": omitted });
    if !sensitive.is_empty() {
        object["sensitive"] = sensitive.into();
    }
    if !json {
        print(listing.as_bytes())?;
    }
    print_one(json, &object, &format!("{file} ({})", HumanBytes(bytes)))
}
