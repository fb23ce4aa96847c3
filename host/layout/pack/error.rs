//! `PackError`: the reason why a pack or a page is refused.

use std::io;

/// The message continues "cannot read `FILE`: ".
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    #[error("it is cut off or damaged; get it again")]
    Damaged,
    #[error("{0}, so two programs could read it differently; ask for the original")]
    Ambiguous(String),
    #[error("{0}")]
    Invalid(String),
    /// The pack may be true, but exceeds a limit of this reader.
    #[error("{0}")]
    TooLarge(String),
    #[error(transparent)]
    Io(io::Error),
}

pub type PackResult<T> = Result<T, PackError>;

impl From<io::Error> for PackError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof { Self::Damaged } else { Self::Io(error) }
    }
}

/// Returns a variant of `PackError`, with its message, unless a condition holds.
macro_rules! require {
    ($condition:expr, $variant:ident $(, $($message:tt)+)?) => {
        let holds: bool = $condition;
        if !holds {
            return Err($crate::pack::error::PackError::$variant $((format!($($message)+)))?);
        }
    };
}

pub(super) use require;
