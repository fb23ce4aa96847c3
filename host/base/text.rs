//! Text handling: decodes the files that users write, and escapes untrusted text
//! that could control a terminal or a page.

mod encoding;

use std::ffi::OsStr;
use std::fmt::Display;

pub use self::encoding::{NotText, decoded, decoded_lossy};
pub(crate) use self::encoding::{filled_lines, plain_lines};
pub use compute_proof::explained;
pub use compute_proof::shown::printable;

/// Quotes a word for a shell, so that it cannot control a terminal either.
pub fn shell_word(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref();
    if let Some(text) = word.to_str()
        && printable(text) == text
        && let Ok(quoted) = shlex::try_quote(text)
    {
        return quoted.into_owned();
    }
    format!("$'{}'", word.as_encoded_bytes().escape_ascii())
}

/// Joins words to a command line for a shell.
pub fn shell_line(words: impl IntoIterator<Item: AsRef<OsStr>>) -> String {
    Vec::from_iter(words.into_iter().map(shell_word)).join(" ")
}

/// Returns the one of `words` that a user has most likely meant by `typed`, if any is near.
pub fn nearest_word<'a>(typed: &str, words: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    /// A word may have one typo for this many letters.
    const LETTERS_PER_TYPO: usize = 3;
    let typos = |word: &&str| strsim::damerau_levenshtein(typed, word);
    words.min_by_key(typos).filter(|word| typos(word) <= typed.len() / LETTERS_PER_TYPO)
}

/// Lists the first of `total` items, and counts the others: `a, b and 3 more`.
pub fn short_list(first: impl IntoIterator<Item: Display>, total: usize) -> String {
    let first: Vec<String> = first.into_iter().map(|item| item.to_string()).collect();
    match total.saturating_sub(first.len()) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// Lets serde write types as their `Display` does, and read them by their `FromStr`, which checks
/// the text.
#[macro_export]
macro_rules! serde_as_text {
    ($type:ty) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

/// Gives a type that consists of a checked text the means to read it. The type itself has the
/// `FromStr` with its rule.
#[macro_export]
macro_rules! name_type {
    ($type:ty) => {
        impl $type {
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(&self.0)
            }
        }

        $crate::serde_as_text!($type);
    };
}

pub use {name_type, serde_as_text};

/// Longest name that [`is_name`] accepts, in bytes.
pub const NAME_BYTES_MAX: usize = 64;

/// Returns whether `text` can name a module, a key, a token or a provider: up to 64 of `a`-`z`,
/// `0`-`9`, `.`, `_` and `-`, starting with a letter or a digit.
pub fn is_name(text: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.len() <= NAME_BYTES_MAX
        && text.bytes().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_short_and_plain() {
        assert!(["a", "0", "ci.worker_7-eu", &"x".repeat(64)].into_iter().all(is_name));
        let others = ["", "A", "a b", "ä", "a\0", "a/b", "-a", ".a", "_a", &"x".repeat(65)];
        assert!(!others.into_iter().any(is_name));
    }

    #[test]
    fn printable_text_cannot_control_a_terminal() {
        assert_eq!(printable("a\x1b[2J\r\n\u{2028}"), "a\\u{1b}[2J\\r\\n\\u{2028}");
        assert_eq!(printable("txt.\u{202e}elif ä \u{2066}"), "txt.\\u{202e}elif ä \\u{2066}");
    }
}
