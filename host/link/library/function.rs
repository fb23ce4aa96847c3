//! The function that a linked module invokes.

use std::io::{self, Read};

use wasmparser::{Chunk, Parser, Payload};

use crate::error::quoted;

/// The section that marks a linked module. It has the name of the invoked function, if any.
pub const SECTION: &str = "driver";

/// The header, the summary and that section.
const HEAD_PAYLOADS: usize = 3;

/// A job whose first argument names another function than the one that its module invokes.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot invoke {named}, which the first argument names: the module is linked to call {own}; \
    make that the first argument, or upload the library with --invoke for the other function"
)]
pub struct OtherFunction {
    named: String,
    own: String,
}

impl OtherFunction {
    /// Checks the arguments, which zero bytes separate, for a module that invokes `own`.
    ///
    /// # Errors
    ///
    /// The first argument is not `own`.
    pub fn check(own: &str, args: &[u8]) -> Result<(), Self> {
        let first = args.split(|byte| *byte == 0).next().unwrap_or_default();
        if own.is_empty() || args.is_empty() || first == own.as_bytes() {
            return Ok(());
        }
        Err(Self { named: quoted(&String::from_utf8_lossy(first)), own: quoted(own) })
    }
}

/// Returns the invoked function of a library that has its driver: empty if the driver invokes none.
/// Reads only the first two sections.
pub fn linked_function(module: &[u8]) -> Option<&str> {
    Parser::new(0).parse_all(module).take(HEAD_PAYLOADS).find_map(|payload| match payload {
        Ok(Payload::CustomSection(it)) if it.name() == SECTION => str::from_utf8(it.data()).ok(),
        _ => None,
    })
}

/// Does the same as [`linked_function`] for a file, and leaves the rest of it unread.
///
/// # Errors
///
/// Those of `module`.
pub fn read_linked_function(mut module: impl Read) -> io::Result<Option<String>> {
    let (mut parser, mut head) = (Parser::new(0), Vec::new());
    let (mut parsed_bytes, mut payloads) = (0, 0);
    while payloads < HEAD_PAYLOADS {
        let wanted = match parser.parse(&head[parsed_bytes..], false) {
            Ok(Chunk::NeedMoreData(bytes)) => bytes,
            Ok(Chunk::Parsed { consumed, .. }) => {
                parsed_bytes += consumed;
                payloads += 1;
                continue;
            }
            Err(_) => break,
        };
        if module.by_ref().take(wanted).read_to_end(&mut head)? == 0 {
            break;
        }
    }
    Ok(linked_function(&head).map(str::to_owned))
}
