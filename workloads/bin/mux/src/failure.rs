//! Failures: one line with object, rule and remedy, and an exit code that says whose fault it is.

use std::fmt;

#[derive(Debug, PartialEq)]
pub enum Failure {
    /// An argument that asks for something impossible or unclear.
    Request(String),
    /// A film that cannot be read, or not converted as asked.
    Film(String),
}

impl Failure {
    pub fn film(message: impl Into<String>) -> Self {
        Self::Film(message.into())
    }

    pub fn request(message: impl Into<String>) -> Self {
        Self::Request(message.into())
    }

    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Request(_) => 2,
            Self::Film(_) => 1,
        }
    }
}

impl fmt::Display for Failure {
    /// Writes one line: a message of a library may have several.
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let (Self::Request(message) | Self::Film(message)) = self;
        formatter.write_str(&message.split_whitespace().collect::<Vec<_>>().join(" "))
    }
}

impl std::error::Error for Failure {}
