//! Conversion to binary of a module that arrives as text, or in a component.

use std::borrow::Cow;

use compute_world::component::{COMPONENT_PREAMBLE, command_of};
use compute_world::format::{ModuleFormat, NotAModule, format_of, without_bom};

/// Returns a module in binary format, as the gate reads it. Parsing text can cost the square of
/// its length in time, and a hundred times its length in memory. So untrusted text must be parsed
/// by [`Compiler::child`](crate::Compiler::child).
///
/// # Errors
///
/// [`NotAModule`] if the bytes are a module in neither format.
pub fn to_binary(bytes: &[u8]) -> Result<Cow<'_, [u8]>, NotAModule> {
    match format_of(bytes)? {
        ModuleFormat::Binary => Ok(Cow::Borrowed(bytes)),
        ModuleFormat::Component => {
            Ok(command_of(bytes)
                .map_or(Cow::Borrowed(bytes), |command| Cow::Owned(command.to_vec())))
        }
        ModuleFormat::Text => match wat::parse_bytes(without_bom(bytes)) {
            // The text can be that of a component.
            Ok(binary) => {
                let command =
                    command_of(&binary).filter(|_| binary.starts_with(COMPONENT_PREAMBLE));
                Ok(Cow::Owned(command.map_or_else(|| binary.to_vec(), <[u8]>::to_vec)))
            }
            Err(error) => {
                // The first line is the message. Another line has the position, of which only the
                // numbers of line and column are used.
                let text = error.to_string();
                let position =
                    text.lines().find_map(|line| line.trim_start().strip_prefix("--> <anon>:"));
                let message = text.lines().next().unwrap_or_default();
                Err(NotAModule::Text(position.map_or_else(
                    || message.to_owned(),
                    |position| format!("{message} at {position}"),
                )))
            }
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_converted_to_binary() {
        for text in
            ["(module)", " \n;; a comment\n(module)", "(; one ;) (module)", "\u{feff}(module)"]
        {
            assert_eq!(*to_binary(text.as_bytes()).unwrap(), *b"\0asm\x01\0\0\0", "{text}");
        }
        let error = to_binary(b"%PDF-1.7").unwrap_err().to_string();
        assert!(error.contains("not WebAssembly"), "{error}");
    }
}
