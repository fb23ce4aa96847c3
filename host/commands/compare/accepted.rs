//! The files of `compare --accept`.

use std::collections::HashSet;

use anyhow::{Context as _, ensure};

use super::paths::{files_below, real_path};
use super::search::SearchArgs;
use compute_compare::ComparedInput;
use compute_search::INPUT_BYTES_MAX;

impl SearchArgs {
    /// Makes the accepted findings the last inputs, and returns their contents.
    pub(super) fn add_accepted(
        &self,
        inputs: &mut Vec<ComparedInput>,
    ) -> anyhow::Result<Vec<Vec<u8>>> {
        let mut accepted = Vec::new();
        for path in &self.accept {
            let shown = path.display();
            let real = path.canonicalize().with_context(|| {
                format!("cannot open `{shown}` of --accept, which may be an empty directory")
            })?;
            ensure!(
                !self.saves_findings_below(&real),
                "the search saves its findings in `{shown}`, so --accept would pass them without a \
                 review; move the reviewed ones to another directory, and accept that"
            );
            accepted.extend(files_below(path)?);
        }
        let paths: HashSet<_> = accepted.iter().filter_map(real_path).collect();
        inputs.retain(|input| real_path(input).is_none_or(|path| !paths.contains(path)));
        let read = |input: &ComparedInput| {
            let shown = input.file.source.display();
            input
                .read(INPUT_BYTES_MAX)
                .with_context(|| format!("cannot read `{shown}` of --accept"))
        };
        let contents = accepted.iter().map(read).collect();
        inputs.extend(accepted);
        contents
    }
}
