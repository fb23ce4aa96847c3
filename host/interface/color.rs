//! Colours of verdicts and messages. `NO_COLOR`, `CLICOLOR` and `TERM` apply as they do to the
//! help, but a pipe never gets a colour.

use std::io;

use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};

/// Returns a verdict or an outcome in its colour, for standard output.
pub fn verdict(word: &str) -> String {
    styled(&io::stdout(), style_of(word), word)
}

pub(crate) fn styled(stream: &impl RawStream, style: Style, text: &str) -> String {
    if stream.is_terminal() && AutoStream::choice(stream) != ColorChoice::Never {
        format!("{style}{text}{style:#}")
    } else {
        text.to_owned()
    }
}

pub(crate) fn style_of(word: &str) -> Style {
    let color = match word {
        "agree" | "confirmed" | "done" | "same" | "valid" => AnsiColor::Green,
        "not checked" | "not comparable" | "skipped" | "unverifiable" | "warning" => {
            AnsiColor::Yellow
        }
        "dead" | "differ" | "differs" | "disagree" | "error" | "failed" | "not valid"
        | "problem" | "refuted" | "wrong" => AnsiColor::Red,
        _ => return Style::new(),
    };
    color.on_default().bold()
}
