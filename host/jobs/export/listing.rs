//! The list of all that a pack or a page has, for its sender.

use std::collections::BTreeSet;
use std::io;

use compute_base::text::{printable, short_list};
use compute_interface::figures::bytes;
use compute_layout::JobFileRole;
use compute_sandbox::{ArchiveContent, ArchiveEntry, ArchiveError, read_archive};

use super::{EntrySource, OmittedKind, OmittedPart, PackBuilder};

impl<S: EntrySource> PackBuilder<S> {
    /// Returns a line for each file, and for each part that is left out.
    pub fn listing(&self) -> io::Result<Vec<String>> {
        let mut lines = Vec::new();
        for (name, source) in self.entries.iter().filter(|(_, it)| !it.is_directory()) {
            let label = match self.roles.get(name) {
                Some(JobFileRole::Environment) => Some(variables_in(source)?.join(", ")),
                _ if self.trees.contains(name) => files_in(&source.read()?),
                _ => self.labels.get(name).cloned(),
            };
            let label = label.map(|label| format!(" ({label})")).unwrap_or_default();
            lines.push(format!("{:>10}  {name}{label}", bytes(source.bytes())));
        }
        let omitted = self.manifest.omitted.iter().map(describe);
        lines.extend(omitted.map(|part| format!("{:>10}  {part}", "omitted")));
        lines.dedup();
        Ok(lines.iter().map(|line| printable(line)).collect())
    }

    /// Returns the names of the environment variables that are included.
    pub fn variables(&self) -> io::Result<Vec<String>> {
        let mut names = BTreeSet::new();
        for (name, source) in &self.entries {
            if self.roles.get(name) == Some(&JobFileRole::Environment) {
                names.extend(variables_in(source)?);
            }
        }
        Ok(Vec::from_iter(names))
    }
}

fn variables_in(environment: &impl EntrySource) -> io::Result<Vec<String>> {
    let text = environment.read()?;
    let name = |variable: &str| variable.split('=').next().map(str::to_owned);
    Ok(String::from_utf8_lossy(&text).split('\0').filter_map(name).collect())
}

/// Names the first files of a tree. Hidden ones come first, because the sender may not expect them.
fn files_in(archive: &[u8]) -> Option<String> {
    const NAMED_MAX: usize = 8;
    let mut paths = Vec::new();
    let add = |entry: ArchiveEntry| {
        if let ArchiveContent::File(_) = entry.content {
            let path = String::from_utf8_lossy(&entry.path);
            paths.push(format!("/{}", path.trim_start_matches("./")));
        }
        Ok::<_, ArchiveError>(())
    };
    read_archive(archive, add).ok()?;
    paths.sort_by_key(|path| (!path.contains("/."), path.matches('/').count()));
    Some(short_list(paths.iter().take(NAMED_MAX), paths.len()))
}

fn describe(OmittedPart { kind, source, .. }: &OmittedPart) -> String {
    match kind {
        OmittedKind::Runtime => format!("the runtime {source}; `proof pack --complete` has it"),
        OmittedKind::Model => format!("the model {source}; `proof pack --complete` has it"),
        OmittedKind::Environment => "the environment; the recipient needs --env".to_owned(),
    }
}
