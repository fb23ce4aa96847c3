//! Conversion to binary of a module that arrives as text, or in a component.

use std::borrow::Cow;

use compute_world::component::{COMPONENT_PREAMBLE, module_of};
use compute_world::format::{ModuleFormat, NotAModule, format_of, without_bom};

/// Returns a module in binary format, as the gate reads it. Parsing text can cost the square of
/// its length in time, and a hundred times its length in memory. So untrusted text and components
/// must be read by [`Compiler::child`](crate::Compiler::child).
///
/// # Errors
///
/// [`NotAModule`] if the bytes are a module in neither format, and no component that links.
pub fn to_binary(bytes: &[u8]) -> Result<Cow<'_, [u8]>, NotAModule> {
    Ok(match format_of(bytes)? {
        ModuleFormat::Binary => Cow::Borrowed(bytes),
        ModuleFormat::Component => module_of(bytes)?,
        ModuleFormat::Text => match parse(bytes)? {
            binary if binary.starts_with(COMPONENT_PREAMBLE) => module_of(&binary)?.to_vec().into(),
            binary => binary,
        },
    })
}

fn parse(text: &[u8]) -> Result<Cow<'_, [u8]>, NotAModule> {
    wat::parse_bytes(without_bom(text)).map_err(|error| {
        // The first line is the message. Another line has the position, of which only the numbers
        // of line and column are used.
        let text = error.to_string();
        let position = text.lines().find_map(|line| line.trim_start().strip_prefix("--> <anon>:"));
        let message = text.lines().next().unwrap_or_default();
        NotAModule::Text(
            position
                .map_or_else(|| message.to_owned(), |position| format!("{message} at {position}")),
        )
    })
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
