//! Reasons why a module cannot be lowered, and the limits behind them.

use wasm_encoder::reencode;
use wasmparser::BinaryReaderError;

/// Maximum bytes of code that a pass writes: the most that a gate can be set to admit.
pub const CODE_BYTES_MAX: u64 = 128 << 20;

/// Maximum pages of a memory that was 64-bit or is merged. The last page of the address space stays
/// unused, so that an access to [`NOWHERE`] always traps.
pub const PAGES_MAX: u64 = 65_535;

/// An aligned address, length or index beyond each memory and table of a lowered module.
pub const NOWHERE: u32 = 0xffff_fff0;

/// The reason why a module cannot be lowered.
#[derive(Debug, thiserror::Error)]
pub enum LowerError {
    /// The module is not valid.
    #[error("the module is not valid: {0}")]
    Invalid(#[from] BinaryReaderError),
    /// The module imports something else than a function of numbers or a shared memory.
    #[error("the module imports `{name}` from `{module}`, which no host provides")]
    Import {
        /// Module name of the import.
        module: String,
        /// Name of the import.
        name: String,
    },
    /// The lowered code is too long.
    #[error("the lowered module has {found} bytes of code or more; the maximum is 128 MiB")]
    CodeBytes {
        /// Bytes that were written when the pass stopped.
        found: u64,
    },
    /// The memories begin with too many pages.
    #[error("the module has {found} initial pages of memory; the maximum is {max}")]
    Pages {
        /// Initial pages, summed.
        found: u64,
        /// The limit.
        max: u64,
    },
    /// The module is valid, but has this part of a proposal that no pass covers.
    #[error("the module has {0}, which cannot be lowered")]
    Unsupported(&'static str),
}

impl From<reencode::Error> for LowerError {
    fn from(error: reencode::Error) -> Self {
        match error {
            reencode::Error::ParseError(error) => Self::Invalid(error),
            _ => Self::Unsupported("a part that cannot be encoded again"),
        }
    }
}

/// Checks the bytes of code that a pass has written.
pub const fn check_code(bytes: usize) -> Result<(), LowerError> {
    match bytes as u64 {
        0..=CODE_BYTES_MAX => Ok(()),
        found => Err(LowerError::CodeBytes { found }),
    }
}

/// Checks the initial pages of a memory.
pub const fn check_pages(pages: u64) -> Result<(), LowerError> {
    match pages {
        0..=PAGES_MAX => Ok(()),
        found => Err(LowerError::Pages { found, max: PAGES_MAX }),
    }
}
