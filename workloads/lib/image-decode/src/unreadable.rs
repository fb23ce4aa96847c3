//! The fault of a file that is no picture, or none that can be read.

use std::fmt;

/// One message with object, rule and remedy.
#[derive(Clone, Debug, PartialEq)]
pub struct Unreadable(pub String);

impl fmt::Display for Unreadable {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}
