//! The report for a terminal: the differences first, and the verdict last.

use std::collections::HashSet;

use compute_base::program;
use compute_base::text::{printable, short_list};
use compute_interface::figures::{count, counted};
use compute_layout::Verdict;
use textwrap::{Options, WordSplitter};

use super::ComparisonReport;
use crate::explanation::Explanation;
use crate::rules::Aspect;

const COLUMNS: usize = 100;

/// Limits on the inputs without an explanation: reasons, and names for each reason.
const REASONS_MAX: usize = 5;
const NAMES_MAX: usize = 8;

/// Longest shrunk input that is quoted.
const QUOTED_BYTES_MAX: usize = 60;

/// Appends text after a label. Further lines are indented by `indent` columns.
fn wrap(to: &mut String, label: &str, indent: usize, text: &str) {
    let indent = " ".repeat(indent);
    let options = Options::new(COLUMNS).word_splitter(WordSplitter::NoHyphenation);
    let options = options.initial_indent(label).subsequent_indent(&indent);
    *to += &textwrap::fill(&printable(text), options);
    to.push('\n');
}

fn paragraph(to: &mut String, label: &str, text: &str) {
    wrap(to, &format!("{label}: "), 2, &program::named(text));
}

/// Appends a part of the summary, with its label before the first line.
fn rows(to: &mut String, mut label: &str, lines: impl IntoIterator<Item = String>) {
    for line in lines {
        wrap(to, &format!("{:14}", std::mem::take(&mut label)), 16, &line);
    }
}

/// Appends a command line, which breaks only where a shell can continue it.
fn command(to: &mut String, pieces: &[String]) {
    let mut line = String::from("   ");
    for piece in pieces {
        if line.len() + piece.len() + " ".len() + " \\".len() > COLUMNS {
            *to += &format!("{line} \\\n");
            line = String::from("     ");
        }
        line += &format!(" {piece}");
    }
    *to += &format!("{line}\n");
}

pub fn explanation_text(explanation: &Explanation) -> String {
    let mut text = String::new();
    wrap(&mut text, "", 4, &format!("{}: {}", explanation.input, explanation.why));
    // A path stays in one piece, so that an editor can open it.
    for place in &explanation.places {
        text += &format!("  {place}\n");
    }
    for (index, side) in explanation.sides.iter().enumerate() {
        let sign = if index == 0 || explanation.aspects.is_empty() { "  - " } else { "  + " };
        wrap(&mut text, sign, 6, &format!("{}: {}", side.name, side.outcome));
        for line in &side.log {
            text += &format!("      | {line}\n");
        }
        for line in &side.backtrace {
            text += &format!("    {line}\n");
        }
    }
    for line in &explanation.diff {
        wrap(&mut text, "  ", 4, line);
    }
    text += "  to repeat:\n";
    for side in explanation.sides.iter().filter(|side| !side.command.is_empty()) {
        command(&mut text, &side.command);
    }
    if let Some(shrunk) = &explanation.shrunk {
        let mut line = format!("shrunk to {}", counted(shrunk.bytes.len() as u64, "byte"));
        if let Some(path) = &shrunk.path {
            line += &format!(" in `{path}`");
        }
        if !shrunk.is_minimal {
            line += ", when --shrink-budget ended";
        }
        if shrunk.bytes.len() <= QUOTED_BYTES_MAX {
            line += &format!(": \"{}\"", shrunk.bytes.escape_ascii());
        }
        wrap(&mut text, "  ", 4, &line);
        for line in &shrunk.diff {
            wrap(&mut text, "    ", 6, line);
        }
    }
    text
}

impl ComparisonReport {
    /// Returns the text before the [conclusion](Self::conclusion).
    pub fn body(&self) -> String {
        let mut sections: Vec<_> = self.explanations().map(explanation_text).collect();
        sections.extend([self.other_inputs(), self.summary()]);
        sections.retain(|section| !section.is_empty());
        sections.join("\n")
    }

    /// Lists the inputs that neither agree nor have an explanation, by their reasons.
    fn other_inputs(&self) -> String {
        let explained: HashSet<_> = self.explanations().map(|it| it.index).collect();
        let mut groups: Vec<(&Verdict, Vec<&str>)> = Vec::new();
        let mut unlisted = 0;
        for (index, input) in self.inputs.iter().enumerate() {
            if input.verdict == Verdict::Agree || explained.contains(&index) {
                continue;
            }
            match groups.iter().position(|(verdict, _)| **verdict == input.verdict) {
                Some(group) => groups[group].1.push(&input.input),
                None if groups.len() < REASONS_MAX => {
                    groups.push((&input.verdict, vec![&input.input]));
                }
                None => unlisted += 1,
            }
        }
        let mut text = String::new();
        for (verdict, names) in groups {
            let differs = matches!(verdict, Verdict::Disagree(_));
            let label = if differs { "differs" } else { "undecided" };
            paragraph(&mut text, label, verdict.why().unwrap_or_default());
            let mut list = short_list(names.iter().take(NAMES_MAX), names.len());
            if names.len() > NAMES_MAX {
                list += ", which --json names";
            }
            wrap(&mut text, "  for ", 6, &list);
        }
        if unlisted > 0 {
            text += &format!("--json has the reasons for {}\n", counted(unlisted, "more input"));
        }
        text
    }

