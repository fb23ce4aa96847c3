//! `node backup` and `node fsck`.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use compute_base::storage::RequiredFile;
use compute_base::time::millis;
use compute_courier::store::CourierStore;
use compute_interface::figures::{bytes, counted};
use serde_json::json;

use super::{ExitStatus, print_error, print_notice, print_one};
use crate::node::{DataDir, DirAccess, StoreFindings};

#[derive(clap::Args)]
pub struct BackupArgs {
    /// A new or empty directory
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Print JSON instead
    #[arg(long)]
    json: bool,
}

pub const BACKUP_EXAMPLES: &str = "\
Examples:
  node backup /backups/monday
  node --data-dir /backups/monday serve    # the copy is a data directory

The copy has the node's secret key, and all that the node had acknowledged before this command.
Exit codes: 0 the copy is whole, 1 `node fsck` finds problems in it, 2 an error.";

#[derive(clap::Args)]
pub struct FsckArgs {
    /// Rebuild what is damaged, as far as possible; the node must not be running
    #[arg(long)]
    repair: bool,
    /// Let the node start anew without its lost `key`, `ledger` or `config`, or from a backup that
    /// lacks files of its `manifest`; may be repeated
    #[arg(long, value_name = "WHAT", value_parser = parse_file)]
    forget: Vec<ForgottenFile>,
    /// Print JSON instead
    #[arg(long)]
    json: bool,
}

pub const FSCK_EXAMPLES: &str = "\
Examples:
  node fsck                    # changes nothing, and also works beside a running node
  node fsck --repair
  node fsck --forget ledger

Exit codes: 0 all stores are whole, 1 there are problems, 2 an error.";

#[derive(Clone, Copy)]
enum ForgottenFile {
    Required(RequiredFile),
    Manifest,
}

fn parse_file(name: &str) -> Result<ForgottenFile, &'static str> {
    match RequiredFile::ALL.into_iter().find(|file| file.name() == name) {
        Some(file) => Ok(ForgottenFile::Required(file)),
        None if name == "manifest" => Ok(ForgottenFile::Manifest),
        None => Err("expected `key`, `ledger`, `config` or `manifest`"),
    }
}

pub fn backup(args: &BackupArgs, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    check_used(data_dir)?;
    let to = args.directory.display();
    let copied =
        data_dir.back_up(&args.directory).with_context(|| format!("cannot back up to `{to}`"))?;
    for file in &copied.omitted {
        let why = "it is missing, or its path in the config is not below the data directory";
        print_error("warning", &format_args!("`{}` is not copied: {why}", file.display()));
    }
    let copy = DataDir::new(&args.directory);
    // The check reports a store that cannot be read.
    if CourierStore::relies_on_inbox(&copy.state()).unwrap_or(false) {
        let pruned = "after `node courier prune`, some received files are only in the inbox";
        print_error("warning", &format_args!("{pruned}, which is not copied; back it up too"));
    }
    let found = copy.check_stores();
    let object = json!({
        "directory": to.to_string(),
        "files": copied.files,
        "bytes": copied.bytes,
        "paused_ms": millis(copied.paused),
        "problems": found.problems,
        "unchecked": found.unchecked,
    });
    let (files, bytes) = (counted(copied.files, "file"), bytes(copied.bytes));
    print_one(args.json, &object, &format!("copied {files} ({bytes}) to `{to}`"))?;
    Ok(report(&found))
}

pub fn fsck(args: &FsckArgs, data_dir: &DataDir) -> anyhow::Result<ExitStatus> {
    check_used(data_dir)?;
    let mut forgotten = Vec::new();
    for file in &args.forget {
        match file {
            ForgottenFile::Required(file) => forgotten.push(*file),
            ForgottenFile::Manifest => data_dir.retire_manifest()?,
        }
    }
    if args.repair || !forgotten.is_empty() {
        data_dir.adopt_backup(&forgotten)?;
    }
    forgotten.iter().try_for_each(|file| file.forget(&data_dir.state()))?;
    let (mut repairs, mut problems) = (Vec::new(), Vec::new());
    if args.repair {
        let locked = data_dir.try_lock(DirAccess::Exclusive)?.context(
            "--repair needs the stores; stop the node first, and let other commands end",
        )?;
        (repairs, problems) = locked.repair(print_notice)?;
        repairs.iter().for_each(|repair| print_error("note", repair));
    }
    let mut found = data_dir.check_stores();
    found.problems.extend(problems);
    found.problems.sort();
    found.problems.dedup();
    let status = report(&found);
    let StoreFindings { problems, unchecked } = found;
    let mut counts = counted(problems.len() as u64, "problem");
    if !unchecked.is_empty() {
        counts += &format!(", and {} not checked", counted(unchecked.len() as u64, "store"));
    }
    let line = format!("checked the stores of `{}`: {counts}", data_dir.path().display());
    let object = json!({ "problems": problems, "repairs": repairs, "unchecked": unchecked });
    print_one(args.json, &object, &line)?;
    Ok(status)
}

fn check_used(data_dir: &DataDir) -> anyhow::Result<()> {
    let path = data_dir.path().display();
    data_dir.check_readable()?;
    let is_used = data_dir.state().exists() || data_dir.has_manifest();
    ensure!(is_used, "`{path}` has no `state` of a node; name its directory with --data-dir");
    Ok(())
}

fn report(found: &StoreFindings) -> ExitStatus {
    found.problems.iter().for_each(|problem| print_error("problem", problem));
    found.unchecked.iter().for_each(|reason| print_error("error", reason));
    if !found.problems.is_empty() {
        ExitStatus::No
    } else if !found.unchecked.is_empty() {
        ExitStatus::Error
    } else {
        ExitStatus::Done
    }
}
