//! Arguments that each describe one output: a format or a file name, followed by options, such as
//! `webp 800` or `small.jpg 300x200 fit=cover`.

use crate::failure::Failure;
use crate::value::choice;
use std::io::Write;
use std::str::SplitWhitespace;

/// One argument, split into its parts.
pub struct Spec<'a, F> {
    /// `None` if the argument starts with a format alone.
    pub file_name: Option<&'a str>,
    pub format: F,
    pub options: SplitWhitespace<'a>,
}

/// Splits all arguments. `formats` has the lowercase file extensions, and `example` is a valid
/// argument for error messages.
pub fn split<'a, F: Copy>(
    arguments: &'a [String],
    formats: &[(&str, F)],
    example: &str,
) -> Result<Vec<Spec<'a, F>>, Failure> {
    if arguments.is_empty() {
        let message = format!("no output is given; pass one as an argument, such as `{example}`");
        return Err(Failure::Usage(message));
    }
    arguments.iter().map(|argument| split_one(argument, formats, example)).collect()
}

fn split_one<'a, F: Copy>(
    argument: &'a str,
    formats: &[(&str, F)],
    example: &str,
) -> Result<Spec<'a, F>, Failure> {
    let mut options = argument.split_whitespace();
    let first = options.next().unwrap_or_default();
    let (stem, extension) = first.rsplit_once('.').unzip();
    let extension = extension.unwrap_or(first);
    let Some(format) = choice(&extension.to_ascii_lowercase(), formats) else {
        let all = formats.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        return Err(Failure::Usage(format!(
            "unknown format `{extension}`; the formats are {all}, as in `{example}`"
        )));
    };
    if stem == Some("") {
        let message = format!("`{first}` has no name before the dot; write `{extension}`");
        return Err(Failure::Usage(message));
    }
    if first.contains(['/', '\\', '\0']) {
        return Err(Failure::Usage(format!("`{first}` is a path; write a name without a slash")));
    }
    Ok(Spec { file_name: stem.map(|_| first), format, options })
}

/// Rejects two outputs with the same file name.
pub fn require_distinct<'a>(file_names: impl IntoIterator<Item = &'a str>) -> Result<(), Failure> {
    let mut seen = vec![];
    for name in file_names {
        if seen.contains(&name) {
            return Err(Failure::Usage(format!(
                "two outputs are called `{name}`; give each its own name, such as `small-{name}`"
            )));
        }
        seen.push(name);
    }
    Ok(())
}

/// Writes one of `count` outputs: a single one to standard output, several to files in `/out`.
pub fn write(file_name: &str, bytes: &[u8], count: usize) -> Result<(), Failure> {
    let written = match count {
        1 => std::io::stdout().write_all(bytes),
        _ => std::fs::write(format!("/out/{file_name}"), bytes),
    };
    written.map_err(|error| Failure::Input(format!("cannot write {file_name}: {error}")))
}
