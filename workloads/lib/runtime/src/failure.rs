//! The error type: a one-line message with object, rule and remedy, and an exit code.

use std::fmt;

/// Maximum characters of a message. A library may print a whole graph or template.
const MESSAGE_CHARS_MAX: usize = 600;

#[derive(Clone, Debug, PartialEq)]
pub enum Failure {
    /// An argument or an asset is missing or invalid. Exit code 2.
    Usage(String),
    /// The slice or the model cannot be read, or not processed as requested. Exit code 1.
    Input(String),
}

impl Failure {
    pub fn usage(message: impl Into<String>) -> Self {
        Self::Usage(message.into())
    }

    pub fn input(message: impl Into<String>) -> Self {
        Self::Input(message.into())
    }

    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Input(_) => 1,
        }
    }
}

impl fmt::Display for Failure {
    /// Writes one line, even if a library's message has several.
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let (Self::Usage(message) | Self::Input(message)) = self;
        let line = message.split_whitespace().collect::<Vec<_>>().join(" ");
        match line.char_indices().nth(MESSAGE_CHARS_MAX) {
            Some((end, _)) => write!(formatter, "{}...", &line[..end]),
            None => formatter.write_str(&line),
        }
    }
}

impl std::error::Error for Failure {}
