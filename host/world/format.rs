//! Format of a received module: binary, text, or another file type that is recognised by its first
//! bytes.

use super::component::{COMPONENT_PREAMBLE, LinkError};

/// Maximum length of a module in text format. Text is about four times as long as the binary
/// format.
pub const TEXT_BYTES_MAX: u64 = 16 << 20;

/// First bytes of a binary module: the magic number and the version of the format.
const PREAMBLE: &[u8] = b"\0asm\x01\0\0\0";

/// The format of a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModuleFormat {
    /// The binary format, which begins with `\0asm`.
    Binary,
    /// The text format, which begins with a parenthesis.
    Text,
    /// A component, of which [`module_of`](super::component::module_of) makes a module.
    Component,
}

/// The reason why some bytes are not a module.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAModule {
    /// The file has no bytes, or only white space.
    #[error("the file is empty; a module in binary or text format is expected")]
    Empty,
    /// The file has only this many bytes of a module's header.
    #[error(
        "the file is incomplete: it ends after {0} of the 8 bytes of a module's header; copy, \
        build or download it again"
    )]
    CutOff(usize),
    /// The file has the first bytes of another type of file.
    #[error("the file is not WebAssembly: it looks like {what}; {remedy}")]
    Known {
        /// The type of file.
        what: &'static str,
        /// Advice for the sender.
        remedy: &'static str,
    },
    /// The file has unknown first bytes.
    #[error(
        "the file is not WebAssembly: the binary format begins with `\\0asm`, and the text format with \
        `(module`; build the module for wasm32-unknown-unknown"
    )]
    Unknown,
    /// The text has this many bytes, which is more than the maximum.
    #[error(
        "the text of the module has {0} bytes; the maximum is {TEXT_BYTES_MAX}; convert it to the \
        binary format (`wat2wasm`)"
    )]
    TextTooLarge(usize),
    /// Parsing the text exceeded this limit of the child process.
    #[error(
        "reading the text of the module took more than {0}; convert it to the binary format \
        (`wat2wasm`)"
    )]
    TextLimit(String),
    /// The parser's message: the expected token, and its line and column.
    #[error("the text of the module is not valid: {0}")]
    Text(String),
    /// A component that cannot be linked.
    #[error("the component {0}")]
    Component(#[from] LinkError),
}

type FormatHint = (&'static [u8], &'static str, &'static str);

const DECOMPRESS: &str = "decompress it first";
const BUILD: &str = "build it for wasm32-unknown-unknown";
const FETCH: &str = "check the address; the server sent another file than the module";

/// First bytes of files that people often send by mistake.
const KNOWN: &[FormatHint] = &[
    (b"\x1f\x8b", "data compressed with gzip", DECOMPRESS),
    (b"PK\x03\x04", "a zip archive", "extract the module first"),
    (b"PK\x05\x06", "an empty zip archive", "extract the module first"),
    (b"\x28\xb5\x2f\xfd", "data compressed with zstd", DECOMPRESS),
    (b"\xfd7zXZ\0", "data compressed with xz", DECOMPRESS),
    (b"BZh", "data compressed with bzip2", DECOMPRESS),
    (b"\x04\x22\x4d\x18", "data compressed with lz4", DECOMPRESS),
    (b"7z\xbc\xaf\x27\x1c", "a 7z archive", "extract the module first"),
    (b"\x7fELF", "a native program or library (ELF)", BUILD),
    (b"\xfe\xed\xfa\xce", "a native program or library (Mach-O)", BUILD),
    (b"\xfe\xed\xfa\xcf", "a native program or library (Mach-O)", BUILD),
    (b"\xce\xfa\xed\xfe", "a native program or library (Mach-O)", BUILD),
    (b"\xcf\xfa\xed\xfe", "a native program or library (Mach-O)", BUILD),
    (b"\xca\xfe\xba\xbe", "a Mach-O or Java program", BUILD),
    (b"MZ", "a program or library for Windows", BUILD),
    (b"BC\xc0\xde", "LLVM bitcode", "link it with wasm-ld"),
    (b"!<arch>\n", "a library of object files", "link it with wasm-ld"),
    (
        b"version https://git-lfs.github.com/",
        "a pointer file of Git LFS",
        "fetch the file with `git lfs pull`",
    ),
    (b"%PDF", "a PDF document", FETCH),
    (b"\x89PNG", "an image", FETCH),
    (b"SQLite format 3\0", "a database", FETCH),
    (b"#!", "a script", BUILD),
    (b"AGFzbQ", "a module in base64", "decode it first (`base64 -d`)"),
    (b"0061736d", "a module in hexadecimal digits", "decode it first (`xxd -r -p`)"),
    (b"data:", "a data URL", "decode the part after the comma"),
    (b"-----BEGIN ", "a PEM file", FETCH),
    (b"\xff\xfe", "text in UTF-16", "save it as UTF-8"),
    (b"\xfe\xff", "text in UTF-16", "save it as UTF-8"),
    (b"(\0", "text in UTF-16", "save it as UTF-8"),
    (b"\0(", "text in UTF-16", "save it as UTF-8"),
    (b"<", "a page of HTML or XML", FETCH),
    (b"{", "JSON", FETCH),
    (b"[", "JSON", FETCH),
];

/// Offset and magic bytes of a tar archive.
const TAR: (usize, &[u8]) = (257, b"ustar");

/// UTF-8 byte order mark, which some editors write.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Returns the format of a module, from its first bytes. The time is linear in the length, even for
/// hostile bytes.
///
/// # Errors
///
/// [`NotAModule`] if the bytes are empty or begin like another type of file. Other bytes can still
/// be no module.
pub fn format_of(bytes: &[u8]) -> Result<ModuleFormat, NotAModule> {
    if bytes.is_empty() {
        return Err(NotAModule::Empty);
    }
    if bytes.len() < PREAMBLE.len() && PREAMBLE.starts_with(bytes) {
        return Err(NotAModule::CutOff(bytes.len()));
    }
    if bytes.starts_with(COMPONENT_PREAMBLE) {
        return Ok(ModuleFormat::Component);
    }
    if bytes.starts_with(&PREAMBLE[..4]) {
        return Ok(ModuleFormat::Binary);
    }
    let text = without_bom(bytes).trim_ascii_start();
    let known = |(magic, ..): &&FormatHint| bytes.starts_with(magic) || text.starts_with(magic);
    if let Some((_, what, remedy)) = KNOWN.iter().find(known) {
        return Err(NotAModule::Known { what, remedy });
    }
    if bytes.get(TAR.0..).is_some_and(|rest| rest.starts_with(TAR.1)) {
        return Err(NotAModule::Known {
            what: "a tar archive",
            remedy: "extract the module first",
        });
    }
    if text.is_empty() {
        return Err(NotAModule::Empty);
    }
    match begins_text(text) {
        true if bytes.len() as u64 > TEXT_BYTES_MAX => Err(NotAModule::TextTooLarge(bytes.len())),
        true => Ok(ModuleFormat::Text),
        false => Err(NotAModule::Unknown),
    }
}

/// Returns the text without its byte order mark.
pub fn without_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes)
}

