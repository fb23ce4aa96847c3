//! `node session`.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Subcommand;

use super::{ExitStatus, print_error, print_one};
use compute_agents::{RestoredFile, restore_files};
use compute_base::quantity::count;

#[derive(Subcommand)]
pub enum SessionCommand {
    /// Restore the files as they were before a step, and keep a copy of each that is replaced
    Restore {
        /// Directory of the session
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Undo this step and all later ones [default: the last step that changed files]
        #[arg(long, value_name = "N", value_parser = count)]
        step: Option<u64>,
    },
}

pub const SESSION_EXAMPLES: &str = "\
Examples:
  node session restore work
  node session restore work --step 3";

pub fn main(command: SessionCommand, json: bool) -> anyhow::Result<ExitStatus> {
    let SessionCommand::Restore { directory, step } = command;
    let report = restore_files(&directory, step)
        .with_context(|| format!("cannot restore `{}`", directory.display()))?;
    for note in &report.notes {
        print_error("note", note);
    }
    let object = serde_json::to_value(&report)?;
    for RestoredFile { path, removed, copy } in report.files.iter().filter(|_| !json) {
        let action = if *removed { "removed" } else { "restored" };
        let copy = copy.as_ref().map(|it| directory.join(it));
        let copy = copy.map(|it| format!("; its last content is in `{}`", it.display()));
        print_one(json, &object, &format!("{action} `{path}`{}", copy.unwrap_or_default()))?;
    }
    let summary = format!("the changes to files from step {} on are undone", report.step);
    print_one(json, &object, &summary)
}
