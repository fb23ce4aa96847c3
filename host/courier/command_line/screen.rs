//! Output of events as they arrive.

use std::collections::HashSet;
use std::io::{self, Write as _};
use std::mem::{Discriminant, discriminant};

use compute_interface::table::{ListWriter, is_table};
use compute_interface::terminal::{ExitStatus, print, print_error, progress_bar};
use indicatif::ProgressBar;

use super::{rows, show};
use crate::FlushEvent;
use crate::args::CourierCommand;
use crate::commands::INTERRUPTED;
use crate::events::CourierEvent;
use crate::key::KeyName;
use crate::wire::ReceiptState;

/// Causes of failures that are remembered. A peer chooses a part of their text.
const CAUSES_MAX: usize = 4_096;

/// Shows events.
pub struct Screen {
    json: bool,
    /// True if receipts that were dead before make the command exit with 1.
    counts_dead: bool,
    /// True if dead receipts are only notes, beside the pending ones on standard output.
    notes_dead: bool,
    bar: Option<ProgressBar>,
    /// The unfinished table on a terminal, and the kind of its events.
    table: Option<(Discriminant<CourierEvent>, ListWriter)>,
    /// Causes of failures that were shown, each with its peer.
    causes: HashSet<(Option<KeyName>, String)>,
    /// Exit status of the command, from the events so far.
    pub end: anyhow::Result<ExitStatus>,
}

impl Screen {
    pub fn new(json: bool, request: &CourierCommand) -> Self {
        let counts_dead = matches!(request, CourierCommand::Flush { .. });
        let notes_dead = matches!(request, CourierCommand::List { dead: false, .. });
        Self {
            json,
            counts_dead,
            notes_dead,
            bar: None,
            table: None,
            causes: HashSet::new(),
            end: Ok(ExitStatus::Done),
        }
    }

    pub fn show(&mut self, event: CourierEvent) {
        match &event {
            CourierEvent::Flush(FlushEvent::Begun { pending, .. }) if !self.json => {
                let template = "{bar:30} {pos}/{len} forwarded, {per_sec}, {elapsed}";
                self.bar = Some(progress_bar(*pending, template));
            }
            CourierEvent::Flush(
                FlushEvent::Forwarded { .. }
                | FlushEvent::Held { .. }
                | FlushEvent::Exported { .. },
            ) => {
                self.bar.iter().for_each(|bar| bar.inc(1));
            }
            CourierEvent::Flushed(summary) if matches!(self.end, Ok(ExitStatus::Done)) => {
                self.end = Ok(match summary {
                    summary if summary.interrupted => ExitStatus::Interrupted,
                    // Exported bundles stay pending until their acknowledgement is imported.
                    summary if summary.pending > summary.exported => ExitStatus::No,
                    summary if self.counts_dead && summary.dead > summary.superseded => {
                        ExitStatus::No
                    }
                    summary if !self.counts_dead && summary.dead_lettered > 0 => ExitStatus::No,
                    _ => ExitStatus::Done,
                });
            }
            CourierEvent::Problem { what } if what == INTERRUPTED => {
                self.end = Ok(ExitStatus::Interrupted)
            }
            CourierEvent::Problem { .. } if self.end.is_ok() => self.end = Ok(ExitStatus::No),
            _ => {}
        }
        if !self.json && self.repeats_cause(&event) {
            return;
        }
        let kind = discriminant(&event);
        if self.table.as_ref().is_some_and(|(open, _)| *open != kind) {
            self.finish_table();
        }
        if let Some((headings, rows)) = is_table(self.json).then(|| rows::of(&event)).flatten() {
            let (_, table) =
                self.table.get_or_insert_with(|| (kind, ListWriter::new(false, headings)));
            if let Err(error) = rows.into_iter().try_for_each(|row| table.add_row(row)) {
                self.end = Err(error);
            }
            return;
        }
        let shown = if self.json { show::json(&event) } else { show::text(&event) };
        let is_dead = matches!(
            &event,
            CourierEvent::Receipt(receipt) if receipt.state == ReceiptState::Dead
        );
        let written = match shown {
            show::Table::Line(line) if self.notes_dead && is_dead => {
                print_error("note", &line);
                Ok(())
            }
            show::Table::Line(line) => self.aside(|| print(format!("{line}\n").as_bytes())),
            show::Table::Aside(kind, line) => self.aside(|| {
                print_error(kind, &line);
                Ok(())
            }),
            show::Table::Noted(line, note) => self.aside(|| {
                print_error("note", &note);
                print(format!("{line}\n").as_bytes())
            }),
            show::Table::Nothing => Ok(()),
        };
        if let Err(error) = written {
            self.end = Err(error);
        }
    }

    /// Returns whether an earlier failure had the same cause. The summary counts them all.
    fn repeats_cause(&mut self, event: &CourierEvent) -> bool {
        let (id, to, error) = match event {
            CourierEvent::Flush(FlushEvent::Failed { id, to, error, .. }) => (id, Some(to), error),
            CourierEvent::Flush(FlushEvent::DeadLettered { id, to, error, .. }) => {
                (id, to.as_ref(), error)
            }
            _ => return false,
        };
        // Times and sizes differ between the receipts that fail for one cause.
        let text = error.replace(&id.to_string(), "").replace(|c: char| c.is_ascii_digit(), "");
        if self.causes.len() >= CAUSES_MAX {
            self.causes.clear();
        }
        !self.causes.insert((to.cloned(), text))
    }

    fn aside<T>(&self, write: impl FnOnce() -> T) -> T {
        match &self.bar {
            Some(bar) => bar.suspend(write),
            None => write(),
        }
    }

    fn finish_table(&mut self) {
        if let Some(Err(error)) = self.table.take().map(|(_, table)| table.finish()) {
            self.end = Err(error);
        }
    }

    pub fn finish(&mut self) {
        self.finish_table();
        self.bar.iter().for_each(ProgressBar::finish_and_clear);
        let _ = io::stdout().flush();
    }
}
