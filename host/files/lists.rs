//! Lists of files for the commands that take many: a name on each line, or a zero byte after each.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use compute_base::node_files::read_up_to;
use compute_base::text::{NotText, decoded};

/// Longest list: a million names of moderate length.
const LIST_BYTES_MAX: u64 = 256 << 20;

/// Byte order marks of UTF-16, with which no name begins.
const MARKS_OF_UTF_16: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

type ParseNames = fn(&[u8]) -> anyhow::Result<Vec<PathBuf>>;

#[derive(Args)]
pub struct FileLists {
    /// Read the names of the files and directories from LIST (`-` is standard input), one on each
    /// line
    #[arg(long, value_name = "LIST")]
    files_from: Option<PathBuf>,
    /// Read them from LIST (`-` is standard input), each followed by a zero byte, as `find -print0`
    /// writes them
    #[arg(long, value_name = "LIST", conflicts_with = "files_from")]
    files0_from: Option<PathBuf>,
}

impl FileLists {
    pub const fn is_given(&self) -> bool {
        self.files_from.is_some() || self.files0_from.is_some()
    }

    /// Returns the paths of the command line, or those in the list.
    pub fn named(&self, paths: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
        let (list, parse): (_, ParseNames) = match (&self.files_from, &self.files0_from) {
            (Some(list), _) => (list, names_on_lines),
            (None, Some(list)) => (list, names_before_zeros),
            (None, None) => return Ok(paths.to_vec()),
        };
        if let Some(path) = paths.first() {
            bail!("`{}` cannot be used with a list of files; add it to the list", path.display());
        }
        let read = read_up_to(list, LIST_BYTES_MAX).map_err(anyhow::Error::from);
        let names = read.and_then(|bytes| parse(&bytes));
        let names =
            names.with_context(|| format!("cannot read the list of files `{}`", list.display()))?;
        if list == Path::new("-")
            && let Some(at) = names.iter().position(|name| name == Path::new("-"))
        {
            let entry = at + 1;
            bail!("entry {entry} is `-`, but standard input contains the list itself; name a file");
        }
        Ok(names)
    }
}

/// Returns the names before zero bytes. The last name may lack its zero byte.
fn names_before_zeros(list: &[u8]) -> anyhow::Result<Vec<PathBuf>> {
    let is_utf_16 = MARKS_OF_UTF_16.iter().any(|mark| list.starts_with(mark));
    let has_lines = !list.contains(&0) && list.contains(&b'\n') && !path(list).exists();
    if is_utf_16 || has_lines {
        bail!(
            "it has a name on each line, and a zero byte after each name is expected; use \
            --files-from for this list, or write it with `find -print0`"
        );
    }
    let names = list.strip_suffix(b"\0").unwrap_or(list).split(|byte| *byte == 0);
    let names: Vec<PathBuf> = names.map(|name| path(name).to_owned()).collect();
    match names.iter().position(|name| name.as_os_str().is_empty()) {
        Some(at) => bail!("it has an empty name at entry {}", at + 1),
        None => Ok(names),
    }
}

/// Returns the names on the lines that are not empty.
fn names_on_lines(list: &[u8]) -> anyhow::Result<Vec<PathBuf>> {
    let text = match decoded(list) {
        Ok(text) => text.into_bytes(),
        // Names of files can have any encoding.
        Err(NotText::CodePage(_)) => list.to_owned(),
        Err(error @ NotText::ZeroBytes) => {
            bail!("{error}, or use --files0-from for a list of `find -print0`")
        }
        Err(error) => return Err(error.into()),
    };
    let lines = text.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty());
    let names: Vec<PathBuf> = lines.map(name_on).collect();
    if names.is_empty() {
        bail!("it has no names");
    }
    Ok(names)
}

/// Returns the name on a line. Spaces around it belong to it only if there is such a file.
fn name_on(line: &[u8]) -> PathBuf {
    let is_there = path(line).symlink_metadata().is_ok();
    path(if is_there { line } else { line.trim_ascii() }).to_owned()
}

fn path(name: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths<const N: usize>(names: [&str; N]) -> Vec<PathBuf> {
        names.map(PathBuf::from).to_vec()
    }

    #[test]
    fn a_list_with_lines_has_the_same_names_in_each_encoding() {
        let names = ["a b.slice", "é.slice"];
        let text = format!("{}\n{}\n", names[0], names[1]);
        let windows = text.replace('\n', "\r\n");
        let utf_16: Vec<u8> =
            format!("\u{feff}{windows}").encode_utf16().flat_map(u16::to_be_bytes).collect();
        for list in [
            text.as_bytes(),
            text.trim_end().as_bytes(),
            windows.as_bytes(),
            format!("\u{feff}{text}").as_bytes(),
            format!("\n  {}\t\n\n {}", names[0], names[1]).as_bytes(),
            &utf_16,
        ] {
            assert_eq!(names_on_lines(list).unwrap(), paths(names), "{list:?}");
        }
        let latin = names_on_lines(b"\xe9.slice\r\nb\n").unwrap();
        assert_eq!(latin, [path(b"\xe9.slice"), path(b"b")]);
    }

    #[test]
    fn spaces_of_an_existing_name_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let name = directory.path().join("a ");
        std::fs::write(&name, "").unwrap();
        assert_eq!(names_on_lines(name.as_os_str().as_bytes()).unwrap(), [name]);
    }

    #[test]
    fn each_kind_of_list_names_the_option_for_the_other() {
        for list in [&b"a\nb\n"[..], b"\xff\xfea\0\n\0", b"\xfe\xff\0a\0\n"] {
            let error = names_before_zeros(list).unwrap_err().to_string();
            assert!(error.contains("use --files-from"), "{error}");
        }
        let error = names_on_lines(b"a\0\xe9\0").unwrap_err().to_string();
        assert!(error.contains("use --files0-from"), "{error}");
        assert_eq!(names_before_zeros(b"a\nb\0c").unwrap(), paths(["a\nb", "c"]));
        assert!(names_before_zeros(b"a\0\0b").unwrap_err().to_string().contains("entry 2"));
        assert!(names_on_lines(b" \r\n\n").unwrap_err().to_string().contains("no names"));
    }
}
