//! Name of the file or folder that a bundle was made from.

use std::str::FromStr;

use crate::base::text::name_type;

/// Name of a file in a directory: 1 to 255 bytes of UTF-8 without `/` and control characters, and
/// neither `.` nor `..`. The name of a folder ends with a `/` among these bytes. Records have such
/// names, so a later version must accept them all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BundleName(String);

name_type!(BundleName);

/// Error of a text that cannot be the name of a bundle's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the name of a bundle's file has 1 to {} bytes, no `/` and no control characters, and is \
    neither `.` nor `..`",
    BundleName::BYTES_MAX
)]
pub struct NotABundleName;

impl BundleName {
    pub const BYTES_MAX: usize = 255;

    /// Returns whether the bundle is an archive of a folder.
    pub(crate) fn is_folder(&self) -> bool {
        self.0.ends_with('/')
    }

    /// Returns the name without the `/` of a folder.
    pub fn file_name(&self) -> &str {
        self.0.strip_suffix('/').unwrap_or(&self.0)
    }

    /// Returns the name of the folder that has this name.
    pub(crate) fn of_folder(&self) -> Result<Self, NotABundleName> {
        format!("{}/", self.file_name()).parse()
    }
}

impl FromStr for BundleName {
    type Err = NotABundleName;

    fn from_str(text: &str) -> Result<Self, NotABundleName> {
        let name = text.strip_suffix('/').unwrap_or(text);
        let ok = !matches!(name, "" | "." | "..")
            && text.len() <= Self::BYTES_MAX
            && !name.contains(|c: char| c == '/' || c.is_control());
        if ok { Ok(Self(text.to_owned())) } else { Err(NotABundleName) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_names_one_file_in_a_directory() {
        for name in ["photo.jpg", "Älteres Foto (2).jpg", "...", ".a", "-", "a/", &"x".repeat(255)]
        {
            assert_eq!(name.parse::<BundleName>().as_ref().map(BundleName::as_str), Ok(name));
        }
        let long = "x".repeat(256);
        for name in [
            "",
            ".",
            "..",
            "/",
            "./",
            "../",
            "a//",
            "a/b",
            "/a",
            "../a",
            "a\n",
            "\u{1b}[2J",
            "\u{85}",
            &long,
        ] {
            assert_eq!(name.parse::<BundleName>(), Err(NotABundleName), "{name:?}");
        }
    }
}
