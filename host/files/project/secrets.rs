//! Secrets: the hidden files that git ignores, whose content a guest gets only by a grant.

use std::collections::BTreeSet;
use std::path::Path;

use compute_base::text::shell_word;
use compute_interface::exclude::ExcludePatterns;
use compute_sandbox::process::{ObservedAttributes, json_answer};

use super::places::Project;
use crate::git::GitIgnores;
use crate::inputs::is_hidden;

/// A secret has these, whatever its content. A tool could skip an empty file in silence.
pub const SECRET_ATTRIBUTES: ObservedAttributes =
    ObservedAttributes { bytes: 1, modified_s: 347_155_200 };

pub enum SecretGrants {
    /// The matches of `--allow-secret`.
    Matches(ExcludePatterns),
    /// All but these paths of the guest, as in an earlier run.
    AllExcept(BTreeSet<String>),
}

impl SecretGrants {
    pub fn of_option(patterns: &[String]) -> anyhow::Result<Self> {
        ExcludePatterns::of_option("--allow-secret", patterns).map(Self::Matches)
    }

    /// Returns the pattern for a path of the guest, if that is a secret without a grant.
    pub(super) fn withheld_pattern(&self, project: &Project, path: &str) -> Option<String> {
        let (_, below) = project.mount_of(path.as_ref())?;
        let is_granted = match self {
            Self::Matches(patterns) => patterns.excludes(below, false),
            Self::AllExcept(withheld) => !withheld.contains(path),
        };
        (!is_granted && is_secret(project, path)).then(|| shell_word(Path::new("/").join(below)))
    }
}

pub fn is_secret(project: &Project, path: &str) -> bool {
    project.mount_of(path.as_ref()).is_some_and(|(mount, below)| {
        let is_ignored = |below| GitIgnores::default().ignores_by_name(&mount.real, below);
        is_hidden(below) && !path.ends_with("ignore") && below.to_str().is_some_and(is_ignored)
    })
}

/// Returns whether an answer has the attributes of a secret.
pub fn is_of_secret(answer: &[u8]) -> bool {
    *answer == *json_answer(&SECRET_ATTRIBUTES)
}
