//! `WriteRefusal`: the reasons why no file is changed.

use std::collections::BTreeMap;
use std::fmt;

use compute_base::text::{printable, short_list};

/// Most causes, paths for each, and bytes of a path that are shown. A model gets all of that.
const CAUSES_MAX: usize = 16;
const NAMED_MAX: usize = 5;
const PATH_BYTES_MAX: usize = 200;

/// The paths for each cause. A cause includes its remedy.
#[derive(Debug, Default)]
pub struct WriteRefusal(BTreeMap<String, Vec<String>>);

impl WriteRefusal {
    pub fn of_error(path: &str, error: &dyn fmt::Display) -> Self {
        let cause = format!("cannot be written: {error:#}; correct that, and try again");
        Self([(cause, vec![path.to_owned()])].into())
    }

    pub fn add(&mut self, path: &str, cause: &str) {
        self.0.entry(cause.to_owned()).or_default().push(path.to_owned());
    }

    pub fn with(mut self, other: Option<Self>) -> Self {
        self.0.extend(other.unwrap_or_default().0);
        self
    }

    pub fn into_result(self) -> Result<(), Self> {
        if self.0.is_empty() { Ok(()) } else { Err(self) }
    }

    pub fn lines(&self) -> impl Iterator<Item = String> {
        let lines = self.0.iter().map(|(why, paths)| format!("{}: {why}", first_of(paths)));
        let more = self.0.len().saturating_sub(CAUSES_MAX);
        lines.take(CAUSES_MAX).chain((more > 0).then(|| format!("and {more} more causes")))
    }
}

impl fmt::Display for WriteRefusal {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines().try_for_each(|line| write!(to, "\n- {line}"))
    }
}

/// Names the first paths, and counts the others.
pub fn first_of(paths: &[String]) -> String {
    let quoted = |path: &String| {
        let rest = if path.len() > PATH_BYTES_MAX { "..." } else { "" };
        format!("`{}{rest}`", printable(&path[..path.floor_char_boundary(PATH_BYTES_MAX)]))
    };
    short_list(paths.iter().take(NAMED_MAX).map(quoted), paths.len())
}
