//! Failures: one line with object, rule and remedy, and an exit code that says whose fault it is.

use std::fmt;

#[derive(Debug, PartialEq)]
pub enum Failure {
    /// An argument that asks for something impossible or unclear.
    Request(String),
    /// A picture that cannot be read, or not converted as asked.
    Picture(String),
}

impl Failure {
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Request(_) => 2,
            Self::Picture(_) => 1,
        }
    }
}

impl From<pictures::Unreadable> for Failure {
    fn from(reason: pictures::Unreadable) -> Self {
        Self::Picture(reason.0)
    }
}

impl fmt::Display for Failure {
    /// Writes one line: a message of a codec may have several.
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let (Self::Request(message) | Self::Picture(message)) = self;
        formatter.write_str(&message.split_whitespace().collect::<Vec<_>>().join(" "))
    }
}