    pub(super) fn summary(&self) -> String {
        let coverage = &self.coverage;
        let mut text = String::new();
        rows(&mut text, "guests", [self.guest_names()]);
        rows(&mut text, "inputs", [self.input_line()]);
        let numbers = coverage.tolerance.map(|it| format!("numbers within --tolerance {it}"));
        rows(&mut text, "compared", [Aspect::list(&coverage.compared)].into_iter().chain(numbers));
        rows(&mut text, "not compared", coverage.not_compared.clone());
        rows(&mut text, "left out", self.left_out.iter().map(ToString::to_string));
        rows(&mut text, "world", [format!("--seed {} --time {}", coverage.seed, coverage.time)]);
        rows(&mut text, "varied", coverage.varied_lines());
        rows(&mut text, "not varied", coverage.not_varied.iter().map(ToString::to_string));
        rows(&mut text, "engines", self.engine_lines());
        rows(&mut text, "gas", self.gas_lines());
        for (label, lines) in &self.more_rows {
            rows(&mut text, label, lines.clone());
        }
        for warning in &self.warnings {
            paragraph(&mut text, "warning", warning);
        }
        text
    }

    /// Returns the last paragraph, which begins with the verdict.
    pub fn conclusion(&self) -> String {
        let mut text = String::new();
        match self.verdict.why() {
            Some(why) => paragraph(&mut text, self.verdict.word(), why),
            None if self.remarks.is_empty() => text += "agree\n",
            None => paragraph(&mut text, "agree", &self.remarks.join("; ")),
        }
        text
    }

    pub(super) fn guest_names(&self) -> String {
        Vec::from_iter(self.coverage.guests.iter().map(|it| &*it.guest)).join(", ")
    }

    fn input_line(&self) -> String {
        let list = |counts: &[(u64, &str)]| -> Vec<String> {
            let shown = counts.iter().filter(|(number, _)| *number > 0);
            shown.map(|(number, state)| format!("{number} {state}")).collect()
        };
        let counts = &self.counts;
        let rejected = match self.coverage.ignores_rejected {
            true => "rejected and ignored",
            false if self.coverage.are_rejections_equal => "rejected by all",
            false => "rejected by all in the same way",
        };
        let classes = list(&[
            (counts.rejected, rejected),
            (counts.trapped, "trapped"),
            (counts.unread, "unread"),
        ]);
        let others = [
            (counts.different, "different"),
            (counts.dependent, "with a dependence"),
            (counts.stopped, "undecided"),
            (counts.accepted, "accepted"),
        ];
        let mut equal =
            format!("{} equal", counts.inputs - others.iter().map(|it| it.0).sum::<u64>());
        if !classes.is_empty() {
            equal += &format!(" ({})", classes.join(", "));
        }
        [vec![equal], list(&others)].concat().join(", ")
    }

    fn engine_lines(&self) -> Vec<String> {
        let guests = &self.coverage.guests;
        let mut lines = Vec::new();
        for guest in guests {
            let engines = guest.engines.iter().map(|it| format!("{} on {}", it.inputs, it.engine));
            let engines = engines.collect::<Vec<_>>().join(", ");
            if guests.iter().all(|other| other.engines == guest.engines) {
                return vec![engines];
            }
            lines.push(format!("{}: {engines}", guest.guest));
        }
        lines
    }

    fn gas_lines(&self) -> Vec<String> {
        let width = self.gas.guests.iter().map(|total| count(total.gas).len()).max().unwrap_or(0);
        let mut lines = Vec::new();
        for total in &self.gas.guests {
            let mut line = format!("{:>width$} {}", count(total.gas), total.guest);
            if !lines.is_empty() {
                line += &format!(" ({:+.1}%)", total.increase_percent);
            } else if self.gas.inputs < self.counts.inputs {
                line += &format!(
                    " (for {} that all finish, with known gas)",
                    counted(self.gas.inputs, "input")
                );
            }
            lines.push(line);
        }
        lines
    }
}
