//! Failures: one line with object, rule and remedy, and an exit code that says whose fault it is.

use std::fmt;

/// Most characters of a message. A library may print a whole graph.
const MESSAGE_MAX: usize = 600;

#[derive(Clone, Debug)]
pub enum Failure {
    /// An argument that asks for something impossible or unclear.
    Request(String),
    /// A model that cannot be read or run.
    Model(String),
    /// A slice that is no question for this model.
    Slice(String),
    /// A picture that cannot be read.
    Picture(String),
}

/// Writes a line for the user beside the answer. The program shows lines that begin so.
pub fn note(message: &str) {
    eprintln!("note: {message}");
}

impl Failure {
    pub fn exit_code(&self) -> i32 {
        match self {
            Self::Request(_) => 2,
            Self::Model(_) | Self::Slice(_) | Self::Picture(_) => 1,
        }
    }
}

impl From<pictures::Unreadable> for Failure {
    fn from(reason: pictures::Unreadable) -> Self {
        Self::Picture(reason.0)
    }
}

impl fmt::Display for Failure {
    /// Writes one line: a message of a library may have several.
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let (Self::Request(message)
        | Self::Model(message)
        | Self::Slice(message)
        | Self::Picture(message)) = self;
        let line = message.split_whitespace().collect::<Vec<_>>().join(" ");
        match line.char_indices().nth(MESSAGE_MAX) {
            Some((end, _)) => write!(formatter, "{}...", &line[..end]),
            None => formatter.write_str(&line),
        }
    }
}
