//! The output of `courier send`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use compute_interface::terminal::{ExitStatus, print, print_error};

use super::source::BundleSource;
use super::{count, show};
use crate::FIRST_PEER;
use crate::args::SendArguments;
use crate::commands::INTERRUPTED;
use crate::events::{CourierEvent, SendStatus, listed};
use crate::routes::outbox::OutboxReply;

const REPEATED_FOLDER: &str = "this folder was sent before; --incremental sends only what changes";

/// The reason why a file has no receipt.
pub enum NotSent {
    /// Other files can still be sent.
    File(anyhow::Error),
    /// Other files would fail too.
    Carrier(anyhow::Error),
    Interrupted,
}

/// Output of the command. Ids and errors are printed at once, and each note once at the end.
pub struct SendReport {
    pub json: bool,
    /// True if messages name their files.
    pub is_list: bool,
    pub excluded: u64,
    pub has_patterns: bool,
    pub has_peers: bool,
    pub grown: Vec<PathBuf>,
    /// The files of each note, by its text.
    pub notes: BTreeMap<String, Vec<PathBuf>>,
    pub status: ExitStatus,
    /// The files are sent even if no one reads their ids.
    pub printed: anyhow::Result<()>,
}

impl SendReport {
    pub fn sent(&mut self, source: &BundleSource, request: &SendArguments, reply: &OutboxReply) {
        let show::Table::Noted(id, mut destination) = show::text(&reply.sent) else { return };
        let mut note = |text: &str| {
            let paths = self.notes.entry(text.to_owned()).or_default();
            if paths.last() != Some(&source.path) {
                paths.push(source.path.clone());
            }
        };
        if let (CourierEvent::Sent { was: SendStatus::Dead, .. }, on) = (&reply.sent, &request.on) {
            destination += match on {
                None => ", and is tried again",
                Some(_) => "; --again repeats it",
            };
        }
        if matches!(reply.sent, CourierEvent::Sent { to: None, .. }) {
            destination += match self.has_peers {
                true => {
                    "; set one with `node courier peer default NAME`, or send it again with --to"
                }
                false => FIRST_PEER,
            };
        }
        if !self.json {
            note(&destination);
            if matches!(reply.sent, CourierEvent::Sent { repeats_folder: true, .. }) {
                note(REPEATED_FOLDER);
            }
        }
        let mut object = serde_json::json!(reply);
        object["file"] = source.path.to_string_lossy().into();
        self.print(&if self.json { object.to_string() } else { id });
    }

    pub fn failed(&mut self, failure: &NotSent) {
        if let NotSent::File(error) | NotSent::Carrier(error) = failure {
            self.status = ExitStatus::Error;
            return print_error("error", &format_args!("{error:#}"));
        }
        self.status = ExitStatus::Interrupted;
        if self.json {
            let problem = CourierEvent::Problem { what: INTERRUPTED.to_owned() };
            self.print(&serde_json::json!(problem).to_string());
        } else {
            print_error("error", &INTERRUPTED);
        }
    }

    fn print(&mut self, line: &str) {
        if self.printed.is_ok() {
            self.printed = print(format!("{line}\n").as_bytes());
        }
    }

    pub fn print_notes(&self) {
        for (text, paths) in &self.notes {
            let files = if self.is_list { listed(paths) + ": " } else { String::new() };
            print_error("note", &(files + text.as_str()));
        }
        if !self.grown.is_empty() {
            let note = "grew meanwhile, and is sent as far as it was written at the start";
            print_error("note", &format_args!("{}: {note}", listed(&self.grown)));
        }
        if self.excluded > 0 {
            let noun = if self.excluded == 1 { "file or folder" } else { "files or folders" };
            let why = if self.has_patterns { "" } else { " that systems add by themselves" };
            print_error("note", &format_args!("excluded {} {noun}{why}", count(self.excluded)));
        }
    }
}