/// Returns whether `text`, after spaces and line comments, begins with a parenthesis.
fn begins_text(mut text: &[u8]) -> bool {
    while let Some(comment) = text.strip_prefix(b";;") {
        let end = comment.iter().position(|byte| *byte == b'\n').unwrap_or(comment.len());
        text = comment[end..].trim_ascii_start();
    }
    text.starts_with(b"(")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_files_are_recognised_by_their_first_bytes() {
        for (magic, what, remedy) in KNOWN {
            let bytes = [magic, &b" and more"[..]].concat();
            assert_eq!(format_of(&bytes), Err(NotAModule::Known { what, remedy }), "{what}");
        }
        let mut tar = vec![b'x'; 512];
        tar[257..262].copy_from_slice(b"ustar");
        for (bytes, expected) in [
            (&b""[..], "empty"),
            (b" \n\t ", "empty"),
            (b"\0", "ends after 1 of"),
            (b"\0asm\x01\0\0", "ends after 7 of"),
            (b"\n  <!DOCTYPE html>", "HTML"),
            (b"\xef\xbb\xbf{\"message\": \"Not Found\"}", "JSON"),
            (&tar, "tar"),
            (b"fn main() {}", "the text format with"),
            (b";; only a comment", "the text format with"),
            (b"\0\0\0\0", "the text format with"),
            (b"\xde\xad\xbe\xef", "the text format with"),
        ] {
            let error = format_of(bytes).unwrap_err().to_string();
            assert!(error.contains(expected), "{bytes:?}: {error}");
        }
    }

    #[test]
    fn each_format_of_a_module_is_recognised() {
        for text in [
            "(module)",
            " \n;; a comment\n  ;; another\n(module)",
            "(; one ;) (module)",
            "\u{feff}(module)",
        ] {
            assert_eq!(format_of(text.as_bytes()), Ok(ModuleFormat::Text), "{text}");
        }
        assert_eq!(format_of(PREAMBLE), Ok(ModuleFormat::Binary));
        // A later version of the format: the gate refuses it.
        assert_eq!(format_of(b"\0asm\x02\0\0\0"), Ok(ModuleFormat::Binary));
        assert_eq!(format_of(COMPONENT_PREAMBLE), Ok(ModuleFormat::Component));
        let large = vec![b'('; TEXT_BYTES_MAX as usize + 1];
        assert_eq!(format_of(&large), Err(NotAModule::TextTooLarge(large.len())));
    }
}
